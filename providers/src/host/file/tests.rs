//! Tests the lifecycle of `host_file` on directory hosts.

use quorate_engine::provider::schema::Attr;
use quorate_engine::value::Type;
use quorate_engine::world::{Act as _, Look as _};
use quorate_transport::Hosts;
use quorate_transport::connection::{Connection, Transport};

use super::*;

/// Returns the `host` value of a directory host.
pub(crate) fn dir_host(root: &std::path::Path) -> Value {
    let connection = Connection {
        name: "h1".into(),
        transport: Transport::Directory,
        address: None,
        port: None,
        user: None,
        sudo: false,
        root: Some(root.display().to_string()),
        config_file: None,
    };
    Value::object(connection.attrs())
}

/// A minimal stand-in for the engine that drives one resource type.
pub struct Harness<R> {
    resource: R,
    hosts: Hosts,
}

impl<R: Resource> Harness<R> {
    pub fn new(resource: R) -> Harness<R> {
        Harness { resource, hosts: Hosts::default() }
    }

    async fn see(&self, attrs: &Value) -> Option<Value> {
        let mut replies = Vec::new();
        for ask in self.resource.look(attrs) {
            replies.extend(self.hosts.ask(&ask.host, vec![ask.query]).await.unwrap());
        }
        match self.resource.seen(attrs, &replies) {
            Seen::Present(value) => Some(value),
            Seen::Absent => None,
        }
    }

    fn propose(&self, config: &Value, prior: Option<&Value>) -> Value {
        use quorate_engine::provider::schema::Role;
        let attr = |attr: &Attr| {
            let given = config.attr(attr.name).cloned();
            let kept = || prior.and_then(|prior| prior.attr(attr.name)).cloned();
            let value = match &attr.role {
                Role::Required => given.unwrap(),
                Role::Optional(default) => given.unwrap_or(default.clone()),
                _ => kept().unwrap_or(Value::unknown(attr.ty.clone())),
            };
            (attr.name, value)
        };
        Value::object(self.resource.schema().attrs.iter().map(attr))
    }

    pub async fn plan(&self, config: &Value, state: Option<&Value>) -> Result<Planned, Refusal> {
        let prior = match state {
            Some(state) => self.see(state).await,
            None => None,
        };
        let proposed = self.propose(config, prior.as_ref());
        let found = if prior.is_none() { self.see(&proposed).await } else { None };
        let request = PlanRequest {
            renew: false,
            is_part_of_restore: false,
            removed_cas: &[],
            recorded_keys: &[],
            revoked: None,
            prior: prior.as_ref(),
            found: found.as_ref(),
            config,
            proposed: &proposed,
            in_flight: false,
            lost: None,
            replaced: None,
            now: 0,
            cluster: None,
            member: None,
            turn: None,
            missing: &[],
        };
        self.resource.plan(&request)
    }

    async fn run(&self, steps: &[Step]) -> Vec<Vec<Reply>> {
        let ops = steps.iter().map(|step| step.op.clone()).collect();
        let Some(host) = steps.first().and_then(|step| step.host.clone()) else { return vec![] };
        let acted = self.hosts.act(&host, ops).await;
        assert!(acted.failed.is_none(), "{:?}", acted.failed);
        acted.replies.into_iter().map(|reply| vec![reply]).collect()
    }

    pub async fn apply(&self, config: &Value, state: Option<&Value>) -> Value {
        let planned = self.plan(config, state).await.unwrap();
        let replies = self.run(&planned.steps).await;
        let after = self.resource.finish(planned.after, &planned.steps, &replies);
        assert!(after.is_wholly_known(), "{after:?}");
        after
    }

    pub async fn destroy(&self, state: &Value) {
        self.run(&self.resource.destroy(&DestroyRequest::of(state))).await;
    }
}

fn config(root: &std::path::Path, content: Value) -> Value {
    Value::object([
        ("host", dir_host(root)),
        ("path", "/etc/quorate/motd".into()),
        ("content", content),
    ])
}

#[tokio::test]
async fn file_is_created_updated_and_destroyed_with_its_parents() {
    let root = tempfile::tempdir().unwrap();
    let bench = Harness::new(HostFile);
    let first = config(root.path(), "one\n".into());
    let state = bench.apply(&first, None).await;
    assert_eq!(File::of(&state).sha256(), Some(sha256_hex(b"one\n")));
    assert!(bench.plan(&first, Some(&state)).await.unwrap().steps.is_empty());
    let state = bench.apply(&config(root.path(), "two\n".into()), Some(&state)).await;
    let place = root.path().join("etc/quorate/motd");
    assert_eq!(std::fs::read_to_string(&place).unwrap(), "two\n");
    bench.destroy(&state).await;
    assert!(!root.path().join("etc").exists());
}

#[tokio::test]
async fn file_is_replaced_only_when_the_machine_changes() {
    let root = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let bench = Harness::new(HostFile);
    let wanted = config(root.path(), "one\n".into());
    let state = bench.apply(&wanted, None).await;
    let settings = [("name", "h2".into()), ("user", "admin".into()), ("config_file", "/x".into())];
    for setting in settings {
        let host = attrs::with(&dir_host(root.path()), [setting]);
        let renamed = attrs::with(&wanted, [("host", host.clone())]);
        let planned = bench.plan(&renamed, Some(&state)).await.unwrap();
        assert_eq!((planned.replace, planned.steps), (None, vec![]));
        assert_eq!(planned.after.attr("host"), Some(&host));
    }
    let moved = bench.plan(&config(other.path(), "one\n".into()), Some(&state)).await.unwrap();
    assert_eq!(moved.replace.as_deref(), Some("host"));
}

