//! `kubeadm_init`: a cluster's first control plane node, set up by `kubeadm init`.
//!
//! ```hcl
//! resource "kubeadm_init" "master0" {
//!   host        = data.host.master0
//!   config_file = kubeadm_config.control_plane.path
//!   config      = kubeadm_config.control_plane.content
//! }
//! ```
//!
//! kubeadm keeps existing files, so rerunning it completes an interrupted run. Afterward the node
//! belongs to kubeadm, and only `kubeadm_external_etcd` changes its etcd settings. Destroying the
//! resource removes only what kubeadm created; Kubernetes' data stays in etcd. Do not use it on a
//! host whose kubelet is configured by `kubelet_dropin`.

use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::{
    DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen, WaitStatus,
};
use quorate_engine::schema::Schema;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Op, Query, Reply, Step};

use super::node::{self, Run};
use crate::attrs::typed::{Given, attributes};
use crate::host::{files, steps};
use crate::kube::kubeadm_config::changed_settings;
use crate::rules::no_path;
use crate::{attrs, import_id};

/// The files that identify a control plane node, in query order.
const MARKER_FILES: [&str; 3] = ["pki/ca.crt", "admin.conf", "scheduler.conf"];

attributes! {
    /// The attributes of the first control plane node.
    struct Init {
        /// The path of kubeadm's configuration file on the host.
        required config_file: String [validated_by(no_path)],
        /// The content of that file. It applies only to `kubeadm init`, so a plan warns if it
        /// changes later.
        optional config: Given<Option<String>> = None,
        /// The Kubernetes cluster's CA certificate.
        computed ca_certificate_pem: Given<Option<String>>,
    }
}

/// The resource type `kubeadm_init`.
#[derive(Debug)]
pub struct KubeadmInit;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let attrs = [Run::schema(), Init::schema()].concat();
    Schema::new(
        "kubeadm_init",
        0,
        "The first control plane node of a Kubernetes cluster, set up by `kubeadm init`.",
        attrs,
    )
});

impl Resource for KubeadmInit {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        import_id::confirm(id, config, "config_file", &Init::read(config)?.config_file)?;
        Ok(config.clone())
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        Run::of(attrs).host().map_or_else(Vec::new, |host| node::asks(&host, &MARKER_FILES))
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let exists = |reply: &&Reply| matches!(reply, Reply::File(_));
        match replies.iter().filter(exists).count() {
            0 if files::is_simulated(attrs) => Seen::Present(attrs.clone()),
            // A CA certificate alone may have been provided for kubeadm to use.
            0 => Seen::Absent,
            1 if exists(&&replies[0]) => Seen::Absent,
            count => Seen::Present(described(attrs, replies.first(), count == MARKER_FILES.len())),
        }
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let (run, wanted) = (Run::read(request.proposed)?, Init::read(request.proposed)?);
        if run.host.is_dir() {
            return Ok(Planned::new(described(request.proposed, None, true), Vec::new()));
        }
        if request.prior.is_none() && request.found.is_some() && !request.in_flight {
            return Err(unknown_control_plane(&run.host));
        }
        let replace = files::moved(request.prior, request.proposed);
        if let Some(prior) = request.prior.filter(|_| replace.is_none()) {
            let configs = Init::of(prior).config().zip(Init::of(request.proposed).config());
            let changed = configs.map_or_else(Vec::new, |(old, new)| changed_settings(&old, &new));
            let is_incomplete = Run::of(prior).complete() == Some(false);
            let incomplete = is_incomplete.then(|| node::incomplete(&run.host, &MARKER_FILES));
            let ignored = node::ignored_settings(&run.host, "init", &changed);
            let warnings = ignored.into_iter().chain(incomplete).collect();
            return Ok(Planned { warnings, ..Planned::new(request.proposed.clone(), Vec::new()) });
        }
        let computed = [Init::ca_certificate_pem(Given::later()), Run::complete(true)];
        let wait_for_exit =
            request.in_flight.then(|| node::wait_for_earlier_run(&run.host, "init"));
        let (what, asks) = ("the control plane files exist", node::asks(&run.host, &MARKER_FILES));
        let steps = wait_for_exit.into_iter().chain([
            run.kubeadm("init", &wanted.config_file, request.in_flight),
            steps::wait(&run.host, what, asks, Duration::from_secs(10)),
        ]);
        let after = attrs::with(request.proposed, computed);
        Ok(Planned { replace, ..Planned::new(after, steps.collect()) })
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let host = Run::of(request.prior).host().filter(|host| !host.is_dir());
        host.map_or_else(Vec::new, |host| node::remove_control_plane(&host))
    }

    /// Rerunning `kubeadm init` would generate new CAs, which no existing node or token trusts.
    fn check_replace(&self, prior: &Value) -> Result<Vec<Diagnostic>, Refusal> {
        if files::is_simulated(prior) || Run::of(prior).complete() != Some(true) {
            return Ok(Vec::new());
        }
        let detail = "Replacing it would generate a new CA, which the other nodes and the \
                      cluster's accounts do not trust.";
        let help = "Leave `host` unchanged. If that host is permanently lost, another control \
                    plane node can replace it, because it has the same keys. See docs/disaster-recovery.md, \
                    \"Replace the first control plane node\".";
        Err(Diagnostic::error("Cannot replace the first control plane node", detail)
            .help(help)
            .into())
    }

    fn wait_status(&self, _after: &Value, step: &Step, replies: &[Reply]) -> WaitStatus {
        if !awaits_files(step) {
            return node::has_exited(replies);
        }
        match replies.iter().all(|reply| matches!(reply, Reply::File(_))) {
            true => WaitStatus::Met,
            false => WaitStatus::Pending("kubeadm has not created all of them".to_owned()),
        }
    }

    fn finish(&self, after: Value, steps: &[Step], replies: &[Vec<Reply>]) -> Value {
        match replies.last().filter(|_| steps.last().is_some_and(awaits_files)) {
            Some(last) => described(&after, last.first(), true),
            None => after,
        }
    }
}

