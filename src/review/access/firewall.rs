//! The sources that the firewall of `clients` starts or stops accepting.

use std::collections::BTreeSet;

use quorate_engine::plan::{Plan, PlannedObject};
use quorate_engine::value::Value;
use quorate_providers::builtin_block::BuiltinBlock;

use super::Access;
use super::AccessKind::Firewall;
use crate::review::objects::{previous, text};
use crate::review::schemas::is_member;
use crate::review::settings::Comparison;

/// A source, and a port to which it may connect.
type Rule<'v> = (&'v str, &'v str);

/// Compares the rules that `modules/etcd-common/firewall.hcl` generates.
pub fn access(plan: &Plan, file: &Comparison<'_>) -> Vec<Access> {
    let addr = &file.object.addr;
    if !file.is_generated || BuiltinBlock::of(addr) != Some(BuiltinBlock::FirewallRules) {
        return Vec::new();
    }
    if file.removes_block {
        return vec![Access::grant(Firewall, "Every address can connect: etcd loses its firewall")];
    }
    let Some(after) = file.after() else { return Vec::new() };
    let members = plan.objects.iter().filter(|object| object.addr.module == addr.module);
    let members: Vec<&PlannedObject> = members.filter(|object| is_member(&object.addr)).collect();
    let hidden =
        || vec![Access::change(Firewall, "The firewall's sources are sensitive or not known yet")];

    let new_members = members.iter().filter_map(|member| member.change.after());
    let Some(new) = client_rules(after, new_members) else { return hidden() };
    let Some(before) = file.old() else {
        let sources: BTreeSet<&str> = new.iter().map(|(source, _)| *source).collect();
        let allowed = Vec::from_iter(["the members"].into_iter().chain(sources)).join(", ");
        return vec![Access::revoke(Firewall, format!("A new firewall accepts only {allowed}"))];
    };
    let old_members = members.iter().filter_map(|member| previous(member));
    let Some(old) = client_rules(before, old_members) else { return hidden() };

    let mut all = Vec::new();
    for (source, port) in new.difference(&old) {
        let remark = if source.ends_with("/0") { " (every address)" } else { "" };
        all.push(Access::grant(Firewall, format!("{source}{remark} can connect to port {port}")));
    }
    for (source, port) in old.difference(&new) {
        let description = format!("The firewall loses its rule for {source} on port {port}");
        all.push(Access::revoke(Firewall, description));
    }
    all
}

/// Returns the rules for other sources than the members, which have lines of their own.
fn client_rules<'v>(
    file: &'v Value,
    members: impl Iterator<Item = &'v Value>,
) -> Option<BTreeSet<Rule<'v>>> {
    let mut own = BTreeSet::from(["127.0.0.1", "::1", "@listed_ip", "@listed_ip6"]);
    for member in members {
        own.extend(text(member, "address"));
        own.extend(text(member, "peer_address"));
    }
    let rules = text(file, "content")?.lines().filter_map(parse_rule);
    let rules = rules.flat_map(|(source, ports)| ports.split(", ").map(move |port| (source, port)));
    Some(rules.filter(|(source, _)| !own.contains(source)).collect())
}

/// Parses `tcp dport { 2379 } ip saddr 10.0.0.0/8 accept` into its source and ports.
fn parse_rule(line: &str) -> Option<(&str, &str)> {
    let (ports, rest) = line.trim().strip_prefix("tcp dport { ")?.split_once(" } ")?;
    let (_, source) = rest.strip_suffix(" accept")?.split_once(" saddr ")?;
    Some((source, ports))
}
