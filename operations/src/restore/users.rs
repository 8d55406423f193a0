//! Gives the users of Kubernetes the access that the state has, whatever the restored data says.
//!
//! An older snapshot has the bindings of users who were revoked since, and lacks those of newer
//! ones. This is no part of a plan, because the data is restored whether or not it succeeds.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::apply::{Halt, Stop};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::Entry;
use quorate_engine::value::Value;
use quorate_engine::world::timeout::scaled;
use quorate_engine::world::{Host, join_all};
use quorate_providers::kubeadm::api::bindings::{
    Binding, BindingsQuery, FoundBindings, PREFIX, SetBinding,
};
use quorate_providers::kubeadm::recovery;
use quorate_providers::kubeadm::resource::cluster::is_managed;
use quorate_providers::kubeadm::resource::user::User;
use tokio::time::{Instant, sleep};

use super::{OPERATION, Operator, Restoring};

/// The wait for an API server that the restore has started.
const START_LIMIT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const INTERRUPTED: &str = "the command was interrupted";
const SUMMARY: &str = "Access to Kubernetes is not restored";

/// Bindings by the name of their user.
type Bindings = BTreeMap<String, Binding>;

impl<O: Operator> Restoring<'_, O> {
    /// Makes the bindings of each control plane match the state. A failure is a warning.
    pub(super) async fn restore_users(&mut self) {
        let registry = &self.run.inputs.registry;
        let state = self.state.state();
        let mut control_planes = Vec::new();
        for addr in self.cluster.control_planes.keys() {
            let stored = state.objects.get(addr).and_then(|stored| stored.value(addr, registry));
            let Some(object) = stored.filter(is_managed) else { continue };
            let users = User::all_in(state, registry, &addr.module).into_values();
            let wanted: Bindings = users.map(|user| (user.name.clone(), user.binding())).collect();
            control_planes.push((object, wanted));
        }
        for (object, wanted) in control_planes {
            if let Err(warning) = self.match_bindings(&object, &wanted).await {
                self.diagnostics.push(warning);
            }
        }
    }

    async fn match_bindings(
        &mut self,
        object: &Value,
        wanted: &Bindings,
    ) -> Result<(), Diagnostic> {
        let hosts = recovery::api_server_hosts(&*self.run.world, object).await;
        let (via, found) = match self.wait_for_bindings(&hosts).await {
            Ok(read) => read,
            // Nothing suggests that this cluster has ever had a user.
            Err(_) if wanted.is_empty() => return Ok(()),
            Err(why) => return Err(unread(wanted, &why)),
        };
        let changes = differences(&found, wanted);
        if changes.is_empty() {
            return Ok(());
        }
        let Err(halt) = self.change_bindings(&via, &changes).await else { return Ok(()) };
        let why = match halt {
            Halt::World(error) => error.detail.lines().next().unwrap_or_default().to_owned(),
            Halt::Interrupted => INTERRUPTED.to_owned(),
            Halt::Store(_) => "the state cannot be written".to_owned(),
        };
        // Some of the changes may have been made.
        let found = self.read_bindings(&hosts).await.map_or(found, |(_, latest)| latest);
        Err(unchanged(&found, wanted, &why))
    }

    async fn wait_for_bindings(&self, hosts: &[Host]) -> Result<(Host, Bindings), String> {
        let deadline = Instant::now() + scaled(START_LIMIT);
        loop {
            if *self.run.stop.borrow() != Stop::Run {
                return Err(INTERRUPTED.to_owned());
            }
            let read = self.read_bindings(hosts).await;
            if read.is_ok() || hosts.is_empty() || Instant::now() >= deadline {
                return read;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the first of the `hosts` whose API server answers, and the bindings.
    async fn read_bindings(&self, hosts: &[Host]) -> Result<(Host, Bindings), String> {
        let queries = hosts.iter().map(async |host| {
            let query = BindingsQuery::default().ask(host).query;
            let replies = self.run.world.ask(host, vec![query]).await;
            FoundBindings::of(replies.map_err(|error| error.detail)?.first())
        });
        let mut failure = "no reachable node has an API server".to_owned();
        for (host, answer) in hosts.iter().zip(join_all(queries).await) {
            match answer {
                Ok(found) => return Ok((host.clone(), found.by_user)),
                Err(why) => failure = format!("{host}: {why}"),
            }
        }
        Err(failure)
    }

    async fn change_bindings(&mut self, via: &Host, changes: &[SetBinding]) -> Result<(), Halt> {
        let host = std::slice::from_ref(via);
        self.run.world.lock(host, self.state.holder()).await.map_err(Halt::World)?;
        let steps = changes.iter().map(|change| change.step(via)).collect();
        let mut failed = self.on_hosts(steps, Stop::Finish).await?;
        self.save(vec![Entry::Maintenance { operation: OPERATION.into(), work: None }])?;
        failed.pop().map_or(Ok(()), |(_, halt)| Err(halt))
    }
}

/// Returns the changes that lead to the `wanted` bindings. Those that end an access come first.
fn differences(found: &Bindings, wanted: &Bindings) -> Vec<SetBinding> {
    let mut changes = Vec::new();
    for (user, binding) in found {
        if wanted.get(user) != Some(binding) {
            changes.push(SetBinding { user: user.clone(), binding: wanted.get(user).cloned() });
        }
    }
    for (user, binding) in wanted.iter().filter(|(user, _)| !found.contains_key(*user)) {
        changes.push(SetBinding { user: user.clone(), binding: Some(binding.clone()) });
    }
    changes
}

fn unread(wanted: &Bindings, why: &str) -> Diagnostic {
    let names: Vec<&str> = wanted.keys().map(String::as_str).collect();
    let detail = format!(
        "The bindings of the users could not be read: {}.\nUntil the next apply, access is as in \
         the restored data. Every kubeconfig that worked then works again, even if you have \
         revoked it since. Of the current users ({}), those who are newer have no access.",
        why.trim_end_matches('.'),
        names.join(", ")
    );
    Diagnostic::warning(SUMMARY, detail).help(apply_help())
}

fn unchanged(found: &Bindings, wanted: &Bindings, why: &str) -> Diagnostic {
    let mut detail = format!(
        "The bindings of the users could not be changed: {}.\nUntil the next apply:",
        why.trim_end_matches('.')
    );
    for SetBinding { user, binding } in differences(found, wanted) {
        let line = match (found.get(&user), binding) {
            (None, _) => format!("{user} has no access"),
            (Some(old), Some(new)) if old.username == new.username => {
                format!("{user} has the ClusterRole {:?}, and not {:?}", old.role, new.role)
            }
            (Some(old), _) => {
                format!("the revoked kubeconfigs of {user} have the ClusterRole {:?}", old.role)
            }
        };
        detail += &format!("\n  - {line}");
    }
    // An apply reads the bindings only for a user that it has.
    let help = if wanted.is_empty() { deletion_help(found) } else { apply_help() };
    Diagnostic::warning(SUMMARY, detail).help(help)
}

fn apply_help() -> Help {
    help!("Run `{}` as soon as an API server is ready.", Quorate::Apply.scope(Scope::AsWritten))
}

fn deletion_help(found: &Bindings) -> Help {
    let names: Vec<String> = found.keys().map(|user| format!("{PREFIX}{user}")).collect();
    help!(
        "Declare a user and run `{}`, or run: kubectl delete clusterrolebinding {}",
        Quorate::Apply.scope(Scope::AsWritten),
        names.join(" ")
    )
}
