//! Sends the queries of the observation from a node's host. No object is read from an endpoint or
//! an API server that has just failed to answer, so the timeouts of an outage do not add up.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::world::{Connection, Query, Reply, Runs, WorldError, join_all};
use quorate_transport::http::Endpoint;
use quorate_transport::services::Caller;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::leases::{self, LeaderLease};
use super::nodes::NodeObject;
use super::{
    LastingCause, NodeHealth, NodePart, PartReadiness, PartVerdict, UnfinishedChanges, evidence,
    probes, unix_time,
};
use crate::kube_formats::container::Container;
use crate::kube_formats::fields::{self, Fields};
use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::kubeconfig::Kubeconfig;
use crate::kubeadm::api::request::NodeRequest;
use crate::kubeadm::api::response::{object_in, why_unusable};
use crate::kubeadm::commands::programs;
use crate::kubeadm::spec::certificates::KUBELET_CERTIFICATE;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths::{
    ADMIN_CONF, DIR, INIT_CONFIG, KUBELET, KUBELET_CONF, KUBELET_CONFIG,
};
use crate::kubelet::failure_log::plain;
use crate::rules::is_subdomain;
use crate::tls::Certificate;

/// A file that marks a control plane node, even while its manifests are moved away.
pub(crate) const CONTROLLER_MANAGER_CONF: &str = "/etc/kubernetes/controller-manager.conf";
const SCHEDULER_CONF: &str = "/etc/kubernetes/scheduler.conf";
pub(super) const HOSTNAME: &str = "/proc/sys/kernel/hostname";
const CNI_DIR: &str = "/etc/cni/net.d";
/// The files in that directory that a container runtime loads.
const CNI_EXTENSIONS: [&str; 3] = [".conf", ".conflist", ".json"];
/// The pause before each observation of a gate, which would otherwise keep a starting node busy.
const GATE_PAUSE: Duration = Duration::from_secs(2);
/// A new kubelet knows of no pressure until its second report, ten seconds after the first.
const UNTIL_SECOND_REPORT: Duration = Duration::from_secs(15);

/// What an observation is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// A report on a cluster, which takes the Node objects from one list. A worker then sends no
    /// request to the API.
    Cluster,
    /// A report on this node alone.
    OneNode,
    /// A gate. Processes have just restarted, so what the API says may be about their predecessors.
    Gate,
}

impl NodeRequest for Purpose {
    const NAME: &str = "Health";
}

impl Purpose {
    /// Observes the host. See [`NodeHealth::of`].
    pub async fn answer(self, caller: &Caller) -> Result<Reply, WorldError> {
        let health = observe(caller, self).await?;
        Ok(Reply::Message(json!(health).to_string().as_bytes().into()))
    }
}

/// A host, with what its files say.
struct Observer {
    caller: Caller,
    purpose: Purpose,
    is_node: bool,
    /// True if its kubelet has ever got a client certificate.
    has_bootstrapped: bool,
    is_control_plane: bool,
    hostname: String,
    node_name: String,
    endpoint: Option<String>,
    kubelet_settings: Fields,
    /// The manifests that exist. One that is not a pod has no fields.
    pods: BTreeMap<Component, Fields>,
}

/// Observes the host of `caller`.
///
/// # Errors
/// Fails if the host is unreachable.
async fn observe(caller: &Caller, purpose: Purpose) -> Result<NodeHealth, WorldError> {
    if purpose == Purpose::Gate {
        tokio::time::sleep(GATE_PAUSE).await;
    }
    let (observer, is_initializing, unfinished) = tokio::try_join!(
        Observer::read(caller, purpose),
        caller.exists(INIT_CONFIG),
        UnfinishedChanges::read(caller)
    )?;
    if !observer.is_node {
        let api_server = observer.api_server().await?;
        let kubelet = observer.kubelet_of_failed_join().await?;
        let parts = kubelet.into_iter().map(|verdict| (NodePart::Kubelet, verdict)).collect();
        return Ok(NodeHealth { api_server, parts, ..NodeHealth::default() });
    }
    let (api_server, endpoint, kubelet, has_cni_config) = tokio::try_join!(
        observer.api_server(),
        observer.endpoint(),
        observer.kubelet(),
        observer.has_cni_config(),
    )?;
    let endpoint = match endpoint {
        // The same request works at the node's own API server, so the query is not what has failed.
        PartReadiness::Unknown(why) if api_server == Some(PartReadiness::Ready) => {
            PartReadiness::NotReady(why)
        }
        endpoint => endpoint,
    };
    let mut health = NodeHealth {
        name: Some(observer.node_name.clone()),
        endpoint: observer.endpoint.clone(),
        api_server,
        has_cni_config,
        is_initializing,
        unfinished,
        parts: [(NodePart::Endpoint, endpoint.into()), (NodePart::Kubelet, kubelet)].into(),
    };
    observer.add_node(&mut health).await?;
    if observer.is_control_plane {
        observer.add_components(&mut health).await?;
    }
    Ok(health)
}

