//! Compares offline plans with real ones. The random runs of the simulator do so too.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::config_graph::build;
use quorate_engine::diag::{Diagnostics, Fault, Severity};
use quorate_engine::evaluation::Inputs;
use quorate_engine::plan::{OfflinePlan, Plan};
use quorate_engine::prepare::{offline, prepare};
use quorate_engine::scope::PlanOptions;
use quorate_engine::value::{Type, Value};
use quorate_transport::fake::Fake;

use crate::members::{ALL, hcl, running, running_services, with_systemd};
use crate::{Bench, control_plane, text};

/// What a reviewer learns from a plan or its refusal, one line per fact. The lines have no order,
/// because the leader decides that.
pub(crate) type Review = BTreeSet<String>;

pub(crate) const MOVE_REFUSED: &str = "refused: Cannot move a member to another machine None";
pub(crate) const MOVE_WARNED: &str = "warning: The real plan may refuse to move a member";

fn review(plan: Option<&Plan>, diagnostics: &Diagnostics) -> Review {
    let mut lines = Review::new();
    let Some(plan) = plan else {
        for error in diagnostics.iter().filter(|found| found.severity == Severity::Error) {
            lines.insert(format!("refused: {} {:?}", error.summary, error.address));
        }
        return lines;
    };
    for turn in &plan.disruptions {
        lines.insert(format!("{} {:?}, API down: {}", turn.name, turn.action, turn.is_api_down));
    }
    for object in plan.objects.iter().filter(|object| !object.is_unchanged()) {
        let addr = &object.addr;
        lines.insert(format!("{:?} {addr}", object.change.action()));
        lines.extend(object.moved_from.iter().map(|from| format!("{addr} was {from}")));
        let notes = object.change.planned().into_iter().flat_map(|planned| &planned.notes);
        lines.extend(notes.map(|note| format!("note of {addr}: {note}")));
        for step in object.change.steps() {
            lines.insert(format!("step of {addr}: {}", step.op));
        }
    }
    for stage in plan.rollouts.iter().flat_map(|rollout| &rollout.stages) {
        lines.insert(format!("{} {}", stage.change.member, stage.change.kind));
    }
    for step in plan.safeguards.before.iter().chain(&plan.safeguards.after) {
        lines.insert(format!("safeguard: {}", step.op));
    }
    for update in &plan.revocations.updates {
        lines.insert(format!("{} revokes {:?}", update.addr, update.added));
    }
    lines.extend(plan.warnings.iter().map(|warning| format!("warning: {}", warning.summary)));
    let outputs = plan.outputs.iter().filter(|(_, output)| output.before != output.after);
    lines.extend(outputs.map(|(name, _)| format!("output {name}")));
    lines
}

impl Bench {
    fn plan_offline(
        &self,
        inputs: &Inputs,
        options: &PlanOptions,
    ) -> (Option<OfflinePlan>, Diagnostics) {
        let mut diagnostics = Diagnostics::default();
        let graph = build(&inputs.config, &mut diagnostics).unwrap();
        let plan = offline::plan(inputs, &graph, self.lock().state(), options, &mut diagnostics);
        (plan.ok(), diagnostics)
    }

    fn offline_review(&self, inputs: &Inputs, options: &PlanOptions) -> Review {
        let (plan, diagnostics) = self.plan_offline(inputs, options);
        review(plan.as_ref().map(OfflinePlan::plan), &diagnostics)
    }

    async fn real_review(&self, inputs: &Inputs, options: &PlanOptions) -> Review {
        let mut diagnostics = Diagnostics::default();
        let graph = build(&inputs.config, &mut diagnostics).unwrap();
        let state = self.lock();
        let prepared =
            prepare(inputs, &graph, state.state(), options, self.context(), &mut diagnostics).await;
        review(prepared.ok().as_ref().map(|(planning, _)| &planning.plan), &diagnostics)
    }

    /// Plans a configuration both ways, and returns the real plan's review first.
    pub(crate) async fn both_reviews(&self, hcl: &str) -> (Review, Review) {
        let inputs = self.inputs(hcl);
        let options = PlanOptions::default();
        (self.real_review(&inputs, &options).await, self.offline_review(&inputs, &options))
    }

    pub(crate) async fn assert_no_changes_offline(&self, hcl: &str) {
        assert_eq!(self.both_reviews(hcl).await, (Review::new(), Review::new()));
    }

