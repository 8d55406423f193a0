//! `kubeadm_join`: an additional worker or control plane node of a Kubernetes cluster.
//!
//! ```hcl
//! resource "kubeadm_join" "node1" {
//!   host               = data.host.node1
//!   via                = data.host.master0
//!   node_name          = "node1"
//!   config             = kubeadm_config.control_plane.content
//!   ca_certificate_pem = kubeadm_init.master0.ca_certificate_pem
//! }
//! ```
//!
//! The bootstrap token and the certificate key are generated at apply time and never appear in the
//! state, a plan or a command line. Both hosts hold them briefly in a root-only file. A new control
//! plane node must already have the etcd CA certificate and its own etcd client certificate.

use std::fmt;
use std::sync::{Arc, LazyLock, OnceLock};

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Resource, Seen,
    WaitStatus,
};
use quorate_engine::schema::Schema;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Host, Op, Reply, Step};
use zeroize::Zeroizing;

use super::node::{self, Run};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, Names, attributes};
use crate::host::facts::Facts;
use crate::host::files;
use crate::kube::kubeadm_config::{ClusterDocument, JoinSecrets, JoiningNode};
use crate::kube::version::KubernetesVersion;
use crate::tls::{Certificate, random_hex};
use crate::{attrs, import_id};

const CONTROL_PLANE: &str = "control-plane";
const ADMIN: &str = "--kubeconfig=/etc/kubernetes/admin.conf";
/// The files that identify a node. The second exists only on control plane nodes.
const MARKER_FILES: [&str; 2] = ["kubelet.conf", "scheduler.conf"];
/// The attributes that `kubeadm join` reads, and that a running node ignores.
const JOIN_SETTINGS: [&str; 2] = [Names::<Join>::cri_socket, Names::<Join>::advertise_address];

attributes! {
    /// The attributes of a joining node.
    struct Join {
        /// The host of an existing control plane node, which issues the bootstrap token.
        required via: ManagedHost,
        /// The content of the cluster's kubeadm configuration, such as
        /// `kubeadm_config.master0.content`.
        required config: Given<Option<String>>,
        /// The node name. It has no default, because removing the node deletes the Node object of
        /// that name, and a compromised host could report the hostname of another node.
        required node_name: Given<Option<String>>,
        /// The Kubernetes cluster's CA certificate, such as `kubeadm_init.this.ca_certificate_pem`.
        optional ca_certificate_pem: Given<Option<String>> = None,
        /// The role of the node: `worker` or `control-plane`.
        optional role: String = "worker",
        /// The address and port of an API server. Defaults to `controlPlaneEndpoint` in `config`.
        optional endpoint: Option<String> = None,
        /// The container runtime socket. Set this if kubeadm cannot detect it.
        optional cri_socket: Option<String> = None,
        /// The address of this host's API server (control plane role only).
        optional advertise_address: Option<String> = None,
    }
}

/// The resource type `kubeadm_join`.
#[derive(Default)]
pub struct KubeadmJoin {
    /// Shared by all control plane nodes that join in one run, because the cluster stores only one
    /// set of uploaded certificates at a time.
    certificate_key: OnceLock<Zeroizing<String>>,
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let attrs = [Run::schema(), Join::schema()].concat();
    Schema::new(
        "kubeadm_join",
        0,
        "An additional node of a Kubernetes cluster, set up by `kubeadm join`.",
        attrs,
    )
});

/// Omits the certificate key.
impl fmt::Debug for KubeadmJoin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KubeadmJoin")
    }
}

