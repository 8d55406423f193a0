//! Reads and changes the ClusterRoleBindings of declared users. (kubernetes.io: "Using RBAC
//! Authorization")
//!
//! Each user has one binding, whose name is [`PREFIX`] and the user's name. All bindings with such
//! a name are Quorate's: a label could be removed, and would hide a binding that still works.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::Method;
use quorate_engine::advice::{Quorate, Scope, help};
use quorate_engine::world::{Ask, Host, Op, Reply, Step, WorldError};
use quorate_transport::error;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::client::{Client, get_own};
use super::objects::{read, with_credentials};
use super::request::{self, NodeRequest};
use super::response::{elements, why_unusable};
use super::{drain, paging};
use crate::kubeadm::spec::user_name;

/// The start of the name of each binding.
pub const PREFIX: &str = "quorate:user:";
const API_GROUP: &str = "rbac.authorization.k8s.io";
const BINDINGS: &str = "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings";
const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
/// A revocation does not wait for the rest of its plan, which may restart the API server meanwhile.
const MAX_ATTEMPTS: usize = 45;
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// What a ClusterRoleBinding grants, and to whom.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// The name of the ClusterRole.
    pub role: String,
    /// The username that is its only subject. `None` if somebody has given it other subjects.
    pub username: Option<String>,
}

impl Binding {
    /// Reads an object of the API.
    pub fn of(object: &Json) -> Binding {
        let subjects: Vec<&Json> = elements(&object["subjects"]).collect();
        let username = match subjects[..] {
            [only] if only["kind"] == "User" => only["name"].as_str().map(str::to_owned),
            _ => None,
        };
        let role = object["roleRef"]["name"].as_str().unwrap_or_default().to_owned();
        Binding { role, username }
    }

    /// Returns the object of the API, as the binding of `user`.
    pub fn object(&self, user: &str) -> Json {
        let subject = |name| json!({ "apiGroup": API_GROUP, "kind": "User", "name": name });
        json!({
            "apiVersion": format!("{API_GROUP}/v1"),
            "kind": "ClusterRoleBinding",
            "metadata": { "name": format!("{PREFIX}{user}") },
            "roleRef": { "apiGroup": API_GROUP, "kind": "ClusterRole", "name": self.role },
            "subjects": Vec::from_iter(self.username.iter().map(subject)),
        })
    }
}

/// A query for [`FoundBindings`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BindingsQuery {
    /// The user whose binding is read. Without one, those of all users are.
    pub user: Option<String>,
    /// A ClusterRole to look for.
    pub role: Option<String>,
}

impl NodeRequest for BindingsQuery {
    const NAME: &str = "Bindings";
}

/// The answer to a [`BindingsQuery`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundBindings {
    /// The bindings, by the name of their user.
    pub by_user: BTreeMap<String, Binding>,
    /// True if the ClusterRole of the query does not exist.
    pub lacks_role: bool,
}

impl FoundBindings {
    /// Reads the reply to a [`BindingsQuery`].
    ///
    /// # Errors
    /// Says why the API server has not answered.
    pub fn of(reply: Option<&Reply>) -> Result<FoundBindings, String> {
        drain::decode(reply)
    }
}

impl BindingsQuery {
    /// Returns the query for the API server on a host.
    pub fn ask(&self, host: &Host) -> Ask {
        request::ask(host, self)
    }

    pub(crate) async fn answer(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let caller = &with_credentials(caller).await?;
        Ok(Reply::Message(json!(self.find(caller).await).to_string().as_bytes().into()))
    }

    async fn find(&self, caller: &Caller) -> Result<FoundBindings, String> {
        let bindings = match &self.user {
            Some(user) => vec![read(caller, path_of(user)).await?.as_ref().and_then(with_user)],
            None => paging::list(|path| get_own(caller, path), BINDINGS, None, with_user).await?,
        };
        let lacks_role = match &self.role {
            Some(role) => read(caller, format!("{ROLES}/{role}")).await?.is_none(),
            None => false,
        };
        Ok(FoundBindings { by_user: bindings.into_iter().flatten().collect(), lacks_role })
    }
}

/// Returns a binding with the name of its user, unless it is none of Quorate's.
fn with_user(object: &Json) -> Option<(String, Binding)> {
    let user = object["metadata"]["name"].as_str()?.strip_prefix(PREFIX)?;
    user_name::is_valid(user).then(|| (user.to_owned(), Binding::of(object)))
}

fn path_of(user: &str) -> String {
    format!("{BINDINGS}/{PREFIX}{user}")
}

