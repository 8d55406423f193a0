//! The tasks of an operator, and what goes wrong during them.

use std::time::Duration;

use quorate_engine::scope::PlanOptions;
use quorate_transport::fake::HostFault;

use super::desired::{Desired, MACHINES, NEXT_MINOR, Pool, RELEASES, WORKERS};
use super::run::{Ending, Run, Trace};
use crate::machines::kills::Kill;
use crate::seeds::Rng;

/// What goes wrong in the first attempt at a task.
#[derive(Clone, Copy, Debug)]
enum Mishap {
    None,
    Killed(Kill),
    /// A step on this node fails, after this number of others.
    Fault(&'static str, usize, HostFault),
    /// This node is off, and comes back afterward.
    Off(&'static str),
    /// The command is killed, and then this node is lost for good.
    Lost(Kill, &'static str),
}

impl Mishap {
    fn kill(self) -> Option<Kill> {
        match self {
            Mishap::Killed(kill) | Mishap::Lost(kill, _) => Some(kill),
            Mishap::None | Mishap::Fault(..) | Mishap::Off(_) => None,
        }
    }
}

impl Run {
    pub async fn event(&mut self, rng: &mut Rng) -> Result<(), String> {
        match rng.below(17) {
            0 | 1 => self.change_settings(rng).await,
            2 => self.try_bad_setting(rng).await,
            3 => self.change_runtime(rng).await,
            4 => self.renew(rng).await,
            5 => self.rotate_encryption_key(rng).await,
            6..=8 => self.upgrade(rng).await,
            9 => self.reboot_all(rng).await,
            10 | 11 => self.replace_node(rng).await,
            12 => self.restore(rng).await,
            13..=15 => self.rotate_keys(rng).await,
            _ => self.return_lost_machine(rng).await,
        }
    }

    async fn change_settings(&mut self, rng: &mut Rng) -> Result<(), String> {
        let mut next = self.desired.clone();
        let (of_api_servers, of_kubelets) = rng.pick(&[(true, false), (false, true), (true, true)]);
        if of_api_servers {
            next.verbosity = Some(rng.below(9).to_string());
        }
        if of_kubelets {
            next.max_pods = Some(50 + rng.below(50));
        }
        // The pool comes, changes or goes, so that its workers move.
        if !next.workers.is_empty() && rng.below(2) == 0 {
            let release = if rng.below(2) == 0 { None } else { Some(rng.below(next.release + 1)) };
            let pool = Pool {
                tier: format!("t{}", rng.below(9)),
                max_pods: 10 + rng.below(30),
                release,
                max_unavailable: 1 + rng.below(3),
            };
            next.pool = if rng.below(4) == 0 { None } else { Some(pool) };
        }
        self.change_to("change settings", next, rng).await
    }

    /// The simulated API server exits if its manifest has the word `broken`.
    async fn try_bad_setting(&mut self, rng: &mut Rng) -> Result<(), String> {
        let bad = Desired { verbosity: Some("broken".to_owned()), ..self.desired.clone() };
        let mishap = self.mishap(rng);
        self.log(format!("apply a bad setting, and revert it; {mishap:?}"));
        self.attempt(&bad.hcl(), &PlanOptions::default(), mishap).await?;
        let previous = self.desired.clone();
        self.recover(mishap, &previous).await
    }

    async fn change_runtime(&mut self, rng: &mut Rng) -> Result<(), String> {
        let mut next = self.desired.clone();
        let (has_file, has_package) = rng.pick(&[(true, false), (false, true), (true, true)]);
        if has_file {
            next.runtime = Some(format!("setting {}", rng.below(1000)));
        }
        if has_package {
            next.runtime_package = Some(format!("2.1.{}", rng.below(1000)));
        }
        self.change_to("change the runtime", next, rng).await
    }

    async fn renew(&mut self, rng: &mut Rng) -> Result<(), String> {
        let address = |name: &&str| {
            format!("module.kubernetes.kubeadm_node.control_plane[{name:?}]").parse().unwrap()
        };
        let replace = self.desired.machines.iter().map(address).collect();
        let mishap = self.mishap(rng);
        self.log(format!("renew kubeadm's certificates; {mishap:?}"));
        let previous = self.desired.clone();
        self.attempt(&previous.hcl(), &PlanOptions { replace, ..PlanOptions::default() }, mishap)
            .await?;
        self.recover(mishap, &previous).await
    }

    /// Rotates the key: a new first key, a rewrite of all Secrets, and the removal.
    async fn rotate_encryption_key(&mut self, rng: &mut Rng) -> Result<(), String> {
        let old = self.desired.encryption_keys[0].clone();
        let new = format!("{old}n");
        let with = |keys: &[&String], desired: &Desired| Desired {
            encryption_keys: keys.iter().map(|key| (*key).clone()).collect(),
            ..desired.clone()
        };
        self.change_to("add a key", with(&[&old, &new], &self.desired), rng).await?;
        self.change_to("encrypt with it", with(&[&new, &old], &self.desired), rng).await?;
        self.cluster.simulation.rewrite_secrets(self.desired.machines[0]);
        self.change_to("remove the old key", with(&[&new], &self.desired), rng).await
    }

    /// Takes some steps of a rotation, so that other tasks fall between the steps too.
    async fn rotate_keys(&mut self, rng: &mut Rng) -> Result<(), String> {
        if let Some(release) = self.desired.emulating {
            self.end_soak_period(release, rng).await?;
        }
        for _ in 0..=rng.below(3) {
            self.change_to("rotate the keys", self.desired.next_rotation_step(), rng).await?;
        }
        Ok(())
    }

    async fn upgrade(&mut self, rng: &mut Rng) -> Result<(), String> {
        while self.desired.authorities.len() > 1 {
            self.change_to("go on rotating", self.desired.next_rotation_step(), rng).await?;
        }
        if let Some(release) = self.desired.emulating {
            return self.end_soak_period(release, rng).await;
        }
        if self.desired.release < NEXT_MINOR && rng.below(2) == 0 {
            let next = Desired { emulating: Some(NEXT_MINOR), ..self.desired.clone() };
            return self.change_to("start a soak period", next, rng).await;
        }
        let release = self.desired.release + 1 + rng.below(2);
        if release >= RELEASES.len() {
            return self.change_settings(rng).await;
        }
        self.cluster.simulation.forget_snapshots();
        self.change_to("upgrade", Desired { release, ..self.desired.clone() }, rng).await
    }

    async fn end_soak_period(&mut self, release: usize, rng: &mut Rng) -> Result<(), String> {
        let previous = Desired { emulating: None, ..self.desired.clone() };
        if rng.below(2) == 0 {
            return self.change_to("roll back", previous, rng).await;
        }
        self.cluster.simulation.forget_snapshots();
        self.change_to("complete the upgrade", Desired { release, ..previous }, rng).await
    }

    async fn reboot_all(&mut self, rng: &mut Rng) -> Result<(), String> {
        let mishap = self.mishap_without_loss(rng);
        self.log(format!("reboot; {mishap:?}"));
        self.begin(mishap);
        let mut ending = self.reboot(mishap.kill()).await?;
        self.end(mishap);
        if ending != Ending::Complete {
            ending = self.reboot(None).await?;
        }
        if ending != Ending::Complete {
            return Err(format!("a reboot cannot be resumed | {ending:?}"));
        }
        self.converge(&[]).await
    }

    /// Replaces a node that runs or is lost, or reinstalls its machine.
    async fn replace_node(&mut self, rng: &mut Rng) -> Result<(), String> {
        let node = rng.pick(&self.desired.nodes());
        // With one machine gone already, etcd could not spare another.
        let mishap = match self.mishap_without_loss(rng) {
            Mishap::Off(_) => Mishap::None,
            mishap => mishap,
        };
        let next = self.with_successor_of(node, &self.desired.clone());
        match (rng.below(4), next) {
            (0, _) | (_, None) => {
                self.log(format!("reinstall {node}; {mishap:?}"));
                self.cluster.reinstall(node);
            }
            (1, Some(next)) => {
                self.log(format!("replace the lost {node}; {mishap:?}"));
                self.lose(node);
                self.adopt(next);
            }
            (_, Some(next)) => {
                self.log(format!("replace {node}; {mishap:?}"));
                self.adopt(next);
            }
        }
        self.attempt(&self.desired.hcl(), &PlanOptions::default(), mishap).await?;
        self.converge(&[]).await
    }

    /// Restores a snapshot, on the running machines or after all of them were reinstalled.
    async fn restore(&mut self, rng: &mut Rng) -> Result<(), String> {
        let is_rebuild = rng.below(2) == 0;
        self.log(if is_rebuild { "reinstall all machines, and restore" } else { "restore" });
        if is_rebuild {
            for name in &self.desired.machines {
                self.cluster.reinstall(name);
            }
        }
        // The snapshot is from the cluster's first day.
        self.cluster.simulation.keys(|keys| keys.published = self.first_cas.clone());
        let restored = self.cluster.rebuild_shared(&self.desired.hcl(), &self.lost).await;
        restored.map_err(|errors| format!("a restore failed | {errors}"))?;
        self.cluster.simulation.forget_quorum_losses();
        self.converge(&[]).await
    }

    async fn return_lost_machine(&mut self, rng: &mut Rng) -> Result<(), String> {
        // Quorate keeps watching only the machines that had a member.
        let Some(position) = self.lost.iter().position(|name| MACHINES.contains(name)) else {
            return self.replace_node(rng).await;
        };
        let name = self.lost.remove(position);
        self.log(format!("{name} returns"));
        self.boot(name);
        self.converge(&[]).await
    }

    async fn change_to(&mut self, task: &str, next: Desired, rng: &mut Rng) -> Result<(), String> {
        let mishap = self.mishap(rng);
        self.log(format!("{task}: {next:?}; {mishap:?}"));
        let previous = std::mem::replace(&mut self.desired, next);
        self.attempt(&self.desired.hcl(), &PlanOptions::default(), mishap).await?;
        self.recover(mishap, &previous).await
    }

    async fn attempt(
        &self,
        hcl: &str,
        options: &PlanOptions,
        mishap: Mishap,
    ) -> Result<(), String> {
        self.begin(mishap);
        self.apply(hcl, options, mishap.kill()).await?;
        self.end(mishap);
        Ok(())
    }

    /// Finishes a change from the `previous` configuration, and replaces a node that was lost.
    async fn recover(&mut self, mishap: Mishap, previous: &Desired) -> Result<(), String> {
        let Mishap::Lost(_, node) = mishap else { return self.converge(&[]).await };
        let Some(next) = self.with_successor_of(node, &self.desired.clone()) else {
            return self.converge(&[]).await;
        };
        let mut without_node = self.desired.clone();
        without_node.machines.retain(|name| *name != node);
        without_node.workers.retain(|name| *name != node);
        let only_replaced = self.with_successor_of(node, previous);
        let not_replaced = self.desired.clone();
        self.lose(node);
        self.adopt(next);
        let mut intermediate = Vec::from_iter(only_replaced.clone());
        intermediate.extend([not_replaced, previous.clone()]);
        // Once an upgrade is reverted, the replacement that it has blocked can work.
        intermediate.extend(only_replaced);
        intermediate.push(without_node);
        self.converge(&intermediate).await
    }

    /// Returns `None` if no spare machine is left.
    fn with_successor_of(&self, node: &str, desired: &Desired) -> Option<Desired> {
        let mut next = desired.clone();
        let (nodes, spares) = if MACHINES.contains(&node) {
            (&mut next.machines, &MACHINES[..])
        } else {
            (&mut next.workers, &WORKERS[..])
        };
        nodes.retain(|name| *name != node);
        nodes.push(spares.iter().find(|name| !self.used.contains(*name))?);
        Some(next)
    }

    fn adopt(&mut self, next: Desired) {
        self.used.extend(next.nodes());
        self.desired = next;
    }

    fn lose(&mut self, node: &'static str) {
        self.cluster.power_off(node);
        self.lost.push(node);
    }

    fn boot(&self, name: &str) {
        self.cluster.power_on(name);
        // Its kubelet starts, and registers again if it has to.
        self.cluster.host(name).world().reboots += 1;
    }

    fn mishap(&self, rng: &mut Rng) -> Mishap {
        // Most commands have few round trips, and an upgrade has about fifty.
        let round_trips = rng.pick(&[5, 15, 50]);
        let delay = Duration::from_secs(rng.pick(&[0, 2]));
        let kill = Kill { round_trip: rng.below(round_trips), delay };
        let node = rng.pick(&self.desired.nodes());
        match rng.below(8) {
            0 => Mishap::None,
            1 | 2 => Mishap::Killed(kill),
            3 | 4 => {
                let steps = rng.pick(&[8, 30, 90]);
                Mishap::Fault(node, rng.below(steps), rng.pick(&[HostFault::Fail, HostFault::Drop]))
            }
            5 => Mishap::Off(node),
            _ => Mishap::Lost(kill, node),
        }
    }

    fn mishap_without_loss(&self, rng: &mut Rng) -> Mishap {
        match self.mishap(rng) {
            Mishap::Lost(kill, _) => Mishap::Killed(kill),
            mishap => mishap,
        }
    }

    fn begin(&self, mishap: Mishap) {
        match mishap {
            Mishap::Fault(node, ..) if self.lost.contains(&node) => {}
            Mishap::Fault(node, after, fault) => self.cluster.host(node).fault(after, fault),
            Mishap::Off(node) => self.cluster.power_off(node),
            Mishap::None | Mishap::Killed(_) | Mishap::Lost(..) => {}
        }
    }

    fn end(&self, mishap: Mishap) {
        match mishap {
            Mishap::Fault(node, ..) if self.lost.contains(&node) => {}
            Mishap::Fault(node, ..) => self.cluster.host(node).world().fault = None,
            Mishap::Off(node) => self.boot(node),
            Mishap::None | Mishap::Killed(_) | Mishap::Lost(..) => {}
        }
        self.cluster.settle();
    }
}

/// The package is installed although the file fails, and no restart then verifies that worker.
#[tokio::test(start_paused = true)]
async fn failed_file_of_a_new_runtime_stops_the_rollout_at_its_worker() {
    let mut run = Run::new(true, Trace::default());
    run.desired.runtime = Some("new".to_owned());
    run.desired.runtime_package = Some("2.1.1".to_owned());
    let mishap = Mishap::Fault("worker0", 1, HostFault::Drop);
    run.attempt(&run.desired.hcl(), &PlanOptions::default(), mishap).await.unwrap();
    assert_eq!(run.cluster.host("worker1").world().packages.get("containerd"), None);
    run.converge(&[]).await.unwrap();
}
