//! A file on a host.
//!
//! ```hcl
//! resource "host_file" "motd" {
//!   host    = data.host.etcd["infra0"]
//!   path    = "/etc/motd"
//!   content = "This host belongs to the etcd cluster.\n"
//! }
//!
//! resource "host_file" "etcdctl" {
//!   host   = data.host.etcd["infra0"]
//!   path   = "/usr/local/bin/etcdctl"
//!   mode   = "0755"
//!   source = "etcd-v3.5.36-linux-amd64/etcdctl"
//!   sha256 = "8f4d1e2c..."
//! }
//! ```
//!
//! `source` is a local file. It is tracked by its digest and read only at write time, so its
//! content appears in neither the plan nor the state.

use std::sync::{Arc, LazyLock};

use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Resource, Seen,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Expect, FileReply, Op, Query, Reply, Step, WantContent};
use quorate_transport::local::local_file;
use zeroize::Zeroizing;

use super::facts::Facts;
use super::keep_existing::{self, KeepExistingConfig};
use super::place::{self, Parents, Place};
use super::{files, steps};
use crate::attrs::typed::{Given, Names, attributes};
use crate::{attrs, import_id};

/// The prefix of the placeholder for sensitive content that has drifted; the digest follows. The
/// placeholder is itself sensitive, so the digest is not shown.
const DRIFTED_PREFIX: &str = "(another content) ";

attributes! {
    /// The content of a file.
    struct File {
        /// The content of the file. If it is sensitive, `mode` defaults to 0600.
        optional content: Given<Option<String>> [may_be_sensitive()] = None,
        /// The path of a local file to upload. Requires `sha256`.
        optional source: Given<Option<String>> = None,
        /// If true, an existing file with different content is overwritten. Otherwise, the plan
        /// fails.
        optional overwrite: Given<bool> = false,
        /// For an executable: arguments with which the new file must run successfully on the host
        /// before it replaces anything, such as `["--version"]`.
        optional validate_args: Given<Option<Vec<String>>> = None,
        /// A line that the run with `validate_args` must print.
        optional validate_output: Given<Option<String>> = None,
        /// The SHA-256 digest of the content. Null if the content is sensitive.
        defaulted sha256: Given<Option<String>> [bookkeeping()],
    }
}

/// The resource type `host_file`.
#[derive(Debug)]
pub struct HostFile;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let attrs =
        [place::schema("0644"), File::schema(), KeepExistingConfig::schema(), Parents::schema()];
    Schema::new("host_file", 0, "A file on a host.", attrs.concat())
});

impl File {
    /// Returns the content, if it is known.
    fn text(&self) -> Option<&str> {
        self.content.known.as_ref()?.as_deref()
    }

    /// True if the content comes from a local file.
    fn has_source(&self) -> bool {
        self.source.known != Some(None)
    }

    /// Returns the digest to store. Secrets get no digest, which could be used to guess them.
    fn stored_digest(&self, given: Given<Option<String>>) -> Given<Option<String>> {
        match self.text() {
            _ if self.has_source() => given,
            _ if self.content.is_secret() => None.into(),
            Some(text) => Some(sha256_hex(text.as_bytes())).into(),
            None => Given::later(),
        }
    }

    /// Returns the digest of the content, if it is known.
    fn digest(&self) -> Option<String> {
        let another = self.text().and_then(|text| text.strip_prefix(DRIFTED_PREFIX));
        match (self.sha256.known.clone().flatten(), another) {
            (Some(sha256), _) => Some(sha256),
            (None, Some(sha256)) if self.content.is_secret() => Some(sha256.to_owned()),
            _ => self.text().map(|text| sha256_hex(text.as_bytes())),
        }
    }

    /// Returns the content for the write step.
    fn written(&self) -> Content {
        let Some(text) = self.text() else { return Content::Unknown };
        if self.content.is_secret() {
            Content::Secret(Arc::new(Zeroizing::new(text.as_bytes().to_vec())))
        } else {
            Content::Plain(Arc::from(text.as_bytes()))
        }
    }

    /// Returns the value of `content` after a refresh.
    fn found(&self, file: &FileReply) -> Given<Option<String>> {
        let same = self.text().map(|text| sha256_hex(text.as_bytes()));
        if same.as_ref() == Some(&file.sha256) || self.has_source() {
            self.content.clone()
        } else if self.content.is_secret() {
            // Do not read the file: it may hold a different secret.
            self.content.replaced(Some(format!("{DRIFTED_PREFIX}{}", file.sha256)))
        } else {
            let text = |bytes: &Arc<[u8]>| String::from_utf8_lossy(bytes).into_owned();
            file.content.as_ref().map(text).into()
        }
    }
}

