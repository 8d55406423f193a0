//! The supervisor that runs a member on its host: the kubelet (static pod) or systemd (unit).
//!
//! The member lifecycle ([`crate::etcd::plan`]) is the same for both. A runner defines only the
//! startup files, how to start and stop the member, and how to identify its process.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_engine::provider::Refusal;
use quorate_engine::provider::schema::{Attr, Schema};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Expect, Host, Op, Query, Reply, Step};
use quorate_transport::connection::connection_type;

use crate::attrs;
use crate::etcd::spec::flags::EtcdMember;
use crate::etcd::spec::member::{Inputs, Lifecycle, LoadedCas};
use crate::host::keep_existing::KeepExistingConfig;
use crate::host::{files, steps};

/// The timeout for mounting an image.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(60);
/// The directory where an image is mounted.
const MOUNT_POINT: &str = "/run/quorate-etcd";

/// etcd flags, keyed by name without the leading dashes.
pub type Flags = BTreeMap<String, String>;

/// A file that starts a member. Its content is also an attribute of the object.
#[derive(Debug)]
pub struct StartupFile {
    /// The attribute that holds the file's content.
    pub attr: &'static str,
    /// The absolute path on the host.
    pub path: String,
    /// The permission bits.
    pub mode: u32,
    /// The user and group: `root:root`.
    pub owner: String,
    /// The content that may be overwritten if the file is not in the state yet.
    pub overwrites: Expect,
}

/// A directory with `etcd`, `etcdctl` and, since etcd 3.6, `etcdutl`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Binaries {
    /// Steps that make the binaries available.
    pub before: Vec<Step>,
    /// The directory that contains the binaries.
    pub directory: String,
    /// Steps that clean up afterwards.
    pub after: Vec<Step>,
}

/// The available runners.
#[derive(Clone, Copy, Debug)]
pub enum RunnerKind {
    /// The member is a static pod.
    Kubelet,
    /// The member is a systemd service.
    Systemd,
}

/// The supervisor that runs a member.
pub trait Runner: fmt::Debug + Send + Sync {
    /// Returns the schema of a member with this runner.
    fn schema(&self) -> Schema;

    /// Returns which runner this is.
    fn kind(&self) -> RunnerKind;

    /// Returns the attributes that determine the member's configuration.
    fn inputs(&self) -> Vec<&'static str>;

    /// Returns the attributes that force the member to be replaced when they change.
    fn location_attrs(&self) -> &'static [&'static str];

    /// Returns the attribute that holds the etcd version.
    fn version_attr(&self) -> &'static str;

    /// Returns the attributes with host-dependent defaults filled in.
    fn resolve(&self, config: &Value, proposed: &Value) -> Result<Value, Refusal>;

    /// Builds the member from resolved attributes.
    fn member(&self, object: &Value) -> Result<EtcdMember, Refusal>;

    /// Returns the member's startup files. The first one contains its flags.
    fn startup_files(&self, object: &Value) -> Result<Vec<StartupFile>, Refusal>;

    /// Renders the contents of [`Runner::startup_files`], in the same order.
    fn render(&self, member: &EtcdMember, object: &Value) -> Result<Vec<String>, Refusal>;

    /// Returns true if the runner would treat the two file contents the same.
    fn is_same(&self, a: &str, b: &str) -> bool {
        a == b
    }

    /// Parses the etcd flags from the first startup file, with paths as seen on the host.
    fn flags(&self, object: &Value, text: &str) -> Result<Flags, Refusal>;

    /// Returns a member's flags, if its file contents are known.
    fn known_flags(&self, object: &Value) -> Option<Flags> {
        let part = self.startup_files(object).ok()?.into_iter().next()?;
        self.flags(object, attrs::text(object, part.attr)?).ok()
    }

    /// Returns the arguments that identify the member's process, if the runner uses any.
    fn arguments(&self, _object: &Value) -> Vec<String> {
        Vec::new()
    }

    /// Returns additional queries, beyond those for files and data.
    fn look(&self, _object: &Value, _host: &Host) -> Vec<Ask> {
        Vec::new()
    }

    /// Returns attributes derived from the observed files and the replies to [`Runner::look`].
    fn seen(&self, object: &Value, replies: &[Reply]) -> Vec<(&'static str, Value)>;

    /// Returns the volatile attributes that [`Runner::seen`] finds for a healthy member.
    fn expected(&self, _stored: &Value) -> Vec<(&'static str, Value)> {
        Vec::new()
    }

    /// Returns the attribute that holds the process state, and its healthy value. Returns `None` if
    /// the runner itself keeps the process in sync with its files.
    fn state(&self) -> Option<(&'static str, &'static str)> {
        None
    }

    /// Returns an error if something on the host conflicts with starting a new member.
    fn obstacle(&self, _found: &Value, _host: &Host) -> Option<Refusal> {
        None
    }

    /// Refuses to write the startup files if other files would override them.
    fn may_write(&self, _object: &Value, _host: &Host) -> Result<(), Refusal> {
        Ok(())
    }

    /// Creates the directories that must exist before the member starts.
    fn directories(&self, object: &Value, host: &Host) -> Result<Vec<Step>, Refusal>;

    /// Pulls the member's image, if the runner uses one.
    fn fetch(&self, _object: &Value, _host: &Host) -> Vec<Step> {
        Vec::new()
    }

    /// Makes the etcd binaries available on the host without affecting a running member.
    fn binaries(&self, object: &Value, host: &Host) -> Result<Binaries, Refusal>;

    /// Starts or restarts the member once its files are written.
    fn start(&self, _object: &Value, _host: &Host) -> Result<Vec<Step>, Refusal> {
        Ok(Vec::new())
    }

    /// Transfers ownership of the data to the user that the member will run as. `prior` or
    /// `object` may come from the state, so only the `configured` member names the log files.
    fn hand_over_data(
        &self,
        _prior: &Value,
        _object: &Value,
        _configured: &Value,
        _host: &Host,
    ) -> Result<Vec<Step>, Refusal> {
        Ok(Vec::new())
    }

    /// Stops the member and removes its files.
    fn stop(&self, object: &Value, host: &Host) -> Result<Vec<Step>, Refusal>;

    /// Queries the member's process. If `since` names a file, the process must be newer than it.
    fn process(
        &self,
        member: &EtcdMember,
        object: &Value,
        since: Option<String>,
    ) -> Result<Query, Refusal>;

    /// Queries the logs of the member and its runner for startup failures.
    fn log(&self, object: &Value) -> Result<Query, Refusal>;
}