    /// Asserts that both plans are the same, and have a line with the `expected` text.
    pub(crate) async fn assert_same_offline(&self, hcl: &str, expected: &str) {
        let (real, offline) = self.both_reviews(hcl).await;
        let compared = compare(real, &offline);
        let review = compared.unwrap_or_else(|differences| panic!("{expected}: {differences}"));
        assert!(review.iter().any(|line| line.contains(expected)), "{expected}: {review:#?}");
    }
}

/// Returns the review if both are the same, and otherwise their differences.
pub(crate) fn compare(real: Review, offline: &Review) -> Result<Review, String> {
    if real == *offline {
        return Ok(real);
    }
    let missing: Vec<&String> = real.difference(offline).collect();
    let extra: Vec<&String> = offline.difference(&real).collect();
    Err(format!("the offline plan differs | it lacks {missing:#?}, and adds {extra:#?}"))
}

/// Tells the hosts that they do not have the units of `snapshots` and `clients` yet.
fn stub_optional_units(hosts: &[Arc<Fake>]) {
    let units = ["etcd-firewall.service", "etcd-snapshot.service", "etcd-snapshot.timer"];
    for host in hosts {
        host.world().units.extend(units.map(|unit| (unit.to_owned(), None)));
    }
}

#[tokio::test(start_paused = true)]
async fn changes_of_a_healthy_cluster_plan_the_same_offline() {
    for is_systemd in [false, true] {
        let (bench, hosts, _) =
            if is_systemd { running_services(3).await } else { running(3).await };
        stub_optional_units(&hosts);
        let config = |members: &[(&str, &str)], more: &str| {
            let text = hcl(members, more);
            if is_systemd { with_systemd(&text) } else { text }
        };
        let three = |more: &str| config(&ALL[..3], more);
        let version = |version: &str| {
            if is_systemd {
                return three("").replace("3.6.5", version);
            }
            three(&format!("image = \"registry.k8s.io/etcd:{version}-0\""))
        };
        bench.assert_no_changes_offline(&three("")).await;
        for (changed, expected) in [
            (three("extra_args = { log-level = \"debug\" }"), "infra1 restarts"),
            (version("3.6.17"), "safeguard: "),
            (version("3.5.21"), "warning: etcd minor version downgrade"),
            (version("3.4.37"), "refused: Unsupported etcd downgrade"),
            (config(&ALL[..4], ""), "infra3 joins"),
            (config(&[ALL[0], ALL[1], ALL[3]], ""), "infra2 leaves"),
            (three("data_dir = \"/data/etcd\""), "infra0 joins"),
            (three("snapshots = {}\nclients = [\"10.9.0.0/24\"]"), "etcd-snapshot.timer"),
            (three("certificate_authorities = [\"etcd-ca\", \"next\"]"), "infra2 restarts"),
            (three("certificate_authorities = [\"next\"]"), "refused: "),
            (three("").replace("module \"etcd\"", "module \"renamed\""), " was module.etcd."),
            (String::new(), "refused: "),
        ] {
            bench.assert_same_offline(&changed, expected).await;
        }
    }
}

