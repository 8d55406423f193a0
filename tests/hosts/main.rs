//! Tests the binary on real hosts. `tests/run-lab` starts the lab and runs these tests.
//!
//! `cargo test` ignores them, because a lab needs root. Each test resets the hosts, so a lab runs
//! one at a time. `SNAPSHOTS=overwrite tests/run-lab` updates the transcripts. Review the diff.

// Test helpers may panic too. The printed timings help to diagnose failures.
#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::print_stderr)]

mod adopt;
mod advice;
mod authentication;
mod bucket;
mod causes;
mod changes;
mod client_port;
mod clients;
mod cluster;
mod compromise;
mod data_faults;
mod docs;
mod effective_kubernetes;
mod etcd_version;
mod external_etcd;
mod findings;
mod firewall;
mod first_hour;
mod generated_kubernetes;
mod golden;
mod guides;
mod host_failures;
mod interrupts;
mod judge;
mod kills;
mod kubernetes;
mod lab;
mod layouts;
mod lifecycle;
mod listeners;
mod live_cluster;
mod members;
mod no_backup;
mod offline;
mod patroni;
mod pki_layouts;
mod power_cuts;
mod release;
mod restartable;
mod restore;
mod revocation;
mod rollback;
mod rolling;
mod rolling_kubernetes;
mod s3_server;
mod safeguards;
mod safety;
mod secrets;
mod security;
mod serving_cluster;
mod simulation;
mod slow_hosts;
mod slow_members;
mod snapshot_contents;
mod snapshots;
mod ssh_connections;
mod timing;
mod traffic;
mod unhealthy_kubernetes;
mod versions;
mod workspace;
mod yaml_settings;
