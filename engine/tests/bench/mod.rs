//! A test harness for complete engine runs, with a toy resource type on in-memory hosts.

#![allow(dead_code, reason = "the benchmark uses a part of it")]
#![allow(clippy::unwrap_used, reason = "clippy does not recognize this as test code")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::apply::{Outcome, Run, Stop, apply, revalidate};
use quorate_engine::config::{MemoryFiles, load};
use quorate_engine::config_graph::build;
use quorate_engine::diag::{Diagnostic, Diagnostics};
use quorate_engine::evaluation::Inputs;
use quorate_engine::event::{Events, IgnoreEvents};
use quorate_engine::observe::ObserveContext;
use quorate_engine::plan::{Action, Plan, schedule};
use quorate_engine::prepare::prepare;
use quorate_engine::provider::schema::{Attr, Schema};
use quorate_engine::provider::{
    Conditions, DestroyRequest, Env, IssuedCertificate, Membership, PlanRequest, Planned, Refusal,
    Registry, Resource, Seen, WaitStatus, terraform_data,
};
use quorate_engine::quorum::{
    MemberChange, MemberChangeKind, MemberKey, MemberView, ProbeResult, ViewedMember,
};
use quorate_engine::scope::{Goal, PlanOptions};
use quorate_engine::source::Sources;
use quorate_engine::state::faulty_disk::FaultyDisk;
use quorate_engine::state::{FileStore, Holder, LockedState, StoreError};
use quorate_engine::value::{Text, Type, Value};
use quorate_engine::world::{
    Act, Ask, Content, Expect, FailureEffect, FileReply, Host, Look, Op, Query, Reply, Step,
    StepResults, WaitCondition, WantContent, WorldError,
};

/// In-memory hosts: file contents by `host:path`, an operation log, and the paths that fail.
#[derive(Default)]
pub struct Memory {
    pub files: Mutex<BTreeMap<String, String>>,
    pub log: Mutex<Vec<String>>,
    pub broken: Mutex<BTreeSet<String>>,
    pub round_trips: Mutex<usize>,
    /// Unreachable hosts.
    pub dead: Mutex<BTreeSet<String>>,
    /// The disk whose injected faults also affect the hosts.
    pub disk: Option<FaultyDisk>,
}

impl Memory {
    /// Triggers the scheduled fault, if any. Returns false if the step takes effect but its result
    /// is lost.
    fn inject_fault(&self, what: &str) -> Result<bool, WorldError> {
        let delivered = self.disk.as_ref().map_or(Ok(true), |disk| disk.external_operation(what));
        delivered.map_err(|error| world_error(&format!("{what}: {error}")))
    }
}

fn world_error(what: &str) -> WorldError {
    let effect = FailureEffect::Unknown;
    WorldError { summary: "Broken", detail: what.to_owned(), help: None, effect, kind: None }
}

#[async_trait::async_trait]
impl Look for Memory {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        *self.round_trips.lock().unwrap() += 1;
        if self.dead.lock().unwrap().contains(&*host.name) {
            return Err(world_error(&format!("{host} is dead")));
        }
        self.inject_fault(&format!("{host}: ask"))?;
        let files = self.files.lock().unwrap();
        let answer = |query: &Query| match query {
            Query::File { path, .. } => match files.get(&format!("{host}:{path}")) {
                Some(text) => Reply::File(FileReply {
                    mode: 0o644,
                    owner: "root".into(),
                    group: "root".into(),
                    sha256: text.clone(),
                    content: Some(Arc::from(text.as_bytes())),
                }),
                None => Reply::Absent,
            },
            Query::PathWalk { .. } => Reply::Absent,
            other => panic!("{other:?}"),
        };
        Ok(queries.iter().map(answer).collect())
    }
}