#[tokio::test]
async fn drift_repair_requires_the_observed_digest() {
    let root = tempfile::tempdir().unwrap();
    let bench = Harness::new(HostFile);
    let wanted = config(root.path(), "one\n".into());
    let state = bench.apply(&wanted, None).await;
    std::fs::write(root.path().join("etc/quorate/motd"), "drifted").unwrap();
    let planned = bench.plan(&wanted, Some(&state)).await.unwrap();
    let Op::WriteFile { expect, .. } = &planned.steps[0].op else { panic!("{planned:?}") };
    assert_eq!(*expect, Expect::Sha256(sha256_hex(b"drifted")));
}

#[tokio::test]
async fn unmanaged_file_is_rejected_adopted_or_overwritten() {
    let root = tempfile::tempdir().unwrap();
    let bench = Harness::new(HostFile);
    std::fs::create_dir_all(root.path().join("etc/quorate")).unwrap();
    std::fs::write(root.path().join("etc/quorate/motd"), "foreign").unwrap();
    let wanted = config(root.path(), "mine".into());
    let refusal = bench.plan(&wanted, None).await.unwrap_err();
    assert_eq!(refusal.diagnostic.summary, "File exists");
    let same = bench.plan(&config(root.path(), "foreign".into()), None).await.unwrap();
    assert!(same.steps.is_empty());
    let over = attrs::with(&wanted, [("overwrite", true.into())]);
    bench.apply(&over, None).await;
    let unknown = config(root.path(), Value::unknown(Type::String));
    let later = bench.plan(&unknown, None).await.unwrap();
    let Op::WriteFile { expect, content, .. } = &later.steps[0].op else { panic!("{later:?}") };
    assert_eq!((expect, content), (&Expect::AbsentOrSame, &Content::Unknown));
}

#[tokio::test]
async fn digest_of_sensitive_content_is_not_stored() {
    let root = tempfile::tempdir().unwrap();
    let bench = Harness::new(HostFile);
    let wanted = config(root.path(), Value::from("hunter2").sensitive());
    let state = bench.apply(&wanted, None).await;
    let shown = format!("{state:?}");
    assert!(!shown.contains("hunter2") && !shown.contains(&sha256_hex(b"hunter2")), "{shown}");
    assert!(bench.plan(&wanted, Some(&state)).await.unwrap().steps.is_empty());
    std::fs::write(root.path().join("etc/quorate/motd"), "other").unwrap();
    let planned = bench.plan(&wanted, Some(&state)).await.unwrap();
    let Op::WriteFile { expect, .. } = &planned.steps[0].op else { panic!("{planned:?}") };
    assert_eq!(*expect, Expect::Sha256(sha256_hex(b"other")));
    assert!(matches!(
        bench.resource.look(&state)[0].query,
        Query::File { content: WantContent::Never, .. }
    ));
}

#[test]
fn invalid_paths_and_modes_are_rejected() {
    let table = [("path", "etc/x"), ("path", "/a/../b"), ("mode", "rw"), ("mode", "99999")];
    for (name, value) in table {
        let file = HostFile;
        assert!(
            file.schema().attr(name).unwrap().validation_error(&value.into()).is_some(),
            "{value}"
        );
    }
}

#[tokio::test]
async fn source_is_tracked_by_digest_and_read_at_apply() {
    let root = tempfile::tempdir().unwrap();
    let source = root.path().join("etcdctl");
    std::fs::write(&source, [0, 159, 146, 150]).unwrap();
    let config = |sha256: &str| {
        Value::object([
            ("host", dir_host(root.path())),
            ("path", "/usr/local/bin/etcdctl".into()),
            ("source", source.to_str().unwrap().into()),
            ("sha256", sha256.into()),
        ])
    };
    let bench = Harness::new(HostFile);
    let good = config(&sha256_hex(&[0, 159, 146, 150]));
    let planned = bench.plan(&good, None).await.unwrap();
    assert_eq!(File::of(&planned.after).sha256(), File::of(&good).sha256());
    let realize = |planned: Planned, config: &Value| {
        let request = RealizeRequest { config: config.clone(), prior: None, planned };
        bench.resource.realize(request, crate::testing::TestEnv::shared())
    };
    let realized = realize(planned, &good).unwrap();
    bench.run(&realized.steps).await;
    let there = root.path().join("usr/local/bin/etcdctl");
    assert_eq!(std::fs::read(there).unwrap(), [0, 159, 146, 150]);
    assert_eq!(bench.plan(&good, Some(&realized.after)).await.unwrap().steps, []);

    let wrong = config(&sha256_hex(b"another"));
    let planned = bench.plan(&wrong, Some(&realized.after)).await.unwrap();
    assert_eq!(planned.steps.len(), 1);
    assert_eq!(realize(planned, &wrong).unwrap_err().attr, Some("source"));
    let unnamed = attrs::with(&good, [("sha256", Value::NULL)]);
    assert_eq!(HostFile.check(&unnamed)[0].attr, Some("source"));
}