impl NodeHealth {
    /// Returns a way from the node to an API server that answers.
    pub(crate) fn route(&self, is_control_plane: bool) -> Option<ApiRoute> {
        if self.api_server == Some(PartReadiness::Ready) {
            return Some(ApiRoute::Own);
        }
        let kubeconfig = if is_control_plane { ADMIN_CONF } else { KUBELET_CONF };
        self.works(NodePart::Endpoint).then(|| ApiRoute::Kubeconfig(kubeconfig.to_owned()))
    }
}

impl Observer {
    async fn read(caller: &Caller, purpose: Purpose) -> Result<Observer, WorldError> {
        let manifest_paths = Component::ALL.map(Component::manifest);
        let kubeconfigs = [KUBELET_CONF, ADMIN_CONF, CONTROLLER_MANAGER_CONF, SCHEDULER_CONF];
        let mut paths = manifest_paths.to_vec();
        paths.extend(kubeconfigs.map(str::to_owned));
        let (caller, settings, hostname, certificate, is_marked) = tokio::try_join!(
            caller.with_files(&paths),
            text_of(caller, KUBELET_CONFIG),
            text_of(caller, HOSTNAME),
            ask(caller, Query::Certificates { path: KUBELET_CERTIFICATE.to_owned() }),
            caller.exists(CONTROLLER_MANAGER_CONF),
        )?;
        let kubelet_conf = Kubeconfig::read(&caller, KUBELET_CONF).await?;
        let admin_conf = Kubeconfig::read(&caller, ADMIN_CONF).await?;
        let manifests = caller.read(&manifest_paths).await?;
        let mut pods = BTreeMap::new();
        for (component, manifest) in Component::ALL.into_iter().zip(manifests) {
            if let Some(bytes) = manifest {
                pods.insert(component, read_pod(&caller, &String::from_utf8_lossy(&bytes)).await?);
            }
        }
        let is_control_plane = is_marked || !pods.is_empty();
        let hostname = hostname.trim().to_lowercase();
        let hostname =
            if is_subdomain(&hostname) { hostname } else { caller.host.name.to_string() };
        let node_name = node_name(&certificate, kubelet_conf.as_ref());
        // The kubelet of a control plane node may use the local API server.
        let kubeconfig = if is_control_plane { admin_conf.as_ref() } else { None };
        let kubeconfig = kubeconfig.or(kubelet_conf.as_ref());
        Ok(Observer {
            caller,
            purpose,
            is_node: kubelet_conf.is_some(),
            has_bootstrapped: matches!(certificate, Reply::Value(_)),
            is_control_plane,
            node_name: node_name.unwrap_or_else(|| hostname.clone()),
            hostname,
            endpoint: kubeconfig.and_then(Kubeconfig::server).map(plain),
            kubelet_settings: fields::of_yaml(&settings).unwrap_or_default(),
            pods,
        })
    }

    async fn get(&self, route: ApiRoute, path: &str) -> Result<Reply, WorldError> {
        self.caller.answer(&client::get(&self.caller.host, route, path).query).await
    }

    /// Returns the Unix time on the host.
    async fn now(&self) -> Result<i64, WorldError> {
        let Reply::Value(time) = ask(&self.caller, Query::Clock).await? else { return Ok(0) };
        Ok(time.as_str().and_then(|text| text.trim().parse().ok()).unwrap_or_default())
    }

    /// Returns the runs of a program, and the host's time to which their ages refer.
    async fn runs(&self, query: Query) -> Result<(Runs, i64), WorldError> {
        Ok(match tokio::try_join!(ask(&self.caller, query), self.now())? {
            (Reply::Runs(runs), now) => (*runs, now),
            (_, now) => (Runs::default(), now),
        })
    }