#[async_trait::async_trait]
impl Act for Memory {
    async fn act(&self, host: &Host, ops: Vec<Op>) -> StepResults {
        let mut replies = Vec::new();
        // Let concurrent steps interleave.
        tokio::task::yield_now().await;
        if self.dead.lock().unwrap().contains(&*host.name) {
            return StepResults { replies, failed: Some(world_error(&format!("{host} is dead"))) };
        }
        for op in ops {
            let delivered = match self.inject_fault(&format!("{host}: {op}")) {
                Ok(delivered) => delivered,
                Err(error) => return StepResults { replies, failed: Some(error) },
            };
            self.log.lock().unwrap().push(format!("{host}: {op}"));
            let (key, content) = match &op {
                Op::WriteFile { path, content, .. } => (format!("{host}:{path}"), content.bytes()),
                Op::RemoveFile { path, .. } => (format!("{host}:{path}"), None),
                other => panic!("{other}"),
            };
            if self.broken.lock().unwrap().contains(&key) {
                return StepResults { replies, failed: Some(world_error(&key)) };
            }
            let mut files = self.files.lock().unwrap();
            match content {
                Some(bytes) => {
                    drop(files.insert(key.clone(), String::from_utf8(bytes.to_vec()).unwrap()))
                }
                None => drop(files.remove(&key)),
            }
            if !delivered {
                return StepResults { replies, failed: Some(world_error(&key)) };
            }
            replies.push(Reply::Done);
        }
        StepResults { replies, failed: None }
    }
}

/// `toy_file { host, path, content, member, service }`. Setting `service` makes the file a cluster
/// member, named after its host by default. `service` lists all members, the leader first.
struct Toy(Schema);

fn toy() -> Toy {
    let host = Type::object([("name", Type::String)]);
    let attrs = vec![
        Attr::required("host", host, "").replaces().may_be_sensitive(),
        Attr::required("path", Type::String, "").replaces(),
        Attr::required("content", Type::String, ""),
        Attr::optional("member", Type::String, Value::NULL, ""),
        Attr::optional("service", Type::String, Value::NULL, ""),
        Attr::optional("tags", Type::list(Type::String), Value::NULL, "").unordered(),
    ];
    Toy(Schema::new("toy_file", 0, "", attrs))
}

fn place(attrs: &Value) -> Option<(Host, String)> {
    let host = Host::from_value(attrs.attr("host")?)?;
    Some((host, attrs.attr("path")?.as_str()?.to_owned()))
}

