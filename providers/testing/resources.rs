//! Helpers for testing resource types: hosts, replies, plan requests and an encrypting environment.

use std::sync::{Arc, LazyLock, OnceLock};

use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::schema::{Role, Schema};
use quorate_engine::provider::{
    Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Resource,
};
use quorate_engine::quorum::{
    ChangePhase, ChangeRef, ClusterCondition, MemberChangeKind, ObservedCluster, Rollout, Turn,
};
use quorate_engine::value::{Type, Value};
use quorate_engine::world::{FileReply, Host, Op, Reply, Step};
use zeroize::Zeroizing;

use crate::attrs;
use crate::seal::{Sealer, Unsealer, generate_identity};

/// 2026-01-01T00:00:00Z.
pub(crate) const NOW: i64 = 1_767_225_600;

/// Returns a list of strings.
pub(crate) fn list<S: AsRef<str>>(items: impl IntoIterator<Item = S>) -> Value {
    Value::list(Type::String, items.into_iter().map(Value::string))
}

/// Returns a `host` attribute with the `ssh` transport.
pub(crate) fn host_value(name: &str) -> Value {
    Value::object([
        ("name", name.into()),
        ("transport", "ssh".into()),
        ("address", "10.0.0.6".into()),
        ("user", "root".into()),
    ])
}

/// Returns a `host` attribute with the `directory` transport.
pub(crate) fn directory_host_value(name: &str) -> Value {
    Value::object([
        ("name", name.into()),
        ("transport", "directory".into()),
        ("root", format!("hosts/{name}").into()),
    ])
}

/// Returns `host_value` as a [`Host`].
pub(crate) fn host(name: &str) -> Host {
    Host::from_value(&host_value(name)).expect("all parts are known")
}

/// Returns the reply for a file owned by root.
pub(crate) fn file_reply(content: &[u8], mode: u32) -> Reply {
    Reply::File(FileReply {
        mode,
        owner: "root".into(),
        group: "root".into(),
        sha256: sha256_hex(content),
        content: Some(Arc::from(content)),
    })
}

/// Returns the proposed value that the engine would derive from a configuration.
pub(crate) fn propose(schema: &Schema, config: &Value, prior: Option<&Value>) -> Value {
    let attrs = schema.attrs.iter().map(|attr| {
        let given = config.attr(attr.name).filter(|value| !value.is_null()).cloned();
        let kept = prior.and_then(|prior| prior.attr(attr.name)).cloned();
        let unknown = || Value::unknown(attr.ty.clone());
        let value = match &attr.role {
            Role::Required => given.map(|value| project(&attr.ty, value)),
            Role::Optional(default) => {
                Some(given.map_or(default.clone(), |value| project(&attr.ty, value)))
            }
            Role::OptionalComputed => {
                given.map(|value| project(&attr.ty, value)).or(kept).or_else(|| Some(unknown()))
            }
            Role::Computed => kept.or_else(|| Some(unknown())),
        };
        (attr.name, value.unwrap_or_else(|| panic!("{} is required", attr.name)))
    });
    Value::object(attrs)
}

/// Recursively drops attributes that the type lacks, and converts maps and lists to their types.
fn project(ty: &Type, value: Value) -> Value {
    match (ty, value.bare()) {
        (Type::Object(attrs), Value::Object(given)) => {
            let kept = attrs.iter().map(|(name, attr)| {
                let value = given.get(name).cloned().unwrap_or(Value::Null(attr.ty.clone()));
                (name.clone(), project(&attr.ty, value))
            });
            Value::object(kept)
        }
        (Type::Map(elem), Value::Object(_) | Value::Map(_)) => {
            let entries = value.entries().cloned().unwrap_or_default();
            let entries = entries.into_iter().map(|(key, value)| (key, project(elem, value)));
            Value::map((**elem).clone(), entries)
        }
        (Type::List(elem), Value::Tuple(items)) => {
            let items = items.iter().map(|item| project(elem, item.clone()));
            Value::list((**elem).clone(), items)
        }
        _ => value,
    }
}

