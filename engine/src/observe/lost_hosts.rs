//! Asks the lost hosts whether they have returned, and what is left on them.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;

use crate::observed::Observed;
use crate::observed::returned_host::ReturnedHost;
use crate::provider::Registry;
use crate::state::State;
use crate::state::lost_objects::DecodedHost;
use crate::value::Text;
use crate::world::timeout::{give_host, scaled};
use crate::world::{Host, Look, Machine, Query, Reply, WorldError};

/// How long a host may take to respond. Most hosts never return, and every plan waits this long.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns true if a lost host responds promptly.
pub async fn has_returned(look: &dyn Look, host: &Host) -> bool {
    let query = look.ask(host, vec![Query::Directory { path: "/etc".to_owned() }]);
    tokio::select! {
        biased;
        replies = query => replies.is_ok(),
        () = give_host(look, host, scaled(CONTACT_TIMEOUT)) => false,
    }
}

/// Returns a host's machine ID, or `None` if it reports none.
///
/// # Errors
/// Fails if the host is unreachable.
pub(crate) async fn machine_id_of(
    look: &dyn Look,
    host: &Host,
) -> Result<Option<Text>, WorldError> {
    let replies = look.ask(host, vec![Query::Facts]).await?;
    let Some(Reply::Value(facts)) = replies.first() else { return Ok(None) };
    let id = facts.attr("machine_id").and_then(|id| id.as_str());
    Ok(id.filter(|id| !id.is_empty()).map(Text::from))
}

/// Observes the lost hosts that respond, by their keys. An unreachable host is not an error.
pub(crate) async fn observe_returned(
    state: &State,
    registry: &Registry,
    observed: &Observed,
    look: &dyn Look,
) -> BTreeMap<Text, ReturnedHost> {
    let configured: Vec<Host> = observed.machines(registry).iter().map(Machine::host).collect();
    let configured = &configured;
    let probes = state.decode_lost_hosts(registry).into_iter().map(|lost| async move {
        let host = working_connection(&lost.host, configured, observed, look).await?;
        let returned = observe_host(&lost, host, registry, look).await?;
        Some((lost.key.clone(), returned))
    });
    let probes: Vec<_> = probes.collect();
    join_all(probes).await.into_iter().flatten().collect()
}

/// Returns a connection on which the machine at a lost host's address responds.
async fn working_connection<'h>(
    lost: &'h Host,
    configured: &'h [Host],
    observed: &Observed,
    look: &dyn Look,
) -> Option<&'h Host> {
    // A configured host has already responded. If it was reinstalled, it may have another user.
    if let Some(host) = configured.iter().find(|host| host.address() == lost.address()) {
        return Some(host);
    }
    // The rest of this plan treats the host as unreachable, even if it has just come back.
    if observed.failed.keys().any(|failed| failed.address() == lost.address()) {
        return None;
    }
    has_returned(look, lost).await.then_some(lost)
}

async fn observe_host(
    lost: &DecodedHost<'_>,
    host: &Host,
    registry: &Registry,
    look: &dyn Look,
) -> Option<ReturnedHost> {
    let machine_id = machine_id_of(look, host).await.ok()?;
    let mut members = BTreeMap::new();
    for object in lost.former_members() {
        let membership = registry.membership(object.original)?;
        let member = object.as_cluster_object();
        let replies = look.ask(host, membership.look_for_remains(&member)).await.ok()?;
        members.insert(object.addr.clone(), membership.remains(&member, &replies));
    }
    Some(ReturnedHost { machine_id, members })
}