impl Resource for Toy {
    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let mut attrs = config.entries().cloned().unwrap_or_default();
        attrs.insert("id".into(), id.into());
        Ok(Value::object(attrs))
    }

    fn schema(&self) -> &Schema {
        &self.0
    }

    /// Reads the port, which is not part of the schema's host type.
    fn check(&self, config: &Value) -> Vec<Refusal> {
        let content = config.attr("content").and_then(Value::as_str);
        let port = config.attr("host").and_then(|host| host.attr("port"));
        let port = port.map(|port| format!(", on port {}", port.to_console())).unwrap_or_default();
        let detail = format!("493 is refused{port}.");
        let refused = (content == Some("493")).then(|| Diagnostic::error("Invalid value", detail));
        refused.map(|problem| Refusal::of("content", problem)).into_iter().collect()
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let ask =
            |(host, path)| Ask { host, query: Query::File { path, content: WantContent::Always } };
        place(attrs).map(ask).into_iter().collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        if place(attrs).is_none() {
            return Seen::Present(attrs.clone());
        }
        let Some(Reply::File(file)) = replies.first() else { return Seen::Absent };
        let mut seen = attrs.entries().unwrap().clone();
        let content = file.content.clone().unwrap();
        seen.insert("content".into(), Value::from(std::str::from_utf8(&content).unwrap()));
        Seen::Present(Value::object(seen))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let after = request.proposed.clone();
        // The list of other members changes nothing on the host.
        let own = |value: &Value| {
            let mut attrs = value.entries().cloned().unwrap_or_default();
            attrs.remove("service");
            attrs
        };
        if request.prior.is_some_and(|prior| own(prior) == own(&after)) {
            return Ok(Planned::new(after, vec![]));
        }
        let (host, path) = place(&after).unwrap();
        let content = match after.attr("content").unwrap().as_str() {
            Some(text) => Content::Plain(Arc::from(text.as_bytes())),
            None => Content::Unknown,
        };
        let write = Op::WriteFile {
            path,
            mode: 0o644,
            owner: "root".into(),
            group: "root".into(),
            content,
            expect: Expect::Anything,
        };
        let wait = Op::Await {
            progress: Vec::new(),
            condition: WaitCondition(serde_json::Value::Null),
            what: "it is so".into(),
            asks: Resource::look(self, &after),
            limit: Duration::from_secs(1),
            retry: None,
        };
        let mut planned =
            Planned::new(after.clone(), vec![Step::on(&host, write), Step::on(&host, wait)]);
        if !self.has_api(&after) {
            return Ok(planned);
        }
        let known = request.cluster_of_member()?.running().zip(self.member_key(&after));
        let next = known.map(|(cluster, key)| {
            let kind = match cluster.find(&key.name) {
                // A listed member that does not exist yet only needs to be started.
                Some(member) if request.prior.is_some() || !member.has_leader => {
                    MemberChangeKind::Restart
                }
                _ => MemberChangeKind::Join,
            };
            MemberChange::new(kind, &key.name, &key.peer_url)
        });
        planned.member_changes = next.into_iter().collect();
        Ok(planned)
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let remove = |(host, path): (Host, String)| {
            Step::on(&host, Op::RemoveFile { path, expect: Expect::Anything })
        };
        place(request.prior).map(remove).into_iter().collect()
    }

    /// A content such as `serial 1` stands for a certificate.
    fn certificates(&self, addr: &InstanceAddr, object: &Value) -> Vec<IssuedCertificate> {
        let content = object.attr("content").and_then(Value::as_str).unwrap_or_default();
        let Some(serial) = content.strip_prefix("serial ") else { return Vec::new() };
        let name = addr.to_string();
        vec![IssuedCertificate { name, serial: serial.to_owned(), ..IssuedCertificate::default() }]
    }

    fn membership(&self) -> Option<&dyn Membership> {
        Some(self)
    }
}

fn wait_status(after: &Value, _: &Step, replies: &[Reply]) -> WaitStatus {
    match toy().seen(after, replies) {
        Seen::Present(seen) if seen == *after => WaitStatus::Met,
        _ => WaitStatus::Pending("it is otherwise".to_owned()),
    }
}

impl Membership for Toy {
    fn executable(&self) -> &'static str {
        "test"
    }

    fn has_api(&self, attrs: &Value) -> bool {
        // The health check could not find a member whose host is sealed in the state.
        if attrs.attr("host").is_some_and(Value::has_sensitive) {
            return false;
        }
        attrs.attr("service").is_some_and(|service| !service.is_null())
    }

    fn member_key(&self, attrs: &Value) -> Option<MemberKey> {
        let all = attrs.attr("service")?.as_str()?.split(' ');
        let peers = all.map(|name| (name.into(), name.into())).collect();
        let named = attrs.attr("member").and_then(Value::as_str).map(Text::from);
        let name = named.or_else(|| Some(place(attrs)?.0.name))?;
        Some(MemberKey { name: name.clone(), peer_url: name, peers })
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        self.member_key(attrs).map_or(Vec::new(), |_| Resource::look(self, attrs))
    }

    fn probe_result(
        &self,
        _: &InstanceAddr,
        attrs: &Value,
        replies: &[Reply],
    ) -> (ProbeResult, Vec<Diagnostic>) {
        let (Some(key), Some(Reply::File(_))) = (self.member_key(attrs), replies.first()) else {
            return (ProbeResult::NoData, Vec::new());
        };
        // Named members have different lists while a graph changes, so only the first reports one.
        let is_named = attrs.attr("member").is_some_and(|name| !name.is_null());
        let has_list = !is_named || key.peers.keys().next() == Some(&key.name);
        let listed = |name: &Text| ViewedMember {
            id: (**name).into(),
            name: name.clone(),
            peer_url: name.clone(),
            client_url: name.clone(),
            is_voter: true,
        };
        let view = MemberView {
            is_healthy: true,
            cluster_id: "toys".into(),
            member_id: (*key.name).into(),
            version: "1".into(),
            cluster_version: "".into(),
            leader: key.peers.keys().next().map(|name| (**name).into()),
            members: key.peers.keys().filter(|_| has_list).map(listed).collect(),
            revision: 0,
            db_size: 0,
            downgrade: None,
        };
        (ProbeResult::Responding(view), Vec::new())
    }
}

