//! Warns about a setup that is unfit for production.
//!
//! These are not findings. Nothing is failing, and backups or compaction may happen where Quorate
//! cannot see them, so they must not trigger a periodic health check. One that always fails gets
//! ignored.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::state::rfc3339;
use quorate_providers::advice::upgrade_by_hand;
use quorate_providers::etcd::resource::cluster::ClusterAttrs;
use quorate_providers::etcd::spec::version::EtcdVersion;
use quorate_providers::kube_formats::version::minor_of;
use quorate_providers::lint::Finding;
use quorate_providers::release_catalog::{OUT_OF_SUPPORT, RELEASES};

use super::problem::Problem;
use super::status::{ClusterStatus, MemberStatus};
use super::view::View;

/// Six months, in seconds. Kubernetes has a new minor version every four.
const MAX_AGE_OF_RELEASES: i64 = 183 * 24 * 60 * 60;

fn each(view: &View<'_>, check: impl Fn(&ClusterStatus) -> Option<Diagnostic>) -> Vec<Problem> {
    view.clusters.iter().filter_map(check).map(Problem::from).collect()
}

pub(super) fn release(view: &View<'_>, lint: fn(&EtcdVersion) -> Option<Finding>) -> Vec<Problem> {
    let problems = each(view, |cluster| {
        let mut versions = cluster.members.iter().filter_map(|member| member.version.parse().ok());
        versions
            .find_map(|version| lint(&version))
            .as_ref()
            .map(quorate_providers::lint::diagnostic)
    });
    problems.into_iter().map(|problem| problem.without_state(upgrade_by_hand())).collect()
}

/// Reports the oldest release among the API servers and the kubelets of each cluster.
pub(super) fn kubernetes_end_of_life(view: &View<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for cluster in view.kubernetes {
        let api_servers = cluster.nodes.iter().map(|node| (node.version(), &node.name));
        let kubelets = cluster.objects().iter().map(|node| (node.version.as_deref(), &node.name));
        let releases = api_servers.chain(kubelets);
        let oldest = releases.filter_map(|(version, name)| Some((minor_of(version?)?, name))).min();
        problems.extend(oldest.and_then(|(minor, name)| out_of_support(name, minor, view.now)));
    }
    problems
}

fn out_of_support(node: &str, minor: u32, now: i64) -> Option<Problem> {
    let detail = format!("{node} runs {}", RELEASES.unsupported_kubernetes(minor, now)?);
    let help = format!("Upgrade one minor version at a time, starting with 1.{}.", minor + 1);
    Some(Problem::new(OUT_OF_SUPPORT, detail, help))
}

/// Reports the nodes of each release of containerd that gets no more fixes from its project.
pub(super) fn runtime_end_of_life(view: &View<'_>) -> Vec<Problem> {
    let mut nodes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in view.kubernetes.iter().flat_map(|cluster| cluster.objects()) {
        let Some(version) = &node.containerd_version else { continue };
        if let Some(release) = RELEASES.unsupported_containerd(version, view.now) {
            nodes.entry(release).or_default().push(&node.name);
        }
    }
    let problem = |(release, names): (String, Vec<&str>)| {
        let detail = format!("These nodes have {release}: {}.", names.join(", "));
        let help = "Raise `containerd_version`. If you have installed the runtime, check that its \
                    distribution still fixes it, or see docs/software.md#upgrade-the-runtime.";
        Problem::new("containerd is out of support", detail, help)
    };
    nodes.into_iter().map(problem).collect()
}

