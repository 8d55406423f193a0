//! The leases of the controller manager and the scheduler. Both answer their probes while they wait
//! to be elected, so only a lease that is renewed shows that any of them is at work.
//! (kubernetes.io: "Leases")

use std::time::Duration;

use quorate_engine::world::{EndedRun, Ending, Reply};

use super::{evidence, unix_time};
use crate::kube_formats::fields::Fields;
use crate::kube_formats::pod::is_false;
use crate::kubeadm::api::response::object_in;
use crate::kubeadm::spec::component::Component;
use crate::kubelet::failure_log::plain;

/// The default of `--leader-elect-retry-period`, in seconds.
const RETRY_SECONDS: u64 = 2;
/// Keeps a manifest from delaying the observation at will.
const MAX_RETRY_SECONDS: u64 = 30;
/// The seconds after its election in which a leader starts its controllers, and may fail at that.
const STARTUP_SECONDS: i64 = 10;
/// The seconds in which a candidate and its API server start.
const RESTART_SECONDS: u64 = 60;

/// A `Lease` object. Its times are by the clock of the holder.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LeaderLease {
    /// `HOSTNAME_UUID`, or empty once it has been released.
    holder: String,
    acquired: i64,
    renewed: i64,
    seconds: i64,
}

/// Returns the API path of a component's lease, or `None` if it works without an election.
pub(crate) fn path(component: Component, pod: &Fields) -> Option<String> {
    let flag = |name: &str| pod.get(name).map(String::as_str);
    if component == Component::ApiServer || flag("--leader-elect").is_some_and(is_false) {
        return None;
    }
    let namespace = flag("--leader-elect-resource-namespace").unwrap_or("kube-system");
    let name = flag("--leader-elect-resource-name").unwrap_or(component.name());
    Some(format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}"))
}

/// Adds the flags that the file of a scheduler's `--config` stands for. An election flag overrides
/// the file, but `--kubeconfig` is ignored. (kube-scheduler: `Options.ApplyTo`)
pub(crate) fn add_scheduler_config(pod: &mut Fields, config: &Fields) {
    for (flag, field) in [
        ("--leader-elect", "leaderElection.leaderElect"),
        ("--leader-elect-resource-name", "leaderElection.resourceName"),
        ("--leader-elect-resource-namespace", "leaderElection.resourceNamespace"),
        ("--leader-elect-retry-period", "leaderElection.retryPeriod"),
    ] {
        if let Some(value) = config.get(field) {
            pod.entry(flag.to_owned()).or_insert_with(|| value.clone());
        }
    }
    if let Some(path) = config.get("clientConnection.kubeconfig") {
        pod.insert("--kubeconfig".to_owned(), path.clone());
    }
}

/// Returns a time within which the leader renews the lease.
pub(crate) fn until_renewed(pod: &Fields) -> Duration {
    let period = pod.get("--leader-elect-retry-period");
    let seconds: Option<u64> = period.and_then(|text| text.strip_suffix('s')?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(RETRY_SECONDS).min(MAX_RETRY_SECONDS) + 1)
}

impl LeaderLease {
    pub fn of(reply: &Reply) -> Option<LeaderLease> {
        let object = object_in(reply)?;
        let spec = &object["spec"];
        Some(LeaderLease {
            holder: spec["holderIdentity"].as_str().unwrap_or_default().to_owned(),
            acquired: unix_time(&spec["acquireTime"])?,
            renewed: unix_time(&spec["renewTime"])?,
            seconds: spec["leaseDurationSeconds"].as_i64()?,
        })
    }

    /// Returns true if it was renewed recently. An ordinary election takes a little longer than
    /// the lease lasts, and is not an outage.
    pub fn is_recent(&self, now: i64) -> bool {
        now.abs_diff(self.renewed) <= self.seconds.unsigned_abs().saturating_mul(2)
    }

    /// Returns true if it was renewed after an `earlier` reading. That needs no clock.
    pub fn is_renewed_since(&self, earlier: &LeaderLease) -> bool {
        !self.holder.is_empty() && self.renewed != earlier.renewed
    }

    /// Returns true if its holder has survived the start of its work.
    pub fn is_established(&self) -> bool {
        self.renewed - self.acquired >= STARTUP_SECONDS
    }

    /// Returns true if an idle lease is to be expected, because a candidate or its API server has
    /// only run for `age`. After a restart or a restore, a candidate first watches it expire.
    pub fn awaits_election(&self, age: Duration) -> bool {
        // Leaders that fail at once are always young. A lease that was released has no such holder.
        if !self.is_established() && !self.holder.is_empty() {
            return false;
        }
        age.as_secs() < self.seconds.unsigned_abs().saturating_add(RESTART_SECONDS)
    }

    /// Returns true if a run on the host `hostname` has failed right after it was elected. A leader
    /// that merely loses its API server keeps trying for ten seconds before it exits.
    pub fn has_ended(&self, run: &EndedRun, hostname: &str, now: i64) -> bool {
        if !self.hostname().eq_ignore_ascii_case(hostname) || self.is_established() {
            return false;
        }
        let after_renewal = evidence::before(now, run.ago).abs_diff(self.renewed);
        matches!(run.ending, Ending::Status(_)) && after_renewal <= 3 * RETRY_SECONDS
    }

    /// Describes a lease that is not being renewed.
    pub fn describe_idle(&self, component: Component) -> String {
        let idle = format!("no {} renews the lease", component.name());
        match self.hostname() {
            "" => idle,
            hostname => format!("{idle}, which {} held last", plain(hostname)),
        }
    }

    fn hostname(&self) -> &str {
        self.holder.rsplit_once('_').map_or(&self.holder, |(hostname, _)| hostname)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configuration_file_of_a_scheduler_can_name_another_lease() {
        let mut pod = Fields::new();
        let config = [("leaderElection.resourceName".to_owned(), "other".to_owned())].into();
        add_scheduler_config(&mut pod, &config);
        assert!(path(Component::Scheduler, &pod).unwrap().ends_with("/kube-system/leases/other"));
        pod.insert("--leader-elect".to_owned(), "0".to_owned());
        assert_eq!(path(Component::Scheduler, &pod), None);
    }

    #[test]
    fn election_after_a_restart_is_no_outage_unless_the_last_leader_failed_at_once() {
        for (acquired, age, awaits) in [(10, 20, true), (10, 200, false), (98, 20, false)] {
            let lease = LeaderLease { holder: "cp0_1".into(), acquired, renewed: 100, seconds: 15 };
            assert_eq!(lease.awaits_election(Duration::from_secs(age)), awaits, "{acquired} {age}");
        }
    }

    #[test]
    fn only_a_failure_right_after_the_own_election_is_certain() {
        for (holder, acquired, ending, ended, is_certain) in [
            ("cp0_1", 98, Ending::Status(1), 101, true),
            ("cp1_1", 98, Ending::Status(1), 101, false),
            // It has lost its API server.
            ("cp0_1", 98, Ending::Status(1), 112, false),
            // The host has shut down.
            ("cp0_1", 10, Ending::Status(2), 101, false),
            ("cp0_1", 98, Ending::StoppedByKubelet, 101, false),
        ] {
            let lease = LeaderLease { holder: holder.into(), acquired, renewed: 100, seconds: 15 };
            let run = EndedRun { ending, ago: Duration::from_secs(120 - ended), log: Vec::new() };
            assert_eq!(lease.has_ended(&run, "cp0", 120), is_certain, "{lease:?} {run:?}");
        }
    }
}
