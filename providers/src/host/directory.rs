//! A directory on a host.
//!
//! ```hcl
//! resource "host_directory" "data" {
//!   host = data.host.etcd["infra0"]
//!   path = "/var/lib/etcd"
//!   mode = "0700"
//! }
//! ```

use std::sync::LazyLock;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Op, Query, Reply, Step};
use quorate_transport::path::tree_objection;

use super::place::{self, Parents, Place};
use super::steps;
use crate::attrs::typed::{Given, attributes};
use crate::{attrs, import_id};

attributes! {
    /// Controls how a directory is destroyed.
    struct Directory {
        /// If true, destroying the resource removes the directory with its contents, provided that
        /// the resource created it. Otherwise, only an empty directory is removed.
        optional force: bool = false,
        /// True if this resource created the directory. A pre-existing directory is only removed if
        /// it is empty.
        computed made: Option<bool>,
    }
}

/// The resource type `host_directory`.
#[derive(Debug)]
pub struct HostDirectory;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let attrs = [place::schema("0755"), Parents::schema(), Directory::schema()].concat();
    Schema::new("host_directory", 0, "A directory on a host.", attrs)
});

/// Rejects an unmanaged directory whose mode or ownership differs from the configuration, because
/// something else may rely on it. Unknown values are compared once they are known.
fn check_found(found: &Place, wanted: &Place) -> Result<(), Refusal> {
    let is_other = |found: &Given<String>, wanted: &Given<String>| {
        wanted.known.is_some() && found.known != wanted.known
    };
    let differs = found.bits() != wanted.bits()
        || is_other(&found.owner, &wanted.owner)
        || is_other(&found.group, &wanted.group);
    if !differs {
        return Ok(());
    }
    let Some((_, owner, group)) = found.access() else { return Ok(()) };
    let Place { host, path, mode, .. } = found;
    let detail = format!(
        "{path} on {} already exists with mode {mode} and owner {owner}:{group}. It is not in the \
         state, and it differs from the configuration.",
        **host
    );
    let help = "Inspect the directory on the host. Either copy its mode, owner and group into the \
                configuration, or change them on the host.";
    Err(Refusal::of("path", Diagnostic::error("Directory already exists", detail).help(help)))
}

/// True if destroy also removes the contents, which requires that we created the directory.
fn removes_contents(prior: &Value, path: &str) -> bool {
    let known = Directory::of(prior);
    known.force() == Some(true) && known.made() == Some(true) && tree_objection(path).is_none()
}

