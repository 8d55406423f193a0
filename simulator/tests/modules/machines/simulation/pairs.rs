//! Makes two edits in one commit. Each pair must converge in one apply, be refused with a next
//! step, or have a plan that says what it holds back.
//!
//! Each edit is harmless alone. The fault to find is a plan that looks complete, and leaves one of
//! the two to the next unrelated apply.

use quorate_engine::scope::PlanOptions;

use super::desired::{Desired, NEXT_MINOR};
use super::inputs;
use super::run::{Ending, Run, Trace};
use crate::machines::assert_fails;
use crate::sweep;

/// What has become of a pair of edits.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Verdict {
    Converged,
    Refused,
    /// The first plan said that it was not complete, and later applies have converged.
    HeldBack,
}

async fn judge(run: &Run, hcl: &str) -> Result<Verdict, String> {
    let bench = &run.cluster.bench;
    // The loader refuses a module without a required input.
    if !bench.can_load(hcl) {
        return Ok(Verdict::Refused);
    }
    let pending = match Box::pin(bench.make_plan(hcl, &PlanOptions::default())).await {
        Ok(pending) => pending,
        Err(errors) => return run.refused(&errors).map(|_| Verdict::Refused),
    };
    let is_complete = pending.planned.is_complete;
    match run.apply_plan(pending, None).await? {
        Ending::Complete | Ending::Unchanged => {}
        ending => return Err(format!("the plan was accepted, and then: {ending:?}")),
    }
    if !is_complete {
        return match run.apply_until_unchanged(hcl).await? {
            Ending::Unchanged => Ok(Verdict::HeldBack),
            ending => Err(format!("what was held back never happens: {ending:?}")),
        };
    }
    match Box::pin(bench.attempt(hcl, PlanOptions::default(), false)).await {
        Ok((next, _)) if next.changes.is_empty() => Ok(Verdict::Converged),
        Ok((next, _)) => Err(format!("a complete plan has left changes: {:?}", next.changes)),
        Err(refusal) => Err(format!("the next plan is refused: {refusal}")),
    }
}

/// Returns the pairs that are in the sample with one of every `stride`.
fn selected_pairs<T: Copy>(edits: &[T], stride: usize) -> Vec<[T; 2]> {
    let mut pairs = Vec::new();
    for (index, first) in edits.iter().enumerate() {
        pairs.extend(edits[index + 1..].iter().map(|second| [*first, *second]));
    }
    let selected = pairs.into_iter().enumerate();
    selected.filter(|(index, _)| sweep::is_selected(*index, stride)).map(|(_, pair)| pair).collect()
}

/// The results of a test, each with the name of its pair.
#[derive(Default)]
struct Results {
    verdicts: Vec<Verdict>,
    failures: Vec<String>,
}

impl Results {
    fn add(&mut self, pair: &str, result: Result<Verdict, String>, trace: &Trace) {
        println!("{pair}: {result:?}\n{}", trace.lock().unwrap());
        match result {
            Ok(verdict) => self.verdicts.push(verdict),
            Err(why) => self.failures.push(format!("{pair}: {why}")),
        }
    }

    #[track_caller]
    fn assert_passed(&self) {
        assert!(self.failures.is_empty(), "{}", self.failures.join("\n"));
        for verdict in [Verdict::Converged, Verdict::Refused] {
            assert!(self.verdicts.contains(&verdict), "no pair in the sample is {verdict:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_pair_of_edited_inputs_converges_is_refused_or_is_held_back() {
    let mut results = Results::default();
    for pair in selected_pairs(&inputs::edits_of("control-plane"), 61) {
        let [first, second] = pair.map(inputs::with_dependent);
        // An input has only one value.
        if first.iter().any(|(_, name, _)| second.iter().any(|(_, other, _)| other == name)) {
            continue;
        }
        let trace = Trace::default();
        let run = inputs::unedited(trace.clone()).await;
        let result = judge(&run, &inputs::hcl(&[first, second].concat())).await;
        results.add(&format!("{pair:?}"), result, &trace);
    }
    results.assert_passed();
}

#[tokio::test(start_paused = true)]
async fn file_in_use_cannot_be_removed_beside_a_change_of_etcd() {
    let mut edits = inputs::edits_of("control-plane");
    edits.retain(|edit| matches!(edit, (_, "etcd", Some(_)) | (_, "files", None)));
    let run = inputs::unedited(Trace::default()).await;
    let refused = run.cluster.apply(&inputs::hcl(&edits)).await;
    assert_fails(refused, &["still in use, but no longer in `files`", "Nothing was changed"]);
}

/// The name of an everyday task, and its edit. Many edits in the table of inputs are refused even
/// alone, while these are all accepted.
type Task = (&'static str, fn(&mut Desired));

const TASKS: [Task; 12] = [
    ("add a machine", |desired| desired.machines.push("cp3")),
    ("remove a machine", |desired| desired.machines.retain(|name| *name != "cp2")),
    ("replace a machine", |desired| desired.machines[0] = "cp4"),
    ("add a worker", |desired| desired.workers.push("worker2")),
    ("remove a worker", |desired| desired.workers.retain(|name| *name != "worker0")),
    ("upgrade to a patch release", |desired| desired.release = 1),
    ("upgrade to the next minor version", |desired| desired.release = NEXT_MINOR),
    ("start a soak period", |desired| desired.emulating = Some(NEXT_MINOR)),
    ("change a flag", |desired| desired.verbosity = Some("3".to_owned())),
    ("change the kubelets", |desired| desired.max_pods = Some(150)),
    ("add an encryption key", |desired| desired.encryption_keys.push("key2".to_owned())),
    ("configure the runtime", |desired| desired.runtime = Some("new".to_owned())),
];

#[tokio::test(start_paused = true)]
async fn each_pair_of_tasks_converges_is_refused_or_is_held_back() {
    let mut results = Results::default();
    for [(first, edit_first), (second, edit_second)] in selected_pairs(&TASKS, 13) {
        let trace = Trace::default();
        let mut run = Run::new(true, trace.clone());
        edit_first(&mut run.desired);
        edit_second(&mut run.desired);
        let result = match judge(&run, &run.desired.hcl()).await {
            Ok(Verdict::Refused) => Ok(Verdict::Refused),
            // An empty plan proves nothing if the state has recorded what no machine has got.
            Ok(verdict) => run.check_converged().map(|()| verdict),
            Err(why) => Err(why),
        };
        results.add(&format!("{first}, and {second}"), result, &trace);
    }
    results.assert_passed();
}
