//! Remembers members that were removed while their hosts were unreachable.
//!
//! A tombstone is an object that only the state has: `module.etcd.tombstone.member["10.0.0.8"]`
//! for a member of the block `member` on that host. The provider's resource type finds out what
//! is left of the member, and plans its cleanup.

use std::time::Duration;

use crate::addr::{InstanceAddr, Key};
use crate::quorum::host_address;
use crate::resource::{Env, Registry, Seen, TOMBSTONE, is_tombstone};
use crate::schema::{Attr, Schema};
use crate::state::{Entry, Record, State, Stored};
use crate::timeout::scaled;
use crate::value::{Type, Value};
use crate::world::{Host, Look, Query};

/// The attribute that tells whether the member serves clients. Its host cannot be reused then.
pub const SERVING: &str = "serving";
/// How long a host may take to respond. Most hosts never return, and every plan waits this long.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the schema of the resource type.
pub fn schema() -> Schema {
    let attrs = vec![
        Attr::computed("member", Type::Any, "The member's last attributes.").bookkeeping(),
        Attr::computed("cluster_id", Type::String, "The cluster ID, if it was recorded."),
        Attr::computed("member_id", Type::String, "The member ID, if it was recorded."),
        Attr::computed("retired", Type::Bool, "True once the member cannot start again."),
        Attr::computed(SERVING, Type::Bool, "Null unless the member is identified.").volatile(),
    ];
    Schema::new(TOMBSTONE, 0, "A member that was removed while its host was unreachable.", attrs)
}

/// Returns true if the member was stopped for good. Its host is then queried only to be reused.
pub fn is_retired(tombstone: &Value) -> bool {
    tombstone.attr("retired") == Some(&true.into())
}

/// Returns whether an observed member serves clients, or `None` if it was not identified.
pub(crate) fn is_serving(seen: &Seen) -> Option<bool> {
    let Seen::Present(seen) = seen else { return None };
    seen.attr(SERVING)?.as_bool()
}

/// Returns the address that a member's tombstone would have.
pub(crate) fn addr_of(member: &InstanceAddr, attrs: &Value) -> Option<InstanceAddr> {
    let mut addr = InstanceAddr { key: Some(Key::Name(host_address(attrs)?)), ..member.instance() };
    addr.block.kind = TOMBSTONE.into();
    Some(addr)
}

/// Returns the journal entry that adds the tombstone of a member. It has none of its secrets.
pub(crate) fn entry(addr: &InstanceAddr, stored: &Stored, env: &dyn Env) -> Option<Entry> {
    let attrs = &Value::from(stored.record.attributes());
    let ids = stored.member_ids().map(|id| (id.cluster_id, id.member_id)).unzip();
    let value = Value::object([
        ("member", attrs.clone()),
        ("cluster_id", ids.0.as_deref().map_or(Value::Null(Type::String), Value::from)),
        ("member_id", ids.1.as_deref().map_or(Value::Null(Type::String), Value::from)),
        ("retired", false.into()),
        (SERVING, Value::Null(Type::Bool)),
    ]);
    let object = Box::new(Stored::new(Record::new(&value, schema().ty(), env).ok()?, 0));
    Some(Entry::Became { addr: addr_of(addr, attrs)?, object })
}

/// Returns true if the host of a tombstone responds promptly.
pub async fn has_returned(look: &dyn Look, host: &Host) -> bool {
    let query = look.ask(host, vec![Query::Directory { path: "/etc".to_owned() }]);
    matches!(tokio::time::timeout(scaled(CONTACT_TIMEOUT), query).await, Ok(Ok(_)))
}

impl State {
    /// Returns the tombstones and their attributes, except where the host has a member again.
    pub fn tombstones(&self, registry: &Registry) -> Vec<(InstanceAddr, Value)> {
        let all = self.objects.iter();
        let open =
            all.filter(|(addr, _)| is_tombstone(addr) && !self.has_member_at(addr, registry));
        open.filter_map(|(addr, of)| Some((addr.clone(), of.value(addr, registry)?))).collect()
    }

    pub(crate) fn has_member_at(&self, tombstone: &InstanceAddr, registry: &Registry) -> bool {
        let mut objects = self.cluster_objects(registry).into_iter();
        objects.any(|of| addr_of(&of.addr, &of.attrs).as_ref() == Some(tombstone))
    }
}
