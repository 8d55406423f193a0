//! The list of checks. `status`, plans and the table in `docs/reference/findings.md` all come from
//! it.

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::Diagnostic;
use quorate_providers::etcd::spec::lint;
use quorate_providers::etcd_api::alarm::Alarm;

use self::Severity::{Failure, Recommendation, Warning};
use super::hashkv::Hashes;
use super::member_checks::Cause;
use super::problem::Problem;
use super::view::View;
use super::{
    cluster_checks as cluster, host_checks as host, kubeadm_reset, kubernetes_checks as kubernetes,
    member_checks as member, node_checks, pod_checks, process_checks, quorum, recommendations,
    start_checks,
};

/// How a finding affects the exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// The command exits with status 3.
    Failure,
    /// `status -detailed-exitcode` exits with status 2.
    Warning,
    /// The exit status is not affected.
    Recommendation,
}

/// A current or impending problem.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// The name of the check, which is stable.
    pub name: &'static str,
    /// The severity of the check.
    pub severity: Severity,
    /// The responsible member, if there is exactly one.
    pub member: Option<String>,
    /// The evidence and the next step.
    pub diagnostic: Diagnostic,
    pub(super) witness: Option<InstanceAddr>,
}

impl Finding {
    /// Returns a warning about something that is not on the hosts.
    pub fn warning(name: &'static str, diagnostic: Diagnostic) -> Finding {
        Finding { name, severity: Severity::Warning, member: None, diagnostic, witness: None }
    }

    /// Like [`Finding::warning`], for advice that does not affect the exit status.
    pub fn recommendation(name: &'static str, diagnostic: Diagnostic) -> Finding {
        Finding { severity: Severity::Recommendation, ..Finding::warning(name, diagnostic) }
    }
}