/// A builder for plan requests.
#[derive(Clone, Copy)]
pub(crate) struct PlanCase<'a> {
    config: &'a Value,
    proposed: &'a Value,
    prior: Option<&'a Value>,
    found: Option<&'a Value>,
    in_flight: bool,
    now: i64,
    service: Option<&'a ObservedCluster>,
    turn: Option<&'a Turn>,
}

impl<'a> PlanCase<'a> {
    pub(crate) fn of(config: &'a Value) -> Self {
        PlanCase {
            config,
            proposed: config,
            prior: None,
            found: None,
            in_flight: false,
            now: NOW,
            service: None,
            turn: None,
        }
    }

    pub(crate) fn proposed(self, proposed: &'a Value) -> Self {
        PlanCase { proposed, ..self }
    }

    pub(crate) fn prior(self, prior: &'a Value) -> Self {
        PlanCase { prior: Some(prior), ..self }
    }

    pub(crate) fn found(self, found: &'a Value) -> Self {
        PlanCase { found: Some(found), ..self }
    }

    pub(crate) fn in_flight(self) -> Self {
        PlanCase { in_flight: true, ..self }
    }

    pub(crate) fn at(self, now: i64) -> Self {
        PlanCase { now, ..self }
    }

    pub(crate) fn service(self, service: &'a ObservedCluster) -> Self {
        PlanCase { service: Some(service), ..self }
    }

    /// Plans, orders the member's membership changes, and plans again.
    pub(crate) fn plan(self, resource: &dyn Resource) -> Result<Planned, Refusal> {
        let planned = resource.plan(&self.request())?;
        let Some(cluster) = self.service.and_then(ObservedCluster::running) else {
            return Ok(planned);
        };
        let by = ChangeRef { object: 0, phase: ChangePhase::CreateOrUpdate };
        let moves = planned.member_changes.iter().map(|next| (by, next.clone())).collect();
        let rollout = Rollout::of(cluster.clone(), moves).expect("the changes are safe");
        let turn = rollout.turn(by);
        resource.plan(&PlanCase { turn: Some(&turn), ..self }.request())
    }

    /// Returns a cluster that has yet to bootstrap for a new member, and a stopped one otherwise.
    fn default_cluster(&self) -> Option<&'static ObservedCluster> {
        static NEW: LazyLock<ObservedCluster> = LazyLock::new(ObservedCluster::default);
        static STOPPED: LazyLock<ObservedCluster> = LazyLock::new(|| ObservedCluster {
            condition: ClusterCondition::Down(Vec::new()),
            ..ObservedCluster::default()
        });
        if crate::host::files::is_on_directory_host(self.proposed) {
            return None;
        }
        Some(if self.prior.is_some() { &STOPPED } else { &NEW })
    }

    pub(crate) fn request(&self) -> PlanRequest<'a> {
        PlanRequest {
            renew: false,
            is_part_of_restore: false,
            removed_cas: &[],
            recorded_keys: &[],
            revoked: None,
            prior: self.prior,
            found: self.found,
            config: self.config,
            proposed: self.proposed,
            in_flight: self.in_flight,
            lost: None,
            replaced: None,
            now: self.now,
            cluster: self.service.or_else(|| self.default_cluster()),
            member: self.service.and_then(|all| {
                let is_named = |attrs: &Value| attrs.attr("name") == self.proposed.attr("name");
                all.members.values().find(|member| member.attrs().is_some_and(is_named))
            }),
            turn: self.turn,
            missing: &[],
        }
    }
}

/// Plans with the proposal the engine would make.
pub(crate) fn plan(
    resource: &dyn Resource,
    config: &Value,
    prior: Option<&Value>,
) -> Result<Planned, Refusal> {
    plan_at(resource, config, prior, NOW)
}