/// Gives a user this binding, or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetBinding {
    /// The name of the user.
    pub user: String,
    /// `None` deletes the binding.
    pub binding: Option<Binding>,
}

impl NodeRequest for SetBinding {
    const NAME: &str = "SetBinding";
}

/// Why a binding was not changed.
enum Failure {
    /// The next attempt may succeed.
    Transient(String),
    Rejected(String),
}

impl SetBinding {
    /// Returns the step that sends this request to the API server on `via`.
    pub fn step(&self, via: &Host) -> Step {
        let user = &self.user;
        let what = match &self.binding {
            Some(Binding { role, .. }) => format!("bind the ClusterRole {role} to the user {user}"),
            None => format!("delete the ClusterRoleBinding {PREFIX}{user}"),
        };
        Step::on(via, request::call(self, what))
    }

    /// Returns the request of a step, if it is of this kind.
    pub fn of_step(step: &Step) -> Option<SetBinding> {
        let Op::Call { request, .. } = &step.op else { return None };
        request::of_kind(request)
    }

    pub(crate) async fn run(&self, caller: &Caller) -> Result<Reply, WorldError> {
        let caller = &with_credentials(caller).await?;
        let mut attempts = 1;
        loop {
            match self.attempt(caller).await {
                Ok(()) => return Ok(Reply::Done),
                Err(Failure::Transient(_)) if attempts < MAX_ATTEMPTS => attempts += 1,
                Err(Failure::Transient(why) | Failure::Rejected(why)) => {
                    return Err(self.error(&caller.host, &why));
                }
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// The role of a binding is immutable, so one that differs is deleted and created again.
    async fn attempt(&self, caller: &Caller) -> Result<(), Failure> {
        let path = path_of(&self.user);
        let existing = read(caller, path.clone()).await.map_err(Failure::Transient)?;
        let existing = existing.as_ref().map(Binding::of);
        if existing == self.binding {
            return Ok(());
        }
        if let Some(existing) = existing {
            // With a finalizer, which its user can add, a deleted binding would stay and work.
            let emptied = Binding { username: None, ..existing }.object(&self.user);
            send(caller, Method::PUT, &path, emptied.to_string()).await?;
            send(caller, Method::DELETE, &path, String::new()).await?;
        }
        let Some(binding) = &self.binding else { return Ok(()) };
        send(caller, Method::POST, BINDINGS, binding.object(&self.user).to_string()).await
    }

    fn error(&self, via: &Host, why: &str) -> WorldError {
        let user = &self.user;
        let detail = format!(
            "Changing the ClusterRoleBinding {PREFIX}{user} through the API server on {via} \
             failed: {}.\nThe kubeconfigs of {user} may still work as before.",
            why.trim_end_matches('.')
        );
        let help = help!(
            "Fix that cause, and run `{}`, which finishes the change.",
            Quorate::Apply.scope(Scope::AsWritten)
        );
        error::world("Cannot change the access of a user", detail, help)
    }
}

async fn send(caller: &Caller, method: Method, path: &str, body: String) -> Result<(), Failure> {
    let transient = |error: WorldError| Failure::Transient(error.detail);
    let client = Client::of(caller).await.map_err(transient)?.map_err(Failure::Transient)?;
    let reply = client.send(path, (method, body)).await.map_err(transient)?;
    match &reply {
        Reply::Http { status: 200..300, .. } => Ok(()),
        // The binding has changed since it was read, and the next attempt reads it again.
        Reply::Http { status: 404 | 409, .. } => Err(Failure::Transient(why_unusable(&reply))),
        Reply::Http { status: 400..429, .. } => Err(Failure::Rejected(why_unusable(&reply))),
        _ => Err(Failure::Transient(why_unusable(&reply))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn binding_with_any_other_subject_differs() {
        let binding = Binding { role: "view".to_owned(), username: Some("ada-1".to_owned()) };
        let mut object = binding.object("ada");
        assert_eq!(with_user(&object), Some(("ada".to_owned(), binding)));
        let group = json!({ "kind": "Group", "name": "ada-1" });
        for subjects in [json!([object["subjects"][0], group]), json!([group]), Json::Null] {
            object["subjects"] = subjects;
            assert_eq!(Binding::of(&object).username, None);
        }
    }

    #[test]
    fn only_the_name_of_a_user_makes_a_binding_one_of_quorate() {
        for name in ["cluster-admin", "quorate:user:", "quorate:user:a?dryRun=All"] {
            assert_eq!(with_user(&json!({ "metadata": { "name": name } })), None, "{name}");
        }
    }
}
