//! Lists the snapshots on the hosts, in the bucket and on this computer, and fetches one as a
//! verified local file.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::state::{KnownBackup, State};
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use quorate_operations::backup::bucket::{Bucket, Opened};
use quorate_operations::backup::dating::Dating;
use quorate_operations::backup::download;
use quorate_operations::backup::latest::Candidates;
use quorate_operations::backup::list::{SnapshotLocation, confirmed_hash};
use quorate_operations::backup::manifest::Manifest;
use quorate_operations::backup::snapshot_file::{
    IfDamaged, OpenSnapshot, Snapshot, remote, timestamp_in_name,
};
use quorate_operations::backup::source::{CatalogEntry, SnapshotSource, Storage};
use quorate_providers::etcd_api::DataHash;
use quorate_transport::Hosts;

use super::access_key::access_key;
use super::encrypted;
use super::places::Places;
use crate::commands::init;
use crate::commands::members::members;
use crate::files::downloads;
use crate::files::names::WORKING_DIR;
use crate::keys::identity::{LocalIdentity, now};
use crate::process::context::{Context, Stop};
use crate::trust;
use crate::view::meter::ticker;
use crate::wording::text::rfc3339;

const MOVED: &str = "It may be forged, or hold another cluster's secrets. Restore it by name only if \
    you know who copied it. If the bucket has versioning, add ?versionId=ID for an earlier version.";

const CHECK_WRITERS: &str =
    "Unless you have copied objects yourself, check who can write to the bucket.";

const WOULD_DELETE_ALL: &str = "Restoring such a snapshot would delete every object, including the \
    nodes. If you want that, name it instead of `latest`.";

/// How long saving and uploading a snapshot may take, in seconds.
const UPLOAD_TIME: i64 = 7200;

/// The stored size in bytes up to which `latest` reads a snapshot to see if it has Kubernetes
/// objects. A larger one is not from an unused cluster, and a second download would delay a
/// restore.
const MAX_SEARCHED_SIZE: u64 = 16_000_000;

/// A snapshot in a verified local file.
pub struct Fetched {
    pub snapshot: Snapshot,
    /// The hash that was saved with it, which says that a majority had its data.
    pub hash: Option<DataHash>,
    /// Since when the state knows it.
    pub dating: Dating,
    /// For an object, what the state would record about it now.
    pub record: Option<KnownBackup>,
}

/// The snapshots of some clusters.
pub struct Catalog<'a> {
    pub context: &'a mut Context,
    pub hosts: &'a Hosts,
    pub state: &'a State,
    /// The members whose hosts may have a snapshot.
    pub members: Vec<Value>,
    /// The clusters whose snapshots count.
    pub clusters: Vec<Places>,
}

