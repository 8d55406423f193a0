//! `kubernetes_user`: a person who may use a cluster, and the ClusterRoleBinding that lets them.
//!
//! The state records the username of their certificates. Only that makes a kubeconfig work, so the
//! rules here are about when a username stays and when it must never be bound again.
//!
//! `plan/users.rs` deletes the binding of a user who is removed, because only the whole plan
//! shows whether the cluster stays, and which of its nodes do.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate_engine::addr::{InstanceAddr, Key, ModuleInstance};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Registry,
    Resource, Seen,
};
use quorate_engine::state::{State, Status};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Reply, Step, UNKNOWN_FIELD};
use serde::{Deserialize, Serialize};

use super::manifest::real_hosts;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Names, attributes, stored_as_json};
use crate::kubeadm::api::bindings::{Binding, BindingsQuery, FoundBindings, SetBinding};
use crate::kubeadm::spec::user_name;
use crate::kubeadm::turn::restart;
use crate::{attrs, import_id};

/// The name of the resource type.
pub const KIND: &str = "kubernetes_user";

/// What an API server has answered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Observed {
    /// The name of its node.
    via: String,
    found: FoundBindings,
}

stored_as_json!(Observed);

attributes! {
    /// A user, and the cluster that they may use.
    struct UserAttrs {
        /// The name by which a kubeconfig is requested.
        required name: String [replaces().validated_by(no_name)],
        /// The ClusterRole that the user has in all namespaces.
        required cluster_role: String [validated_by(no_role)],
        /// The hosts of the control plane nodes, by node name.
        required nodes: Option<BTreeMap<String, ManagedHost>> [write_only()],
        /// The keys of all instances of the block, which must be the names of all users of the
        /// cluster. The first one then deletes the bindings of users that the state does not know.
        optional all_users: Option<Vec<String>> [write_only()] = None,
        /// The name in the user's certificates and in the audit log, which has a random suffix.
        computed username: Option<String>,
        /// The configured ClusterRole, which a refresh looks for in place of the stored one.
        computed queried_role: Option<String> [volatile()],
        /// What the cluster has, if an API server has answered.
        computed observed: Option<Observed> [volatile()],
    }
}

fn no_name(value: &Value) -> Option<String> {
    (!user_name::is_valid(value.as_str()?)).then(|| user_name::RULE.to_owned())
}

fn no_role(value: &Value) -> Option<String> {
    let role = value.as_str()?;
    (!is_role(role)).then(|| format!("{role:?} is not the name of a ClusterRole"))
}

/// The name becomes a part of a URL.
fn is_role(name: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_.:-".contains(letter);
    name.starts_with(|letter: char| letter.is_ascii_alphanumeric()) && name.chars().all(is_allowed)
}

/// The resource type `kubernetes_user`.
#[derive(Debug)]
pub struct KubernetesUser;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let about = "A user of Kubernetes with a ClusterRole. Replacing it revokes its kubeconfigs.";
    Schema::new(KIND, 0, about, UserAttrs::schema())
});

