//! Applies one module to simulated hosts, and summarizes changes of its inputs.

use std::collections::BTreeMap;

use quorate::review::{Access, Summary};
use quorate::wording::invocation::Invocation;
use quorate_engine::config_graph::build;
use quorate_engine::plan::{Plan, saved};
use quorate_engine::prepare::offline;
use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::world::Op;
use regex::Regex;
use serde_json::Value as Json;

use crate::cluster::MEMBERS;
use crate::running::{NOW, SimulatedCluster};

const SPARE_HOSTS: [(&str, &str); 3] =
    [("infra3", "10.0.0.9"), ("infra4", "10.0.0.10"), ("infra5", "10.0.0.11")];

const COMMON: &str = r#"
    locals {
      three = { infra0 = "10.0.0.6", infra1 = "10.0.0.7", infra2 = "10.0.0.8" }
      spare = { infra3 = "10.0.0.9", infra4 = "10.0.0.10", infra5 = "10.0.0.11" }
      alice = "age1aliceqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq"
      eve   = "age1eveqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq"
      s3    = { bucket = "backups", prefix = "prod", recipients = [local.alice] }
    }
    data "host" "fake" {
      for_each  = merge(local.three, local.spare)
      name      = each.key
      transport = "fake"
      address   = each.value
      port      = local.ssh_port
    }
"#;

/// The inputs of an etcd module with a firewall, a revocation and backups.
pub const ETCD: &str = r#"
    members = local.three
    hosts = data.host.fake
    key_algorithm = "ECDSA-P256"
    etcd_version = "3.6.5"
    clients = ["10.1.0.0/16"]
    revoked_serials = ["0a"]
    snapshots = { s3 = local.s3 }
"#;

/// The inputs of a control plane, which uses [`ONE_MEMBER`].
pub const CONTROL_PLANE: &str = r#"
    etcd = module.etcd
    hosts = { infra3 = data.host.fake["infra3"] }
    nodes = { infra3 = "10.0.0.9" }
    control_plane_endpoint = "10.0.0.100:6443"
"#;

/// The inputs of a snapshot job of its own.
pub const SNAPSHOT_JOB: &str = r#"
    host = data.host.fake["infra0"]
    client_url = "https://10.0.0.6:2379"
    ca_file = "/pki/ca.crt"; cert_file = "/pki/tls.crt"; key_file = "/pki/tls.key"
    user = "backup"; password = "first"
    s3 = local.s3
"#;

/// The inputs of a host preparation.
pub const PREPARATION: &str = r#"
    hosts = { a = data.host.fake["infra0"] }; packages = ["kubelet"]
    containerd_version = "2.3.8"; runc_version = "1.6.1"; cni_plugins_version = "1.10.0"
"#;

/// A cluster for the modules that need one.
pub const ONE_MEMBER: &str = r#"
    module "etcd" {
      source        = "builtin:etcd-static-pod"
      members       = { infra0 = "10.0.0.6" }
      hosts         = data.host.fake
      key_algorithm = "ECDSA-P256"
    }
"#;

/// A built-in module that has been applied as `module.this`.
pub struct Applied {
    cluster: SimulatedCluster,
    module: &'static str,
    inputs: String,
    blocks: String,
}

/// What a reviewer gets to see of a change.
#[derive(Debug)]
pub struct Review {
    pub is_no_op: bool,
    /// The lines of all fields.
    pub text: String,
    /// The lines of the changes of access.
    pub access: String,
    pub json: serde_json::Value,
    /// The steps that change a host, with all their bytes.
    pub writes: String,
}

impl Review {
    fn of(plan: &Plan) -> Review {
        let summary = Summary::of(plan, []);
        let lines = summary.fields(&Invocation::default()).into_iter().flat_map(|(_, lines)| lines);
        let steps = plan.objects.iter().flat_map(|object| object.change.steps());
        let writes =
            steps.filter(|step| step.host.is_some() && !matches!(step.op, Op::Await { .. }));
        Review {
            writes: writes.map(|step| serde_json::to_string(step).unwrap()).collect(),
            is_no_op: plan.is_no_op(),
            text: Vec::from_iter(lines).join("\n"),
            access: Vec::from_iter(summary.access().iter().map(Access::line)).join("\n"),
            json: serde_json::to_value(&summary).unwrap(),
        }
    }

    /// Returns false if the summary only counts resources, or says that something restarts.
    pub fn names_a_change(&self) -> bool {
        let generic =
            Regex::new(r"^\d+ resources?\b|with (its configured|new) settings$|^Restart \S+ on ");
        let generic = generic.unwrap();
        let list = |value: &Json| value.as_array().unwrap().clone();
        let clusters = [list(&self.json["clusters"]), list(&self.json["kubernetes"])].concat();
        let changes = clusters.iter().flat_map(|cluster| list(&cluster["changes"]));
        let mut lines =
            changes.map(|it| it["description"].clone()).chain(list(&self.json["other_changes"]));
        !self.access.is_empty() || lines.any(|line| !generic.is_match(line.as_str().unwrap()))
    }
}