fn awaits_files(step: &Step) -> bool {
    let is_file = |ask: &Ask| matches!(ask.query, Query::File { .. });
    matches!(&step.op, Op::Await { asks, .. } if asks.iter().any(is_file))
}

fn described(object: &Value, ca: Option<&Reply>, complete: bool) -> Value {
    let pem = match ca {
        Some(Reply::File(file)) => file.content.as_deref().map(String::from_utf8_lossy),
        _ => None,
    };
    let pem = Init::ca_certificate_pem(pem.map(String::from));
    attrs::with(object, [pem, Run::complete(complete)])
}

fn unknown_control_plane(host: &Host) -> Refusal {
    let detail = format!("{host} is already a control plane node, but it is not in this state.");
    let help = "Import it using the path of its `config_file` as the ID, or choose another host.";
    Refusal::of(
        "host",
        Diagnostic::error("Host is already a control plane node", detail).help(help),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{file_reply, host_value, lines, plan, propose};

    fn config() -> Value {
        Value::object([
            ("host", host_value("master0")),
            ("config_file", "/etc/kubernetes/kubeadm-config.yaml".into()),
            ("skip_phases", Value::tuple(["addon".into()])),
        ])
    }

    fn seen(object: &Value, exists: [bool; 3]) -> Option<Value> {
        let reply = |exists| if exists { file_reply(b"CA", 0o644) } else { Reply::Absent };
        match KubeadmInit.seen(object, &exists.map(reply)) {
            Seen::Present(object) => Some(object),
            Seen::Absent => None,
        }
    }

    #[test]
    fn kubeadm_does_not_run_again_on_an_initialized_node() {
        let resource = KubeadmInit;
        let planned = plan(&resource, &config(), None).unwrap();
        let init = "kubeadm init --config /etc/kubernetes/kubeadm-config.yaml";
        assert_eq!(lines(&planned.steps)[0], format!("{init} --skip-phases=addon"));
        let files = vec![file_reply(b"CA", 0o644); 3];
        let made = resource.finish(planned.after, &planned.steps, &[vec![Reply::Done], files]);
        assert_eq!(Init::of(&made).ca_certificate_pem().as_deref(), Some("CA"));
        assert_eq!(seen(&made, [true; 3]).as_ref(), Some(&made));
        assert_eq!(plan(&resource, &config(), Some(&made)).unwrap().steps, []);
        let half = seen(&made, [true, true, false]).unwrap();
        let planned = plan(&resource, &config(), Some(&half)).unwrap();
        assert_eq!((planned.steps.len(), planned.warnings.len()), (0, 1));
        assert_eq!(
            seen(&made, [true, false, false]),
            None,
            "a user-provided CA alone is not a control plane"
        );
    }

    #[test]
    fn later_changes_run_nothing_and_warn_unless_they_concern_etcd() {
        let with = |url: &str, version: &str, more: &str| {
            let text = format!(
                "kind: ClusterConfiguration\netcd: {{ external: {{ endpoints: [{url}] }} }}\n\
                 kubernetesVersion: {version}\n{more}"
            );
            attrs::with(&config(), [("config", text.into())])
        };
        let proposed = propose(KubeadmInit.schema(), &with("a", "v1.33.4", ""), None);
        let made = seen(&proposed, [true; 3]).unwrap();
        let kubelet = "---\nkind: KubeletConfiguration\nmaxPods: 50\n";
        for (changed, setting) in [
            (with("b", "v1.33.4", ""), None),
            (with("b", "v1.34.3", ""), Some(": kubernetesVersion.")),
            (with("a", "v1.33.6", ""), Some(": kubernetesVersion.")),
            (with("a", "v1.33.4", "apiServer: { certSANs: [k8s] }\n"), Some(": apiServer.")),
            (with("a", "v1.33.4", kubelet), Some(": maxPods.")),
        ] {
            let planned = plan(&KubeadmInit, &changed, Some(&made)).unwrap();
            assert_eq!(planned.steps, []);
            let details: Vec<&str> = planned.warnings.iter().map(|one| &*one.detail).collect();
            assert_eq!(details.len(), setting.iter().count(), "{details:?}");
            assert!(setting.is_none_or(|setting| details[0].contains(setting)), "{details:?}");
        }
    }

    #[test]
    fn destroy_removes_only_what_kubeadm_created() {
        let resource = KubeadmInit;
        let proposed = propose(resource.schema(), &config(), None);
        let found = seen(&proposed, [true; 3]).unwrap();
        let gone = lines(&resource.destroy(&DestroyRequest::of(&found)));
        assert!(gone.contains(&"remove /etc/kubernetes/admin.conf".to_owned()));
        assert!(gone.contains(&"remove /var/lib/kubelet/instance-config.yaml".to_owned()));
        assert!(!gone.iter().any(|line| line.contains("etcd")), "{gone:?}");
        let config = config();
        let case = crate::testing::PlanCase::of(&config).proposed(&proposed).found(&found);
        assert_eq!(resource.plan(&case.request()).unwrap_err().attr, Some("host"));
    }

    #[test]
    fn complete_control_plane_cannot_be_replaced() {
        let resource = KubeadmInit;
        let made = seen(&propose(resource.schema(), &config(), None), [true; 3]).unwrap();
        assert!(resource.check_replace(&made).is_err());
        let half = seen(&made, [true, true, false]).unwrap();
        assert_eq!(resource.check_replace(&half).map_err(|refusal| refusal.attr), Ok(Vec::new()));
    }
}
