//! An API server must not lose its etcd, or the files by which it reaches it. And kubeadm makes no
//! etcd of its own where it knows an external one.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::{Outcome, Rule};
use quorate_engine::value::Value;
use quorate_engine::world::{Op, Step};

use super::external_etcd::{ControlPlane, UsedEtcd};
use crate::attrs;

const FOLLOWERS: &str = "kubeadm_external_etcd";
const MEMBERS: [&str; 2] = ["etcd_static_pod", "etcd_service"];

/// API servers have an etcd at any time.
#[derive(Debug)]
pub struct EtcdInUse;

impl Rule for EtcdInUse {
    fn kinds(&self) -> &'static [&'static str] {
        &[FOLLOWERS, MEMBERS[0], MEMBERS[1], "pki_certificate"]
    }

    fn check(&self, objects: &[Outcome<'_>], _now: i64) -> Vec<Diagnostic> {
        let followers = objects.iter().filter(|object| &*object.addr.block.kind == FOLLOWERS);
        followers.filter_map(|follower| check(follower, objects)).collect()
    }
}

/// Control planes by name.
type Nodes = BTreeMap<String, ControlPlane>;

fn nodes(follower: Option<&Value>) -> Nodes {
    follower.and_then(|follower| UsedEtcd::of(follower).control_planes()).unwrap_or_default()
}

fn leaves(member: &Outcome<'_>) -> bool {
    member.after.is_none() && !member.steps.is_empty()
}

fn is_on(member: &Outcome<'_>, node: &ControlPlane) -> bool {
    let host = member.after.or(member.before).and_then(|member| attrs::host(member).ok());
    host.is_some_and(|host| *node.host == host)
}

fn check(follower: &Outcome<'_>, objects: &[Outcome<'_>]) -> Option<Diagnostic> {
    let members: Vec<&Outcome<'_>> = (objects.iter())
        .filter(|object| object.addr.module == follower.addr.module)
        .filter(|object| MEMBERS.contains(&&*object.addr.block.kind))
        .collect();
    if !members.iter().any(|member| member.after.is_some()) {
        return None;
    }
    let (was, is) = (nodes(follower.before), nodes(follower.after));
    let is_new = |name: &&String| !was.is_empty() && !was.contains_key(*name);
    let new = is.keys().find(is_new).filter(|_| members.iter().any(|member| leaves(member)));
    let beside = || members.iter().filter(|member| is.values().any(|node| is_on(member, node)));
    let follows = follower.after.map(UsedEtcd::of);
    let is_stacked = follows.is_some_and(|follows| follows.stacked() == Some(true));
    let was_external = UsedEtcd::read(follower.before?).is_ok_and(|etcd| !etcd.has_members());
    let comes = || beside().find(|member| member.before.is_none() && !member.steps.is_empty());
    let had_none = beside().all(|member| member.before.is_none());
    (new.map(|name| untold(name)))
        .or_else(|| forgotten(follower.before?, &was, &is, &members, objects))
        .or_else(|| beside().find(|member| is_stacked && leaves(member)).map(|member| lost(member)))
        .or_else(|| comes().filter(|_| was_external && had_none).map(|member| no_way_back(member)))
}

/// Finds an API server that was seen, and that the plan gives up.
fn forgotten(
    follower: &Value,
    was: &Nodes,
    is: &Nodes,
    members: &[&Outcome<'_>],
    objects: &[Outcome<'_>],
) -> Option<Diagnostic> {
    let files = ["ca_file", "cert_file", "key_file"].map(|name| attrs::text(follower, name));
    let takes_file = |step: &Step, node: &ControlPlane| match &step.op {
        Op::RemoveFile { path, .. } => {
            step.host.as_ref() == Some(&*node.host) && files.contains(&Some(&**path))
        }
        _ => false,
    };
    let steps = || objects.iter().flat_map(|object| &object.steps);
    let is_given_up = |name: &String, node: &ControlPlane| {
        let stays = |object: &Outcome<'_>| object.after.is_some() && is_on(object, node);
        let is_own = |of: &&Outcome<'_>| {
            of.after.is_some_and(|after| attrs::text(after, "cert_path") == files[1])
        };
        let mut here = members.iter().copied().chain(objects.iter().filter(is_own));
        steps().any(|step| takes_file(step, node)) || (!is.contains_key(name) && here.any(stays))
    };
    let seen = UsedEtcd::of(follower).etcd_servers().unwrap_or_default();
    let mut seen = was.iter().filter(|(name, _)| seen.contains_key(*name));
    let (name, _) = seen.find(|(name, node)| is_given_up(name, node))?;
    let detail = format!(
        "An API server runs on {name}. It would lose its certificates for etcd, or not be told any more when members change."
    );
    let help = "Keep it in `control_planes` as long as it is a control plane. When `kubeadm reset` has ended it, take it out. \
                To remove a member, take that out of `members` and apply, without `destroy -target`.";
    Some(Diagnostic::error("An API server would be forgotten", detail).help(help))
}

fn untold(name: &str) -> Diagnostic {
    let detail = format!(
        "{name} is new in `control_planes`, and its API server may use a member that leaves with this plan."
    );
    let help = "Add the control plane first, and apply. Change the members in the next plan.";
    Diagnostic::error("An API server is not known yet", detail).help(help)
}

fn lost(member: &Outcome<'_>) -> Diagnostic {
    let detail = format!(
        "{} would leave, and the API server on its host uses no other member.",
        member.addr
    );
    let help = "Plan without -target and -exclude: API servers then get the other members first.";
    Diagnostic::error("An API server would lose its etcd", detail).help(help)
}

fn no_way_back(member: &Outcome<'_>) -> Diagnostic {
    let detail = format!(
        "{} would join on a control plane. kubeadm knows an external etcd, and makes a member of its own only with a new control \
         plane of a cluster that has no external one: its next upgrade would not find this member.",
        member.addr
    );
    let help = "Keep the members on hosts that are no control planes.";
    Diagnostic::error("An external etcd cannot become one of the control planes", detail).help(help)
}