impl Binaries {
    /// Mounts an image with containerd, pulling it if needed. No container is started, and all
    /// steps are idempotent.
    pub fn in_image(image: &str, host: &Host) -> Binaries {
        let run = |words: &[&str]| steps::run(host, words, MOUNT_TIMEOUT);
        let ctr = |words: &[&str]| run(&[&["ctr", "--namespace=k8s.io", "images"], words].concat());
        let pull = Step::on(host, Op::PullImage { image: image.to_owned() });
        let mount = ctr(&["mount", image, MOUNT_POINT]);
        let unmount = ctr(&["unmount", "--rm", MOUNT_POINT]);
        Binaries {
            // Unmount first: a killed run may have left a read-only mount behind.
            before: vec![pull, run(&["mkdir", "--parents", MOUNT_POINT]), unmount.clone(), mount],
            directory: format!("{MOUNT_POINT}/usr/local/bin"),
            after: vec![unmount, Step::on(host, Op::RemoveDir { path: MOUNT_POINT.to_owned() })],
        }
    }
}

/// Builds a member schema from the host, input, runner-specific and lifecycle attributes.
pub(crate) fn schema(
    kind: &'static str,
    version: u32,
    doc: &'static str,
    without: &[&str],
    runner_attrs: Vec<Attr>,
) -> Schema {
    let host = Attr::required("host", connection_type(), "The host, a `data.host`.");
    let inputs = Inputs::schema().into_iter().filter(|attr| !without.contains(&attr.name));
    let attrs = [host].into_iter().chain(inputs).chain(LoadedCas::schema()).chain(runner_attrs);
    let attrs = attrs.chain(Lifecycle::schema());
    let attrs = attrs.chain(KeepExistingConfig::schema());
    Schema::new(kind, version, doc, attrs.chain(files::file_attrs()).collect())
}

/// Returns the member's `--wal-dir`, if set.
pub fn wal_dir(runner: &dyn Runner, object: &Value) -> Option<String> {
    runner.known_flags(object)?.remove("wal-dir")
}

/// Removes a member's startup files. Files that Quorate did not write are only set aside.
pub(crate) fn remove_files(
    runner: &dyn Runner,
    object: &Value,
    host: &Host,
) -> Result<Vec<Step>, Refusal> {
    let is_adopted = KeepExistingConfig::of(object).keep_existing_config() == Some(true);
    let remove = |part: StartupFile| match is_adopted {
        true => Step::on(host, Op::HideFile { path: part.path }),
        false => files::remove(host, &part.path),
    };
    Ok(runner.startup_files(object)?.into_iter().map(remove).collect())
}
