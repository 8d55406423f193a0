//! Protects a machine while its container runtime or its kubelet restarts with new files.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_engine::plan::Job;
use quorate_engine::provider::WaitStatus;
use quorate_engine::provider::machines::{
    Disruption, MachineAction, MachineTurn, ObjectChange, Protection,
};
use quorate_engine::value::Value;
use quorate_engine::world::{
    Host, Op, Query, Reply, Requirement, StartRequirement, Step, UnitVerb,
};
use serde::{Deserialize, Serialize};

use super::package::FollowingRestart;
use super::phases::Phase;
use super::turns::KubernetesRollout;
use super::{NodePlanner, is_on, kind, restarted_program};
use crate::attrs;
use crate::host::{node_programs, runtime, steps};
use crate::kube_formats::kubelet::MANIFESTS_DIR;
use crate::kubeadm::commands::backup::Backups;
use crate::kubeadm::commands::node::command;
use crate::kubeadm::observe::health::NodePart;
use crate::kubeadm::observe::startup::{self, NodeStop};
use crate::kubeadm::resource::node_config;
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::node_host::NodeHost;
use crate::kubeadm::turn::guards::{Guards, NodeWork};
use crate::kubeadm::turn::order::{NodeAttempt, Precedence};
use crate::kubelet::dropin;

const RUNTIME_LIMIT: Duration = Duration::from_secs(30);

impl<'a> NodePlanner<'a> {
    /// Gives a turn to a `container_runtime` that restarts containerd or changes its registries.
    pub(super) fn restart_runtime(&mut self, runtime: &ObjectChange<'_>) {
        let Some(host) = runtime.after.and_then(Host::of_object) else { return };
        // The machine gets its kubelet only later, so there is no node to wait for.
        if self.new_machines.contains(&host.address()) {
            return;
        }
        match runtime.apply {
            // Nothing stops, but settings that fail their trial must reach no other host.
            Some((job, planned)) if runtime::only_tries_registries(planned) => {
                let place = self.place(Phase::Services, &host, Precedence::Healthy);
                self.add_turn(place, MachineTurn::of(job));
            }
            _ => self.restart_service(runtime),
        }
    }

