//! Scheduler invariants, checked on random graphs with random step failures.
//!
//! `QUORATE_FAULTS=all` tries more graphs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::sync::{Arc, Mutex};

use quorate_engine::event::{Event, Events};
use quorate_engine::plan::{Action, Plan};
use quorate_engine::scope::{Goal, PlanOptions};

use crate::bench::{Bench, show};

/// A portable, deterministic RNG (splitmix64).
struct Rng(u64);

impl Rng {
    fn next_below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % bound as u64) as usize
    }

    fn one_in(&mut self, bound: usize) -> bool {
        self.next_below(bound) == 0
    }
}

/// An object of the configuration.
#[derive(Clone)]
struct Node {
    host: usize,
    path: usize,
    content: usize,
    /// Whether the path is nested under that of the first dependency, and changes with it.
    below: bool,
    first: bool,
    member: bool,
    on: BTreeSet<usize>,
}

type Graph = BTreeMap<usize, Node>;

fn node(rng: &mut Rng, index: usize, known: &[usize]) -> Node {
    let mut on = BTreeSet::new();
    for _ in 0..rng.next_below(3) {
        on.extend(known.get(rng.next_below(known.len().max(1))));
    }
    let member = rng.one_in(4);
    let below = rng.one_in(4) && !member;
    if member {
        // Members change in rollout order, which references must not contradict.
        on.clear();
    }
    let host = rng.next_below(3);
    let first = rng.one_in(4) && !member;
    Node { host, path: index, content: 0, below, first, member, on }
}

fn first_graph(rng: &mut Rng) -> Graph {
    let mut graph = Graph::new();
    for index in 0..4 + rng.next_below(9) {
        let known: Vec<usize> = graph.keys().copied().collect();
        graph.insert(index, node(rng, index, &known));
    }
    graph
}

/// Returns the graph with random objects removed, updated, replaced and added.
fn changed(graph: &Graph, rng: &mut Rng) -> Graph {
    let mut next = Graph::new();
    for (index, old) in graph {
        let mut node = old.clone();
        match rng.next_below(8) {
            0 => continue,
            1 | 2 => node.path += 100,
            3 | 4 => node.content += 1,
            _ => {}
        }
        node.on.retain(|on| next.contains_key(on));
        next.insert(*index, node);
    }
    let fresh = graph.keys().max().map_or(0, |last| last + 1);
    for index in fresh..fresh + rng.next_below(3) {
        let known: Vec<usize> = next.keys().copied().collect();
        next.insert(index, node(rng, index, &known));
    }
    next
}

/// Members that never change, so that quorum holds while another restarts. The first is the leader.
const STEADY: [&str; 3] = ["a0", "a1", "a2"];

/// Returns a member name that sorts in index order.
fn name(index: usize) -> String {
    format!("n{index:03}")
}

fn hcl(graph: &Graph) -> String {
    let mut text = String::new();
    let members = graph.iter().filter(|(_, node)| node.member).map(|(index, _)| name(*index));
    let service =
        STEADY.map(str::to_owned).into_iter().chain(members).collect::<Vec<_>>().join(" ");
    for (index, steady) in STEADY.iter().enumerate() {
        writeln!(
            text,
            "resource \"toy_file\" \"n90{index}\" {{\nhost = {{ name = \"{steady}\" }}\npath = \"/x\"\n\
             content = \"x\"\nmember = \"{steady}\"\nservice = \"{service}\"\n}}"
        )
        .unwrap();
    }
    for (index, Node { host, path, content, below, first, member, on }) in graph {
        let refs: Vec<String> = on.iter().map(|on| format!("${{toy_file.n{on}.path}}")).collect();
        let dir = refs.first().filter(|_| *below).map_or("", String::as_str);
        let membership = match member {
            true => format!("member = \"{}\"\nservice = \"{service}\"", name(*index)),
            false => String::new(),
        };
        let refs = refs.join(" ");
        writeln!(
            text,
            "resource \"toy_file\" \"n{index}\" {{\nhost = {{ name = \"h{host}\" }}\n\
             path = \"{dir}/{path}\"\ncontent = \"{content} {refs}\"\n{membership}\n\
             lifecycle {{ create_before_destroy = {first} }}\n}}"
        )
        .unwrap();
    }
    text
}

#[derive(Default)]
struct EventLog(Mutex<Vec<Event>>);

impl Events for EventLog {
    fn emit(&self, event: Event) {
        self.0.lock().unwrap().push(event);
    }
}

/// The positions of one object's events in the event log.
#[derive(Debug, Default)]
struct Timeline {
    /// Start and successful completion of the deletion.
    removed: (Option<usize>, Option<usize>),
    /// Start and successful completion of the creation, update or one-step replacement.
    made: (Option<usize>, Option<usize>),
    /// Start of the deletion of a deposed object.
    deposed: Option<usize>,
    /// Whether the change failed or was skipped.
    undone: bool,
}