/// `validate` accepts these, because it does not know what runs.
#[tokio::test(start_paused = true)]
async fn skipped_minor_version_and_skipped_rotation_step_are_refused_offline() {
    let (bench, _, _) = running(3).await;
    let config = |version: &str, cas: &str| {
        let image = format!("image = \"registry.k8s.io/etcd:{version}-0\"");
        hcl(&ALL[..3], &format!("{image}\ncertificate_authorities = {cas}"))
    };
    let both = r#"["etcd-ca", "next"]"#;
    bench.apply(&config("3.5.21", both)).await;
    bench.assert_same_offline(&config("3.7.4", both), "refused: Intermediate etcd upgrade").await;
    bench.assert_same_offline(&config("3.5.21", r#"["next"]"#), "refused: ").await;
    let next_step = config("3.5.21", r#"["next", "etcd-ca"]"#);
    bench.assert_same_offline(&next_step, "Update module.etcd.pki_certificate.peer").await;
}

#[tokio::test(start_paused = true)]
async fn changes_of_a_control_plane_plan_the_same_offline() {
    let (bench, _, _) = running(1).await;
    let config = |members: usize, nodes: &[(&str, usize)]| {
        hcl(&ALL[..members], "") + &control_plane::module(nodes)
    };
    let two = [("cp0", 1), ("cp1", 2)];
    bench.assert_same_offline(&config(1, &two), "the control plane is created on cp0").await;
    bench.apply(&config(1, &two)).await;
    bench.assert_no_changes_offline(&config(1, &two)).await;
    let setting = "cluster_configuration = { apiServer = { certSANs = [\"k8s.example.org\"] } }\n\
                   control_plane_endpoint";
    let subnet = "cluster_configuration = { networking = { podSubnet = \"10.9.0.0/16\" } }\n\
                  control_plane_endpoint";
    let with_flag = |flag: &str| {
        let input = format!("cluster_configuration = {{ apiServer = {{ extraArgs = {flag} }} }}");
        config(1, &two).replace("control_plane_endpoint", &(input + "\ncontrol_plane_endpoint"))
    };
    for (changed, expected) in [
        (with_flag(r#"{ etcd-prefix = "/other" }"#), "refused: Setting cannot be changed"),
        (
            with_flag(r#"{ service-cluster-ip-range = "10.5.0.0/16" }"#),
            "refused: Setting cannot be changed",
        ),
        (
            config(1, &two).replace("control_plane_endpoint", setting),
            r#"cp1 Restart(["kube-apiserver"])"#,
        ),
        (
            config(1, &two).replace("control_plane_endpoint", subnet),
            "refused: Setting cannot be changed",
        ),
        (config(1, &[two[0], two[1], ("cp2", 3)]), "kubeadm join"),
        (config(1, &[two[1], ("cp2", 3)]), "Delete module.kubernetes.kubeadm_join"),
        (config(1, &[("cp2", 3)]), "refused: Cannot replace all control plane nodes"),
        (hcl(&[ALL[0], ALL[4]], "") + &control_plane::module(&two), "current etcd endpoints"),
    ] {
        bench.assert_same_offline(&changed, expected).await;
    }
}

/// Returns the inputs with a value for the sensitive variable `secret`, or else without one.
fn with_secret(bench: &Bench, hcl: &str, secret: Option<&str>) -> Inputs {
    let name = "secret".into();
    let value = secret.map_or_else(|| Value::withheld(&name, Type::Any), Value::string);
    let hcl = format!("variable \"secret\" {{\n sensitive = true\n}}\n{hcl}");
    Inputs { variables: [(name, value.sensitive())].into(), ..bench.inputs(&hcl) }
}

#[tokio::test(start_paused = true)]
async fn withheld_secret_is_unchanged() {
    let (bench, hosts, _) = running(3).await;
    stub_optional_units(&hosts);
    let config = |members: usize, schedule: &str| {
        let inputs = format!(
            "snapshots = {{ user = \"backup\", schedule = {schedule:?} }}\n\
             snapshot_password = SECRET"
        );
        hcl(&ALL[..members], &inputs) + "output \"secret\" {\n value = SECRET\n sensitive = true\n}"
    };
    bench.apply(&config(3, "daily").replace("SECRET", "sensitive(\"hunter2\")")).await;
    let options = PlanOptions::default();
    for (members, schedule, given) in [
        (3, "daily", None),
        (3, "hourly", None),
        (4, "daily", None),
        (3, "daily", Some("hunter2")),
        (3, "daily", Some("changed")),
    ] {
        let hcl = config(members, schedule).replace("SECRET", "var.secret");
        let actual = Some(given.unwrap_or("hunter2"));
        let real = bench.real_review(&with_secret(&bench, &hcl, actual), &options).await;
        let offline = bench.offline_review(&with_secret(&bench, &hcl, given), &options);
        let is_unchanged = members == 3 && schedule == "daily" && given != Some("changed");
        assert_eq!(real.is_empty(), is_unchanged, "{real:#?}");
        compare(real, &offline).unwrap_or_else(|why| panic!("{members} {schedule}: {why}"));
    }
}

/// The state has such a member's files only in sealed form, so each plan would seem to restart it.
#[tokio::test(start_paused = true)]
async fn member_with_a_sensitive_setting_needs_its_host() {
    let (bench, _, _) = running(1).await;
    let config = |token: &str| {
        hcl(&ALL[..1], &format!("extra_args = {{ initial-cluster-token = {token} }}"))
    };
    let assert_needs_host = |secret| {
        let inputs = with_secret(&bench, &config("var.secret"), secret);
        let (plan, diagnostics) = bench.plan_offline(&inputs, &PlanOptions::default());
        assert!(plan.is_none() && text(&diagnostics).contains("has a sensitive setting"));
        assert_eq!(diagnostics.worst_fault(), Some(Fault::External));
    };
    assert_needs_host(None);
    bench.apply(&config("sensitive(\"hunter2\")")).await;
    assert_needs_host(None);
    assert_needs_host(Some("hunter2"));
}