impl Resource for KubernetesUser {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, _id: &str, _config: &Value) -> Result<Value, Refusal> {
        let detail = "A new user always gets a new username, so that no earlier kubeconfig works.";
        Err(import_id::refused(detail.to_owned(), "Remove the `import` block."))
    }

    /// Without the state, only the binding says which kubeconfigs are meant to work.
    fn complete_recovery(&self, seen: Value) -> Result<Value, Refusal> {
        let user = UserAttrs::of(&seen);
        let name = user.name().unwrap_or_default();
        let binding = user.observed().and_then(|mut it| it.found.by_user.remove(&name));
        let mut recovered = vec![UserAttrs::username(None)];
        if let Some(Binding { role, username: Some(username) }) = binding
            && user_name::is_username_of(&username, &name)
            && is_role(&role)
        {
            recovered = vec![UserAttrs::username(username), UserAttrs::cluster_role(role)];
        }
        Ok(attrs::with(&seen, recovered))
    }

    fn to_refresh(&self, stored: Value, config: &Value) -> Value {
        let config = UserAttrs::of(config);
        let queried = [
            UserAttrs::nodes(config.nodes()),
            UserAttrs::all_users(config.all_users()),
            UserAttrs::queried_role(config.cluster_role()),
        ];
        attrs::with(&stored, queried)
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let user = UserAttrs::of(attrs);
        let Some(name) = user.name() else { return Vec::new() };
        let is_first = user.all_users().is_some_and(|all| all.first() == Some(&name));
        let query = BindingsQuery {
            user: if is_first { None } else { Some(name) },
            role: user.queried_role().or_else(|| user.cluster_role()),
        };
        real_hosts(user.nodes()).values().map(|host| query.ask(host)).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let mut answers = real_hosts(UserAttrs::of(attrs).nodes()).into_keys().zip(replies);
        let observed = answers.find_map(|(via, reply)| {
            Some(Observed { via, found: FoundBindings::of(Some(reply)).ok()? })
        });
        Seen::Present(attrs::with(&self.expected(attrs.clone()), [UserAttrs::observed(observed)]))
    }

    fn expected(&self, stored: Value) -> Value {
        let unqueried = [UserAttrs::queried_role(None), UserAttrs::observed(None)];
        SCHEMA.without_write_only(attrs::with(&stored, unqueried))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let refreshed = request.prior.or(request.replaced).or(request.found);
        let case = UserCase {
            request,
            wanted: UserAttrs::read(request.proposed)?,
            recorded: request.prior.and_then(User::of),
            observed: refreshed.and_then(|object| UserAttrs::of(object).observed()),
        };
        let mut planned = if request.is_part_of_restore { case.postpone() } else { case.plan() };
        planned.delays_no_removal = true;
        // An object without a change must stay as it was refreshed. A changed one is stored, and a
        // later plan must not act on this observation again.
        let unchanged = attrs::with(&planned.after, [UserAttrs::observed(case.observed)]);
        if planned.steps.is_empty() && request.prior == Some(&unchanged) {
            planned.after = unchanged;
        }
        Ok(planned)
    }

    fn spans_hosts(&self) -> bool {
        true
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }

    fn realize(&self, request: RealizeRequest, _env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        if !gets_new_username(&after) {
            return Ok(Realized { after, steps });
        }
        let name = UserAttrs::of(&after).name().unwrap_or_default();
        let username = user_name::new_username(&name)
            .map_err(|error| attrs::unusable(Names::<UserAttrs>::username, &error))?;
        for step in &mut steps {
            if let Some(mut change) = SetBinding::of_step(step)
                && let Some(binding) = &mut change.binding
                && let Some(via) = step.host.clone()
            {
                binding.username = Some(username.clone());
                *step = change.step(&via);
            }
        }
        Ok(Realized { after: attrs::with(&after, [UserAttrs::username(username)]), steps })
    }
}

/// The inputs of a plan, parsed.
struct UserCase<'a> {
    request: &'a PlanRequest<'a>,
    wanted: UserAttrs,
    /// `None` for a user who is new or replaced.
    recorded: Option<User>,
    observed: Option<Observed>,
}

impl UserCase<'_> {
    /// A restore has stopped the API servers, and its prompt shows no grant. It ends by giving the
    /// users in the state their bindings, and leaves changes of the configuration to an apply.
    fn postpone(&self) -> Planned {
        let after = match self.request.prior {
            // An unfinished change may be a revocation, which this plan would record as ended.
            Some(prior) if !self.request.in_flight => prior.clone(),
            _ => attrs::with(self.request.proposed, [UserAttrs::username(None)]),
        };
        Planned::new(KubernetesUser.expected(after), Vec::new())
    }

    fn plan(&self) -> Planned {
        let UserAttrs { name, cluster_role, .. } = &self.wanted;
        let after = KubernetesUser.expected(self.request.proposed.clone());
        let mut planned = Planned::new(after, Vec::new());
        let mut username = self.recorded.as_ref().map(|user| user.username.clone());
        if let Some(why) = self.doubt_about_username() {
            planned.warnings.push(needs_new_kubeconfig(name, why));
            username = None;
        }
        if username.is_none() {
            let unknown = [Names::<UserAttrs>::username];
            planned.after = attrs::with_unknown(&planned.after, &SCHEMA, &unknown);
        }
        if self.observed.as_ref().is_some_and(|observed| observed.found.lacks_role) {
            planned.warnings.push(missing_role(name, cluster_role));
        }

        let username = username.unwrap_or_else(|| UNKNOWN_FIELD.to_owned());
        let binding = Some(Binding { role: cluster_role.clone(), username: Some(username) });
        let mut changes = self.unknown_users();
        if self.current_binding() != binding {
            changes.push(SetBinding { user: name.clone(), binding });
        }
        planned.steps = self.steps(&changes);
        planned
    }

    /// Returns the user's binding, as far as it is known.
    fn current_binding(&self) -> Option<Binding> {
        match &self.observed {
            Some(observed) => observed.found.by_user.get(&self.wanted.name).cloned(),
            None => self.recorded.as_ref().map(User::binding),
        }
    }

    /// Says why the username in the state may have been revoked. It is then never bound again.
    fn doubt_about_username(&self) -> Option<&'static str> {
        let recorded = self.recorded.as_ref()?;
        // The state does not say whether that change was a `-replace` or a removal.
        if self.request.in_flight {
            return Some("An earlier change of this user did not finish");
        }
        // Nothing says whether the state or etcd's data is the older one.
        let bound = self.current_binding()?.username?;
        if bound != recorded.username && user_name::is_username_of(&bound, &recorded.name) {
            return Some(
                "The cluster has another username for this user than the state, as after the \
                 recovery of an older state or snapshot",
            );
        }
        None
    }

    /// Deletes the bindings of users who are neither declared nor in the state. They are left
    /// after the restore of an older snapshot. Only the first user has read them.
    fn unknown_users(&self) -> Vec<SetBinding> {
        let Some(observed) = &self.observed else { return Vec::new() };
        let Some(declared) = &self.wanted.all_users else { return Vec::new() };
        let mut deletions = Vec::new();
        for user in observed.found.by_user.keys() {
            let is_recorded = self.request.recorded_keys.contains(&Key::Name(user.as_str().into()));
            if *user != self.wanted.name && !declared.contains(user) && !is_recorded {
                deletions.push(SetBinding { user: user.clone(), binding: None });
            }
        }
        deletions
    }

    fn steps(&self, changes: &[SetBinding]) -> Vec<Step> {
        if changes.is_empty() {
            return Vec::new();
        }
        let mut nodes = real_hosts(self.wanted.nodes.clone());
        nodes.retain(|_, host| !self.request.missing.contains(host));
        let answered = self.observed.as_ref().and_then(|observed| nodes.get(&observed.via));
        // Directory hosts have no API.
        let Some(via) = answered.or(nodes.values().next()) else { return Vec::new() };
        let mut steps = vec![restart::until_ready(via)];
        steps.extend(changes.iter().map(|change| change.step(via)));
        steps
    }
}