pub struct Seal;

impl Env for Seal {
    fn now(&self) -> i64 {
        0
    }

    fn seal(&self, _: &[u8]) -> Result<String, Box<Diagnostic>> {
        Ok("sealed".to_owned())
    }

    fn unseal(&self, _: &str) -> Result<zeroize::Zeroizing<Vec<u8>>, Box<Diagnostic>> {
        Err(Box::new(Diagnostic::error("Sealed", "")))
    }
}

pub struct Bench {
    pub store: FileStore,
    pub world: Arc<Memory>,
    pub events: Arc<dyn Events>,
    pub stop: Stop,
    _dir: Option<tempfile::TempDir>,
}

impl Bench {
    /// Creates a harness whose state and hosts share one faulty disk.
    pub fn on(disk: &FaultyDisk, files: BTreeMap<String, String>) -> Bench {
        let files = Mutex::new(files);
        let disk = disk.clone();
        let store = FileStore::on(Arc::new(disk.clone()), "/work/state.json");
        let world = Arc::new(Memory { files, disk: Some(disk), ..Memory::default() });
        Bench { store, world, events: Arc::new(IgnoreEvents), stop: Stop::Run, _dir: None }
    }

    pub fn new() -> Bench {
        let dir = tempfile::tempdir().unwrap();
        Bench {
            store: FileStore::new(dir.path().join("state.json")),
            world: Arc::default(),
            events: Arc::new(IgnoreEvents),
            stop: Stop::Run,
            _dir: Some(dir),
        }
    }

    pub fn lock(&self) -> Result<LockedState, StoreError> {
        let holder = Holder {
            who: "t".into(),
            pid: 1,
            operation: "test".into(),
            since: "now".into(),
            ..Holder::default()
        };
        self.store.lock(&holder, Duration::ZERO, || "l".to_owned())
    }

    /// Loads a configuration and caches it for later runs.
    fn cached_inputs(hcl: &str) -> Result<Arc<Inputs>, String> {
        static READ: Mutex<BTreeMap<String, Arc<Inputs>>> = Mutex::new(BTreeMap::new());
        if let Some(known) = READ.lock().unwrap().get(hcl) {
            return Ok(known.clone());
        }
        let inputs = Arc::new(Self::inputs(hcl)?);
        READ.lock().unwrap().insert(hcl.to_owned(), inputs.clone());
        Ok(inputs)
    }

    pub fn inputs(hcl: &str) -> Result<Inputs, String> {
        // Each additional file starts with a line that gives its path: `=== m/main.hcl`.
        let mut parts = hcl.split("\n=== ");
        let main = ("main.hcl", parts.next().unwrap_or_default());
        let files = std::iter::once(main).chain(parts.filter_map(|part| part.split_once('\n')));
        let files: MemoryFiles =
            files.map(|(path, text)| (path, text.as_bytes().to_vec())).collect();
        let mut sources = Sources::default();
        let mut diagnostics = Diagnostics::default();
        let config = load(".", &files, &BTreeMap::new(), &mut sources, &mut diagnostics);
        let config = config.map_err(|_| text(&diagnostics))?;
        let mut registry = Registry::default();
        terraform_data::register(&mut registry);
        registry.resource(Arc::new(toy()));
        registry.conditions(Conditions { status: wait_status, activity: |_| None });
        Ok(Inputs {
            config: Arc::new(config),
            variables: BTreeMap::new(),
            registry,
            files: Arc::new(files),
            now: 0,
        })
    }

