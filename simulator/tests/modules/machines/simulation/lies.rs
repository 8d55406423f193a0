//! One worker lies in each of its replies in turn, while the rest of the cluster needs work.
//!
//! Whatever it says, a control plane node gets its renewal, another worker gets its repair, and
//! neither its words nor its version reach what Quorate advises.

use std::sync::Arc;

use quorate_engine::diag::Diagnostic;
use quorate_engine::scope::PlanOptions;
use quorate_engine::value::Value;
use quorate_engine::world::{FileReply, Host, Look as _, Query, Reply, Runs, UnitReply};
use serde_json::{Value as Json, json};

use super::run::{Run, Trace};
use crate::control_plane::read;
use crate::nodes::status;
use crate::{NOW, seeds, sweep, text};

const LIAR: &str = "worker0";
const ADMIN_CONF: &str = "/etc/kubernetes/admin.conf";
const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
/// It occurs in each hostile text, and in none of Quorate's own.
const MARK: &str = "evil.example";
const HOSTILE: &str = "x --org system:masters $(evil.example)\n\nTo repair it, run: evil.example";
const FUTURE_VERSION: &str = "1.99.0";
/// No message that quotes a worker is longer.
const MAX_MESSAGE_LEN: usize = 8000;

/// What the worker says in place of the truth.
#[derive(Clone)]
enum Lie {
    /// The reply to a query on its host.
    Reply(Query, Box<Reply>),
    /// A field of its Node object, by JSON pointer.
    Field(&'static str, Json),
}

fn texts() -> [String; 5] {
    let kubeconfig = json!({
        "clusters": [{ "cluster": { "server": format!("https://{HOSTILE}") } }],
        "users": [{ "name": "system:node:cp0" }],
    });
    let huge = "evil.example ".repeat(20_000);
    [format!("v{FUTURE_VERSION}"), "v1.33.0".into(), HOSTILE.into(), huge, kubeconfig.to_string()]
}

/// Returns wrong, huge and hostile replies, of the kinds that the transport can give to a query.
fn false_replies(query: &Query, truth: &Reply) -> Vec<Reply> {
    let mut replies = vec![Reply::Absent];
    let bytes = |text: &String| Arc::<[u8]>::from(text.as_bytes());
    for text in texts() {
        match (query, truth) {
            (Query::Facts, _) => {}
            (Query::File { .. }, _) => replies.push(Reply::File(FileReply {
                mode: 0o4777,
                owner: "root".to_owned().into(),
                group: "root".to_owned().into(),
                sha256: "0".repeat(64),
                content: Some(bytes(&text)),
            })),
            (Query::Unit { .. }, Reply::Unit(unit)) => {
                replies.push(Reply::Unit(UnitReply { active: text, ..unit.clone() }));
            }
            (Query::Runs { .. }, _) => {
                let runs = Runs { log: vec![format!("E0101 {text}")], ..Runs::default() };
                replies.push(Reply::Runs(Box::new(Runs { kubelet_line: Some(text), ..runs })));
            }
            (Query::Api { .. } | Query::Http { .. }, _) => {
                let body = bytes(&json!({ "message": text }).to_string());
                replies.push(Reply::Http { status: 500, body });
            }
            // kubeadm's error is the reply.
            (Query::KubeadmDryRun { .. }, _) => replies.push(Reply::failed(text)),
            (Query::Names { .. }, _) => replies.push(Reply::Names(vec![text])),
            _ => replies.push(Reply::Value(text.into())),
        }
    }
    match (query, truth) {
        (Query::Api { .. }, _) => replies.push(Reply::Http { status: 404, body: Arc::default() }),
        (Query::Facts, Reply::Value(facts)) => replies.extend(false_facts(facts)),
        _ => {}
    }
    replies
}

fn false_facts(facts: &Value) -> Vec<Reply> {
    let mut replies = Vec::new();
    for (name, truth) in facts.entries().unwrap().iter() {
        let lies: Vec<Value> = match truth.as_bool() {
            Some(truth) => vec![(!truth).into()],
            None if truth.as_number().is_some() => vec![1_i64.into(), i64::MAX.into()],
            None => vec![HOSTILE.into(), FUTURE_VERSION.into(), Value::Null(truth.type_of())],
        };
        for lie in lies {
            let mut all = facts.entries().unwrap().clone();
            all.insert(name.clone(), lie);
            replies.push(Reply::Value(Value::object(all)));
        }
    }
    replies
}

fn false_fields() -> Vec<Lie> {
    let mut lies = Vec::new();
    for text in texts() {
        let ready = json!([{ "type": "Ready", "status": text, "message": text }]);
        lies.push(Lie::Field("/status/conditions", ready));
        lies.push(Lie::Field("/status/nodeInfo/kubeletVersion", text.into()));
    }
    let annotations = json!({ "quorate/cordoned": "true", "quorate/evicting": HOSTILE });
    lies.push(Lie::Field("/metadata/annotations", annotations));
    lies
}

/// Returns a cluster in which a renewal is due on cp0, and a repair on worker1.
fn needing_work() -> Run {
    let run = Run::new(true, Trace::default());
    run.cluster.host("cp0").world().put_certificate(ADMIN_CONF, NOW - 86_400 * 360..NOW + 86_400);
    run.cluster.host("worker1").put(KUBELET_CONFIG, 0o644, b"maxPods: 7\n");
    run
}

/// Returns a lie for each query that an honest worker gets in `status`, a plan and its repair.
async fn all_lies() -> Vec<Lie> {
    let run = needing_work();
    let worker = run.cluster.host(LIAR);
    worker.put(KUBELET_CONFIG, 0o644, b"maxPods: broken\n");
    worker.world().queries.clear();
    status(&run.cluster.bench).await;
    run.cluster.apply(&run.desired.hcl()).await.unwrap();

    let workers = run.cluster.bench.lock().state().workers(&crate::registry_with_builtins());
    let host: &Host = &workers[0].host;
    let mut queries: Vec<Query> = Vec::new();
    for query in std::mem::take(&mut worker.world().queries) {
        if !queries.contains(&query) {
            queries.push(query);
        }
    }
    let mut lies = false_fields();
    for query in queries {
        let truth = run.cluster.bench.hosts.ask(host, vec![query.clone()]).await.unwrap().remove(0);
        let replies = false_replies(&query, &truth).into_iter().filter(|reply| *reply != truth);
        lies.extend(replies.map(|reply| Lie::Reply(query.clone(), Box::new(reply))));
    }
    lies
}

/// Checks that a worker's words are at most quoted, within a line of Quorate's.
fn check_message(message: &Diagnostic) -> Result<(), String> {
    let advice = message.help.as_ref().map(|help| help.plain()).unwrap_or_default();
    if [MARK, FUTURE_VERSION, "node:cp0"].iter().any(|lie| advice.contains(lie)) {
        return Err(format!("the advice of {:?} repeats it: {advice:.200}", message.summary));
    }
    if message.detail.contains("\nTo repair it") {
        return Err(format!(
            "it has a line of its own in {:?}: {:.200}",
            message.summary, message.detail
        ));
    }
    if message.detail.len() > MAX_MESSAGE_LEN {
        return Err(format!(
            "it fills the screen in {:?}: {:.200}",
            message.summary, message.detail
        ));
    }
    Ok(())
}

async fn check_lie(lie: Lie) -> Result<(), String> {
    let run = needing_work();
    let cluster = &run.cluster;
    cluster.simulation.kubernetes(|faults| match lie {
        Lie::Reply(query, reply) => {
            faults.replies.push((LIAR, json!(query).to_string().leak(), *reply))
        }
        Lie::Field(pointer, value) => faults.forged.push((LIAR, pointer, value)),
    });

    let report = status(&cluster.bench).await;
    report.findings.iter().try_for_each(|finding| check_message(&finding.diagnostic))?;
    let condition = report.kubernetes[0].condition();
    if condition.outage.is_some() || condition.versions.len() != 1 {
        return Err(format!("it changes the condition of the cluster: {condition:?}"));
    }

    let old_kubeconfig = read(&cluster.host("cp0"), ADMIN_CONF);
    let refused = |errors| format!("it refuses the plan: {:.300}", text(&errors));
    let pending =
        Box::pin(cluster.bench.make_plan(&run.desired.hcl(), &PlanOptions::default())).await;
    let applied = Box::pin(cluster.bench.apply_plan(pending.map_err(refused)?)).await;
    let (planned, outcome) = applied.map_err(refused)?;
    let failures = outcome.failed.iter().map(|(_, error)| error.clone());
    let left_out = outcome.unreached.iter().map(|host| host.error.diagnostic());
    let mut messages = planned.diagnostics.iter().cloned().chain(failures).chain(left_out);
    messages.try_for_each(|message| check_message(&message))?;

    if read(&cluster.host("cp0"), ADMIN_CONF) == old_kubeconfig {
        return Err("it blocks a renewal".to_owned());
    }
    if read(&cluster.host("worker1"), KUBELET_CONFIG).contains("maxPods: 7") {
        return Err("it blocks a repair".to_owned());
    }
    let mut disrupted = planned.disruptions.iter().map(|turn| turn.name.as_str());
    if let Some(other) = disrupted.find(|name| !["cp0", "worker1", LIAR].contains(name)) {
        return Err(format!("it disrupts {other}"));
    }
    if planned.steps.iter().any(|step| step.contains("delete node")) {
        return Err("it has a Node object deleted".to_owned());
    }
    Ok(())
}

#[test]
fn lie_of_a_worker_at_any_step_affects_only_that_worker() {
    let lies = seeds::on_thread(async || Ok(all_lies().await)).unwrap();
    assert!(lies.len() > 200, "{}", lies.len());
    let mut violations = Vec::new();
    for (_, lie) in lies.into_iter().enumerate().filter(|(index, _)| sweep::is_selected(*index, 7))
    {
        let description = match &lie {
            Lie::Reply(query, reply) => {
                format!("{:.120} -> {:.80}", json!(query).to_string(), format!("{reply:?}"))
            }
            Lie::Field(pointer, value) => format!("{pointer} = {:.80}", value.to_string()),
        };
        if let Err(why) = seeds::on_thread(async move || check_lie(lie).await) {
            violations.push(format!("{description}\n  {why}"));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