impl Resource for KubeadmJoin {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let known = Join::of(config);
        let role = known.role().filter(|role| !["worker", CONTROL_PLANE].contains(&role.as_str()));
        let refusal = match (role, known.config().map(|text| ClusterDocument::find(&text))) {
            (Some(role), _) => {
                cannot_join("role", format!("`{role}` is neither worker nor control-plane."))
            }
            (_, Some(None)) => {
                cannot_join("config", "`config` does not contain a ClusterConfiguration.")
            }
            (_, Some(Some(cluster)))
                if cluster.endpoint().is_none()
                    && attrs::is_empty(config, Names::<Join>::endpoint) =>
            {
                let detail = "The cluster configuration has no controlPlaneEndpoint. Set it, or \
                              set `endpoint`, so that the node can find an API server.";
                cannot_join("endpoint", detail)
            }
            _ => return Vec::new(),
        };
        vec![refusal]
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let host = Run::read(config)?.host;
        let name = Join::of(config).node_name().unwrap_or_else(|| host.name.to_string());
        if id == name {
            return Ok(config.clone());
        }
        let detail = format!("The configured node name for {} is {name}, not {id}.", *host);
        let help = "Use the node name shown by `kubectl get nodes` as the import ID.";
        Err(import_id::refused(detail, help))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        Run::of(attrs).host().map_or_else(Vec::new, |host| node::asks(&host, marker_files(attrs)))
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let existing = replies.iter().filter(|reply| matches!(reply, Reply::File(_))).count();
        let is_dir = files::is_simulated(attrs);
        if existing == 0 && !is_dir {
            return Seen::Absent;
        }
        let complete = is_dir || existing == marker_files(attrs).len();
        Seen::Present(attrs::with(attrs, [Run::complete(complete)]))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let after = attrs::with(request.proposed, [Run::complete(true)]);
        let (wanted, in_flight) = (Node::read(&after)?, request.in_flight);
        if wanted.run.host.is_dir() {
            return Ok(Planned::new(after, Vec::new()));
        }
        if wanted.join.ca_certificate_pem.known == Some(None) {
            let detail = "The node needs `ca_certificate_pem` to verify the cluster that it joins.";
            return Err(cannot_join("ca_certificate_pem", detail));
        }
        if request.prior.is_none() && request.found.is_some() && !in_flight {
            return Err(unknown_node(&wanted.run.host));
        }
        let prior = request.prior.map(Node::read).transpose()?;
        let replace = prior.as_ref().is_some_and(|prior| !wanted.is_same_node(prior));
        let Some(joined) = request.prior.filter(|_| !replace) else {
            let replace = replace.then(|| "its host, role or node name changes".to_owned());
            return Ok(Planned { replace, ..Planned::new(after, wanted.join_steps(in_flight)) });
        };
        let (host, complete) = (&wanted.run.host, Run::of(joined).complete());
        let changed = JOIN_SETTINGS.iter().filter(|name| !attrs::same(joined, &after, &[name]));
        let changed: Vec<String> = changed.map(|name| (*name).to_owned()).collect();
        let incomplete =
            (complete == Some(false)).then(|| node::incomplete(host, marker_files(joined)));
        let warnings = node::ignored_settings(host, "join", &changed).into_iter().chain(incomplete);
        let after = attrs::with(&after, [Run::complete(complete)]);
        Ok(Planned { warnings: warnings.collect(), ..Planned::new(after, Vec::new()) })
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let node = Node::read(request.prior).ok().filter(|node| !node.run.host.is_dir());
        node.map_or_else(Vec::new, |node| node.leave())
    }

    fn wait_status(&self, _after: &Value, _step: &Step, replies: &[Reply]) -> WaitStatus {
        node::has_exited(replies)
    }

    fn realize(&self, request: RealizeRequest, _env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        if steps.is_empty() {
            return Ok(Realized { after, steps });
        }
        let via = request.config.attr(Names::<Join>::via).and_then(|via| Facts::read(via).ok());
        let version = via.and_then(|facts| facts.kubelet_version.known??.parse().ok());
        let mut texts = self.join_configs(&Node::read(&after)?, version)?.into_iter();
        for step in &mut steps {
            if let Op::WriteFile { content: content @ Content::Unknown, .. } = &mut step.op
                && let Some(text) = texts.next()
            {
                *content = Content::Secret(Arc::new(Zeroizing::new(text.as_bytes().to_vec())));
            }
        }
        Ok(Realized { after, steps })
    }
}

impl KubeadmJoin {
    /// Returns the token configuration for `via` and the join configuration for the node. They
    /// use the `installed` version, because the cluster may have been upgraded.
    fn join_configs(
        &self,
        node: &Node,
        installed: Option<KubernetesVersion>,
    ) -> Result<Vec<Zeroizing<String>>, Refusal> {
        let (cluster, joining) = (node.cluster()?.with_version(installed), node.joining()?);
        let random = |bytes| random_hex(bytes).map_err(failed);
        let secrets = JoinSecrets {
            token: Zeroizing::new(format!("{}.{}", &*random(3)?, &*random(8)?)),
            certificate_key: node.is_control_plane().then(|| self.certificate_key()).transpose()?,
        };
        Ok(vec![cluster.token_config(&secrets), cluster.join_config(&joining, &secrets)])
    }

    fn certificate_key(&self) -> Result<Zeroizing<String>, Refusal> {
        let made = random_hex(32).map_err(failed)?;
        Ok(self.certificate_key.get_or_init(|| made).clone())
    }
}

/// The parsed attributes of a `kubeadm_join`.
struct Node {
    run: Run,
    join: Join,
}

impl Node {
    fn read(object: &Value) -> Result<Node, Refusal> {
        Ok(Node { run: Run::read(object)?, join: Join::read(object)? })
    }

    fn is_control_plane(&self) -> bool {
        self.join.role == CONTROL_PLANE
    }

    /// Returns true if `other` has the same host, role and node name.
    fn is_same_node(&self, other: &Node) -> bool {
        self.run.host.is_same_machine(&other.run.host)
            && self.join.role == other.join.role
            && self.join.node_name.known == other.join.node_name.known
    }