    pub async fn planned(
        &self,
        hcl: &str,
        options: impl Into<PlanOptions>,
        should_apply: bool,
    ) -> Result<(Plan, Option<Outcome>), String> {
        let inputs = Self::cached_inputs(hcl)?;
        let mut diagnostics = Diagnostics::default();
        let mut state = self.lock().map_err(|error| error.to_string())?;
        let written = build(&inputs.config, &mut diagnostics).map_err(|_| text(&diagnostics))?;
        let options: PlanOptions = options.into();
        let context = ObserveContext { look: &*self.world, env: &Seal, events: &IgnoreEvents };
        let (planning, observed) =
            prepare(&inputs, &written, state.state(), &options, context, &mut diagnostics)
                .await
                .map_err(|_| text(&diagnostics))?;
        let plan = planning.plan.clone();
        if !should_apply {
            return Ok((plan, None));
        }
        let schedule = schedule(&planning, &written, &inputs.config, state.state())
            .map_err(|error| format!("{}: {}", error.summary, error.detail))?;
        let run = Run {
            inputs: &inputs,
            config_graph: &written,
            world: self.world.clone(),
            env: Arc::new(Seal),
            events: self.events.clone(),
            parallelism: 10,
            stop: tokio::sync::watch::channel(self.stop).1,
        };
        let ready = revalidate(&run, (planning, schedule), &observed, &state).await;
        let outcome = apply(run, ready.map_err(|error| format!("{error:?}"))?, &mut state).await;
        Ok((plan, Some(outcome)))
    }

    pub async fn run(
        &self,
        hcl: &str,
        options: impl Into<PlanOptions>,
        should_apply: bool,
    ) -> Result<(String, Option<Outcome>), String> {
        let (plan, outcome) = self.planned(hcl, options, should_apply).await?;
        Ok((show(&plan), outcome))
    }

    pub async fn plan(&self, hcl: &str) -> String {
        self.run(hcl, Goal::Converge, false).await.map_or_else(|e| e, |(shown, _)| shown)
    }

    pub async fn apply(&self, hcl: &str) -> String {
        let (shown, outcome) = match self.run(hcl, Goal::Converge, true).await {
            Ok(done) => done,
            Err(error) => return error,
        };
        let outcome = outcome.unwrap();
        assert!(outcome.is_complete(), "{outcome:?}");
        let again = self.plan(hcl).await;
        assert_eq!(again, "", "a second plan is empty");
        shown
    }
}

pub fn text(diagnostics: &Diagnostics) -> String {
    let lines = diagnostics.iter().map(|d| format!("{}: {}", d.summary, d.detail));
    lines.collect::<Vec<_>>().join("\n")
}

pub fn show(plan: &Plan) -> String {
    let changes = plan.objects.iter().filter(|o| o.change.action() != Action::NoOp);
    let objects = changes.map(|o| format!("{:?} {}", o.change.action(), o.addr));
    let moves = plan.objects.iter();
    let moves = moves.filter_map(|o| Some(format!("move {} {}", o.moved_from.as_ref()?, o.addr)));
    let objects = moves.chain(objects);
    let outputs = plan.outputs.iter().filter(|(_, o)| o.before != o.after);
    let outputs = outputs.map(|(name, o)| format!("output {name} = {:?}", o.after));
    objects.chain(outputs).collect::<Vec<_>>().join("\n")
}
