//! Lists the snapshots on the hosts and in the bucket, and fetches one as a verified local file.

use std::fs::File;
use std::path::{Path, PathBuf};

use quorate_engine::diag::Diagnostic;
use quorate_engine::evaluation::Inputs;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_providers::etcd::backup::bucket::{AccessKey, Bucket};
use quorate_providers::etcd::backup::download;
use quorate_providers::etcd::backup::list::SnapshotLocation;
use quorate_providers::etcd::backup::snapshot_file::{Snapshot, remote, timestamp_in_name};
use quorate_providers::etcd::backup::source::{CatalogEntry, SnapshotSource, latest};
use quorate_providers::transport::Hosts;

use crate::commands::init;
use crate::context::{Context, Stop};
use crate::environment::Environment;
use crate::identity::LocalIdentity;
use crate::view::meter::ticker;
use crate::{downloads, trust};

/// The scheduled snapshots of some clusters.
pub struct Catalog<'a> {
    pub context: &'a mut Context,
    pub hosts: &'a Hosts,
    /// The members whose hosts may have a snapshot.
    pub members: Vec<Value>,
    /// The `etcd_cluster` objects whose snapshots count.
    pub clusters: Vec<Value>,
    /// The configuration, if the command has loaded it.
    pub inputs: Option<&'a Inputs>,
}

impl Catalog<'_> {
    /// Lists the snapshots on a cluster's hosts. An unreachable host is only a warning.
    pub async fn on_hosts(&mut self, cluster: &Value) -> Vec<CatalogEntry> {
        let Some(location) = SnapshotLocation::of(cluster) else { return Vec::new() };
        let (entries, warnings) = location.catalog(self.hosts).await;
        warnings.into_iter().for_each(|warning| self.context.diagnostics.push(warning));
        entries
    }

    /// Lists the snapshots in a cluster's bucket, if it has one.
    pub async fn in_bucket(&self, cluster: &Value) -> Result<Vec<CatalogEntry>, Diagnostic> {
        let Some(bucket) = Bucket::of(cluster) else { return Ok(Vec::new()) };
        let environment = &self.context.environment;
        trust::check_bucket(environment, self.inputs.cloned(), &bucket)?;
        bucket.list(&access_key(environment, &bucket)?).await
    }

    /// Replaces `latest` with the snapshot that it stands for.
    pub async fn resolve(&mut self, source: &SnapshotSource) -> Result<SnapshotSource, Stop> {
        if *source != SnapshotSource::Latest {
            return Ok(source.clone());
        }
        let [cluster] = &self.clusters.clone()[..] else {
            return Err(not_found("`latest` requires exactly one cluster."));
        };
        // Without the bucket, an older snapshot could pass for the latest.
        let all = [self.in_bucket(cluster).await?, self.on_hosts(cluster).await].concat();
        let found = latest(&all).map(|entry| entry.source.clone());
        let detail = "Found no complete scheduled snapshot. Without a state, only the bucket is \
                      searched, so pass a snapshot on a host as HOST:PATH.";
        found.ok_or_else(|| not_found(detail))
    }

    /// Verifies a resolved snapshot, which is downloaded first unless it is a local file. The
    /// caller holds the state lock, and ends with [`downloads::remove_all`].
    pub async fn fetch(
        &mut self,
        source: &SnapshotSource,
        identity: &LocalIdentity,
    ) -> Result<Snapshot, Stop> {
        if !matches!(source, SnapshotSource::File(_)) {
            downloads::remove_all();
        }
        match source {
            SnapshotSource::File(path) => Ok(read_file(path)?),
            SnapshotSource::Host { host, path } => {
                let host = self.member_host(host)?;
                download_from_host(self.context, self.hosts, &host, path).await
            }
            _ => {
                let path = self.download_object(source, identity).await?;
                Ok(Snapshot::read_copy(&path, source.to_string().as_ref())?)
            }
        }
    }

    /// Describes a snapshot without copying it, if it is on a host and has a checksum.
    pub async fn inspect(&self, source: &SnapshotSource) -> Result<Option<Snapshot>, Stop> {
        let SnapshotSource::Host { host, path } = source else { return Ok(None) };
        let found = remote::inspect(self.hosts, &self.member_host(host)?, path).await;
        Ok(found.filter(|snapshot| snapshot.has_checksum))
    }

    async fn download_object(
        &mut self,
        source: &SnapshotSource,
        identity: &LocalIdentity,
    ) -> Result<PathBuf, Stop> {
        let missing = || not_found(&format!("{source} is not a snapshot in the cluster's bucket."));
        let mut buckets = self.clusters.iter().filter_map(|of| Some((of, Bucket::of(of)?)));
        let directory = source.to_string().trim_end_matches(|c| c != '/').to_owned();
        let (cluster, bucket) =
            buckets.find(|(_, at)| at.url() == directory).ok_or_else(missing)?;
        let entries = self.in_bucket(cluster).await?;
        let entry = entries.iter().find(|entry| entry.source == *source).ok_or_else(missing)?;
        let identity = identity.for_snapshots()?;
        let object = bucket.open(&access_key(&self.context.environment, &bucket)?, entry);
        let object = object.map_err(|error| download::failed(source, &error))?;
        let (mut file, local) = begin(self.context, source, Some(entry.saved))?;
        let object = download::measured(object, Some(entry.size), ticker());
        download::from_bucket(source, object, identity, &mut file)?;
        Ok(local)
    }

    /// Finds a member's host by its name or address.
    fn member_host(&self, name: &str) -> Result<Host, Stop> {
        let found = self.members.iter().cloned().find_map(|member| {
            let host = member.attr("host")?;
            let has = |attr| host.attr(attr).and_then(Value::as_str) == Some(name);
            let host = Host::from_value(host).filter(|_| has("name") || has("address"))?;
            Some((member, host))
        });
        let unknown = || not_found(&format!("The cluster has no member on a host named {name}."));
        let (member, host) = found.ok_or_else(unknown)?;
        trust::check_destinations(self.context, self.inputs.cloned(), &[member], None)?;
        Ok(host)
    }
}

