//! The keys and the sensitive files of a control plane node that leaves.

use quorate_engine::scope::Goal;

use super::desired::Desired;
use super::run::{Run, Trace};
use crate::control_plane::read;
use crate::text;

const KEYS: &str = "/etc/kubernetes/encryption/config.yaml";
const SENSITIVE: &str = "/etc/kubernetes/audit/webhook.conf";
const CAPTURED: &str = "/etc/kubernetes/audit/tokens.csv";
const PUBLIC: &str = "/etc/kubernetes/audit/policy.yaml";

fn config(machines: &[&'static str]) -> String {
    let files = format!("{SENSITIVE:?} = sensitive(\"hunter2\"), {CAPTURED:?} = null, {PUBLIC:?} ");
    let desired = Desired { machines: machines.to_vec(), ..Desired::new(false) };
    desired.hcl().replace(&format!("{PUBLIC:?} "), &files)
}

async fn running() -> Run {
    let run = Run::new(false, Trace::default());
    for name in ["cp0", "cp1", "cp2"] {
        run.cluster.host(name).put(CAPTURED, 0o600, b"token,admin");
    }
    run.cluster.apply(&config(&["cp0", "cp1", "cp2"])).await.unwrap();
    run
}

fn files_on(run: &Run, name: &str) -> Vec<&'static str> {
    let host = run.cluster.host(name);
    [KEYS, SENSITIVE, CAPTURED]
        .into_iter()
        .filter(|path| host.world().text(path).is_some())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn secrets_leave_with_their_node_even_if_its_removal_is_resumed() {
    let run = running().await;
    let without_cp2 = config(&["cp0", "cp1"]);
    run.cluster.simulation.workload(|pods| pods.is_budget_exhausted = true);
    run.cluster.apply(&without_cp2).await.unwrap_err();
    assert_eq!(files_on(&run, "cp2"), [KEYS, SENSITIVE, CAPTURED]);

    run.cluster.simulation.workload(|pods| pods.is_budget_exhausted = false);
    run.cluster.apply(&without_cp2).await.unwrap();

    assert_eq!(files_on(&run, "cp2"), [""; 0]);
    assert_eq!(files_on(&run, "cp0"), [KEYS, SENSITIVE, CAPTURED]);
    assert!(run.cluster.simulation.are_secrets_readable());
}

#[tokio::test(start_paused = true)]
async fn destroy_keeps_and_names_only_the_files_that_the_state_lacks() {
    let run = running().await;
    let edited = run.cluster.host("cp1");
    let other_key = read(&edited, KEYS).replace("key1", "by-hand");
    for (path, content) in [(KEYS, other_key.as_str()), (SENSITIVE, "hunter3"), (CAPTURED, "new")] {
        edited.put(path, 0o600, content.as_bytes());
    }

    let hcl = config(&["cp0", "cp1", "cp2"]);
    let (planned, _) = run.cluster.bench.run(&hcl, Goal::Destroy, true).await;

    assert_eq!(files_on(&run, "cp0"), [""; 0]);
    assert_eq!(files_on(&run, "cp1"), [KEYS, SENSITIVE, CAPTURED]);
    let warnings = text(&planned.diagnostics);
    assert_eq!(warnings.matches("These files stay on").count(), 1, "{warnings}");
    assert!([KEYS, SENSITIVE, CAPTURED].iter().all(|path| warnings.contains(path)), "{warnings}");
}
