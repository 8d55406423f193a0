//! Finds what an earlier cluster has left on the hosts of a new one. The new cluster starts empty
//! at the same endpoints, although the operator may have meant to bring the earlier one back.

use std::collections::BTreeSet;
use std::path::Path;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::provider::host_checks::{EarlierData, Proposed};
use quorate_engine::world::{Look, Query, Reply, WorldError, join_all};
use quorate_providers::attrs;
use quorate_providers::etcd::resource::cluster::ClusterAttrs;
use quorate_providers::etcd::spec::member;
use quorate_providers::etcd::topology::clients::is_member;
use quorate_providers::etcd::topology::exchange::{Ask, in_one_round_trip};

use crate::backup::snapshot_file::timestamp_in_name;

/// Where the built-in modules save snapshots by default.
const DEFAULT_SNAPSHOT_DIR: &str = "/var/backups/etcd";

type Search = Result<EarlierData, (InstanceAddr, WorldError)>;

/// Searches the hosts of the modules in which no member exists yet.
pub(super) async fn find(look: &dyn Look, objects: &[Proposed<'_>]) -> Vec<Search> {
    let members: Vec<_> =
        objects.iter().filter(|object| is_member(&object.addr.block.kind)).collect();
    let existing = members.iter().filter(|member| member.before.is_some());
    let existing: BTreeSet<_> = existing.map(|member| &member.addr.module).collect();
    let mut searches = Vec::new();
    for member in members {
        if !existing.contains(&member.addr.module) {
            searches.push(search(look, member, snapshot_dir(member, objects)));
        }
    }
    join_all(searches).await.into_iter().flatten().collect()
}

/// Returns the directory in which a member's cluster saves its snapshots.
fn snapshot_dir(member: &Proposed<'_>, objects: &[Proposed<'_>]) -> String {
    let cluster = objects.iter().find(|object| {
        object.addr.module == member.addr.module && &*object.addr.block.kind == "etcd_cluster"
    });
    let configured = cluster.and_then(|cluster| {
        let cluster = ClusterAttrs::of(cluster.after);
        let scheduled = cluster.snapshots().map(|snapshots| snapshots.directory);
        scheduled.or(cluster.snapshot_before_changes())
    });
    configured.unwrap_or_else(|| DEFAULT_SNAPSHOT_DIR.to_owned())
}

/// Returns `None` if the member's host has nothing, or if its location is unknown until apply.
async fn search(look: &dyn Look, new: &Proposed<'_>, snapshot_dir: String) -> Option<Search> {
    let host = attrs::host(new.after).ok()?;
    let data_dir = member::data_dir(new.after).ok()?;
    let listed = in_one_round_trip(look, &host, |ask| {
        let set_aside = paths_in(&data_dir, |name| name.starts_with("member-"), ask);
        let snapshots = paths_in(&snapshot_dir, |name| name.ends_with(".db"), ask);
        (set_aside, snapshots)
    });
    let (set_aside, snapshots) = match listed.await {
        Ok(paths) => paths,
        Err(error) => return Some(Err((new.addr.clone(), error))),
    };
    if set_aside.is_empty() && snapshots.is_empty() {
        return None;
    }
    let host = host.name.to_string();
    Some(Ok(EarlierData { member: new.addr.clone(), host, set_aside, snapshots }))
}

/// Returns the paths of a directory's matching entries, oldest first by the times in their names.
fn paths_in(directory: &str, matches: fn(&str) -> bool, ask: &mut Ask<'_>) -> Vec<String> {
    let Reply::Names(mut names) = ask(Query::Names { path: directory.to_owned() }) else {
        return Vec::new();
    };
    names.retain(|name| matches(name));
    names.sort_by_cached_key(|name| (timestamp_in_name(Path::new(name)), name.clone()));
    names.iter().map(|name| format!("{directory}/{name}")).collect()
}
