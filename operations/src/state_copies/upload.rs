//! Has a host upload its copies to the bucket without waiting for the schedule.

use std::time::Duration;

use quorate_engine::provider::Registry;
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Op, Step};
use quorate_providers::etcd::resource::cluster::ClusterAttrs;

/// As long as an apply waits for the job.
const LIMIT: Duration = Duration::from_hours(1);

/// Returns a step for each cluster with a bucket, which runs its snapshot job on the first of
/// `hosts` that has one. The job uploads the copies, and a snapshot that fits the newest.
///
/// Until the next scheduled run, the bucket would otherwise lack the keys of a new cluster.
pub fn steps(state: &State, registry: &Registry, hosts: &[&Host]) -> Vec<Step> {
    let clusters = state.values_of("etcd_cluster", registry);
    clusters.iter().filter_map(|cluster| step(cluster, state, registry, hosts)).collect()
}

fn step(cluster: &Value, state: &State, registry: &Registry, hosts: &[&Host]) -> Option<Step> {
    let attrs = ClusterAttrs::of(cluster);
    attrs.snapshots_s3()?;
    let unit = format!("{}.service", attrs.snapshots()?.unit);
    let members = cluster.attr("members")?.entries()?.values();
    let member_hosts: Vec<Host> = members.filter_map(Host::of_object).collect();
    // A learner has no job, and a targeted apply may not have created it.
    let services = state.values_of("systemd_service", registry);
    let jobs =
        services.iter().filter(|job| job.attr("name").and_then(Value::as_str) == Some(&unit));
    let mut job_hosts = jobs.filter_map(Host::of_object);
    let host = job_hosts.find(|host| member_hosts.contains(host) && hosts.contains(&host))?;
    let argv = ["systemctl", "restart", &unit].map(str::to_owned).into();
    Some(Step::on(&host, Op::Run { argv, limit: LIMIT, what: None }))
}