/// The location and content of a file, as read from an object.
struct FileSpec {
    place: Place,
    file: File,
}

impl FileSpec {
    /// Returns the step that validates the new file by running it. Directory hosts skip it.
    fn validate(&self) -> Option<Step> {
        let args = self.file.validate_args.known.clone()??;
        let path = self.place.path.clone();
        let prints = self.file.validate_output.known.clone()?;
        let step = Step::on(&self.place.host, Op::Validate { path, args, prints });
        (!self.place.host.is_dir()).then_some(step)
    }

    fn read(attrs: &Value) -> Result<FileSpec, Refusal> {
        Ok(FileSpec { place: Place::read(attrs)?, file: File::read(attrs)? })
    }

    /// The step that writes the file.
    fn write(&self, expect: Expect) -> Option<Step> {
        let (mode, owner, group) = self.place.access()?;
        let path = self.place.path.clone();
        let content = self.file.written();
        let op = Op::WriteFile { path, mode, owner, group, content, expect };
        Some(Step::on(&self.place.host, op))
    }

    /// True if writing `wanted` would change nothing.
    fn is_like(&self, wanted: &FileSpec) -> bool {
        self.place.is_like(&wanted.place) && self.file.digest() == wanted.file.digest()
    }

    /// Returns the precondition for replacing this observed file.
    fn expected(&self) -> Expect {
        self.file.digest().map_or(Expect::Anything, Expect::Sha256)
    }

    /// Returns the precondition for creating the file, which depends on `overwrite`.
    fn expect_new(&self, config: &Value, found: Option<&FileSpec>) -> Result<Expect, Refusal> {
        // Unknown content is compared on the host at apply time.
        let is_other = |found: &&FileSpec| {
            let wanted = self.file.digest();
            wanted.is_some() && found.file.digest() != wanted
        };
        let overwrites = self.file.overwrite.known == Some(true);
        match found.filter(is_other) {
            Some(other) if overwrites => Ok(other.expected()),
            Some(_) => Err(already_exists(config, &self.place)),
            None if overwrites && found.is_none() => Ok(Expect::Anything),
            None => Ok(Expect::AbsentOrSame),
        }
    }
}

/// Returns the error for an existing file that is not in the state.
fn already_exists(config: &Value, Place { host, path, .. }: &Place) -> Refusal {
    let detail = format!("{path} on {} already exists with different content.", **host);
    let help = "Inspect the file on the host. To let Quorate replace it, import it.";
    // API servers that trust another CA use another etcd.
    let obstacle = files::obstacle(config, host, path, path.ends_with("/pki/etcd/ca.crt"));
    Refusal::of("path", Diagnostic::error("File exists", detail).help(help).because_of(obstacle))
}

/// Checks that exactly one of `content` and `source` is set, and `sha256` only with `source`.
fn check_content(config: &Value) -> Option<Refusal> {
    let file = File::read(config).ok()?;
    // An unknown value counts as set.
    let is_given = |value: &Given<Option<String>>| value.known != Some(None);
    let (attr, detail, help) = match (is_given(&file.content), file.has_source()) {
        (false, true) if is_given(&file.sha256) => return None,
        (true, false) if file.sha256.known.flatten().is_none() => return None,
        (false, true) => (
            "source",
            "`source` requires `sha256`.",
            "Set `sha256` to the published checksum, or to filesha256(...) of the file.",
        ),
        (true, false) => ("sha256", "`sha256` is computed from `content`.", "Remove `sha256`."),
        _ => ("content", "A file needs either `content` or `source`.", "Set exactly one of them."),
    };
    Some(Refusal::of(attr, Diagnostic::error("Invalid value", detail).help(help)))
}

/// Returns true if a file stays in place, and its source is unknown while its host's facts are
/// unread. A binary for the host's architecture would otherwise be uploaded again.
fn awaits_facts(request: &PlanRequest<'_>, prior: &Value) -> bool {
    let is_open = |name: &&str| attrs::any_unknown(request.config, &[name]);
    let mut known =
        Place::NAMES.iter().chain([&Names::<File>::content]).filter(|name| !is_open(name));
    [Names::<File>::source, Names::<Place>::path].iter().any(is_open)
        && Facts::about(request.config).is_some_and(|facts| facts.are_unread())
        && known.all(|name| attrs::same(prior, request.proposed, &[name]))
        && !request.in_flight
}