fn timelines(events: &[Event]) -> BTreeMap<usize, Timeline> {
    let mut all: BTreeMap<usize, Timeline> = BTreeMap::new();
    for (place, event) in events.iter().enumerate() {
        let (addr, action, began, ended) = match event {
            Event::Started { addr, action } => (addr, *action, true, false),
            Event::Finished { addr, action, .. } => (addr, *action, false, true),
            Event::Failed { addr, action, .. } => (addr, *action, false, false),
            Event::Skipped { addr, .. } => (addr, Action::NoOp, false, false),
            _ => continue,
        };
        let timeline = all.entry(addr.block.name[1..].parse().unwrap()).or_default();
        timeline.undone |= !began && !ended;
        if addr.deposed.is_some() {
            timeline.deposed = timeline.deposed.or(began.then_some(place));
            continue;
        }
        let half =
            if action == Action::Delete { &mut timeline.removed } else { &mut timeline.made };
        half.0 = half.0.or(began.then_some(place));
        half.1 = half.1.or(ended.then_some(place));
    }
    all
}

fn ensure(holds: bool, message: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(message()) }
}

/// Checks that an object is created or updated only after all its dependencies succeeded.
fn dependencies_come_first(
    graph: &Graph,
    timelines: &BTreeMap<usize, Timeline>,
) -> Result<(), String> {
    for (index, node) in graph {
        let Some(began) = timelines.get(index).and_then(|timeline| timeline.made.0) else {
            continue;
        };
        for timeline in node.on.iter().filter_map(|on| timelines.get(on)) {
            let ready = timeline.made.1.is_some_and(|ended| ended < began);
            ensure(ready, || format!("n{index} did not wait for {timeline:?}"))?;
        }
    }
    Ok(())
}

/// Checks that nothing is removed while something still uses it.
fn removed_last(
    before: &Graph,
    after: &Graph,
    timelines: &BTreeMap<usize, Timeline>,
) -> Result<(), String> {
    for (index, timeline) in timelines {
        let gone = timeline.removed.0.filter(|_| !after.contains_key(index));
        // A member's replacement does not wait for its dependents.
        let deposed =
            timeline.deposed.filter(|_| !after.get(index).is_some_and(|node| node.member));
        let Some(began) = deposed.or(gone) else { continue };
        let users = before.iter().filter(|(_, node)| node.on.contains(index));
        for (user, timeline) in users.filter_map(|(user, _)| Some((user, timelines.get(user)?))) {
            let ended = timeline.made.1.or(timeline.removed.1);
            let free = !timeline.undone && ended.is_some_and(|ended| ended < began);
            ensure(free, || format!("n{index} was deleted while n{user} used it: {timeline:?}"))?;
        }
    }
    Ok(())
}

/// Returns the existing members that the plan restarts or replaces. An update without steps changes
/// only the state, so it may happen while another member is down.
fn restarted_members(before: &Graph, after: &Graph, plan: &Plan) -> BTreeSet<usize> {
    let mut restarted = BTreeSet::new();
    for object in &plan.objects {
        let index: usize = object.addr.block.name[1..].parse().unwrap();
        let is_member = after.get(&index).is_some_and(|node| node.member);
        let has_steps = object.change.planned().is_some_and(|planned| !planned.steps.is_empty());
        if is_member && before.contains_key(&index) && has_steps {
            restarted.insert(index);
        }
    }
    restarted
}

/// Checks that members restart one at a time, and that a failure stops the rollout.
fn one_member_at_a_time(restarted: &BTreeSet<usize>, events: &[Event]) -> Result<(), String> {
    // These track which member is down, and whether a deposed object is yet to be removed.
    let mut down: Option<(usize, Action)> = None;
    let mut lost = false;
    for event in events {
        let (addr, action) = match event {
            Event::Started { addr, action }
            | Event::Finished { addr, action, .. }
            | Event::Failed { addr, action, .. } => (addr, *action),
            _ => continue,
        };
        let index: usize = addr.block.name[1..].parse().unwrap();
        if !restarted.contains(&index) {
            continue;
        }
        match (event, down) {
            (Event::Started { .. }, None) => {
                ensure(!lost, || format!("{addr} went down after another had failed"))?;
                down = Some((index, action));
            }
            (Event::Started { .. }, Some((other, _))) => {
                ensure(other == index, || format!("{addr} and n{other} were down together"))?;
            }
            (Event::Failed { .. }, _) => (down, lost) = (None, true),
            // Only the first half of the replacement has finished.
            (_, Some((_, first @ (Action::Create | Action::Delete)))) if first == action => {}
            _ => down = None,
        }
    }
    Ok(())
}

/// Checks that every file belongs to an object in the state.
fn check_all_files_tracked(bench: &Bench) -> Result<(), String> {
    let state = bench.store.peek().unwrap();
    let held = |stored: &quorate_engine::state::Stored| {
        let attributes = stored.record.attributes();
        let host = attributes["host"].get("value").unwrap_or(&attributes["host"])["name"].clone();
        format!("{}:{}", host.as_str().unwrap(), attributes["path"].as_str().unwrap())
    };
    let known: BTreeSet<String> = state.objects.values().map(held).collect();
    let files = bench.world.files.lock().unwrap();
    let lost: Vec<_> = files.keys().filter(|place| !known.contains(*place)).collect();
    ensure(lost.is_empty(), || format!("missing from the state: {lost:?}"))
}