/// Copies a snapshot from a host, and verifies it.
pub async fn download_from_host(
    context: &mut Context,
    hosts: &Hosts,
    host: &Host,
    path: &str,
) -> Result<Snapshot, Stop> {
    let source = SnapshotSource::Host { host: host.to_string(), path: path.to_owned() };
    let (mut file, local) = begin(context, &source, timestamp_in_name(path.as_ref()))?;
    download::from_host(hosts, host, path, &mut file, ticker()).await?;
    Ok(Snapshot::read_copy(&local, source.to_string().as_ref())?)
}

fn begin(
    context: &mut Context,
    of: &SnapshotSource,
    saved: Option<i64>,
) -> Result<(File, PathBuf), Stop> {
    context.ui.line(format_args!("Downloading {of}"))?;
    context.ui.page().flush()?;
    init::make_dir()?;
    Ok(downloads::create(saved).map_err(|error| download::failed(of, &error))?)
}

/// Reads the operator's credentials. The `AWS_*` variables may belong to the state backend, so
/// others take precedence.
fn access_key(environment: &Environment, bucket: &Bucket) -> Result<AccessKey, Diagnostic> {
    let found = ["QUORATE_SNAPSHOT", "AWS"].into_iter().find_map(|prefix| {
        let get = |name| environment.get(&format!("{prefix}_{name}"))?.into_string().ok();
        let (id, secret) = (get("ACCESS_KEY_ID")?, get("SECRET_ACCESS_KEY")?.into());
        Some(AccessKey { id, secret, token: get("SESSION_TOKEN").map(Into::into) })
    });
    found.ok_or_else(|| {
        let detail = format!("Reading {} requires an access key.", bucket.url());
        let help = "Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
                    QUORATE_SNAPSHOT_ACCESS_KEY_ID and QUORATE_SNAPSHOT_SECRET_ACCESS_KEY.";
        Diagnostic::error("No credentials for the bucket", detail).help(help)
    })
}

/// Reads a local snapshot. If it is damaged, suggests an intact one in the same directory.
fn read_file(path: &Path) -> Result<Snapshot, Box<Diagnostic>> {
    Snapshot::read(path).map_err(|error| match Snapshot::newest_sibling(path) {
        Some(Snapshot { path, revision, .. }) => {
            let help = error.help.as_deref().unwrap_or_default();
            let help = format!("{help} {} is intact, at revision {revision}.", path.display());
            Box::new(error.help(help.trim_start()))
        }
        None => error,
    })
}

fn not_found(detail: &str) -> Stop {
    let help = "Pass a snapshot that `quorate snapshot list` shows, or a local file.";
    Diagnostic::error("Snapshot not found", detail).help(help).into()
}