    /// Gives a turn to an object that restarts a container runtime or the kubelet.
    pub(super) fn restart_service(&mut self, service: &ObjectChange<'_>) {
        let restart = service.apply.and_then(|(job, planned)| {
            Some((job, planned, planned.steps.iter().find_map(restarted_program)?))
        });
        let Some((job, planned, program)) = restart else {
            return self.end_reverted_change(service);
        };
        let Some(host) = Host::of_object(&planned.after) else { return };
        let node = self.node_on(&host);
        let before = service.before.filter(|before| is_on(before, &host));
        // New machines run nothing yet, and are prepared all at once.
        if before.is_none() && node.is_none() && !self.runs_static_pod_member(&host) {
            return;
        }
        let is_down = before.and_then(|before| before.attr("running")?.as_bool()) == Some(false);
        let is_kubelet = program == "kubelet";
        let action = MachineAction::Restart(vec![program.clone()]);
        let mut disruption = Disruption::new(host.to_string(), action.clone());
        let attempt = NodeAttempt::resumed_if(service.is_unfinished);
        let mut precedence = Precedence::of(attempt, false, is_down);
        let mut guards = Guards::default();
        let mut work = NodeWork::default();
        if let Some((rollout, node)) = node {
            self.request_survey(rollout, node);
            let turn = rollout.turn(node, action, attempt);
            disruption = turn.disruption;
            precedence = precedence.min(rollout.precedence(node, attempt));
            // A restore stops Kubernetes, and must not wait for it.
            if !self.plan.is_part_of_restore {
                guards = turn.guards;
                // Quorate's configuration keeps its driver, which a kubelet may take from it.
                let keeps_driver = before.is_some_and(runtime::is_installed);
                let driver = if keeps_driver { None } else { self.cgroup_driver(&host) };
                work.change = vec![until_runtime_serves(&host, driver)];
                work.prove = self.test_pod(rollout, node, attempt);
            }
        }
        let place = self.place(Phase::Services, &host, precedence);

        let files = self.files_of(service, &host);
        let mut paths: BTreeSet<&str> = planned.steps.iter().filter_map(changed_path).collect();
        let own_backups: Vec<Step> =
            paths.iter().map(|path| Backups::OF_SERVICES.keep(&host, path)).collect();
        paths.extend(files.iter().flat_map(|file| paths_on(file, &host)));
        // The files of a service that was down are no better than the new ones.
        let has_worked = !is_down || service.is_unfinished;
        if has_worked && !paths.is_empty() {
            work.undo = Some(undo(&host, &paths, &planned.steps, &work.change));
        }
        work.finish = discard_backups(&host, &paths);
        disruption.objects.push(service.addr.clone());
        disruption.objects.extend(files.iter().map(|file| file.addr.clone()));
        let mut inputs: Vec<Job> =
            files.iter().flat_map(|file| self.back_up(file, &host)).collect();
        // A kubelet that could not start with its current files could not be rolled back either.
        if is_kubelet && precedence == Precedence::Healthy {
            let before = vec![startup::gate(&host, NodeStop::kubelet())];
            match inputs.first() {
                Some(first) => self
                    .result
                    .protections
                    .push((*first, Protection { before, ..Protection::default() })),
                None => work.back_up = before,
            }
        }
        work.back_up.extend(own_backups);
        for package in self.packages_of(service, &host) {
            self.replace_package(
                package,
                Some(FollowingRestart { program: &program, place: &place }),
            );
            inputs.extend(package.apply.map(|(job, _)| job));
        }
        self.add_turn(place, MachineTurn { inputs, ..MachineTurn::of(job) });
        self.result.protections.push((job, guards.around(work)));
        self.result.disruptions.push((job, disruption));
    }

    /// Deletes the backup of a file that returns to what its service runs with. A run that was
    /// killed before the restart has left it, and a later rollback would take it for the previous
    /// file.
    fn end_reverted_change(&mut self, service: &ObjectChange<'_>) {
        let Some(before) = service.before else { return };
        if service.is_unfinished
            || attrs::text(before, "name").and_then(node_programs::of_unit).is_none()
        {
            return;
        }
        let Some(host) = Host::of_object(before) else { return };
        for file in self.files_of(service, &host) {
            let Some((job, planned)) = file.apply else { continue };
            if planned.steps.iter().any(changes_file) {
                let cleanup = discard_backups(&host, &paths_on(file, &host));
                self.result
                    .protections
                    .push((job, Protection { cleanup, ..Protection::default() }));
            }
        }
    }

    /// Adds the rollback to a `kubelet_dropin`. Its members order and verify the change.
    pub(super) fn reconfigure_standalone_kubelet(&mut self, kubelet: &ObjectChange<'_>) {
        let Some((job, planned)) = kubelet.apply else { return };
        let Some(host) = Host::of_object(&planned.after) else { return };
        let Some(before) = kubelet.before.filter(|before| is_on(before, &host)) else { return };
        if !planned.steps.iter().any(|step| restarted_program(step).is_some()) {
            return;
        }
        let changes_files = planned.steps.iter().any(changes_file);
        let replaces_working_files = changes_files && dropin::can_return_to(before, &planned.after);
        if !replaces_working_files && !kubelet.is_unfinished {
            return;
        }
        let paths: BTreeSet<&str> =
            dropin::paths(before).chain(dropin::paths(&planned.after)).collect();
        let mut work = NodeWork {
            undo: Some(undo(&host, &paths, &planned.steps, &[])),
            finish: discard_backups(&host, &paths),
            ..NodeWork::default()
        };
        if replaces_working_files {
            work.back_up =
                paths.iter().map(|path| Backups::OF_SERVICES.keep(&host, path)).collect();
        }
        let position = planned.steps.iter().take_while(|step| is_gate(step)).count();
        let protection = Protection { position, ..Guards::default().around(work) };
        self.result.protections.push((job, protection));
    }