impl Resource for HostDirectory {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let objection = Place::of(config).path().and_then(|path| tree_objection(&path));
        if Directory::of(config).force() == Some(true) && objection.is_some() {
            let detail = "`force` requires a directory that is at least two levels deep.";
            return vec![Refusal::of("force", Diagnostic::error("Invalid value", detail))];
        }
        Vec::new()
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        import_id::confirm(id, config, "path", &Place::read(config)?.path)?;
        Ok(config.clone())
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let place = Place::read(attrs).ok();
        let ask = |Place { host, path, .. }| steps::ask(&host, Query::Directory { path });
        place.map(ask).into_iter().collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        match replies.first() {
            Some(Reply::Directory { mode, owner, group, .. }) => {
                Seen::Present(attrs::with(attrs, place::seen_attrs(attrs, *mode, owner, group)))
            }
            _ => Seen::Absent,
        }
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let wanted = Place::read(request.proposed)?;
        let seen = request.prior.or(request.found).map(Place::read).transpose()?;
        if request.prior.is_none()
            && !request.in_flight
            && let Some(found) = &seen
        {
            check_found(found, &wanted)?;
        }
        let replace = place::moved(request.prior, request.proposed);
        if seen.is_some_and(|seen| seen.is_like(&wanted)) && !request.in_flight {
            // The directory already exists, so there is nothing to create.
            let after = self.finish(request.proposed.clone(), &[], &[]);
            return Ok(Planned { replace, ..Planned::new(after, vec![]) });
        }
        let Place { host, path, .. } = &wanted;
        let make = wanted.access().map(|(mode, owner, group)| {
            Step::on(host, Op::MakeDir { path: path.clone(), mode, owner, group })
        });
        let steps = make.into_iter().collect();
        Ok(Planned { replace, ..Planned::new(request.proposed.clone(), steps) })
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let Ok(Place { host, path, .. }) = Place::read(request.prior) else { return vec![] };
        let op = if removes_contents(request.prior, &path) {
            let what = "the directory and its contents".to_owned();
            Op::RemoveTree { path, what }
        } else {
            Op::RemoveDir { path }
        };
        let parents = place::remove_created_dirs(request.prior, &host);
        [Step::on(&host, op)].into_iter().chain(parents).collect()
    }

    fn finish(&self, after: Value, _: &[Step], replies: &[Vec<Reply>]) -> Value {
        let Some(path) = Place::of(&after).path() else { return after };
        let is_made = || place::made(replies).any(|made| made == path);
        let made = Directory::of(&after).made().unwrap_or_else(is_made);
        place::finish(attrs::with(&after, [Directory::made(made)]), &path, replies)
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::value::Type;

    use super::*;
    use crate::host::file::tests::{Harness, dir_host};

    #[tokio::test]
    async fn directory_is_created_and_removed_only_when_empty() {
        let root = tempfile::tempdir().unwrap();
        let bench = Harness::new(HostDirectory);
        let config = |mode: &str| {
            Value::object([
                ("host", dir_host(root.path())),
                ("path", "/var/lib/etcd".into()),
                ("mode", mode.into()),
            ])
        };
        let state = bench.apply(&config("0700"), None).await;
        assert!(bench.plan(&config("0700"), Some(&state)).await.unwrap().steps.is_empty());
        assert!(bench.plan(&config("700"), Some(&state)).await.unwrap().steps.is_empty());
        let changed = bench.plan(&config("0750"), Some(&state)).await.unwrap();
        assert_eq!(changed.steps.len(), 1);
        std::fs::write(root.path().join("var/lib/etcd/x"), "").unwrap();
        bench.destroy(&state).await;
        assert!(root.path().join("var/lib/etcd/x").exists());
        std::fs::remove_file(root.path().join("var/lib/etcd/x")).unwrap();
        bench.destroy(&state).await;
        assert!(!root.path().join("var").exists());
    }

    fn forced(root: &std::path::Path, mode: &str) -> Value {
        Value::object([
            ("host", dir_host(root)),
            ("path", "/var/lib/etcd".into()),
            ("mode", mode.into()),
            ("force", true.into()),
        ])
    }

    #[tokio::test]
    async fn changed_connection_settings_do_not_replace_directory() {
        let root = tempfile::tempdir().unwrap();
        let other = tempfile::tempdir().unwrap();
        let bench = Harness::new(HostDirectory);
        let config = forced(root.path(), "0700");
        let state = bench.apply(&config, None).await;
        let host = attrs::with(
            &dir_host(root.path()),
            [("name", "h2".into()), ("user", "admin".into()), ("sudo", true.into())],
        );
        let renamed = attrs::with(&config, [("host", host.clone())]);
        let planned = bench.plan(&renamed, Some(&state)).await.unwrap();
        assert_eq!((planned.replace, planned.steps), (None, vec![]));
        assert_eq!(planned.after.attr("host"), Some(&host));
        let moved = bench.plan(&forced(other.path(), "0700"), Some(&state)).await.unwrap();
        assert_eq!(moved.replace.as_deref(), Some("host"));
        let replaces = |name| HostDirectory.schema().attr(name).unwrap().replaces;
        assert!(!replaces("host"));
        assert!(replaces("path"));
    }

    /// Returns a directory host with a pre-existing, unmanaged directory.
    fn with_unmanaged_directory() -> tempfile::TempDir {
        use std::os::unix::fs::PermissionsExt as _;
        let root = tempfile::tempdir().unwrap();
        let there = root.path().join("var/lib/etcd");
        std::fs::create_dir_all(&there).unwrap();
        std::fs::set_permissions(&there, std::fs::Permissions::from_mode(0o750)).unwrap();
        root
    }

    #[tokio::test]
    async fn unmanaged_directory_is_rejected_if_it_differs() {
        let root = with_unmanaged_directory();
        let bench = Harness::new(HostDirectory);
        let other_owner = attrs::with(&forced(root.path(), "0750"), [("owner", "etcd".into())]);
        for config in [forced(root.path(), "0700"), other_owner] {
            let refusal = bench.plan(&config, None).await.unwrap_err();
            assert_eq!(refusal.diagnostic.summary, "Directory already exists");
            assert!(refusal.diagnostic.detail.contains("mode 0750"), "{refusal:?}");
        }
        let unknown = [("owner", Value::unknown(Type::String))];
        let later = attrs::with(&forced(root.path(), "0750"), unknown);
        assert!(bench.plan(&later, None).await.is_ok());
    }

    #[tokio::test]
    async fn force_removes_contents_only_of_created_directories() {
        let foreign = with_unmanaged_directory();
        let empty = tempfile::tempdir().unwrap();
        for (root, made) in [(&foreign, false), (&empty, true)] {
            let bench = Harness::new(HostDirectory);
            let config = forced(root.path(), "0750");
            let first = bench.plan(&config, None).await.unwrap();
            assert_eq!(first.steps.len(), usize::from(made));
            let state = bench.apply(&config, None).await;
            let state = bench.apply(&config, Some(&state)).await;
            assert_eq!(Directory::of(&state).made(), Some(made));
            let content = root.path().join("var/lib/etcd/x");
            std::fs::write(&content, "").unwrap();
            bench.destroy(&state).await;
            assert_eq!(content.exists(), !made);
        }
    }

    #[test]
    fn force_is_rejected_for_top_level_directories() {
        let config = Value::object([("path", "/data".into()), ("force", true.into())]);
        assert_eq!(HostDirectory.check(&config)[0].attr, Some("force"));
    }
}
