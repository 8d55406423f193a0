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
use crate::attrs::typed::Names;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};

/// Returns the queries for the other members and the member's own names, if the member is new.
fn queries(object: &Value) -> Vec<Query> {
    let is_new = Lifecycle::of(object).client_url().is_none();
    if !is_new {
        return Vec::new();
    }
    let inputs = Inputs::of(object);
    let member_name = inputs.name();
    let mut destinations = BTreeSet::new();
    for (name, host) in inputs.cluster().into_iter().flatten() {
        if Some(&name) != member_name.as_ref() {
            destinations.insert(host);
        }
    }
    destinations.extend(inputs.dns_name());
    destinations.extend(inputs.peer_dns_name());
    destinations.into_iter().map(|to| Query::SourceAddress { to }).collect()
}

/// Parses a reply. Returns `Some(None)` for a name that does not resolve.
pub fn source(reply: &Reply) -> Option<Option<IpAddr>> {
    let Reply::Value(source) = reply else { return None };
    Some(source.as_str()?.trim().parse().ok())
}

/// Returns a warning for the first problem.
pub(crate) fn warning(object: &Value, ask: &mut Ask<'_>) -> Option<Diagnostic> {
    let routes: Vec<(Query, Reply)> =
        queries(object).into_iter().map(|query| (query.clone(), ask(query))).collect();
    let name = member::name(object).ok()?;
    let (address, network) = member::network(object).ok()?;
    let member_addresses = [address, network.peer_address.unwrap_or(address)];
    for (query, reply) in routes.into_iter().rev() {
        let Query::SourceAddress { to } = query else { continue };
        // A failed query shows nothing.
        let Some(resolved) = source(&reply) else { continue };
        let Some(source) = resolved.filter(|source| !source.is_loopback()) else {
            let detail = format!("On the host of {name}, {to} is unknown or a loopback address.");
            let help = "Make the name resolve to its member's address, in DNS or /etc/hosts.";
            return Some(Diagnostic::warning("Member name does not resolve", detail).help(help));
        };
        // The member's own names only have to resolve.
        let is_own_name =
            network.dns_name.as_ref() == Some(&to) || network.peer_dns_name.as_ref() == Some(&to);
        if is_own_name || member_addresses.contains(&source) {
            continue;
        }
        // This is only a warning: reverse DNS or NAT can make etcd accept the connection, and the
        // host cannot see either.
        if fails_san_verification(object, source) {
            let detail = format!(
                "The connections of {name} to {to} leave from {source}, which is not in its peer \
                 certificate. etcd rejects them unless reverse DNS maps {source} to a name that is."
            );
            let help =
                format!("Add {source} to `member_sans` of {name}, or change the host's routes.");
            return Some(Diagnostic::warning("Peers may reject the new member", detail).help(help));
        }
    }
    None
}

/// Returns true if peers verify source addresses, and the member's peer certificate is known to
/// lack this one.
fn fails_san_verification(object: &Value, source: IpAddr) -> bool {
    let extra_args = attrs::text_map(object, Names::<Inputs>::extra_args);
    if extra_args.keys().any(|flag| flag.ends_with("peer-skip-client-san-verification")) {
        return false;
    }
    let Some(sans) = Lifecycle::of(object).peer_sans() else { return false };
    sans.iter().all(|san| san.parse() != Ok(source))
}