    /// Returns the `host_file` objects that a service refers to. They include the unchanged ones,
    /// which an interrupted run may have written.
    fn files_of(&self, service: &ObjectChange<'_>, host: &Host) -> Vec<&'a ObjectChange<'a>> {
        let is_input = |file: &&ObjectChange<'_>| {
            kind(file) == "host_file"
                && file.addr.module == service.addr.module
                && service.depends_on.contains(&file.addr.config())
                && file.after.is_some_and(|after| is_on(after, host))
        };
        self.plan.objects.iter().filter(is_input).collect()
    }

    /// Returns the `host_package` objects in a service's module that are on its host.
    fn packages_of(&self, service: &ObjectChange<'_>, host: &Host) -> Vec<&'a ObjectChange<'a>> {
        let is_package = |package: &&ObjectChange<'_>| {
            kind(service) == "systemd_service"
                && kind(package) == "host_package"
                && package.addr.module == service.addr.module
                && package.after.is_some_and(|after| is_on(after, host))
        };
        self.plan.objects.iter().filter(is_package).collect()
    }

    /// Puts a backup before each job that changes a file on `host`, and returns those jobs.
    fn back_up(&mut self, file: &ObjectChange<'_>, host: &Host) -> Vec<Job> {
        let apply = file.apply.map(|(job, planned)| (job, planned.steps.as_slice()));
        // A removal that comes last waits for the restart, and so needs no backup.
        let destroy = if file.is_created_first { None } else { file.destroy };
        let mut jobs = Vec::new();
        for (job, steps) in destroy.into_iter().chain(apply) {
            if steps.iter().any(|step| step.host.as_ref() == Some(host)) {
                let paths = paths_on(file, host);
                // The operator may have edited the file since Quorate last managed it.
                let is_newly_managed = file.before.is_none() && !file.is_unfinished;
                let mut before =
                    if is_newly_managed { discard_backups(host, &paths) } else { Vec::new() };
                before.extend(paths.iter().map(|path| Backups::OF_SERVICES.keep(host, path)));
                self.result.protections.push((job, Protection { before, ..Protection::default() }));
                jobs.push(job);
            }
        }
        jobs
    }

    /// Returns the steps that prove that a node can start a pod. Its running pods, and with them
    /// its readiness, outlive a wrong snapshotter, sandbox image or path of runc.
    pub(super) fn test_pod(
        &self,
        rollout: &KubernetesRollout,
        node: &NodeHost,
        attempt: NodeAttempt,
    ) -> Vec<Step> {
        let host = &node.host;
        // The member has added its own.
        if self.runs_static_pod_member(host) {
            return Vec::new();
        }
        if attempt == NodeAttempt::First
            && rollout.survey.failing(node).contains(&NodePart::Kubelet)
        {
            return Vec::new();
        }
        // The host was reinstalled, and its kubelet starts only later.
        if rollout.joining.iter().any(|joining| joining.host == *host) {
            return Vec::new();
        }
        if self.has_other_static_pod_path(host) {
            return Vec::new();
        }
        let image = rollout.survey.pods(node).and_then(|pods| pods.test_image.clone());
        let Some(image) = image else { return Vec::new() };
        let manifest = format!("{MANIFESTS_DIR}/quorate-test-node.yaml");
        vec![
            command(host, &["mkdir", "-p", MANIFESTS_DIR]),
            Step::on(host, Op::TestPod { manifest, image }),
        ]
    }

    /// Returns the cgroup driver of a node's kubelet, unless the host has been reinstalled.
    pub(super) fn cgroup_driver(&self, host: &Host) -> Option<String> {
        let of_node =
            |node: &Value| if is_on(node, host) { node_config::cgroup_driver(node) } else { None };
        let mut planned = self.plan.objects.iter().filter(|object| kind(object) == "kubeadm_node");
        match planned.find(|node| node.after.is_some_and(|after| is_on(after, host))) {
            Some(node) => of_node(node.before?),
            None => {
                (self.plan.stored)(&["kubeadm_node"]).iter().find_map(|(_, node)| of_node(node))
            }
        }
    }

    fn has_other_static_pod_path(&self, host: &Host) -> bool {
        let nodes = (self.plan.stored)(&["kubeadm_node"]);
        let Some((_, node)) = nodes.iter().find(|(_, node)| is_on(node, host)) else {
            return false;
        };
        let Ok(declared) = Declared::of(node) else { return false };
        declared.kubelet_fields().get("staticPodPath").is_some_and(|path| path != MANIFESTS_DIR)
    }
}

