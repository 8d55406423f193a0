//! `kubeadm_join`: a worker or control plane node of a `kubeadm_cluster`.
//!
//! The bootstrap token is generated at apply time and never appears in the state, a plan or a
//! command line. Both hosts hold it briefly in a root-only file. A control plane node gets the keys
//! from the state, and kubeadm reads the current version and settings from the cluster. That node
//! must already have the etcd CA certificate and its own etcd client certificate.

use std::sync::LazyLock;

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::{
    DestroyRequest, Env, PlanRequest, Planned, RealizeRequest, Realized, Refusal, Resource, Seen,
    WaitStatus,
};
use quorate_engine::schema::Schema;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Host, Op, Reply, Step};
use zeroize::Zeroizing;

use super::cluster::{self, Captured, Cluster};
use super::keys::{CA, PKI};
use super::node::{self, KUBELET_CONF, Options};
use super::{ca_key, restart};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, Names, attributes};
use crate::host::facts::Facts;
use crate::host::files;
use crate::kube::kubeadm_config::{ExternalEtcd, NodeSettings};
use crate::tls::random_hex;
use crate::{attrs, import_id};

/// The node's `JoinConfiguration`.
const JOIN_CONFIG: &str = "/etc/kubernetes/kubeadm-join.yaml";

attributes! {
    /// The attributes of a node.
    struct Node {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The node name. It has no default, because removing the node deletes the Node object of
        /// that name, and a compromised host could report the hostname of another node.
        required node_name: String,
        /// The `kubeadm_cluster`. The node is a control plane node if that resource lists its name,
        /// and otherwise a worker.
        required cluster: Given<Option<Value>> [write_only()],
        /// For a worker, the host of the control plane node through which it leaves.
        computed via: Option<ManagedHost> [bookkeeping()],
        /// True for a control plane node.
        computed control_plane: Option<bool>,
    }
}

/// The resource type `kubeadm_join`.
#[derive(Debug)]
pub struct KubeadmJoin;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let about = "A node of a Kubernetes cluster, set up by `kubeadm join`.";
    Schema::new("kubeadm_join", 0, about, Node::schema())
});

impl Resource for KubeadmJoin {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let name = Node::read(config)?.node_name;
        let detail = format!("The configured node name is {name}, not {id}.");
        let help = "Use the node name shown by `kubectl get nodes` as the import ID.";
        if id == name { Ok(config.clone()) } else { Err(import_id::refused(detail, help)) }
    }

    /// The file may embed the node's private key, so it is not read.
    fn look(&self, attrs: &Value) -> Vec<Ask> {
        Vec::from_iter(Node::of(attrs).host().map(|host| files::ask_secret(&host, KUBELET_CONF)))
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        match matches!(replies, [Reply::File(_)]) || files::is_simulated(attrs) {
            true => Seen::Present(SCHEMA.without_write_only(attrs.clone())),
            false => Seen::Absent,
        }
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let (node, object) = (Node::read(request.proposed)?, cluster_of(request.config));
        let Cluster { nodes, via, .. } = Cluster::read(object)?;
        let is_control_plane = nodes.contains_key(&node.node_name);
        let leaves_via = Node::via(via.clone().filter(|_| !is_control_plane));
        let after =
            attrs::with(request.proposed, [leaves_via, Node::control_plane(is_control_plane)]);
        let mut planned = Planned::new(after, Vec::new());
        if let Some(prior) = request.prior.map(Node::read).transpose()? {
            let is_same = prior.host.is_same_machine(&node.host)
                && prior.node_name == node.node_name
                && prior.control_plane.is_none_or(|was| was == is_control_plane);
            planned.replace = (!is_same).then(|| "its host, role or node name changes".to_owned());
            return Ok(planned);
        }
        if node.host.is_dir() {
            return Ok(planned);
        }
        let via = via.ok_or_else(|| node.cannot_join("no node is known to have an API server"))?;
        let is_there =
            |old: &Value| Node::of(old).host().is_some_and(|of| of.is_same_machine(&via));
        if request.replaced.is_some_and(is_there) {
            return Err(node.cannot_join("it would have to join through itself"));
        }
        // `kubeadm init` sets up that node.
        if via.is_same_machine(&node.host) && is_control_plane {
            return Ok(planned);
        }
        if request.found.is_some() && !request.in_flight {
            return Err(unknown_node(&node.host));
        }
        let keys = if is_control_plane { node.key_files(request.config)? } else { Vec::new() };
        planned.steps = node.join(request, &via, &keys)?;
        planned.unseals = object.attr(Names::<Captured>::sealed_keys).cloned();
        Ok(planned)
    }

    /// The `kubeadm_cluster` drains and deletes the control plane nodes that it no longer lists.
    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let Some(node) = Node::read(request.prior).ok().filter(|of| !of.host.is_dir()) else {
            return Vec::new();
        };
        let leave = node.via.iter().flat_map(|via| {
            let token = files::remove(via, &node.token_file());
            node::drain_and_delete(via, &node.node_name).into_iter().chain([token])
        });
        let files = match node.control_plane {
            Some(true) => node::remove_control_plane(&node.host),
            _ => node::remove_node(&node.host),
        };
        let rest = [CA, JOIN_CONFIG].map(|path| files::remove(&node.host, path));
        let pki = Step::on(&node.host, Op::RemoveDir { path: format!("{}/pki", node::DIR) });
        leave.chain(files).chain(rest).chain([pki]).collect()
    }

    fn wait_status(&self, _after: &Value, step: &Step, replies: &[Reply]) -> WaitStatus {
        if restart::is_wait(step) {
            restart::awaited(step, replies)
        } else {
            node::awaited(replies)
        }
    }

    fn realize(&self, request: RealizeRequest, env: &dyn Env) -> Result<Realized, Refusal> {
        let Planned { after, mut steps, .. } = request.planned;
        if steps.is_empty() {
            return Ok(Realized { after, steps });
        }
        let (node, object) = (Node::read(&after)?, cluster_of(&request.config));
        let capture = cluster::unseal(object, env)?;
        let capture = capture.ok_or_else(|| node.cannot_join("the keys are not captured"))?;
        let random = |bytes| random_hex(bytes).map_err(|why| node.cannot_join(&why.to_string()));
        let token = Zeroizing::new(format!("{}.{}", &*random(3)?, &*random(8)?));
        let (Cluster { nodes, endpoints, .. }, socket) =
            (Cluster::read(object)?, Options::of(object).cri_socket());
        let own = NodeSettings {
            name: Some(&node.node_name),
            advertise_address: nodes
                .get(&node.node_name)
                .map(|of| of.address.as_deref().unwrap_or("")),
            cri_socket: socket.as_deref(),
        };
        let hashes = ca_key::fingerprints(Captured::of(object).ca_certificate_pem());
        let mut files = capture.keys.files();
        files.insert(
            node.token_file(),
            capture.settings.token_config(&token, &ExternalEtcd::new(endpoints)),
        );
        files.insert(JOIN_CONFIG.into(), capture.settings.join_config(&own, &token, &hashes));
        node::fill(&mut steps, &files)?;
        Ok(Realized { after, steps })
    }
}

