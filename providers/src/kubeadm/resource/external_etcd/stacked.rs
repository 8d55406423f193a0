//! Keeps `etcd.local` in kubeadm's ConfigMap equal to the settings of the stacked members.
//!
//! `kubeadm upgrade` writes each member's manifest anew from that section, and would drop every
//! flag that only the manifest has. The section is shared by all nodes, so it has only the flags
//! that all members have. Patches could hold the others, but kubeadm reads them only if the
//! operator passes their directory to every command.
//!
//! It also gets `--initial-cluster-state=existing`. kubeadm lists only the member itself in
//! `--initial-cluster`, so a member without data finds no peer to join, and exits instead of
//! forming an empty cluster. `kubeadm join` sets the same flag.

use std::collections::BTreeMap;

use quorate_engine::provider::{PlanRequest, Planned};
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Reply};

use super::UsedEtcd;
use crate::attrs;
use crate::attrs::typed::{Given, attributes, record};
use crate::kubeadm::api::client;
use crate::kubeadm::spec::local_etcd::LocalEtcd;
use crate::kubeadm::turn::restart;

record! {
    /// The settings that all stacked members have.
    pub(crate) struct MemberSettings {
        data_dir: String,
        extra_args: Given<BTreeMap<String, Given<String>>>,
    }
}

attributes! {
    /// The attributes that make the members' settings survive `kubeadm upgrade`.
    pub(crate) struct StackedAttrs {
        /// The `data_dir` and the `extra_args` that all members have. While they are stacked, these
        /// replace the same settings in kubeadm's ConfigMap. Sensitive flags are left out.
        optional member_settings: Option<MemberSettings> [write_only().may_be_sensitive()] = None,
        /// A digest of those settings in the ConfigMap. Null if it could not be read.
        computed kubeadm_member_settings: Option<String> [volatile()],
    }
}

/// Returns the digest of the settings in a reply to [`client::access`].
pub(crate) fn digest_in(reply: &Reply) -> Option<String> {
    let cluster = client::document_in(reply, "ClusterConfiguration")?;
    Some(LocalEtcd::read(&cluster.into())?.digest())
}

/// Adds the update of the ConfigMap through the API server of `via`, if one is needed.
///
/// `kubeadm upgrade` writes each stacked member's manifest anew from `etcd.local` in that
/// ConfigMap, and would drop every flag that only the manifest has.
pub(crate) fn plan(request: &PlanRequest<'_>, via: Option<&Host>, planned: &mut Planned) {
    let seen = request.prior.or(request.found).unwrap_or(&Value::NULL);
    let recorded = StackedAttrs::of(seen).kubeadm_member_settings();
    planned.after =
        attrs::with(&planned.after, [StackedAttrs::kubeadm_member_settings(recorded.clone())]);
    if UsedEtcd::of(request.proposed).stacked() != Some(true) {
        return;
    }
    let Some(wanted) = wanted_settings(request.proposed) else { return };
    let Some(via) = via else { return };
    // A rollback from external etcd brings back the section as it was before the migration.
    let is_rollback = UsedEtcd::of(seen).stacked() == Some(false);
    // A ConfigMap that could not be read is not known to be outdated.
    let is_outdated = recorded.is_some_and(|recorded| recorded != wanted.digest());
    if !is_outdated && !is_rollback {
        return;
    }
    let note = "give kubeadm's ConfigMap the members' flags, so that `kubeadm upgrade` keeps them";
    planned.notes.push(note.to_owned());
    planned.after =
        attrs::with(&planned.after, [StackedAttrs::kubeadm_member_settings(wanted.digest())]);
    // Its member may just have restarted.
    planned.steps.push(restart::until_ready(via));
    planned.steps.push(client::set_local_etcd(via, wanted));
}

/// Returns `None` if the object leaves the section alone.
fn wanted_settings(object: &Value) -> Option<LocalEtcd> {
    let MemberSettings { data_dir, extra_args } = StackedAttrs::of(object).member_settings()?;
    let mut flags = BTreeMap::new();
    // Every node can read the ConfigMap, and a saved plan has the step.
    if !extra_args.is_secret() {
        for (name, value) in extra_args.known? {
            if !value.is_secret() {
                flags.insert(name, value.known?);
            }
        }
    }
    flags.insert("initial-cluster-state".to_owned(), "existing".to_owned());
    Some(LocalEtcd { data_dir, flags })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(extra_args: Value) -> Value {
        let settings = Value::object([("data_dir", "/srv".into()), ("extra_args", extra_args)]);
        Value::object([("stacked", true.into()), ("member_settings", settings)])
    }

    fn quota() -> Value {
        object(Value::object([("quota-backend-bytes", "8".into())]))
    }

    #[test]
    fn flags_and_the_guard_replace_those_in_either_api_version() {
        let wanted = wanted_settings(&quota()).unwrap();
        let list = json!([
            { "name": "initial-cluster-state", "value": "existing" },
            { "name": "quota-backend-bytes", "value": "8" },
        ]);
        let map = json!({ "initial-cluster-state": "existing", "quota-backend-bytes": "8" });
        for (version, old, new) in [
            ("v1beta4", json!([{ "name": "a", "value": "b" }]), list),
            ("v1beta3", json!({ "a": "b" }), map),
        ] {
            let etcd = json!({ "local": { "imageTag": "kept", "extraArgs": old } });
            let mut cluster =
                json!({ "apiVersion": format!("kubeadm.k8s.io/{version}"), "etcd": etcd });
            assert!(wanted.write(&mut cluster));
            let local = json!({ "imageTag": "kept", "dataDir": "/srv", "extraArgs": new });
            assert_eq!(cluster["etcd"]["local"], local);
            assert!(!wanted.write(&mut cluster));
        }
        assert!(!wanted.write(&mut json!({ "etcd": { "external": {} } })));
    }

    #[test]
    fn sensitive_flags_stay_out_of_the_config_map() {
        let flag = |value: Value| Value::object([("auth-token", value)]);
        for extra_args in
            [flag(Value::from("x").sensitive_if(true)), flag("x".into()).sensitive_if(true)]
        {
            let flags = wanted_settings(&object(extra_args)).unwrap().flags;
            assert!(flags.keys().eq(["initial-cluster-state"]), "{flags:?}");
        }
    }

    #[test]
    fn config_map_is_updated_only_if_it_is_known_to_differ() {
        let config = quota();
        let current = wanted_settings(&config).unwrap().digest();
        for (recorded, steps) in [(None, 0), (Some(current), 0), (Some("other".to_owned()), 2)] {
            let prior = attrs::with(&config, [StackedAttrs::kubeadm_member_settings(recorded)]);
            let case = crate::testing::PlanCase::of(&config).prior(&prior);
            let mut planned = Planned::new(config.clone(), Vec::new());
            plan(&case.request(), Some(&crate::testing::host("cp0")), &mut planned);
            assert_eq!(planned.steps.len(), steps);
        }
    }
}
