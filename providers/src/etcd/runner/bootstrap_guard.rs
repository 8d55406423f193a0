//! The systemd drop-in that keeps a bootstrapped member from starting without its data.
//!
//! It is a drop-in rather than a part of the unit, so that a running member gets it without a
//! restart, and a new member starts once without it.

use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Expect, Host, Op, Query, Reply, Step, WantContent};
use quorate_transport::path::parent;

use super::stacked::is_stacked;
use crate::attrs;
use crate::attrs::typed::attributes;
use crate::etcd::spec::member;
use crate::host::files::{self, WantedFile};

attributes! {
    /// The drop-in as it is on the host.
    pub(super) struct Guard {
        /// The drop-in that keeps the member from starting without its data. Null until the member
        /// has data.
        computed bootstrap_guard: Option<String> [bookkeeping()],
    }
}

/// The drop-in that a member should have.
pub(crate) struct DropIn {
    pub path: String,
    text: String,
}

impl DropIn {
    /// Returns `None` for a static pod, and on a directory host.
    pub fn of(object: &Value, wal_path: &str) -> Option<DropIn> {
        let [data, wal] = [&format!("{}/member", member::data_dir(object).ok()?), wal_path]
            .map(|path| path.replace('%', "%%").replace('"', "\\\""));
        // systemd expands `$` only in command lines, so escape it only there.
        let [data_arg, wal_arg] = [&data, &wal].map(|path| path.replace('$', "$$"));
        let text = format!(
            "# This member has been bootstrapped. Without its data it must not start: it would form a new,
# empty cluster. Check that the data disk is mounted. If the data is lost, run `quorate plan`.
[Unit]
RequiresMountsFor=\"{data}\" \"{wal}\"

[Service]
ExecStartPre=/usr/bin/test -d \"{data_arg}\" -a -d \"{wal_arg}\"
"
        );
        Some(DropIn { path: path(object)?, text })
    }

    /// Returns true if an observed member has this drop-in.
    pub fn is_installed(&self, object: &Value) -> bool {
        Guard::of(object).bootstrap_guard().as_ref() == Some(&self.text)
    }

    /// Returns the member with this drop-in.
    pub fn installed(&self, object: &Value) -> Value {
        attrs::with(object, [Guard::bootstrap_guard(self.text.clone())])
    }

    /// Returns the steps that install the drop-in. They do not restart the member.
    pub fn install(&self, host: &Host) -> [Step; 2] {
        let file = WantedFile::new(&self.path, 0o644, Content::Plain(self.text.as_bytes().into()));
        [files::write(&file, Expect::Anything), Op::DaemonReload].map(|op| Step::on(host, op))
    }
}

fn path(object: &Value) -> Option<String> {
    if files::is_on_directory_host(object) || is_stacked(object) {
        return None;
    }
    let unit = attrs::text(object, "unit_name")?;
    Some(format!("/etc/systemd/system/{unit}.d/bootstrap-guard.conf"))
}

/// Returns true if a member has a drop-in.
pub(crate) fn has_drop_in(object: &Value) -> bool {
    Guard::of(object).bootstrap_guard().is_some()
}

/// Returns the query for a member's drop-in.
pub(crate) fn ask(object: &Value, host: &Host) -> Option<Ask> {
    let query = Query::File { path: path(object)?, content: WantContent::Always };
    Some(Ask { host: host.clone(), query })
}

/// Returns true if the reply to [`ask`] is a drop-in that checks for the member's data.
pub(crate) fn is_effective(reply: &Reply) -> bool {
    let (_, text) = seen(Some(reply));
    text.as_str().is_some_and(|text| text.lines().any(|line| line.starts_with("ExecStartPre=")))
}

/// Interprets the reply to [`ask`].
pub(super) fn seen(reply: Option<&Reply>) -> (&'static str, Value) {
    let content = match reply {
        Some(Reply::File(file)) => file.content.as_deref(),
        _ => None,
    };
    Guard::bootstrap_guard(content.map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
}

/// Returns the steps that remove a member's drop-in, if it has one.
pub(super) fn remove(object: &Value, host: &Host) -> Vec<Step> {
    if !has_drop_in(object) {
        return Vec::new();
    }
    let Some(path) = path(object) else { return Vec::new() };
    let dir = Step::on(host, Op::RemoveDir { path: parent(&path).to_owned() });
    vec![files::remove(host, &path), dir]
}