/// Returns the current and the next path of a `host_file`.
fn paths_on<'f>(file: &ObjectChange<'f>, host: &Host) -> BTreeSet<&'f str> {
    let versions = file.before.into_iter().chain(file.after).filter(|object| is_on(object, host));
    versions.filter_map(|object| attrs::text(object, "path")).collect()
}

fn changed_path(step: &Step) -> Option<&str> {
    let (Op::WriteFile { path, .. } | Op::RemoveFile { path, .. }) = &step.op else { return None };
    Some(path)
}

fn changes_file(step: &Step) -> bool {
    matches!(step.op, Op::WriteFile { .. } | Op::RemoveFile { .. })
}

/// Returns true for the kinds of steps that a member puts before a change.
fn is_gate(step: &Step) -> bool {
    matches!(step.op, Op::Await { .. } | Op::Call { .. })
}

/// Returns the steps that restore the files, and then repeat the restart and its waits.
fn undo(host: &Host, paths: &BTreeSet<&str>, change: &[Step], checks: &[Step]) -> Vec<Step> {
    let mut steps: Vec<Step> =
        paths.iter().map(|path| Backups::OF_SERVICES.restore(host, path)).collect();
    for step in change.iter().skip_while(|step| is_gate(step)).chain(checks) {
        match &step.op {
            Op::Unit { name, verb: UnitVerb::Restart } => {
                // systemd refuses to start a unit that has just failed several times.
                steps.push(command(host, &["systemctl", "reset-failed", name]));
                steps.push(step.clone());
            }
            Op::DaemonReload | Op::Await { .. } => steps.push(step.clone()),
            _ => {}
        }
    }
    steps
}

fn discard_backups(host: &Host, paths: &BTreeSet<&str>) -> Vec<Step> {
    paths.iter().flat_map(|path| Backups::OF_SERVICES.discard(host, path)).collect()
}

/// The condition of [`until_runtime_serves`].
#[derive(Serialize, Deserialize)]
pub(crate) struct RuntimeServes;

/// containerd stays active if its CRI plugin rejects a setting, and the kubelet takes half a minute
/// to notice. With another cgroup `driver` than the kubelet's, pods fail only minutes later.
pub(super) fn until_runtime_serves(host: &Host, driver: Option<String>) -> Step {
    let requirements = [StartRequirement::RuntimeRuns]
        .into_iter()
        .chain(driver.map(StartRequirement::RuntimeDriver));
    let ask = |requirement| steps::ask(host, Query::Unmet(Requirement::Start(requirement)));
    let wait = Op::Await {
        condition: RuntimeServes.into(),
        what: "the container runtime serves the kubelet".to_owned(),
        asks: requirements.map(ask).collect(),
        progress: Vec::new(),
        limit: RUNTIME_LIMIT,
        retry: None,
    };
    Step::on(host, wait)
}

/// Evaluates [`until_runtime_serves`].
pub(crate) fn status(replies: &[Reply]) -> WaitStatus {
    replies.iter().find_map(Reply::unmet_reason).map_or(WaitStatus::Met, WaitStatus::Failing)
}