/// Verifies the digest of a local file. The error omits the actual digest, with which a
/// configuration could upload any file that it cannot otherwise read.
pub(super) fn read(source: &str, sha256: &str) -> Result<Content, Refusal> {
    let refuse = |detail| Refusal::of("source", Diagnostic::error("Invalid source file", detail));
    let file =
        local_file(source.as_ref()).map_err(|error| refuse(format!("{source}: {error}.")))?;
    if !file.sha256.eq_ignore_ascii_case(sha256) {
        return Err(refuse(format!("{source} does not have the expected SHA-256 {sha256}.")));
    }
    Ok(Content::File(file))
}

impl Resource for HostFile {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        check_content(config).into_iter().collect()
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        import_id::confirm(id, config, "path", &Place::read(config)?.path)?;
        Ok(config.clone())
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Ok(FileSpec { place, file }) = FileSpec::read(attrs) else { return vec![] };
        let content = match file.text() {
            _ if file.content.is_secret() || file.has_source() => WantContent::Never,
            Some(text) => WantContent::UnlessSha256(sha256_hex(text.as_bytes())),
            None => WantContent::Always,
        };
        vec![steps::ask(&place.host, Query::File { path: place.path, content })]
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let Some(Reply::File(found)) = replies.first() else { return Seen::Absent };
        let Ok(file) = File::read(attrs) else { return Seen::Absent };
        let content = file.found(found);
        let sha256 = (!content.is_secret()).then(|| found.sha256.clone());
        let seen = place::seen_attrs(attrs, found.mode, &found.owner, &found.group);
        let known = [File::content(content), File::sha256(sha256)];
        Seen::Present(attrs::with(attrs, seen.into_iter().chain(known)))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        if let Some(kept) = keep_existing::keep(request, &[]) {
            return Ok(kept);
        }
        if let Some(prior) = request.prior.filter(|prior| awaits_facts(request, prior)) {
            return Ok(Planned::new(prior.clone(), vec![]));
        }
        let given = File::read(request.config)?.sha256;
        let file = File::read(request.proposed)?;
        let is_private =
            file.content.is_secret() && attrs::is_empty(request.config, Names::<Place>::mode);
        let mode = is_private.then(|| Place::mode("0600"));
        let sha256 = File::sha256(file.stored_digest(given));
        let after = attrs::with(request.proposed, mode.into_iter().chain([sha256]));
        let wanted = FileSpec::read(&after)?;
        let replace = place::moved(request.prior, &after);
        let seen = request.prior.or(request.found).map(FileSpec::read).transpose()?;
        if !request.in_flight && seen.as_ref().is_some_and(|seen| seen.is_like(&wanted)) {
            let after = self.finish(after, &[], &[]);
            return Ok(Planned { replace, ..Planned::new(after, vec![]) });
        }
        let expect = match (seen, request.prior) {
            _ if request.in_flight => Expect::Anything,
            (Some(prior), Some(_)) => prior.expected(),
            (found, _) => wanted.expect_new(request.config, found.as_ref())?,
        };
        let steps = wanted.validate().into_iter().chain(wanted.write(expect)).collect();
        Ok(Planned { replace, ..Planned::new(after, steps) })
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let Ok(Place { host, path, .. }) = Place::read(request.prior) else { return vec![] };
        let remove = Step::on(&host, Op::RemoveFile { path, expect: Expect::Anything });
        [remove].into_iter().chain(place::remove_created_dirs(request.prior, &host)).collect()
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        let file = File::of(&after);
        for step in &mut steps {
            if let Op::WriteFile { content: content @ Content::Unknown, .. } = &mut step.op
                && let Some(source) = file.source()
                && let Some(sha256) = file.sha256()
            {
                env.check_upload(&source)?;
                *content = read(&source, &sha256)?;
            }
        }
        Ok(Realized { after, steps })
    }

    fn finish(&self, after: Value, _: &[Step], replies: &[Vec<Reply>]) -> Value {
        match Place::of(&after).path() {
            Some(path) => place::finish(after, &path, replies),
            None => after,
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
