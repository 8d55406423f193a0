//! Retires a former member whose host has returned. See [`quorate_engine::tombstone`].

use quorate_engine::resource::{
    DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen, WaitStatus,
};
use quorate_engine::schema::Schema;
use quorate_engine::tombstone::SERVING;
use quorate_engine::value::{Type, Value};
use quorate_engine::world::{Ask, Reply, Step};

use crate::attrs;
use crate::etcd::spec::{data_dir, member};
use crate::etcd::topology::former_member::{FormerMember, Remains};
use crate::etcd::topology::{exchange, probe};
use crate::etcd::{runner, wait};

/// The resource type `tombstone`.
pub(crate) struct Tombstone(pub Schema);

impl Resource for Tombstone {
    fn schema(&self) -> &Schema {
        &self.0
    }

    fn import(&self, _: &str, _: &Value) -> Result<Value, Refusal> {
        Err(attrs::invalid("member", "A tombstone cannot be imported.".to_owned()))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let own = FormerMember::of(attrs);
        own.map_or_else(Vec::new, |own| exchange::asks(&own.at.host, |ask| own.read(ask)))
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let serving =
            match exchange::answer(replies, |ask| Some(FormerMember::of(attrs)?.read(ask))) {
                Some(Remains::Nothing) => return Seen::Absent,
                Some(Remains::Unknown) | None => Value::Null(Type::Bool),
                Some(known) => (known != Remains::Idle).into(),
            };
        Seen::Present(attrs::with(attrs, [(SERVING, serving)]))
    }

    /// The tombstone stays, so that a later member may overwrite the other files on the host.
    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let Some(FormerMember { object, at, .. }) = FormerMember::of(request.proposed) else {
            return Err(attrs::invalid("member", "The member's location is unknown.".to_owned()));
        };
        let name = member::name(object)?;
        let gate = probe::ask_for_metrics(object).map(|ask| wait::only_without_quorum(&name, ask));
        let steps = (gate.into_iter())
            .chain(runner::of(object).stop(object, &at.host)?)
            .chain(data_dir::set_aside(&at.host, &at.data_dir, at.wal_dir, data_dir::PREVIOUS));
        Ok(Planned::new(attrs::with(request.proposed, [("retired", true.into())]), steps.collect()))
    }

    fn destroy(&self, _: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    fn wait_status(&self, _: &Value, step: &Step, replies: &[Reply]) -> WaitStatus {
        wait::awaited(step, replies)
    }
}