fn needs_new_kubeconfig(name: &str, why: &str) -> Diagnostic {
    let detail = format!(
        "{why}. Quorate cannot tell which kubeconfigs of {name} were revoked, so this plan revokes \
         all of them."
    );
    Diagnostic::warning("User needs a new kubeconfig", detail)
        .help(format!("After the apply, save a new kubeconfig for {name}."))
}

fn missing_role(name: &str, role: &str) -> Diagnostic {
    let detail = format!(
        "The cluster has no ClusterRole {role}, so {name} has no rights until somebody creates it."
    );
    let help = "Unless a manifest of this plan creates it, correct the name in `users`. Kubernetes \
                comes with cluster-admin, admin, edit and view.";
    Diagnostic::warning("ClusterRole does not exist", detail).help(help)
}

/// A user whose kubeconfigs are meant to work.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The name in the configuration.
    pub name: String,
    /// The name of the ClusterRole.
    pub role: String,
    /// The common name of the certificates.
    pub username: String,
}

impl User {
    /// Reads a `kubernetes_user`. Returns `None` if it has no username yet.
    pub fn of(object: &Value) -> Option<User> {
        let user = UserAttrs::of(object);
        Some(User { name: user.name()?, role: user.cluster_role()?, username: user.username()? })
    }

    /// Returns the users that the state has in a module. One whose change is unfinished is left
    /// out, because that change may be a revocation.
    pub fn all_in(
        state: &State,
        registry: &Registry,
        module: &ModuleInstance,
    ) -> BTreeMap<InstanceAddr, User> {
        let mut users = BTreeMap::new();
        for (addr, stored) in &state.objects {
            if *addr.block.kind != *KIND || addr.module != *module || addr.deposed.is_some() {
                continue;
            }
            if stored.status != Status::Ready {
                continue;
            }
            if let Some(user) = stored.value(addr, registry).as_ref().and_then(User::of) {
                users.insert(addr.clone(), user);
            }
        }
        users
    }

    /// Returns the binding that the user should have.
    pub fn binding(&self) -> Binding {
        Binding { role: self.role.clone(), username: Some(self.username.clone()) }
    }
}

/// Returns the name of a `kubernetes_user`.
pub fn name_of(object: &Value) -> Option<String> {
    UserAttrs::of(object).name()
}

/// Returns the ClusterRole of a `kubernetes_user`.
pub fn role_of(object: &Value) -> Option<String> {
    UserAttrs::of(object).cluster_role()
}

/// Returns true if apply chooses the username of a planned `kubernetes_user`.
pub fn gets_new_username(planned: &Value) -> bool {
    attrs::any_unknown(planned, &[Names::<UserAttrs>::username])
}

/// Returns true if an API server has answered the refresh of a `kubernetes_user`.
pub(crate) fn is_observed(refreshed: &Value) -> bool {
    UserAttrs::of(refreshed).observed().is_some()
}