/// Plans at the given time.
pub(crate) fn plan_at(
    resource: &dyn Resource,
    config: &Value,
    prior: Option<&Value>,
    now: i64,
) -> Result<Planned, Refusal> {
    let proposed = propose(resource.schema(), config, prior);
    let case = PlanCase::of(config).proposed(&proposed).at(now);
    let case = match prior {
        Some(prior) => case.prior(prior),
        None => case,
    };
    resource.plan(&case.request())
}

/// Plans and realizes a change, at the same instant.
pub(crate) fn make(resource: &dyn Resource, config: &Value, prior: Option<&Value>) -> Realized {
    let planned = plan(resource, config, prior).expect("planning succeeds");
    let steps = planned.steps.clone();
    let request = RealizeRequest { config: config.clone(), prior: prior.cloned(), planned };
    let realized = resource.realize(request, TestEnv::shared()).expect("realizing succeeds");
    assert_eq!(realized.steps.len(), steps.len());
    for (step, planned) in realized.steps.iter().zip(&steps) {
        assert!(step.completes(planned), "{step:?} does not complete {planned:?}");
    }
    let mut made = Vec::new();
    let replies: Vec<Vec<Reply>> =
        realized.steps.iter().map(|step| reply(step, &mut made)).collect();
    let after = resource.finish(realized.after, &realized.steps, &replies);
    Realized { after, ..realized }
}

/// Returns the reply of a host on which the parent directories do not exist yet.
fn reply(step: &Step, existing: &mut Vec<String>) -> Vec<Reply> {
    match &step.op {
        Op::WriteFile { path, .. } => {
            let dir = path.rsplit_once('/').map(|(dir, _)| dir.to_owned());
            let made: Vec<_> = dir.into_iter().filter(|dir| !existing.contains(dir)).collect();
            existing.extend(made.clone());
            vec![Reply::Written { made }]
        }
        Op::Compute { .. } | Op::Await { .. } => Vec::new(),
        _ => vec![Reply::Done],
    }
}

/// Returns the kinds of membership change that a plan makes.
pub(crate) fn moves(planned: &Planned) -> Vec<MemberChangeKind> {
    planned.member_changes.iter().map(|next| next.kind).collect()
}

/// Returns the step descriptions that the user approves.
pub(crate) fn lines(steps: &[Step]) -> Vec<String> {
    steps.iter().map(|step| step.op.to_string()).collect()
}

/// Returns a configuration with some attributes overridden.
pub(crate) fn but<const N: usize>(config: &Value, changes: [(&'static str, Value); N]) -> Value {
    attrs::with(config, changes)
}

/// An environment with its own age identity, whose clock is fixed at [`NOW`].
pub(crate) struct TestEnv {
    sealer: Sealer,
    unsealer: Unsealer,
}

impl TestEnv {
    /// Returns the environment shared by all tests in a process, so that one test can decrypt what
    /// another encrypted.
    pub(crate) fn shared() -> &'static TestEnv {
        static SHARED: OnceLock<TestEnv> = OnceLock::new();
        SHARED.get_or_init(TestEnv::new)
    }

    fn new() -> TestEnv {
        let identity = generate_identity(time::OffsetDateTime::UNIX_EPOCH);
        TestEnv {
            sealer: Sealer::for_recipients([&identity.recipient]).expect("valid recipient"),
            unsealer: Unsealer::with_identities(&identity.text).expect("valid identity"),
        }
    }
}

impl Env for TestEnv {
    fn now(&self) -> i64 {
        NOW
    }

    fn seal(&self, secret: &[u8]) -> Result<String, Box<Diagnostic>> {
        Ok(self.sealer.seal(secret).expect("sealing works"))
    }

    fn unseal(&self, sealed: &str) -> Result<Zeroizing<Vec<u8>>, Box<Diagnostic>> {
        self.unsealer.unseal(sealed).map_err(|error| {
            Box::new(Diagnostic::error("The secret cannot be opened", error.to_string()))
        })
    }
}