    async fn has_cni_config(&self) -> Result<bool, WorldError> {
        let query = Query::Names { path: CNI_DIR.to_owned() };
        let Reply::Names(names) = ask(&self.caller, query).await? else { return Ok(false) };
        Ok(names.iter().any(|name| CNI_EXTENSIONS.iter().any(|ending| name.ends_with(ending))))
    }

    async fn api_server(&self) -> Result<Option<PartReadiness>, WorldError> {
        if !self.pods.contains_key(&Component::ApiServer) {
            return Ok(None);
        }
        let reply = self.caller.answer(&client::readiness(&self.caller.host).query).await?;
        Ok(Some(PartReadiness::of(&reply)))
    }

    /// A worker only opens a connection. Its Node shows whether the kubelet gets any further.
    async fn endpoint(&self) -> Result<PartReadiness, WorldError> {
        let Some(endpoint) = self.endpoint.as_deref().and_then(Endpoint::parse) else {
            return Ok(PartReadiness::Unknown("the node's kubeconfig names no server".to_owned()));
        };
        let query = Query::Connections { to: vec![(endpoint.host, endpoint.port)] };
        let connection = match ask(&self.caller, query).await? {
            Reply::Connections(mut connections) => connections.pop(),
            _ => None,
        };
        match connection {
            Some(Connection::Refused) => {
                return Ok(PartReadiness::NotReady("Connection refused".to_owned()));
            }
            // An overloaded host can miss that short timeout, which must not look like an outage.
            Some(Connection::Failed(why)) if self.is_control_plane => {
                let reply =
                    self.get(ApiRoute::Kubeconfig(ADMIN_CONF.to_owned()), "/readyz").await?;
                let has_answered = matches!(reply, Reply::Http { .. });
                return Ok(if has_answered {
                    PartReadiness::of(&reply)
                } else {
                    PartReadiness::NotReady(why)
                });
            }
            Some(Connection::Failed(why)) => return Ok(PartReadiness::NotReady(why)),
            Some(Connection::Open) if !self.is_control_plane => return Ok(PartReadiness::Ready),
            Some(Connection::Open | Connection::Unknown) | None => {}
        }
        let kubeconfig = if self.is_control_plane { ADMIN_CONF } else { KUBELET_CONF };
        let route = ApiRoute::Kubeconfig(kubeconfig.to_owned());
        let mut reply = self.get(route.clone(), "/readyz").await?;
        // A load balancer takes a while to drop a backend, and clients retry too.
        if PartReadiness::of(&reply) != PartReadiness::Ready {
            reply = self.get(route, "/readyz").await?;
        }
        Ok(match reply {
            // A load balancer without a backend does that.
            Reply::Absent => PartReadiness::NotReady("it closes the connection".to_owned()),
            // Every client with the cluster's CA fails in the same way.
            Reply::Failed(failure) if failure.kind.is_certificate_error() => {
                PartReadiness::NotReady(failure.message)
            }
            reply => PartReadiness::of(&reply),
        })
    }

    async fn kubelet(&self) -> Result<PartVerdict, WorldError> {
        let mut verdict = match probes::kubelet_url(&self.kubelet_settings) {
            Some(url) => {
                let reply = self.caller.answer(&Query::Http { url: url.clone() }).await?;
                probes::verdict(&url, &reply)
            }
            None => match ask(&self.caller, Query::Unit { name: KUBELET.to_owned() }).await? {
                Reply::Unit(unit) if unit.active == "active" => PartReadiness::Ready.into(),
                Reply::Unit(_) => PartReadiness::NotReady("it is not running".to_owned()).into(),
                _ => PartReadiness::Unknown(format!("{KUBELET} cannot be queried")).into(),
            },
        };
        if verdict.readiness != PartReadiness::Ready {
            let (runs, _) = self.runs(evidence::query_of_kubelet()).await?;
            evidence::explain(&mut verdict, &runs);
        }
        Ok(verdict)
    }