/// Returns the objects with `create_before_destroy` and their transitive dependencies. Their
/// replacements need a different path.
fn create_before_destroy(graph: &Graph) -> BTreeSet<usize> {
    let mut all = BTreeSet::new();
    for (index, node) in graph.iter().rev() {
        if node.first || all.contains(index) {
            all.insert(*index);
            all.extend(&node.on);
        }
    }
    all
}

/// Returns options that force the replacement of random objects, including members.
fn random_replacements(bench: &Bench, graph: &Graph, rng: &mut Rng) -> PlanOptions {
    let state = bench.store.peek().unwrap();
    let first = create_before_destroy(graph);
    let known = state.objects.into_keys().filter(|addr| {
        let index: usize = addr.block.name[1..].parse().unwrap();
        addr.deposed.is_none() && graph.contains_key(&index) && !first.contains(&index)
    });
    PlanOptions { replace: known.filter(|_| rng.one_in(4)).collect(), ..PlanOptions::default() }
}

async fn check_converges(bench: &Bench, after: &Graph) -> Result<(), String> {
    let text = hcl(after);
    let (_, outcome) = bench.run(&text, Goal::Converge, true).await?;
    let outcome = outcome.unwrap();
    ensure(outcome.is_complete(), || format!("rerun: {outcome:?}"))?;
    let plan = bench.plan(&text).await;
    ensure(plan.is_empty(), || format!("the next plan is not empty: {plan}"))?;
    let state = bench.store.peek().unwrap();
    ensure(state.objects.len() == after.len() + STEADY.len(), || {
        format!("left: {:?}", state.objects.keys())
    })?;
    let files = bench.world.files.lock().unwrap().len();
    ensure(files == after.len() + STEADY.len() && state.under_way.is_empty(), || {
        format!("{files} files")
    })
}

async fn try_graph(seed: u64) -> Result<usize, String> {
    let mut rng = Rng(seed);
    let before = first_graph(&mut rng);
    let event_log = Arc::new(EventLog::default());
    let mut bench = Bench::new();
    bench.events = event_log.clone();
    bench.apply(&hcl(&before)).await;
    let mut failures = 0;
    let mut old = before.clone();
    let mut new = before;
    for _ in 0..3 {
        new = changed(&new, &mut rng);
        let text = hcl(&new);
        let places: Vec<String> = bench.world.files.lock().unwrap().keys().cloned().collect();
        for _ in 0..rng.next_below(3) {
            let host = rng.next_below(3);
            let path = rng.next_below(12) + 100 * rng.next_below(2);
            let old = places.get(rng.next_below(places.len().max(1))).cloned();
            let broken = if rng.one_in(2) { old } else { None };
            let broken = broken.unwrap_or_else(|| format!("h{host}:/{path}"));
            bench.world.broken.lock().unwrap().insert(broken);
        }
        event_log.0.lock().unwrap().clear();
        let options = random_replacements(&bench, &new, &mut rng);
        let (plan, outcome) = bench.planned(&text, options, true).await?;
        let planned = show(&plan);
        bench.world.broken.lock().unwrap().clear();
        let outcome = outcome.unwrap();
        failures += outcome.failed.len();
        let events = event_log.0.lock().unwrap().clone();
        let timelines = timelines(&events);
        let with_context = |error: String| {
            format!("{error}\nbefore:\n{}\nafter:\n{text}\nplan:\n{planned}", hcl(&old))
        };
        dependencies_come_first(&new, &timelines).map_err(with_context)?;
        let restarted = restarted_members(&old, &new, &plan);
        one_member_at_a_time(&restarted, &events).map_err(with_context)?;
        check_all_files_tracked(&bench).map_err(with_context)?;
        removed_last(&old, &new, &timelines).map_err(with_context)?;
        if outcome.is_complete() || rng.one_in(2) {
            check_converges(&bench, &new).await.map_err(with_context)?;
            old = new.clone();
        } else {
            // The dependencies are only known if everything succeeded.
            break;
        }
    }
    check_converges(&bench, &new)
        .await
        .map_err(|error| format!("{error}\nafter:\n{}", hcl(&new)))?;
    Ok(failures)
}

#[tokio::test]
async fn every_schedule_satisfies_the_invariants() {
    let all = std::env::var("QUORATE_FAULTS").is_ok_and(|value| value == "all");
    let mut failures = 0;
    for seed in 0..if all { 3_000 } else { 60 } {
        match try_graph(seed).await {
            Ok(failed) => failures += failed,
            Err(error) => panic!("seed {seed}: {error}"),
        }
    }
    assert!(failures > 10, "only {failures} steps failed, too few for a meaningful test");
}