fn cluster_of(config: &Value) -> &Value {
    config.attr(Names::<Node>::cluster).unwrap_or(&Value::NULL)
}

impl Node {
    /// Returns the files that a control plane node needs before it joins.
    fn key_files(&self, config: &Value) -> Result<Vec<String>, Refusal> {
        let joining = Cluster::of(cluster_of(config)).joining();
        let joining = joining.ok_or_else(|| self.cannot_join("the other nodes were not read"))?;
        joining.obstacle.map_or(Ok(()), |why| Err(self.cannot_join(&why)))?;
        cluster::check_kubeadm(&self.host, Facts::about(config), joining.version.as_deref())?;
        Ok(PKI.map(str::to_owned).into_iter().chain(joining.encryption_file).collect())
    }

    /// Returns a path of the node's own, because several nodes may join through one host at once.
    fn token_file(&self) -> String {
        format!("{}/kubeadm-token-{}.yaml", node::DIR, self.node_name.replace('/', ""))
    }

    fn join(
        &self,
        request: &PlanRequest<'_>,
        via: &Host,
        keys: &[String],
    ) -> Result<Vec<Step>, Refusal> {
        let (host, token, is_retry) = (&self.host, &*self.token_file(), request.in_flight);
        let mut steps = vec![restart::until_ready(via)];
        steps.push(node::gate(host, "join", is_retry));
        // kubeadm rejects the name of a Node that still counts as ready.
        let was_node = is_retry || request.lost.or(request.replaced).is_some();
        steps.extend(was_node.then(|| node::delete(via, &self.node_name)));
        steps.push(node::write(via, token, Content::Unknown));
        steps.push(node::command(via, &["kubeadm", "token", "create", "--config", token]));
        // The ConfigMap may lack the version or the encryption that the API servers have.
        let upload = ["kubeadm", "init", "phase", "upload-config", "kubeadm", "--config", token];
        steps.extend((!keys.is_empty()).then(|| node::command(via, &upload)));
        steps.push(files::remove(via, token));
        let writes = keys.iter().map(String::as_str).chain([JOIN_CONFIG]);
        steps.extend(writes.map(|path| node::write(host, path, Content::Unknown)));
        let options = Options::read(cluster_of(request.config))?;
        steps.push(options.kubeadm(host, ["join", JOIN_CONFIG], &[], is_retry));
        steps.push(files::remove(host, JOIN_CONFIG));
        steps.extend((!keys.is_empty()).then(|| restart::until_ready(host)));
        Ok(steps)
    }

    fn cannot_join(&self, why: &str) -> Refusal {
        let detail = format!("{} cannot join: {why}.", self.node_name);
        let help = "Fix that, or apply without this node first, and add it afterward.";
        Diagnostic::error("Node cannot join the cluster", detail).help(help).into()
    }
}

fn unknown_node(host: &Host) -> Refusal {
    let detail = format!("{host} is already a Kubernetes node, but it is not in this state.");
    let help = "Import it using its node name as the ID, or choose another host.";
    Refusal::of("host", Diagnostic::error("Host is already a Kubernetes node", detail).help(help))
}

#[cfg(test)]
mod tests {
    use quorate_engine::schema::Role;
    use quorate_engine::world::{Query, WantContent};

    use super::*;
    use crate::testing::host_value;

    #[test]
    fn refresh_reads_no_file_content() {
        let asks = KubeadmJoin.look(&Value::object([("host", host_value("node1"))]));
        assert!(!asks.is_empty());
        for Ask { query, .. } in asks {
            assert!(matches!(query, Query::File { content: WantContent::Never, .. }));
        }
    }

    #[test]
    fn host_cannot_choose_the_node_that_is_deleted() {
        let name = Node::schema().into_iter().find(|attr| attr.name == "node_name").unwrap();
        assert!(matches!(name.role, Role::Required));
    }
}