    /// Returns the node name in lowercase, as Kubernetes stores it.
    fn name(&self) -> String {
        let name = self.join.node_name.known.as_ref().and_then(Option::as_deref);
        name.unwrap_or(&self.run.host.name).to_lowercase()
    }

    /// Returns a per-node configuration path, because several nodes may join via one host at once.
    fn path(&self) -> String {
        let name = self.run.host.name.chars();
        let name = name.filter(|c| c.is_ascii_alphanumeric() || "-.".contains(*c));
        format!("{}/kubeadm-join-{}.yaml", node::DIR, name.collect::<String>())
    }

    fn cluster(&self) -> Result<ClusterDocument, Refusal> {
        let text = self.join.config.known.as_ref().and_then(Option::as_deref);
        text.and_then(ClusterDocument::find)
            .ok_or_else(|| failed("`config` has no ClusterConfiguration"))
    }

    fn joining(&self) -> Result<JoiningNode, Refusal> {
        let Join { ca_certificate_pem, endpoint, node_name, cri_socket, advertise_address, .. } =
            &self.join;
        let pem = ca_certificate_pem.known.as_ref().and_then(Option::as_deref);
        let ca = Certificate::from_pem(pem.unwrap_or_default()).and_then(|ca| ca.info());
        Ok(JoiningNode {
            ca_hash: format!("sha256:{}", ca.map_err(failed)?.key_fingerprint),
            endpoint: endpoint.clone(),
            node_name: node_name.known.clone().flatten(),
            cri_socket: cri_socket.clone(),
            advertise_address: advertise_address.clone(),
        })
    }

    /// Creates a bootstrap token from a file and, for a control plane node, uploads certificates.
    fn create_token(&self) -> Vec<Step> {
        let (via, path) = (&self.join.via, &*self.path());
        let mut steps = vec![node::write(via, path, Content::Unknown)];
        if self.is_control_plane() {
            let upload = ["kubeadm", "init", "phase", "upload-certs", "--upload-certs"];
            let quietly = ["--skip-certificate-key-print", "--config", path];
            steps.push(node::command(via, &[&upload[..], &quietly].concat()));
        }
        steps.push(node::command(via, &["kubeadm", "token", "create", "--config", path]));
        steps.extend([
            files::remove(via, path),
            node::write(&self.run.host, path, Content::Unknown),
        ]);
        steps
    }

    /// Joins the cluster. After an interrupted join the Node object may already exist, which
    /// kubeadm rejects, so a retry deletes it first.
    fn join_steps(&self, is_retry: bool) -> Vec<Step> {
        let (host, path) = (&self.run.host, &*self.path());
        let cleanup =
            is_retry.then(|| [node::wait_for_earlier_run(host, "join"), self.delete_node()]);
        let mut steps: Vec<Step> = cleanup.into_iter().flatten().collect();
        steps.extend(self.create_token());
        steps.extend([self.run.kubeadm("join", path, is_retry), files::remove(host, path)]);
        steps
    }

    fn delete_node(&self) -> Step {
        let delete = ["kubectl", ADMIN, "delete", "node", &self.name(), "--ignore-not-found"];
        node::command(&self.join.via, &delete)
    }

    /// Drains and deletes the node, and removes kubeadm's files from its host.
    fn leave(&self) -> Vec<Step> {
        let (host, via) = (&self.run.host, &self.join.via);
        // With a selector, draining succeeds even if the node never joined or was deleted.
        let node = format!("--selector=kubernetes.io/hostname={}", self.name());
        let drain = ["--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout=120s"];
        let drain = [&["kubectl", ADMIN, "drain", &node][..], &drain].concat();
        let mut steps = vec![node::command(via, &drain), self.delete_node()];
        let remove = |file: &str| files::remove(host, &format!("{}/{file}", node::DIR));
        if self.is_control_plane() {
            steps.extend(node::remove_control_plane(host));
        } else {
            steps.extend(node::remove_node(host));
            steps.push(remove("pki/ca.crt"));
        }
        steps.extend([files::remove(via, &self.path()), files::remove(host, &self.path())]);
        steps.push(Step::on(host, Op::RemoveDir { path: format!("{}/pki", node::DIR) }));
        steps
    }
}

fn marker_files(object: &Value) -> &'static [&'static str] {
    let is_control_plane = Join::of(object).role().as_deref() == Some(CONTROL_PLANE);
    if is_control_plane { &MARKER_FILES } else { &MARKER_FILES[..1] }
}

fn failed(why: impl fmt::Display) -> Refusal {
    Diagnostic::error("Cannot prepare the join", format!("{why}.")).into()
}