/// Reports the nodes of each release of containerd whose known bugs a later patch release fixes.
pub(super) fn runtime_advisories(view: &View<'_>) -> Vec<Problem> {
    let mut nodes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in view.kubernetes.iter().flat_map(|cluster| cluster.objects()) {
        let Some(version) = &node.containerd_version else { continue };
        for (advisory, fixed) in RELEASES.advisories_of_containerd(version) {
            let fix = format!("{fixed}: {}\n    {}", advisory.summary, advisory.source);
            nodes.entry(fix).or_default().push(&node.name);
        }
    }
    let problem = |(fix, names): (String, Vec<&str>)| {
        let detail = format!("containerd on {} lacks this fix:\n  {fix}", names.join(", "));
        let help = "Raise `containerd_version`. If you have installed the runtime, upgrade it, or \
                    check that its distribution has added the fix.";
        Problem::new("containerd version has known bugs", detail, help)
    };
    nodes.into_iter().map(problem).collect()
}

/// Without this, the absence of advisories would look like good news for ever.
pub(super) fn outdated_releases(now: i64) -> Option<Problem> {
    if now.saturating_sub(RELEASES.updated) <= MAX_AGE_OF_RELEASES {
        return None;
    }
    let updated = rfc3339(RELEASES.updated);
    let date = updated.split('T').next().unwrap_or_default();
    let detail = format!(
        "This Quorate knows the releases and advisories of etcd and Kubernetes as of {date}, which \
         is over six months ago. It cannot report later ones."
    );
    let help = "Upgrade Quorate, or check https://github.com/etcd-io/etcd/security/advisories.";
    Some(Problem::new("Table of releases is outdated", detail, help))
}

pub(super) fn no_backups(view: &View<'_>) -> Vec<Problem> {
    each(view, |cluster| {
        let id = cluster.id.as_ref()?;
        let mut objects = view.recorded.iter();
        let object = objects.find(|object| cluster.is_described_by(object, view.hosts))?;
        if ClusterAttrs::of(object).snapshots().is_some() {
            return None;
        }
        let detail = format!(
            "etcd cluster {id} has no scheduled snapshots. Without another backup, lost or deleted data \
             cannot be restored."
        );
        let help = "Set `snapshots = { schedule = \"daily\" }` in the module block and apply.";
        Some(Diagnostic::warning("No backups", detail).help(help))
    })
}

/// A client that compacts periodically, as Kubernetes does, has removed most of the history.
pub(super) fn no_compaction(view: &View<'_>) -> Vec<Problem> {
    each(view, |cluster| {
        let keeps_history = |member: &&MemberStatus| {
            let Some(compacted) = member.compact_revision else { return false };
            // A new API server has not compacted yet.
            if view.kubernetes.iter().any(|known| known.endpoints.contains(&member.client_url)) {
                return false;
            }
            let lacks_auto_compaction =
                view.hosts.iter().any(|host| member.runs_on(host) && !host.expects_compaction);
            lacks_auto_compaction && compacted < member.revision.div_ceil(2)
        };
        let MemberStatus { name, .. } = cluster.members.iter().find(keeps_history)?;
        let detail = format!(
            "{name} has no auto-compaction, and no client has compacted its history recently. The \
             database grows with every write until it reaches its quota."
        );
        let help = "Unless Kubernetes uses this cluster, add `auto-compaction-retention = \"8h\"` \
                    to `extra_args` and apply.";
        Some(Diagnostic::warning("No compaction", detail).help(help))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_release_is_out_of_support_after_its_last_day() {
        const JUNE_29_2026: i64 = 1_782_691_200;
        assert!(out_of_support("cp0", 33, JUNE_29_2026 - 1).is_none());
        for (minor, has_ended) in [(20, true), (33, true), (34, false), (99, false)] {
            assert_eq!(out_of_support("cp0", minor, JUNE_29_2026).is_some(), has_ended, "{minor}");
            let of_new_cluster = RELEASES.new_cluster_out_of_support(minor, JUNE_29_2026);
            assert_eq!(of_new_cluster.is_some(), has_ended, "{minor}");
        }
    }

    #[test]
    fn table_of_releases_is_outdated_after_six_months() {
        let after_days = |days: i64| outdated_releases(RELEASES.updated + days * 24 * 60 * 60);
        assert!(after_days(-1).is_none());
        assert!(after_days(183).is_none());
        assert!(after_days(184).is_some());
    }
}