/// A function from the view of the clusters to findings.
pub struct Check {
    /// The name in `status -json`.
    pub name: &'static str,
    /// The severity of its findings.
    pub severity: Severity,
    /// False if the check needs more than a plan's view, or if a plan shows the problem anyway.
    pub in_plan: bool,
    /// The description in the documentation, in Markdown.
    pub meaning: &'static str,
    run: fn(&View<'_>) -> Vec<Problem>,
}

impl Check {
    pub(super) fn findings(&self, view: &View<'_>) -> Vec<Finding> {
        let Check { name, severity, run, .. } = *self;
        let finding = |Problem { member, witness, diagnostic, help_without_state }| {
            let Diagnostic { summary, detail, help, next, kind, .. } = diagnostic;
            let help = if view.lacks_state { help_without_state.or(help) } else { help };
            let failure = Diagnostic { help, next, kind, ..Diagnostic::finding(summary, detail) };
            let diagnostic = if severity == Failure { failure } else { failure.as_warning() };
            Finding { name, severity, member, diagnostic, witness }
        };
        run(view).into_iter().map(finding).collect()
    }
}

/// All checks, most severe first.
pub const CHECKS: &[Check] = &[
    Check {
        name: "split_brain",
        severity: Failure,
        in_plan: false,
        meaning: "The cluster has a [split brain](disaster-recovery.md#resolve-a-split-brain).",
        run: |view| cluster::split_brain(view.clusters).into_iter().collect(),
    },
    Check {
        name: "former_member_serving",
        severity: Failure,
        in_plan: true,
        meaning: "A [removed member](disaster-recovery.md#when-a-lost-host-returns) serves a \
                  second cluster.",
        run: |view| view.returned.iter().filter_map(host::former_member_serving).collect(),
    },
    Check {
        name: "removed_node_returned",
        severity: Failure,
        in_plan: false,
        meaning: "A kubelet has reported under the name of a \
                  [removed node](compromised-worker.md#watch-for-its-return).",
        run: node_checks::removed_node_returned,
    },
    Check {
        name: "permissions_missing",
        severity: Failure,
        in_plan: true,
        meaning: "[Authentication](connect-clients.md#use-etcds-authentication) is enabled, and \
                  Quorate lacks the role `root`.",
        run: cluster::permissions_missing,
    },
    Check {
        name: "member_missing",
        severity: Failure,
        in_plan: false,
        meaning: "The cluster does not list a member that was configured at the last apply.",
        run: |view| {
            view.clusters
                .iter()
                .flat_map(|status| cluster::missing_members(status, view.hosts))
                .collect()
        },
    },
    Check {
        name: "nospace_alarm",
        severity: Failure,
        in_plan: true,
        meaning: "The [`NOSPACE` \
                  alarm](etcd.md#clear-the-nospace-alarm) is active.",
        run: |view| cluster::alarm(view, Alarm::NoSpace),
    },
    Check {
        name: "inconsistent_data",
        severity: Failure,
        in_plan: true,
        meaning: "The data is [inconsistent](monitoring.md#check-for-data-corruption), or the \
                  `CORRUPT` alarm is active.",
        run: |view| {
            let mismatches = view.hashes.iter().filter_map(Hashes::mismatch);
            mismatches.chain(cluster::alarm(view, Alarm::Corrupt)).collect()
        },
    },
    Check {
        name: "mount_missing",
        severity: Failure,
        in_plan: true,
        meaning: "The file system that holds a member's data is not mounted.",
        run: |view| view.each_host(host::mount_missing),
    },
    Check {
        name: "disk_full",
        severity: Failure,
        in_plan: true,
        meaning: "The data or WAL directory has less than 64 MB or no inodes left.",
        run: |view| view.each_host(host::disk_full),
    },
    Check {
        name: "wrong_owner",
        severity: Failure,
        in_plan: true,
        meaning: "A member does not respond, and its data belongs to another user.",
        run: |view| view.each_host(host::wrong_owner),
    },
    Check {
        name: "member_exited",
        severity: Failure,
        in_plan: false,
        meaning: "A member has exited, or is in a crash loop. The finding quotes the fatal error \
                  of its last run.",
        run: |view| member::report(view, Cause::Exited),
    },
    Check {
        name: "member_hangs",
        severity: Failure,
        in_plan: false,
        meaning: "A member's process is suspended, frozen or blocked on I/O.",
        run: |view| member::report(view, Cause::Hangs),
    },
    Check {
        name: "member_out_of_files",
        severity: Failure,
        in_plan: false,
        meaning: "A member has no file descriptors left. The finding counts its connections by \
                  address.",
        run: |view| member::report(view, Cause::OutOfFiles),
    },
    Check {
        name: "peer_unreachable",
        severity: Failure,
        in_plan: false,
        meaning: "A member runs, but cannot connect to a peer that runs. The finding has the \
                  command for the active firewall.",
        run: |view| member::report(view, Cause::PeerUnreachable),
    },
    Check {
        name: "peer_certificate_rejected",
        severity: Failure,
        in_plan: false,
        meaning: "The TLS handshake of an unhealthy member with a peer fails.",
        run: |view| member::report(view, Cause::PeerHandshake),
    },
    Check {
        name: "quorum_lost",
        severity: Failure,
        in_plan: true,
        meaning: "No reachable member is known to have quorum. See [disaster \
                  recovery](disaster-recovery.md).",
        run: quorum::quorum_lost,
    },
    Check {
        name: "quorum_cannot_restart",
        severity: Failure,
        in_plan: false,
        meaning: "So many members could not start again that a power cut would end quorum.",
        run: start_checks::quorum_cannot_restart,
    },
    Check {
        name: "snapshots_failing",
        severity: Failure,
        in_plan: false,
        meaning: "[Scheduled snapshots](backup-and-restore.md#schedule-snapshots) are failing or \
                  overdue.",
        run: cluster::snapshots_failing,
    },
    Check {
        name: "api_server_certificate_expired",
        severity: Failure,
        in_plan: false,
        meaning: "An external API server's etcd client certificate has expired.",
        run: super::certificates::expired,
    },
    Check {
        name: "kubernetes_certificate_expired",
        severity: Failure,
        in_plan: true,
        meaning: "A [certificate or kubeconfig](monitoring.md#check-cluster-health) of a \
                  Kubernetes node has expired.",
        run: kubernetes::expired,
    },
    Check {
        name: "kubernetes_down",
        severity: Failure,
        in_plan: true,
        meaning: "Kubernetes [does not work](reference/findings.md#what-healthy-means): it lacks a \
                  ready API server, its endpoint, its controllers, its scheduler or a ready node.",
        run: node_checks::down,
    },
    Check {
        name: "dns_missing",
        severity: Failure,
        in_plan: false,
        meaning: "CoreDNS's Deployment or Service is gone, or it has 0 replicas.",
        run: pod_checks::dns_missing,
    },
    Check {
        name: "kubespray_returned",
        severity: Warning,
        in_plan: true,
        meaning: "[Kubespray](adopt.md#keep-kubespray-away-from-etcd) has replaced the unit of a \
                  member that Quorate manages.",
        run: host::kubespray_returned,
    },
    Check {
        name: "member_killed",
        severity: Warning,
        in_plan: false,
        meaning: "The OOM killer, a signal or the kubelet has ended a member. If that keeps \
                  happening, it is also reported while the member is healthy.",
        run: |view| member::report(view, Cause::Killed),
    },
    Check {
        name: "member_down",
        severity: Warning,
        in_plan: false,
        meaning: "A member is unhealthy for another reason. The finding lists [the \
                  evidence](troubleshooting.md#find-out-why-a-member-is-unhealthy).",
        run: |view| member::report(view, Cause::NotIdentified),
    },
    Check {
        name: "unknown_data",
        severity: Warning,
        in_plan: false,
        meaning: "A member does not respond, and its data is of another cluster or has no \
                  readable ID.",
        run: member::unknown_data,
    },
    Check {
        name: "members_unhealthy",
        severity: Warning,
        in_plan: true,
        meaning: "A voter does not respond, has no leader, is still a learner or is in another \
                  cluster. `status` shows this in its table instead.",
        run: cluster::members_unhealthy,
    },
    Check {
        name: "data_missing",
        severity: Warning,
        in_plan: true,
        meaning: "A member has lost its data, while its cluster serves.",
        run: host::data_missing,
    },
    Check {
        name: "member_cannot_restart",
        severity: Warning,
        in_plan: false,
        meaning: "A member runs, but [could not start \
                  again](reference/safety.md#a-member-that-could-not-start-again-is-not-stopped).",
        run: start_checks::member_cannot_restart,
    },
    Check {
        name: "revision_decreased",
        severity: Warning,
        in_plan: true,
        meaning: "The revision is below the one that the last apply recorded: data was lost or \
                  replaced outside Quorate.",
        run: cluster::revision_decreased,
    },
    Check {
        name: "foreign_cluster",
        severity: Warning,
        in_plan: true,
        meaning: "The cluster that serves has an ID that the state does not record. See [keep the \
                  data of another cluster](reference/members.md#keep-the-data-of-another-cluster).",
        run: cluster::foreign_cluster,
    },
    Check {
        name: "predates_restore",
        severity: Warning,
        in_plan: true,
        meaning: "Members that the last restore left out still serve the previous data. See \
                  [split brain](disaster-recovery.md#resolve-a-split-brain).",
        run: cluster::predates_restore,
    },
    Check {
        name: "former_member_returned",
        severity: Warning,
        in_plan: true,
        meaning: "A [lost host](disaster-recovery.md#when-a-lost-host-returns) has returned.",
        run: |view| view.returned.iter().filter_map(host::former_member_returned).collect(),
    },
    Check {
        name: "downgrade_enabled",
        severity: Warning,
        in_plan: true,
        meaning: "A [downgrade](etcd.md#downgrade-etcd) is unfinished, so no member can join.",
        run: cluster::downgrade_enabled,
    },
    Check {
        name: "member_never_started",
        severity: Warning,
        in_plan: true,
        meaning: "A member was added, but has never started.",
        run: |view| view.each_cluster(cluster::member_never_started),
    },
    Check {
        name: "restore_unproven",
        severity: Warning,
        in_plan: false,
        meaning: "No [restore was proven](backup-and-restore.md#list-and-verify-snapshots) for 15 \
                  days, or the last attempt failed.",
        run: cluster::restore_unproven,
    },
    Check {
        name: "hash_unavailable",
        severity: Warning,
        in_plan: false,
        meaning: "With `-hashkv`, a member returned no hash.",
        run: |view| view.hashes.iter().filter_map(Hashes::gaps).collect(),
    },
    Check {
        name: "disk_nearly_full",
        severity: Warning,
        in_plan: true,
        meaning: "The data, WAL or snapshot directory has less than 200 MB or 1,000 inodes to \
                  spare, after a copy of the database where one is needed.",
        run: |view| view.each_host(host::disk_nearly_full),
    },
    Check {
        name: "open_listener",
        severity: Warning,
        in_plan: true,
        meaning: "A client or peer listener [requires no \
                  certificate](connect-clients.md#require-a-certificate-on-every-listener).",
        run: |view| view.each_host(host::open_listener),
    },
    Check {
        name: "firewall_stopped",
        severity: Warning,
        in_plan: true,
        meaning: "The unit that loads the `clients` firewall is stopped or has failed.",
        run: |view| view.each_host(host::firewall_stopped),
    },
    Check {
        name: "tools_missing",
        severity: Warning,
        in_plan: true,
        meaning: "A host lacks a [tool](requirements.md#hosts) that an apply or a restore needs.",
        run: |view| view.each_host(|observed| observed.missing_tools.clone().map(Problem::from)),
    },
    Check {
        name: "nearly_full",
        severity: Warning,
        in_plan: false,
        meaning: "The database has reached 80% of its \
                  [quota](etcd.md#compaction-and-defragmentation).",
        run: |view| view.each_scrape(|metrics| metrics.fullest()),
    },
    Check {
        name: "slow_disk",
        severity: Warning,
        in_plan: false,
        meaning: "A member has high [disk latency](monitoring.md#disk-and-network-latency), which \
                  slows the cluster whenever that member is the leader.",
        run: |view| view.each_scrape(|metrics| metrics.slow_disks()),
    },
    Check {
        name: "frequent_elections",
        severity: Warning,
        in_plan: false,
        meaning: "Leader elections are frequent. Check disk latency, peer latency, CPU starvation \
                  and swapping.",
        run: |view| view.each_scrape(|metrics| metrics.elections()),
    },
    Check {
        name: "late_heartbeats",
        severity: Warning,
        in_plan: false,
        meaning: "The leader sends heartbeats late, although its disk is not slow.",
        run: |view| view.each_scrape(|metrics| metrics.late_leaders()),
    },
    Check {
        name: "high_peer_latency",
        severity: Warning,
        in_plan: false,
        meaning: "[Peer latency](monitoring.md#disk-and-network-latency) exceeds the heartbeat \
                  interval.",
        run: |view| view.each_scrape(|metrics| metrics.high_latency()),
    },
    Check {
        name: "member_lagging",
        severity: Warning,
        in_plan: false,
        meaning: "A member lags by thousands of unapplied entries.",
        run: |view| view.each_scrape(|metrics| metrics.lagging()),
    },
    Check {
        name: "unsafe_release",
        severity: Warning,
        in_plan: false,
        meaning: "The etcd release has a known data corruption bug. \
                  [Upgrade](etcd.md#upgrade-etcd).",
        run: |view| view.each_scrape(|metrics| metrics.unsafe_releases()),
    },
    Check {
        name: "certificate_expiring",
        severity: Warning,
        in_plan: false,
        meaning: "A member's or API server's [certificate](certificates.md) expires \
                  within 14 days, and half of the time for its renewal has passed.",
        run: super::certificates::expiring,
    },
    Check {
        name: "ca_expiring",
        severity: Warning,
        in_plan: false,
        meaning: "A [CA of etcd](certificates.md#rotate-the-ca) expires within a year, and has \
                  less than 30% of its lifetime left.",
        run: super::certificates::cas_expiring,
    },
    Check {
        name: "client_certificate_expiring",
        severity: Warning,
        in_plan: false,
        meaning: "A client's newest certificate from \
                  [`cert issue`](connect-clients.md#renew-a-client-certificate) expires soon, or \
                  has expired.",
        run: super::certificates::clients_expiring,
    },
    Check {
        name: "kubernetes_certificate_expiring",
        severity: Warning,
        in_plan: true,
        meaning: "A [certificate or kubeconfig](monitoring.md#check-cluster-health) of a \
                  Kubernetes node expires soon.",
        run: kubernetes::expiring,
    },
    Check {
        name: "endpoint_unreachable",
        severity: Warning,
        in_plan: true,
        meaning: "The control plane endpoint does not answer from a node.",
        run: node_checks::endpoint_unreachable,
    },
    Check {
        name: "api_server_not_ready",
        severity: Warning,
        in_plan: true,
        meaning: "An API server is not running, or fails `/readyz` or the kubelet's probes.",
        run: node_checks::api_server_not_ready,
    },
    Check {
        name: "component_not_ready",
        severity: Warning,
        in_plan: true,
        meaning: "A controller manager or scheduler is not running, fails the kubelet's probes, \
                  or cannot read its lease.",
        run: node_checks::component_not_ready,
    },
    Check {
        name: "node_not_ready",
        severity: Warning,
        in_plan: true,
        meaning: "A Node is not ready or not registered, or its kubelet is down.",
        run: node_checks::node_not_ready,
    },
    Check {
        name: "kubelet_cannot_run",
        severity: Warning,
        in_plan: false,
        meaning: "The host of such a node has a [proven \
                  fault](troubleshooting.md#find-out-why-a-node-is-not-ready).",
        run: node_checks::kubelet_cannot_run,
    },
    Check {
        name: "network_add_on_not_ready",
        severity: Warning,
        in_plan: false,
        meaning: "kube-proxy or a pod of the manifest `cni` is missing or not ready on a ready \
                  node.",
        run: pod_checks::network_pod_not_ready,
    },
    Check {
        name: "pod_network_broken",
        severity: Warning,
        in_plan: false,
        meaning: "The pods of a node are [cut off](add-ons.md#check-that-pods-work).",
        run: pod_checks::pod_network_broken,
    },
    Check {
        name: "dns_not_ready",
        severity: Warning,
        in_plan: false,
        meaning: "CoreDNS has no ready pod.",
        run: pod_checks::dns_not_ready,
    },
    Check {
        name: "kubelet_unreachable",
        severity: Warning,
        in_plan: false,
        meaning: "The API server cannot use the kubelet of a ready node, so `kubectl logs` fails.",
        run: pod_checks::kubelet_unreachable,
    },
    Check {
        name: "node_under_pressure",
        severity: Warning,
        in_plan: true,
        meaning: "A Node is short of disk space, memory or process IDs.",
        run: node_checks::node_under_pressure,
    },
    Check {
        name: "node_left_cordoned",
        severity: Warning,
        in_plan: true,
        meaning: "A run has drained a Node, and has not finished.",
        run: node_checks::node_left_cordoned,
    },
    Check {
        name: "api_proxy_outdated",
        severity: Warning,
        in_plan: false,
        meaning: "A node was off when the API servers changed, and its proxy lacks one of them.",
        run: node_checks::api_proxy_outdated,
    },
    Check {
        name: "worker_implausible",
        severity: Warning,
        in_plan: false,
        meaning: "A worker reports another machine's ID, or an unsupported kubelet version.",
        run: node_checks::worker_implausible,
    },
    Check {
        name: "removed_node_restored",
        severity: Warning,
        in_plan: false,
        meaning: "A restore has brought back the Node object of a removed node.",
        run: node_checks::removed_node_restored,
    },
    Check {
        name: "component_cannot_restart",
        severity: Warning,
        in_plan: false,
        meaning: "A control plane component or a kubelet runs, but its host could not start it \
                  again, or lacks an [encryption key](reconfigure-kubernetes.md#encrypt-secrets) \
                  that is in use.",
        run: process_checks::cannot_restart,
    },
    Check {
        name: "change_not_in_effect",
        severity: Warning,
        in_plan: true,
        meaning: "A component has other flags than its manifest, or a component or a kubelet is \
                  older than a file that it reads only at startup.",
        run: process_checks::not_in_effect,
    },
    Check {
        name: "cni_missing",
        severity: Warning,
        in_plan: true,
        meaning: "The nodes are not ready only because no pod network is installed.",
        run: node_checks::cni_missing,
    },
    Check {
        name: "kubernetes_keys_not_captured",
        severity: Warning,
        in_plan: false,
        meaning: "The state lacks the current [keys of the control \
                  plane](reference/kubeadm.md#keep-the-keys-of-the-control-plane).",
        run: |view| {
            view.control_planes
                .iter()
                .filter_map(|control_plane| Some(control_plane.uncaptured()?.into()))
                .collect()
        },
    },
    Check {
        name: "node_not_checked",
        severity: Warning,
        in_plan: false,
        meaning: "A Kubernetes node is unreachable, or its keys, certificates or readiness \
                  cannot be read.",
        run: kubernetes::not_checked,
    },
    Check {
        name: "clock_skew",
        severity: Warning,
        in_plan: false,
        meaning: "The hosts have clock skew. Check NTP.",
        run: |view| view.clocks.skewed(),
    },
    Check {
        name: "no_bootstrap_guard",
        severity: Warning,
        in_plan: false,
        meaning: "A member could form a new, empty cluster if it started without its data. \
                  `quorate apply` adds the guard.",
        run: |view| view.each_host(host::no_bootstrap_guard),
    },
    Check {
        name: "end_of_life",
        severity: Recommendation,
        in_plan: false,
        meaning: "A member runs etcd 3.4 or older. [Upgrade](etcd.md#upgrade-etcd).",
        run: |view| recommendations::release(view, lint::end_of_life),
    },
    Check {
        name: "kubernetes_end_of_life",
        severity: Recommendation,
        in_plan: false,
        meaning: "A node runs a Kubernetes release that gets no more fixes. \
                  [Upgrade](upgrade-kubernetes.md).",
        run: recommendations::kubernetes_end_of_life,
    },
    Check {
        name: "runtime_end_of_life",
        severity: Recommendation,
        in_plan: false,
        meaning: "A node runs a containerd that gets no more fixes. \
                  [Upgrade it](software.md#upgrade-the-runtime).",
        run: recommendations::runtime_end_of_life,
    },
    Check {
        name: "runtime_advisories",
        severity: Recommendation,
        in_plan: false,
        meaning: "A later patch release of containerd fixes a bug that breaks pods.",
        run: recommendations::runtime_advisories,
    },
    Check {
        name: "advisories",
        severity: Recommendation,
        in_plan: false,
        meaning: "A later patch release fixes data corruption or a bypass of authorization.",
        run: |view| recommendations::release(view, lint::advisories),
    },
    Check {
        name: "outdated_releases",
        severity: Recommendation,
        in_plan: false,
        meaning: "Quorate's table of releases and advisories is over six months old. Upgrade \
                  Quorate.",
        run: |view| recommendations::outdated_releases(view.now).into_iter().collect(),
    },
    Check {
        name: "no_backups",
        severity: Recommendation,
        in_plan: false,
        meaning: "The cluster has no [scheduled \
                  snapshots](backup-and-restore.md#schedule-snapshots).",
        run: recommendations::no_backups,
    },
    Check {
        name: "exposed_to_kubeadm_reset",
        severity: Recommendation,
        in_plan: false,
        meaning: "`kubeadm reset` would delete the data of a member that [shares its \
                  machine](kubernetes.md#create-a-cluster-on-three-machines) with a node.",
        run: kubeadm_reset::of_status,
    },
    Check {
        name: "no_compaction",
        severity: Recommendation,
        in_plan: false,
        meaning: "A systemd member has no \
                  [auto-compaction](etcd.md#enable-auto-compaction), \
                  no known API server uses it, and clients have compacted less than half of \
                  the history.",
        run: recommendations::no_compaction,
    },
];