/// Splits `a = 1; b = 2`, or one argument per line, into names and expressions.
pub fn arguments(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split([';', '\n']).filter_map(|argument| argument.trim().split_once(" = "))
}

impl Applied {
    /// Applies a module with these inputs, beside other blocks.
    pub async fn new(module: &'static str, inputs: &str, blocks: &str) -> Applied {
        let cluster = SimulatedCluster::of(&[MEMBERS, SPARE_HOSTS].concat());
        for host in &cluster.fakes {
            for name in ["etcd", "events"] {
                let units = ["firewall.service", "snapshot.service", "snapshot.timer"];
                host.world().units.extend(units.map(|unit| (format!("{name}-{unit}"), None)));
            }
        }
        let applied = Applied { cluster, module, inputs: inputs.into(), blocks: blocks.into() };
        let run = applied.cluster.run(&applied.hcl("", ""), Goal::Converge, NOW, true).await;
        let outcome = run.outcome.unwrap_or_else(|| panic!("{:#?}", run.diagnostics));
        assert!(outcome.is_complete(), "{:#?}", outcome.failed);
        assert!(applied.review("").await.unwrap().is_no_op);
        applied
    }

    fn hcl(&self, inputs: &str, blocks: &str) -> String {
        let mut inputs: BTreeMap<_, _> = arguments(&self.inputs).chain(arguments(inputs)).collect();
        let mut hcl = format!("{COMMON}{}\n{blocks}\n", self.blocks);
        // This argument of a case is no input: it changes the hosts that the module gets.
        let ssh_port = inputs.remove("ssh_port").unwrap_or("null");
        hcl += &format!("locals {{ ssh_port = {ssh_port} }}\n");
        hcl += &format!("module \"this\" {{\nsource = \"builtin:{}\"\n", self.module);
        for (name, expression) in inputs {
            hcl += &format!("{name} = {expression}\n");
        }
        hcl + "}\n"
    }

    /// Plans other inputs. Returns the diagnostics if the plan is refused.
    pub async fn review(&self, inputs: &str) -> Result<Review, String> {
        let run = self.cluster.run(&self.hcl(inputs, ""), Goal::Converge, NOW, false).await;
        let planning = run.planning.as_ref().ok_or_else(|| run.messages())?;
        if !planning.plan.unreached.is_empty() {
            return Err(format!("{:?}", planning.plan.unreached[0].error));
        }
        Ok(Review::of(&planning.plan))
    }

    /// Plans other inputs and additional blocks as a pull request does: offline, and through a
    /// file. Fails unless the real plan has the same changes of access.
    pub async fn pull_request(&self, inputs: &str, blocks: &str) -> Result<Review, String> {
        let mut run = self.cluster.run(&self.hcl(inputs, blocks), Goal::Converge, NOW, false).await;
        let real = Review::of(&run.planning.as_ref().ok_or_else(|| run.messages())?.plan);
        let graph = build(&run.inputs.config, &mut run.diagnostics).unwrap();
        let locked = self.cluster.lock();
        let plan = offline::plan(
            &run.inputs,
            &graph,
            locked.state(),
            &Goal::Converge.into(),
            &mut run.diagnostics,
        );
        let plan = plan.map_err(|_| run.messages())?;
        let file = saved::write_offline(&plan, &run.inputs, serde_json::Value::Null).unwrap();
        let saved = Review::of(&saved::read_viewable(&file).unwrap().plan);
        if saved.access != real.access {
            return Err(format!("offline:\n{}\nreal:\n{}", saved.access, real.access));
        }
        Ok(saved)
    }
}

#[tokio::test(start_paused = true)]
async fn machine_that_never_got_its_member_is_said_to_lose_its_files() {
    let applied =
        Applied::new("etcd-systemd", &format!("{ETCD}revoke_on_removal = true"), "").await;
    let larger = applied.hcl(r#"members = merge(local.three, { infra3 = "10.0.0.9" })"#, "");
    let member = r#"module.this.etcd_service.member["infra3"]"#.parse().unwrap();
    let options = PlanOptions { extent: Extent::Except(vec![member]), ..PlanOptions::default() };
    let run = applied.cluster.run(&larger, options, NOW, true).await;
    assert!(run.outcome.unwrap().is_complete());

    let text = applied.review("").await.unwrap().text;
    assert!(text.contains("Remove etcd's files, which no member uses (on infra3)"), "{text}");
    assert!(text.contains("certificates of infra3 are revoked"), "{text}");
    assert!(!text.contains("Change the list"), "{text}");
}
