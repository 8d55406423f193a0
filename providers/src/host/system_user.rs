//! `host_system_user`: a system user and its group, for a service to run as.
//!
//! Destroy keeps both: files that remain on the host, such as a data directory, would otherwise
//! belong to the next user who gets the same ID.

use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Query, Reply, Step};

use super::{place, steps};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::attributes;
use crate::import_id;
use crate::rules::no_account;

attributes! {
    /// A system user on a host.
    struct User {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The name of the user and of its group. An existing user is not modified.
        required name: String [validated_by(no_account).replaces()],
    }
}

/// The resource type `host_system_user`.
#[derive(Debug)]
pub struct HostSystemUser;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "A system user and group that are created if missing, and never deleted.";
    Schema::new("host_system_user", 0, doc, User::schema())
});

/// The script that creates group and user `$0`. Either may already exist from an earlier run.
const CREATE: &str = "groupadd --system --force \"$0\" && { id \"$0\" || useradd --system \
                      --gid \"$0\" --home-dir /nonexistent --shell /usr/sbin/nologin \"$0\"; }";

impl Resource for HostSystemUser {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let name = User::read(config)?.name;
        if id != name {
            let detail = format!("The ID {id:?} does not match the configured user.");
            return Err(import_id::refused(detail, format!("Use the ID {name:?}.")));
        }
        Ok(config.clone())
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let ask = |user: User| steps::ask(&user.host, Query::User { name: user.name });
        User::read(attrs).map(ask).into_iter().collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let is_on_directory_host = User::read(attrs).is_ok_and(|user| user.host.is_dir());
        if is_on_directory_host || matches!(replies, [Reply::Value(_)]) {
            Seen::Present(attrs.clone())
        } else {
            Seen::Absent
        }
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let user = User::read(request.proposed)?;
        let mut steps = Vec::new();
        if request.prior.or(request.found).is_none() && !user.host.is_dir() {
            steps.push(create(&user.host, &user.name));
        }
        let replace = place::moved(request.prior, request.proposed);
        Ok(Planned { replace, ..Planned::new(request.proposed.clone(), steps) })
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }
}

/// Returns the step that creates a user and its group.
pub(crate) fn create(host: &Host, name: &str) -> Step {
    let what = format!("create the system user and group {name}");
    steps::script(host, what, &[CREATE, name], Duration::from_secs(30))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{PlanCase, but, directory_host_value, host_value, lines, plan};

    #[test]
    fn only_a_missing_user_is_created_and_none_is_deleted() {
        let config = Value::object([("host", host_value("infra0")), ("name", "etcd".into())]);
        let created = lines(&plan(&HostSystemUser, &config, None).unwrap().steps);
        assert_eq!(created, ["create the system user and group etcd"]);
        assert!(matches!(HostSystemUser.seen(&config, &[Reply::Absent]), Seen::Absent));

        let existing = PlanCase::of(&config).proposed(&config).found(&config);
        assert_eq!(HostSystemUser.plan(&existing.request()).unwrap().steps, []);
        assert_eq!(HostSystemUser.destroy(&DestroyRequest::of(&config)), []);
        let in_directory = but(&config, [("host", directory_host_value("infra0"))]);
        assert_eq!(plan(&HostSystemUser, &in_directory, None).unwrap().steps, []);
    }
}