    /// Returns the verdict on a kubelet that kubeadm has configured, and that exits before it gets
    /// its kubeconfig. kubeadm only guesses at the cause, and the kubelet has logged it.
    async fn kubelet_of_failed_join(&self) -> Result<Option<PartVerdict>, WorldError> {
        let has_failed_join = !self.kubelet_settings.is_empty() && !self.has_bootstrapped;
        if self.purpose == Purpose::Gate || !has_failed_join {
            return Ok(None);
        }
        Ok(Some(self.kubelet().await?).filter(|verdict| verdict.readiness.failure().is_some()))
    }

    async fn add_node(&self, health: &mut NodeHealth) -> Result<(), WorldError> {
        health.add_without_object(PartReadiness::Unknown("no API server answers".to_owned()));
        if self.purpose == Purpose::Cluster && !self.is_control_plane {
            return Ok(());
        }
        let Some(route) = health.route(self.is_control_plane) else { return Ok(()) };
        let reply = self.get(route, &format!("/api/v1/nodes/{}", self.node_name)).await?;
        let Some(object) = object_in(&reply).as_ref().map(NodeObject::of) else {
            match reply {
                Reply::Http { status: 404, .. } => health.add_object(None),
                Reply::Http { status: 401, .. } if !self.is_control_plane => {
                    let why = format!("the API server rejects {KUBELET_CONF} with status 401");
                    health.add_without_object(PartReadiness::NotReady(why));
                }
                _ => health.add_without_object(PartReadiness::unknown(&reply)),
            }
            return Ok(());
        };
        health.add_object(Some(&object));
        if self.purpose == Purpose::Gate && health.works(NodePart::Node) {
            let (runs, now) = self.runs(evidence::query_of_kubelet()).await?;
            let is_new = runs.process.is_some_and(|process| process.age < UNTIL_SECOND_REPORT);
            if is_new || evidence::awaits_report(&runs, object.heartbeat, now) {
                let why = "the new kubelet has yet to report its status".to_owned();
                health.parts.insert(NodePart::Node, PartReadiness::Unknown(why).into());
            }
        }
        Ok(())
    }

    async fn add_components(&self, health: &mut NodeHealth) -> Result<(), WorldError> {
        let mut queries = Vec::new();
        for component in Component::ALL {
            queries.push(self.component_and_lease(component, health));
        }
        let results = join_all(queries).await;
        for verdicts in results {
            health.parts.extend(verdicts?);
        }
        let Some(verdict) = health.parts.get(&NodePart::ApiServer) else { return Ok(()) };
        // One that the kubelet is about to kill cannot be counted on. And the probes or the
        // process can show what a failed request could not.
        let is_unknown = matches!(health.api_server, Some(PartReadiness::Unknown(_)));
        if verdict.readiness.failure().is_some() && (verdict.cause.is_some() || is_unknown) {
            health.api_server = Some(verdict.readiness.clone());
        }
        Ok(())
    }

    async fn component_and_lease(
        &self,
        component: Component,
        health: &NodeHealth,
    ) -> Result<Vec<(NodePart, PartVerdict)>, WorldError> {
        let (process, lease) =
            tokio::try_join!(self.component(component, health), self.lease(component, health))?;
        let mut verdicts = vec![(NodePart::of(component), process)];
        verdicts.extend(NodePart::lease_of(component).zip(lease));
        Ok(verdicts)
    }

    async fn component(
        &self,
        component: Component,
        health: &NodeHealth,
    ) -> Result<PartVerdict, WorldError> {
        let manifest = component.manifest();
        let Some(pod) = self.pods.get(&component) else {
            return Ok(PartReadiness::NotReady(format!("{manifest} does not exist")).into());
        };
        let mut verdict = match &health.api_server {
            _ if pod.is_empty() => {
                PartReadiness::NotReady(format!("{manifest} is not a valid Pod")).into()
            }
            Some(unready @ PartReadiness::NotReady(_)) if component == Component::ApiServer => {
                unready.clone().into()
            }
            _ => self.probes(pod).await?,
        };
        if verdict.readiness == PartReadiness::Ready {
            let (credentials, mirror_pod) = tokio::try_join!(
                self.credentials(component, pod, health),
                self.mirror_pod(component, health),
            )?;
            verdict.readiness =
                if credentials == PartReadiness::Ready { mirror_pod } else { credentials };
        }
        if verdict.readiness != PartReadiness::Ready {
            let (runs, _) = self.runs(evidence::query_of(component, &self.node_name)).await?;
            evidence::explain(&mut verdict, &runs);
        }
        Ok(verdict)
    }

