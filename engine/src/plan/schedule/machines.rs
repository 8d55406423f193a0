//! Orders the changes that disrupt machines, so that a failure on one reaches no other.

use rustc_hash::FxHashMap as HashMap;

use super::{BatchSlot, Job, Scheduler};
use crate::provider::machines::{MachineTurn, Round};

/// A round in the chain of all rounds.
struct Link<'p> {
    /// Its turns, each with its job.
    turns: Vec<(usize, &'p MachineTurn)>,
    /// The job that finishes last.
    end: usize,
}

impl<'p> Scheduler<'p> {
    /// Makes each job wait for its prerequisites, except for those that depend on it.
    pub(super) fn prerequisites_first(&mut self) {
        let planning = self.planning;
        for prerequisite in &planning.prerequisites {
            let Some(job) = self.node_of(prerequisite.job) else { continue };
            let Some(needed) = self.node_of(prerequisite.needs) else { continue };
            self.wait_if_possible(job, needed);
        }
    }

    /// Adds the jobs that run the first steps of an object. They take over dependencies, so all
    /// others must exist by now.
    pub(super) fn add_early_jobs(&mut self) {
        let mut starts: HashMap<usize, usize> = HashMap::default();
        let mut edges = Vec::new();
        for (index, source) in self.planning.sources.iter().enumerate() {
            let mut previous = None;
            for (position, early) in source.early_jobs.iter().enumerate() {
                let job = self.graph.add(Job::Early(index, position));
                self.early_jobs.insert(Job::Early(index, position), job);
                let ahead_of = self.node_of(early.ahead_of).unwrap_or(self.objects[index]);
                let start = *starts.entry(ahead_of).or_insert_with(|| self.start_of(ahead_of));
                edges.extend([(job, start), (ahead_of, job), (self.objects[index], job)]);
                edges.extend(previous.replace(job).map(|previous| (job, previous)));
            }
        }
        for (job, on) in edges {
            self.graph.add_dependency(job, on);
        }
    }

    /// Adds a gate that opens when a job could start.
    fn start_of(&mut self, job: usize) -> usize {
        let gate = self.graph.add(Job::Gate);
        for dependency in Vec::from_iter(self.graph.dependencies(job)) {
            self.graph.add_dependency(gate, dependency);
        }
        gate
    }

    /// Chains the rounds of the machines. The order of the members and the dependencies of the
    /// configuration take precedence over the provider's order.
    pub(super) fn one_round_at_a_time(&mut self) {
        let planning = self.planning;
        let mut chain = Vec::new();
        for (index, round) in planning.rounds.iter().enumerate() {
            if let Some(position) = self.position_of_batch(round, &chain) {
                let link = self.link_batch(index, round);
                self.insert(link, position, &mut chain);
                continue;
            }
            for turn in round.machines.iter().flatten() {
                let Some(job) = self.node_of(turn.job) else { continue };
                let position = self.latest_position(job, &chain);
                self.insert(Link { turns: vec![(job, turn)], end: job }, position, &mut chain);
            }
        }
        for (position, link) in chain.iter().enumerate() {
            for &(job, turn) in &link.turns {
                self.order_around(job, turn, &chain[..position]);
            }
        }
    }

    /// Returns the place of a round that has several machines. If their dependencies differ too
    /// much for one place, they go one at a time.
    fn position_of_batch(&self, round: &Round, chain: &[Link<'_>]) -> Option<usize> {
        if round.machines.len() < 2 {
            return None;
        }
        let jobs = round.machines.iter().flatten().filter_map(|turn| self.node_of(turn.job));
        let mut positions = jobs.map(|job| self.latest_position(job, chain));
        let first = positions.next()?;
        positions.all(|position| position == first).then_some(first)
    }

    fn link_batch(&mut self, index: usize, round: &'p Round) -> Link<'p> {
        let mut link = Link { turns: Vec::new(), end: self.graph.add(Job::Gate) };
        for (machine, turns) in round.machines.iter().enumerate() {
            let slot = BatchSlot { round: index, machine };
            let mut previous = None;
            for turn in turns {
                let Some(job) = self.node_of(turn.job) else { continue };
                if let Some(previous) = previous.replace(job) {
                    self.wait_if_possible(job, previous);
                }
                self.graph.add_dependency(link.end, job);
                link.turns.push((job, turn));
                let inputs = Vec::from_iter(turn.inputs.iter().filter_map(|it| self.node_of(*it)));
                self.batches.extend(inputs.into_iter().chain([job]).map(|job| (job, slot)));
            }
        }
        link
    }

    fn insert(&mut self, link: Link<'p>, position: usize, chain: &mut Vec<Link<'p>>) {
        for &(job, _) in &link.turns {
            self.wait(Some(job), chain[..position].last().map(|previous| previous.end));
        }
        // Some job of the next round waits for this one already, but perhaps not all of them.
        for &(later, _) in chain.get(position).into_iter().flat_map(|next| &next.turns) {
            self.wait_if_possible(later, link.end);
        }
        chain.insert(position, link);
    }

    /// Orders the jobs that a turn names. `earlier` are the rounds before its own.
    fn order_around(&mut self, job: usize, turn: &MachineTurn, earlier: &[Link<'_>]) {
        // A bad file that waits on the other machines would break them at their next boot.
        for input in &turn.inputs {
            let Some(input) = self.node_of(*input) else { continue };
            let position = self.latest_position(input, earlier);
            self.wait(Some(input), earlier[..position].last().map(|previous| previous.end));
        }
        for later in &turn.precedes {
            let Some(later) = self.node_of(*later) else { continue };
            self.wait_if_possible(later, job);
        }
        for earlier in &turn.follows {
            let Some(earlier) = self.node_of(*earlier) else { continue };
            self.wait_if_possible(job, earlier);
        }
    }

    /// Makes `job` wait for `on`, unless that would be a cycle.
    fn wait_if_possible(&mut self, job: usize, on: usize) {
        if !self.graph.depends_on(on, job) {
            self.graph.add_dependency(job, on);
        }
    }

    /// Returns the number of rounds of a chain for which `job` can wait without a cycle.
    fn latest_position(&self, job: usize, chain: &[Link<'_>]) -> usize {
        let mut later = self.waiting_for(job, &[]);
        later.insert(job);
        chain.iter().take_while(|link| !later.contains(&link.end)).count()
    }

    fn node_of(&self, job: Job) -> Option<usize> {
        match job {
            Job::Object(index) => self.objects.get(index).copied(),
            Job::Remove(index) => self.removals.get(&index).copied(),
            Job::Early(..) => self.early_jobs.get(&job).copied(),
            Job::Value(..) | Job::Gate => None,
        }
    }
}
