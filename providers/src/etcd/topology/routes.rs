//! Checks from a new member's host that it can resolve the members, and that they will accept it.
//!
//! A peer rejects a connection whose source address is not in the client's certificate, unless
//! reverse DNS yields a name that is (etcd: `checkCertSAN` in transport/listener_tls.go).
//! Only that peer logs the cause.

use std::collections::BTreeSet;
use std::net::IpAddr;

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{Query, Reply};

use super::exchange::Ask;
use crate::attrs;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};

/// Returns the queries for the other members and the member's own names, if the member is new.
fn queries(object: &Value) -> Vec<Query> {
    let (inputs, is_new) = (Inputs::of(object), Lifecycle::of(object).client_url().is_none());
    let others = inputs.cluster().into_iter().flatten();
    let others = others.filter(|(name, _)| Some(name) != inputs.name().as_ref()).map(|(_, at)| at);
    let all = BTreeSet::from_iter(others.chain(inputs.dns_name()).chain(inputs.peer_dns_name()));
    all.into_iter().filter(|_| is_new).map(|to| Query::SourceAddress { to }).collect()
}

/// Parses a reply. Returns `Some(None)` for a name that does not resolve.
pub(crate) fn source(reply: &Reply) -> Option<Option<IpAddr>> {
    let Reply::Value(source) = reply else { return None };
    Some(source.as_str()?.trim().parse().ok())
}

/// Returns a warning for the first problem.
pub(crate) fn warning(object: &Value, ask: &mut Ask<'_>) -> Option<Diagnostic> {
    let routes = Vec::from_iter(queries(object).into_iter().map(|of| (of.clone(), ask(of))));
    let (name, (address, network)) = (member::name(object).ok()?, member::network(object).ok()?);
    let skips = |flag: &String| flag.ends_with("peer-skip-client-san-verification");
    let is_checked = !attrs::text_map(object, "extra_args").keys().any(skips);
    let sans = Lifecycle::of(object).peer_sans().filter(|_| is_checked);
    let lacks = |source: IpAddr| {
        source != network.peer_address.unwrap_or(address)
            && source != address
            && sans.as_ref().is_some_and(|sans| sans.iter().all(|san| san.parse() != Ok(source)))
    };
    routes.into_iter().rev().find_map(|(query, reply)| {
        let Query::SourceAddress { to } = query else { return None };
        let Some(source) = source(&reply)?.filter(|source| !source.is_loopback()) else {
            let detail = format!("On the host of {name}, {to} is unknown or a loopback address.");
            let help = "Make the name resolve to its member's address, in DNS or /etc/hosts.";
            return Some(Diagnostic::warning("Member name does not resolve", detail).help(help));
        };
        let is_own = [&network.dns_name, &network.peer_dns_name].contains(&&Some(to.clone()));
        let detail = format!(
            "The connections of {name} to {to} leave from {source}, which is not in its peer \
             certificate. etcd rejects them unless reverse DNS maps {source} to a name that is."
        );
        let help = format!("Add {source} to `member_sans` of {name}, or change the host's routes.");
        let warning = Diagnostic::warning("Peers may reject the new member", detail).help(help);
        (!is_own && lacks(source)).then_some(warning)
    })
}