fn cannot_join(attr: &'static str, detail: impl Into<String>) -> Refusal {
    Refusal::of(attr, Diagnostic::error("Node cannot join the cluster", detail))
}

fn unknown_node(host: &Host) -> Refusal {
    let detail = format!("{host} is already a Kubernetes node, but it is not in this state.");
    let help = "Import it using its node name as the ID, or choose another host.";
    Refusal::of("host", Diagnostic::error("Host is already a Kubernetes node", detail).help(help))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host_value, lines, make, plan};

    const CONFIG: &str = "apiVersion: kubeadm.k8s.io/v1beta3\ncontrolPlaneEndpoint: 10.0.0.9:6443\nkind: ClusterConfiguration\n";
    const CA: &str = include_str!("../../tests/x509/fixtures/kubeadm-1.20.2/ca.crt");

    /// kubelet.conf may embed the node's private key.
    #[test]
    fn refresh_reads_no_file_content() {
        use quorate_engine::world::{Query, WantContent};
        for role in ["worker", CONTROL_PLANE] {
            let asks = KubeadmJoin::default().look(&config(role));
            assert!(!asks.is_empty());
            for Ask { query, .. } in asks {
                assert!(matches!(query, Query::File { content: WantContent::Never, .. }));
            }
        }
    }

    #[test]
    fn host_cannot_choose_the_node_that_is_deleted() {
        let name = Join::schema().into_iter().find(|attr| attr.name == "node_name").unwrap();
        assert!(matches!(name.role, quorate_engine::schema::Role::Required));
    }

    fn config(role: &str) -> Value {
        Value::object([
            ("host", host_value("node1")),
            ("via", host_value("master0")),
            ("node_name", "node1".into()),
            ("config", CONFIG.into()),
            ("ca_certificate_pem", CA.into()),
            ("role", role.into()),
        ])
    }

    #[test]
    fn join_creates_a_token_then_runs_kubeadm_join() {
        let resource = KubeadmJoin::default();
        let lines = |role| lines(&plan(&resource, &config(role), None).unwrap().steps);
        let path = "/etc/kubernetes/kubeadm-join-node1.yaml";
        let worker = [
            format!("write {path} (0600 root:root)"),
            format!("kubeadm token create --config {path}"),
            format!("remove {path}"),
            format!("write {path} (0600 root:root)"),
            format!("kubeadm join --config {path}"),
            format!("remove {path}"),
        ];
        assert_eq!(lines("worker"), worker);
        assert!(lines(CONTROL_PLANE)[1].starts_with("kubeadm init phase upload-certs"));
    }

    #[test]
    fn a_control_plane_that_lacks_a_file_does_not_join_again() {
        let resource = KubeadmJoin::default();
        let joined = plan(&resource, &config(CONTROL_PLANE), None).unwrap().after;
        let lacking = attrs::with(&joined, [Run::complete(false)]);
        let planned = plan(&resource, &config(CONTROL_PLANE), Some(&lacking)).unwrap();
        assert_eq!((planned.steps.len(), planned.warnings.len()), (0, 1));
    }

    #[test]
    fn secrets_appear_only_in_files() {
        let resource = KubeadmJoin::default();
        let texts = |made: &Realized| -> Vec<String> {
            let text = |step: &Step| match &step.op {
                Op::WriteFile { content: Content::Secret(bytes), .. } => {
                    Some(String::from_utf8_lossy(bytes).into_owned())
                }
                _ => None,
            };
            made.steps.iter().filter_map(text).collect()
        };
        let made = make(&resource, &config(CONTROL_PLANE), None);
        let [token_config, joining] = &texts(&made)[..] else {
            panic!("expected one file per host")
        };
        let token = token_config.lines().find_map(|line| line.strip_prefix("- token: ")).unwrap();
        assert!(joining.contains(&format!("token: {token}\n")), "{joining}");
        assert!(!format!("{:?}", made.after).contains(token));
        let key = |text: &str| {
            text.lines()
                .find(|line| line.contains("certificateKey"))
                .map(str::trim)
                .map(str::to_owned)
        };
        assert_eq!(key(token_config), key(joining));
        // A second join must not re-encrypt the certificates that the first is about to fetch.
        assert_eq!(
            key(&texts(&make(&resource, &config(CONTROL_PLANE), None))[0]),
            key(token_config)
        );
    }

    #[test]
    fn check_requires_an_endpoint_and_a_valid_role() {
        let resource = KubeadmJoin::default();
        let without =
            attrs::with(&config("worker"), [("config", "kind: ClusterConfiguration\n".into())]);
        assert_eq!(resource.check(&without)[0].attr, Some("endpoint"));
        assert_eq!(resource.check(&config("master"))[0].attr, Some("role"));
        assert_eq!(resource.check(&config("worker")).len(), 0);
    }
}
