# Prometheus alerting rules. The job name matches the prometheus_scrape_config output.
groups:
- name: etcd
  rules:
  - alert: EtcdMemberDown
    expr: up{job="etcd"} == 0
    for: 3m
    labels: {severity: warning}
    annotations: {summary: "{{ $labels.instance }} is unreachable."}
  - alert: EtcdNoQuorumToSpare
    expr: sum(up{job="etcd"} == bool 1) <= (count(up{job="etcd"}) + 1) / 2
    for: 1m
    labels: {severity: critical}
    annotations: {summary: "If one more member fails, the cluster loses quorum."}
  - alert: EtcdNoLeader
    expr: etcd_server_has_leader{job="etcd"} == 0
    for: 1m
    labels: {severity: critical}
    annotations: {summary: "{{ $labels.instance }} has no leader."}
  - alert: EtcdSlowDisk
    expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd"}[5m])) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations: {summary: "{{ $labels.instance }} has high WAL fsync latency."}
  - alert: EtcdLeaderChangesOften
    expr: increase(etcd_server_leader_changes_seen_total{job="etcd"}[1h]) > 5
    labels: {severity: warning}
    annotations: {summary: "The leader changes frequently. Check disk and peer latency."}
  - alert: EtcdHeartbeatsLate
    expr: increase(etcd_server_heartbeat_send_failures_total{job="etcd"}[1h]) > 20
    labels: {severity: warning}
    annotations: {summary: "{{ $labels.instance }} is the leader and sends heartbeats late."}
  - alert: EtcdHighPeerLatency
    expr: histogram_quantile(0.5, rate(etcd_network_peer_round_trip_time_seconds_bucket{job="etcd"}[15m])) > 0.1
    for: 15m
    labels: {severity: warning}
    annotations: {summary: "The round-trip time from {{ $labels.instance }} to {{ $labels.To }} exceeds the heartbeat interval."}
  - alert: EtcdNearlyFull
    expr: etcd_mvcc_db_total_size_in_bytes{job="etcd"} / etcd_server_quota_backend_bytes{job="etcd"} > 0.8
    for: 10m
    labels: {severity: warning}
    annotations: {summary: "{{ $labels.instance }} has used over 80% of its space quota. Compact and defragment."}