    /// Returns the verdict of the first probe that does not pass.
    async fn probes(&self, pod: &Fields) -> Result<PartVerdict, WorldError> {
        for url in probes::urls(pod) {
            let query = client::probe(&self.caller.host, &url).query;
            let verdict = probes::verdict(&url, &self.caller.answer(&query).await?);
            if verdict.readiness != PartReadiness::Ready {
                return Ok(verdict);
            }
        }
        Ok(PartReadiness::Ready.into())
    }

    /// Reads a component's lease with its own kubeconfig. One that cannot do so passes its probes,
    /// but would never take over. Only definite evidence counts against it.
    async fn credentials(
        &self,
        component: Component,
        pod: &Fields,
        health: &NodeHealth,
    ) -> Result<PartReadiness, WorldError> {
        // The kubeconfig names the local API server, which then has a finding of its own.
        if health.api_server != Some(PartReadiness::Ready) {
            return Ok(PartReadiness::Ready);
        }
        let Some(path) = leases::path(component, pod) else { return Ok(PartReadiness::Ready) };
        let default = format!("{DIR}/{}.conf", component.phase());
        let kubeconfig = pod.get("--kubeconfig").unwrap_or(&default);
        let reply = self.get(ApiRoute::Kubeconfig(kubeconfig.clone()), &path).await?;
        let is_turned_away = match &reply {
            Reply::Http { status: 401 | 403, .. } | Reply::Absent => true,
            Reply::Failed(failure) => failure.kind.is_certificate_error(),
            _ => false,
        };
        if !is_turned_away {
            return Ok(PartReadiness::Ready);
        }
        let why = why_unusable(&reply);
        Ok(PartReadiness::NotReady(format!("it cannot read its lease with {kubeconfig} ({why})")))
    }

    /// Returns the kubelet's verdict on a component that passes its probes. They stand in for it
    /// where the API does not have it, as when an admission policy rejects mirror pods.
    async fn mirror_pod(
        &self,
        component: Component,
        health: &NodeHealth,
    ) -> Result<PartReadiness, WorldError> {
        // A kubelet that cannot report leaves its last verdict behind.
        if ![NodePart::Kubelet, NodePart::Endpoint, NodePart::Node]
            .iter()
            .all(|part| health.works(*part))
        {
            return Ok(PartReadiness::Ready);
        }
        let Some(route) = health.route(self.is_control_plane) else {
            return Ok(PartReadiness::Ready);
        };
        let name = format!("{}-{}", component.name(), self.node_name);
        let reply = self.get(route, &format!("/api/v1/namespaces/kube-system/pods/{name}")).await?;
        let pod = object_in(&reply).unwrap_or_default();
        // Any kubelet can create a mirror pod of that name, but only on its own node.
        if pod["spec"]["nodeName"].as_str().is_some_and(|node| node != self.node_name) {
            return Ok(PartReadiness::Ready);
        }
        let container =
            crate::kubeadm::api::response::elements(&pod["status"]["containerStatuses"])
                .find(|container| container["name"] == component.name())
                .cloned()
                .unwrap_or_default();
        if container["ready"] == false {
            return Ok(PartReadiness::NotReady("the kubelet does not find it ready".to_owned()));
        }
        if self.purpose == Purpose::Gate {
            let (runs, now) = self.runs(evidence::query_of(component, &self.node_name)).await?;
            let started = unix_time(&container["state"]["running"]["startedAt"]);
            if evidence::awaits_report(&runs, started, now) {
                let why = "the kubelet has yet to report on the new process".to_owned();
                return Ok(PartReadiness::Unknown(why));
            }
        }
        Ok(PartReadiness::Ready)
    }

