//! Opens the snapshots that `show`, `diff` and `export` read.

use std::path::Path;

use quorate_engine::advice::{Argument, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::State;
use quorate_operations::backup::save;
use quorate_operations::backup::snapshot_file::{IfDamaged, OpenSnapshot};
use quorate_operations::backup::source::SnapshotSource;
use quorate_transport::Hosts;

use super::catalog::Catalog;
use super::{encrypted, healthy_source};
use crate::backend::audit;
use crate::commands::init;
use crate::commands::members::member_hosts;
use crate::files::names::WORKING_DIR;
use crate::keys::identity::LocalIdentity;
use crate::process::context::{Context, Stop};
use crate::run::session::peek;
use crate::view::meter::ticker;

/// Returns true if opening `source` brings the data of a cluster to this machine, with all its
/// secrets. That belongs in the history even if no value is printed.
pub fn is_downloaded(source: Option<&SnapshotSource>) -> bool {
    !matches!(source, Some(SnapshotSource::File(_)))
}

/// Opens snapshots without the state lock. A local file needs no state either.
pub struct Inputs<'a> {
    context: &'a mut Context,
    hosts: &'a Hosts,
    /// The name of the command, for the journal of a host.
    operation: &'static str,
    /// The state, once a snapshot has needed it.
    state: Option<State>,
    if_damaged: IfDamaged,
}

impl<'a> Inputs<'a> {
    pub fn new(context: &'a mut Context, hosts: &'a Hosts, operation: &'static str) -> Inputs<'a> {
        Inputs { context, hosts, operation, state: None, if_damaged: IfDamaged::Refuse }
    }

    /// Opens damaged files too. The caller must report their `damage`.
    pub fn salvaging(self) -> Inputs<'a> {
        Inputs { if_damaged: IfDamaged::Salvage, ..self }
    }

    /// Opens a snapshot. Without a `source`, takes one of the running cluster.
    pub async fn open(&mut self, source: Option<&SnapshotSource>) -> Result<OpenSnapshot, Stop> {
        let snapshot = match source {
            Some(SnapshotSource::File(path)) if encrypted::open(path).is_none() => {
                OpenSnapshot::at(path, self.if_damaged)?
            }
            Some(other) => self.download(other).await?,
            None => self.running_cluster().await?,
        };
        if !snapshot.has_checksum && snapshot.damage.is_none() {
            let detail = format!(
                "{} has no checksum, like a copy of a member's database. It may lack the latest \
                 writes or be damaged.",
                snapshot.name
            );
            self.context.diagnostics.push(Diagnostic::warning("Snapshot is unverified", detail));
        }
        Ok(snapshot)
    }

    fn state(&mut self) -> Result<State, Stop> {
        let state = match self.state.take() {
            Some(state) => state,
            None => peek(self.context)?,
        };
        Ok(self.state.insert(state).clone())
    }

    /// Looks where `restore` does, so that `latest` is the same snapshot for both.
    async fn download(&mut self, requested: &SnapshotSource) -> Result<OpenSnapshot, Stop> {
        let state = if is_downloaded(Some(requested)) { self.state()? } else { State::default() };
        let settings = self.context.settings_of_dir();
        let identity = LocalIdentity::shared(self.context, &settings)?;
        let mut catalog = Catalog::of_dir(self.context, self.hosts, &state);
        let source = catalog.resolve(requested, &identity, false).await?;
        catalog.fetch_unnamed(&source, &identity, self.if_damaged).await
    }

    /// A range request would be lighter for a few keys, but it misses old revisions, and makes the
    /// member hold all results in memory. A snapshot is the read that backups already do.
    async fn running_cluster(&mut self) -> Result<OpenSnapshot, Stop> {
        let Ok(vantages) = member_hosts(&self.state()?) else {
            let detail = "The state contains no etcd members, so there is no cluster to read.";
            let help = help!(
                "Run the command in the cluster's directory, or name a snapshot in place of the \
                 cluster. To save one, run: {}",
                Quorate::SnapshotSave.with(Argument::Host("root@10.0.0.6".into()))
            );
            return Err(Diagnostic::error("No members found", detail).help(help).into());
        };
        let source = healthy_source(self.context, self.hosts, vantages).await?;
        let who = self.context.environment.who();
        audit::log_on_host(self.hosts, &source.host, &who, self.operation).await;
        init::make_dir()?;
        Ok(save::open(self.hosts, &source, Path::new(WORKING_DIR), ticker()).await?)
    }
}