impl<'a> Catalog<'a> {
    /// Returns the catalog of the clusters in the working directory.
    pub fn of_dir(context: &'a mut Context, hosts: &'a Hosts, state: &'a State) -> Catalog<'a> {
        let clusters = Places::of_dir(&context.environment, state);
        Catalog { context, hosts, state, members: members(state), clusters }
    }

    /// Says that an empty list proves nothing, if there is no state to find the backups with.
    pub fn warn_without_state(&mut self) {
        if !self.state.objects.is_empty() || !self.state.history.is_empty() {
            return;
        }
        let detail = "There is no state, so the hosts and this computer were not searched.";
        let help = help!("If the state is lost, run: {}", Quorate::StateRecover);
        let warning = Diagnostic::warning("Snapshots may be missing", detail).help(help);
        self.context.diagnostics.push(warning);
    }

    /// Lists the snapshots on a cluster's hosts. An unreachable host is only a warning.
    pub async fn on_hosts(&mut self, cluster: &Places) -> Vec<CatalogEntry> {
        let Some(location) = SnapshotLocation::of(&cluster.object) else { return Vec::new() };
        let (entries, warnings) = location.catalog(self.hosts).await;
        warnings.into_iter().for_each(|warning| self.context.diagnostics.push(warning));
        entries
    }

    /// Lists a cluster's backups on this computer. An unreadable directory is only a warning.
    pub fn on_this_computer(&mut self, cluster: &Places) -> Vec<CatalogEntry> {
        cluster.local_backups(&self.context.environment, self.state).unwrap_or_else(|error| {
            self.context.diagnostics.push(error.as_warning());
            Vec::new()
        })
    }

    /// Lists the snapshots in a cluster's bucket, if it has one, and in its former bucket. That may
    /// be gone for good, so its failure is only a warning.
    pub async fn in_buckets(&mut self, cluster: &Places) -> Result<Vec<CatalogEntry>, Diagnostic> {
        let Some(bucket) = cluster.bucket() else { return Ok(Vec::new()) };
        let Some(former) = cluster.former_bucket() else { return self.in_bucket(&bucket).await };
        let mut entries = self.in_bucket(&bucket).await.map_err(with_advice_to_name_a_snapshot)?;
        match self.in_bucket(&former).await {
            Ok(mut earlier) => {
                // A name stands for the copy in the configured bucket, if there is one.
                let copied: BTreeSet<_> =
                    entries.iter().filter_map(|entry| entry.source.object_url()).collect();
                earlier.retain(|entry| {
                    !entry.source.object_url().is_some_and(|url| copied.contains(url))
                });
                entries.extend(earlier);
            }
            Err(error) => self.context.diagnostics.push(former_bucket_skipped(&error)),
        }
        Ok(entries)
    }

    async fn in_bucket(&self, bucket: &Bucket) -> Result<Vec<CatalogEntry>, Diagnostic> {
        let environment = &self.context.environment;
        trust::check(environment, "bucket", [&*bucket.address()])?;
        bucket.list(&access_key(environment, bucket)?).await
    }

    /// Dates an entry of the listing. The start of a known object is read, because its name and all
    /// else in a listing can stay the same when it is overwritten.
    pub async fn date(&self, entry: &CatalogEntry) -> Result<Dating, Diagnostic> {
        let Some(known) = self.record_of(&entry.source) else { return Ok(Dating::Unknown) };
        Ok(Dating::by_head(known, &self.open(&entry.source).await?.head_sha256))
    }

    fn record_of(&self, source: &SnapshotSource) -> Option<&KnownBackup> {
        let url = source.object_url()?;
        self.state.known_backups.iter().find(|known| known.url == url)
    }

    /// Returns the reason why an object is not what a host has uploaded under its name, if any.
    fn tampering(&self, entry: &CatalogEntry, manifest: &Manifest) -> Option<String> {
        let url = entry.source.object_url()?;
        let mut former_buckets = self.clusters.iter().filter_map(Places::former_bucket);
        let former = former_buckets.find(|bucket| url.starts_with(&bucket.url()));
        if let Some(why) = manifest.displacement(entry, former.as_ref()) {
            return Some(why);
        }
        let source = &entry.source;
        match Dating::by_content(self.record_of(source), &manifest.sha256) {
            Dating::ReplacedAfter(time) => {
                Some(format!("{source} had other content at {}.", rfc3339(time)))
            }
            Dating::KnownSince(_) | Dating::Unknown => postdating(entry),
        }
    }

    /// Replaces `latest` with the snapshot that it stands for. With `is_off_host`, only the bucket
    /// counts if the cluster has one.
    pub async fn resolve(
        &mut self,
        source: &SnapshotSource,
        identity: &LocalIdentity,
        is_off_host: bool,
    ) -> Result<SnapshotSource, Stop> {
        if *source != SnapshotSource::Latest {
            return Ok(source.clone());
        }
        let [cluster] = &self.clusters.clone()[..] else {
            return Err(not_found("`latest` requires exactly one cluster.").into());
        };
        let record = cluster.record.as_ref();
        // Without the bucket, an older snapshot could pass for the latest.
        let mut entries = self.in_buckets(cluster).await?;
        if !is_off_host || cluster.bucket().is_none() {
            entries.extend(self.on_hosts(cluster).await);
            entries.extend(self.on_this_computer(cluster));
        }
        let mut skipped: Vec<String> = entries.iter().filter_map(postdating).collect();
        entries.retain(|entry| !entry.is_postdated(now()) && !entry.is_truncated);
        let mut empty = Vec::new();
        // Only the newest is checked each time, because the checks have to open it.
        while let Some(entry) = (Candidates { entries: &entries, record }).newest().cloned() {
            if let Some(why) = self.reason_to_skip(&entry, &entries, identity).await? {
                skipped.push(why);
            } else if cluster.serves_kubernetes && self.lacks_kubernetes(&entry, identity).await {
                empty.push(format!("{} has no Kubernetes objects.", entry.source));
            } else {
                break;
            }
            entries.retain(|other| *other != entry);
        }
        self.context.diagnostics.extend_with(skipped_warning(&skipped, CHECK_WRITERS));
        self.context.diagnostics.extend_with(skipped_warning(&empty, WOULD_DELETE_ALL));
        if entries.is_empty() {
            self.warn_without_state();
        }
        let detail = "Found no snapshot that is complete and can be trusted.";
        let candidates = Candidates { entries: &entries, record };
        let found = candidates.newest().ok_or_else(|| not_found(detail))?;
        candidates.check(found)?;
        if is_off_host {
            self.check_last_upload(&cluster.object, found).await?;
        }
        Ok(found.source.clone())
    }

    /// Fails if the hosts have uploaded later snapshots than the one that was found.
    async fn check_last_upload(
        &self,
        cluster: &Value,
        found: &CatalogEntry,
    ) -> Result<(), Diagnostic> {
        let Some(location) = SnapshotLocation::of(cluster) else { return Ok(()) };
        let responses = location.look(self.hosts).await;
        let uploads = responses.into_iter().filter_map(|response| response.ok()?.uploaded);
        let Some(last) = uploads.max() else { return Ok(()) };
        // The upload of the snapshot that was found ends some time after it was saved.
        if last <= found.saved + UPLOAD_TIME {
            return Ok(());
        }
        let detail = format!(
            "A host uploaded a snapshot at {}, but the newest usable one is {}.",
            rfc3339(last),
            found.source
        );
        Err(Diagnostic::external("Backups are missing", detail)
            .help("Check who can write to the bucket, and its lifecycle rules."))
    }

    /// Rules out a moved or replaced object, and the snapshot of a member that was cut off.
    async fn reason_to_skip(
        &self,
        entry: &CatalogEntry,
        entries: &[CatalogEntry],
        identity: &LocalIdentity,
    ) -> Result<Option<String>, Stop> {
        let source = &entry.source;
        let mut is_unconfirmed = entry.is_unconfirmed;
        if matches!(entry.storage, Storage::Bucket(_)) {
            let object = self.open(source).await?.content;
            let (manifest, _) = download::decrypt(source, object, identity.for_snapshots()?)?;
            if let Some(why) = self.tampering(entry, &manifest) {
                return Ok(Some(why));
            }
            is_unconfirmed = manifest.hashkv.is_none();
        }
        if !is_unconfirmed {
            return Ok(None);
        }
        // Revisions are comparable only within one cluster.
        let mut same_cluster =
            entries.iter().filter(|other| other.cluster_id() == entry.cluster_id());
        let is_behind = same_cluster.any(|other| other.revision > entry.revision);
        Ok(is_behind.then(|| format!("{source} is unconfirmed, and behind an older snapshot.")))
    }

    /// Returns true if a snapshot is known to have no Kubernetes objects. One that cannot be read
    /// is not passed over: fetching it reports why.
    async fn lacks_kubernetes(&mut self, entry: &CatalogEntry, identity: &LocalIdentity) -> bool {
        if entry.size > MAX_SEARCHED_SIZE {
            return false;
        }
        let opened = self.fetch_unnamed(&entry.source, identity, IfDamaged::Refuse).await;
        opened.is_ok_and(|snapshot| snapshot.has_kubernetes_objects() == Ok(false))
    }

    /// Verifies a resolved snapshot, which is downloaded first unless it is a local file. An object
    /// that was moved, replaced or postdated is an error, or a warning if the command `asks` before
    /// it uses the file. The caller holds the state lock, and ends with [`downloads::remove_all`].
    pub async fn fetch(
        &mut self,
        source: &SnapshotSource,
        identity: &LocalIdentity,
        asks: bool,
    ) -> Result<Fetched, Stop> {
        if !matches!(source, SnapshotSource::File(_)) {
            downloads::remove_all();
        }
        let undated =
            |snapshot, hash| Fetched { snapshot, hash, dating: Dating::Unknown, record: None };
        match source {
            SnapshotSource::File(path) => {
                let Some(archive) = encrypted::open(path) else {
                    return Ok(undated(read_file(path)?, None));
                };
                let (mut file, local) = create_download(source, timestamp_in_name(path))?;
                let manifest = encrypted::decrypt(source, archive, identity, &mut file)?;
                Ok(undated(read_decrypted(source, &local, &manifest)?, manifest.hashkv))
            }
            SnapshotSource::Host { host, path } => {
                let host = self.member_host(host)?;
                let saved = timestamp_in_name(path.as_ref());
                let (mut file, local) = begin(self.context, source, saved)?;
                download::from_host(self.hosts, &host, path, &mut file, ticker()).await?;
                if let Some(manifest) = encrypted::decrypt_in_place(source, &mut file, identity)? {
                    return Ok(undated(
                        read_decrypted(source, &local, &manifest)?,
                        manifest.hashkv,
                    ));
                }
                let snapshot = Snapshot::read_copy(&local, source.to_string().as_ref())?;
                Ok(undated(snapshot, confirmed_hash(self.hosts, &host, path).await))
            }
            _ => self.download_object(source, identity, asks).await,
        }
    }

    /// Describes a snapshot without copying it, if it is on a host and has a checksum.
    pub async fn inspect(&self, source: &SnapshotSource) -> Result<Option<Snapshot>, Stop> {
        let SnapshotSource::Host { host, path } = source else { return Ok(None) };
        let found = remote::inspect(self.hosts, &self.member_host(host)?, path).await;
        Ok(found.filter(|snapshot| snapshot.has_checksum))
    }

    async fn open(&self, source: &SnapshotSource) -> Result<Opened, Diagnostic> {
        let url = source.to_string();
        let mut buckets = Vec::new();
        for cluster in &self.clusters {
            for bucket in cluster.bucket().into_iter().chain(cluster.former_bucket()) {
                if let Some(name) = url.strip_prefix(&bucket.url()) {
                    buckets.push((bucket, name));
                }
            }
        }
        // The longest prefix comes first. Of two with the same URL, the configured one stays first.
        buckets.sort_by_key(|(_, name)| name.len());
        for (bucket, name) in buckets {
            let environment = &self.context.environment;
            trust::check(environment, "bucket", [&*bucket.address()])?;
            let error = match bucket.open(&access_key(environment, &bucket)?, name).await {
                Ok(opened) => return Ok(opened),
                Err(error) => error,
            };
            // Only the response to a listing says why access fails. It comes second, because a
            // writer of the bucket can make it endless.
            self.in_bucket(&bucket).await?;
            if error.kind() != std::io::ErrorKind::NotFound {
                return Err(download::failed(source, &error));
            }
        }
        Err(not_found(&format!("{source} is not a snapshot in the cluster's bucket.")))
    }

    /// Like [`Catalog::fetch`], for a command that only reads the keys. The download is a file
    /// without a name, so it needs no lock, and no plaintext remains if the process is killed.
    pub async fn fetch_unnamed(
        &mut self,
        source: &SnapshotSource,
        identity: &LocalIdentity,
        if_damaged: IfDamaged,
    ) -> Result<OpenSnapshot, Stop> {
        let (file, manifest) = match source {
            SnapshotSource::File(path) => {
                let Some(archive) = encrypted::open(path) else {
                    return Ok(OpenSnapshot::at(path, if_damaged)?);
                };
                let mut file = create_unnamed(source)?;
                let manifest = encrypted::decrypt(source, archive, identity, &mut file)?;
                (file, Some(manifest))
            }
            SnapshotSource::Host { host, path } => {
                let host = self.member_host(host)?;
                let mut file = create_unnamed(source)?;
                download::from_host(self.hosts, &host, path, &mut file, ticker()).await?;
                let manifest = encrypted::decrypt_in_place(source, &mut file, identity)?;
                (file, manifest)
            }
            _ => {
                let object = self.open(source).await?;
                let mut file = create_unnamed(source)?;
                let manifest = self.decrypt_object(source, object, identity, true, &mut file)?;
                (file, Some(manifest))
            }
        };
        let snapshot = OpenSnapshot::open(file, source.to_string(), if_damaged)?;
        if manifest.is_some_and(|manifest| snapshot.sha256 != manifest.sha256) {
            return Err(download::corrupt(source).into());
        }
        Ok(snapshot)
    }

    async fn download_object(
        &mut self,
        source: &SnapshotSource,
        identity: &LocalIdentity,
        asks: bool,
    ) -> Result<Fetched, Stop> {
        let object = self.open(source).await?;
        let head_sha256 = object.head_sha256.clone();
        let (mut file, local) = begin(self.context, source, Some(object.entry.saved))?;
        let manifest = self.decrypt_object(source, object, identity, asks, &mut file)?;
        let snapshot = read_decrypted(source, &local, &manifest)?;
        let dating = Dating::by_content(self.record_of(source), &snapshot.sha256);
        let record = source.object_url().map(|url| KnownBackup {
            url: url.to_owned(),
            sha256: snapshot.sha256.clone(),
            head_sha256,
            since: now(),
        });
        Ok(Fetched { snapshot, hash: manifest.hashkv, dating, record })
    }

    /// Writes the plaintext of an object to `file`, and returns its manifest.
    fn decrypt_object(
        &mut self,
        source: &SnapshotSource,
        Opened { entry, content, .. }: Opened,
        identity: &LocalIdentity,
        accepts_moved: bool,
        file: &mut File,
    ) -> Result<Manifest, Stop> {
        let object = download::measured(content, Some(entry.size), ticker());
        let (manifest, plain) = download::decrypt(source, object, identity.for_snapshots()?)?;
        if let Some(detail) = self.tampering(&entry, &manifest) {
            let error = Diagnostic::external("Snapshot was moved or replaced", detail).help(MOVED);
            if !accepts_moved {
                return Err(error.into());
            }
            self.context.diagnostics.push(error.as_warning());
        }
        download::copy(source, plain, file)?;
        Ok(manifest)
    }

    /// Finds a member's host by its name or address.
    fn member_host(&self, name: &str) -> Result<Host, Stop> {
        for member in &self.members {
            let Some(settings) = member.attr("host") else { continue };
            let matches = |attr| settings.attr(attr).and_then(Value::as_str) == Some(name);
            if (matches("name") || matches("address"))
                && let Some(host) = Host::from_value(settings)
            {
                return Ok(host);
            }
        }
        Err(not_found(&format!("The cluster has no member on a host named {name}.")).into())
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
    source: &SnapshotSource,
    saved: Option<i64>,
) -> Result<(File, PathBuf), Stop> {
    context.ui.line(format_args!("Downloading {source}"))?;
    context.ui.page().flush()?;
    create_download(source, saved)
}

fn create_download(source: &SnapshotSource, saved: Option<i64>) -> Result<(File, PathBuf), Stop> {
    init::make_dir()?;
    Ok(downloads::create(saved).map_err(|error| download::failed(source, &error))?)
}

fn create_unnamed(source: &SnapshotSource) -> Result<File, Stop> {
    init::make_dir()?;
    Ok(tempfile::tempfile_in(WORKING_DIR).map_err(|error| download::failed(source, &error))?)
}

/// Verifies the plaintext of an archive against its checksum and its manifest.
fn read_decrypted(
    source: &SnapshotSource,
    plaintext: &Path,
    manifest: &Manifest,
) -> Result<Snapshot, Stop> {
    let snapshot = Snapshot::read_copy(plaintext, source.to_string().as_ref())?;
    if snapshot.sha256 != manifest.sha256 {
        return Err(download::corrupt(source).into());
    }
    Ok(snapshot)
}

/// Reads a local snapshot. If it is damaged, suggests an intact one in the same directory.
fn read_file(path: &Path) -> Result<Snapshot, Box<Diagnostic>> {
    Snapshot::read(path).map_err(|error| match Snapshot::newest_sibling(path) {
        Some(Snapshot { path, revision, .. }) => {
            let intact = format!("{} is intact, at revision {revision}.", path.display());
            let help = Help::join([error.help.clone().unwrap_or_default(), intact.into()], " ");
            Box::new(error.help(help))
        }
        None => error,
    })
}

fn former_bucket_skipped(error: &Diagnostic) -> Diagnostic {
    let detail = format!(
        "The state names another location than `snapshots.s3` does, and it could not be read. Any \
         snapshots that are only there are left out. {}",
        error.detail
    );
    Diagnostic::warning("Former bucket skipped", detail)
}

fn with_advice_to_name_a_snapshot(error: Diagnostic) -> Diagnostic {
    let help = help!(
        "This location is not the one in the state. If it has no snapshots yet, revert the change \
         of `snapshots.s3`, or name a snapshot instead of `latest`."
    );
    let help = Help::join([error.help.clone().unwrap_or_default(), help], " ");
    error.help(help)
}

fn postdating(entry: &CatalogEntry) -> Option<String> {
    if !entry.is_postdated(now()) {
        return None;
    }
    Some(format!(
        "{} claims to be from {}, which is in the future by this machine's clock.",
        entry.source,
        rfc3339(entry.saved)
    ))
}

fn skipped_warning(reasons: &[String], help: &str) -> Option<Diagnostic> {
    const MAX_LISTED: usize = 5;
    if reasons.is_empty() {
        return None;
    }
    let mut lines: Vec<String> = reasons.iter().rev().take(MAX_LISTED).cloned().collect();
    if reasons.len() > MAX_LISTED {
        lines.push(format!("... and {} more.", reasons.len() - MAX_LISTED));
    }
    Some(Diagnostic::warning("Snapshots skipped", lines.join("\n")).help(help.to_owned()))
}

fn not_found(detail: &str) -> Diagnostic {
    let help = help!("Pass a snapshot that `{}` shows, or a local file.", Quorate::SnapshotList);
    Diagnostic::error("Snapshot not found", detail).help(help)
}