    /// Returns whether any instance of a component is at work, or `None` if it has no lease.
    async fn lease(
        &self,
        component: Component,
        health: &NodeHealth,
    ) -> Result<Option<PartVerdict>, WorldError> {
        let pod = self.pods.get(&component).cloned().unwrap_or_default();
        let Some(path) = leases::path(component, &pod) else { return Ok(None) };
        let Some(route) = health.route(self.is_control_plane) else {
            return Ok(Some(PartReadiness::Unknown("no API server answers".to_owned()).into()));
        };
        let (reply, now) = tokio::try_join!(self.get(route.clone(), &path), self.now())?;
        let Some(earlier) = LeaderLease::of(&reply) else {
            return Ok(Some(PartReadiness::unknown(&reply).into()));
        };
        // At a gate, a recent renewal may be the last act of the process that has been replaced.
        // And leaders that each fail right after their election keep the lease recent.
        if self.purpose != Purpose::Gate && earlier.is_recent(now) && earlier.is_established() {
            return Ok(Some(PartReadiness::Ready.into()));
        }
        // The holder's clock may differ, so only a second reading shows that a lease is idle.
        tokio::time::sleep(leases::until_renewed(&pod)).await;
        let reply = self.get(route, &path).await?;
        Ok(Some(match LeaderLease::of(&reply) {
            None => PartReadiness::unknown(&reply).into(),
            Some(lease) if !lease.is_renewed_since(&earlier) => {
                self.idle(component, &lease).await?
            }
            Some(lease) if self.purpose == Purpose::Gate && !lease.is_established() => {
                PartReadiness::Unknown("the new leader is starting its work".to_owned()).into()
            }
            Some(_) => PartReadiness::Ready.into(),
        }))
    }

    /// Returns the verdict on a lease that is not renewed, with the evidence of this node.
    async fn idle(
        &self,
        component: Component,
        lease: &LeaderLease,
    ) -> Result<PartVerdict, WorldError> {
        let ((runs, now), (api_server, _)) = tokio::try_join!(
            self.runs(evidence::query_of(component, &self.node_name)),
            self.runs(evidence::query_of(Component::ApiServer, &self.node_name)),
        )?;
        let mut processes = runs.process.iter().chain(&api_server.process);
        if processes.any(|process| lease.awaits_election(process.age)) {
            return Ok(PartReadiness::Unknown("a new leader is being elected".to_owned()).into());
        }
        let has_exited = runs.last.iter().any(|run| lease.has_ended(run, &self.hostname, now));
        // Only the holder's own host can tell a new leader that has failed from a slow one.
        if !has_exited && !lease.is_established() && lease.is_recent(now) {
            return Ok(
                PartReadiness::Unknown("the new leader is starting its work".to_owned()).into()
            );
        }
        Ok(PartVerdict {
            readiness: PartReadiness::NotReady(lease.describe_idle(component)),
            cause: has_exited.then_some(LastingCause::ExitsAsLeader),
            evidence: evidence::facts(&runs),
        })
    }
}

/// Returns the name of the node as which the kubelet authenticates.
fn node_name(certificate: &Reply, kubeconfig: Option<&Kubeconfig>) -> Option<String> {
    let common_name = || {
        let Reply::Value(pem) = certificate else { return None };
        Certificate::from_pem(pem.as_str()?).ok()?.holder().ok()?.common_name
    };
    let users = [common_name(), kubeconfig.and_then(Kubeconfig::user).map(str::to_owned)];
    let mut names = users.iter().flatten().filter_map(|user| user.strip_prefix("system:node:"));
    names.find(|name| is_subdomain(name)).map(str::to_owned)
}

/// Returns the fields of a component's manifest, with the settings of its election, and with its
/// `--kubeconfig` as a path on the host.
async fn read_pod(caller: &Caller, manifest: &str) -> Result<Fields, WorldError> {
    let mut pod = fields::of_pod(manifest);
    let Some(container) = Container::first(manifest) else { return Ok(pod) };
    if let Some(path) = pod.get("--config").and_then(|path| container.on_host(path)) {
        leases::add_scheduler_config(
            &mut pod,
            &fields::of_yaml(&text_of(caller, &path).await?).unwrap_or_default(),
        );
    }
    if let Some(path) = pod.remove("--kubeconfig").and_then(|path| container.on_host(&path)) {
        pod.insert("--kubeconfig".to_owned(), path);
    }
    Ok(pod)
}

/// Returns the text of a file, which is empty if it is missing.
async fn text_of(caller: &Caller, path: &str) -> Result<String, WorldError> {
    Ok(programs::texts(caller, &[path.to_owned()]).await?.concat())
}

/// Sends a query. One that fails by itself is `Absent`.
async fn ask(caller: &Caller, query: Query) -> Result<Reply, WorldError> {
    Ok(programs::ask(caller, vec![query]).await?.pop().unwrap_or(Reply::Absent))
}
