//! Decides whether a control plane is created, rebuilt, captured or left alone.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::{PlanRequest, Planned, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Host, Step};

use super::{Captured, Cluster, Joining, SCHEMA, unused_etcd};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::host::facts::Facts;
use crate::host::{files, steps};
use crate::kube::kubeadm_config::Settings;
use crate::kube::pod::LOOPBACK_CLIENT_URLS;
use crate::kube::version::KubernetesVersion;
use crate::kubeadm::api_client;
use crate::kubeadm::keys::{CA, PKI};
use crate::kubeadm::node::{self, INIT_CONFIG, Options};
use crate::kubeadm::survey::{ObservedNode, Summary, Verdict};

/// The attributes that apply only to a new cluster.
const INITIAL: [&str; 5] = [
    Names::<Cluster>::control_plane_endpoint,
    Names::<Cluster>::kubernetes_version,
    Names::<Cluster>::cluster_configuration,
    Names::<Cluster>::kubelet_configuration,
    Names::<Cluster>::skip_phases,
];
/// The phases whose results are in etcd, where the operator may have changed them.
const KEPT_IN_ETCD: [&str; 3] = ["addon", "bootstrap-token", "show-join-command"];
const CAPTURE_TIMEOUT: Duration = Duration::from_secs(120);

/// The inputs of a plan, parsed.
struct Case<'a> {
    request: &'a PlanRequest<'a>,
    wanted: Cluster,
    prior: &'a Value,
    captured: Option<Summary>,
    nodes: BTreeMap<String, ObservedNode>,
}

pub(super) fn plan(request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
    let (prior, wanted) = (request.prior.unwrap_or(&Value::NULL), Cluster::read(request.proposed)?);
    let nodes = request.prior.or(request.found).and_then(|of| Cluster::of(of).observed());
    let captured = Captured::of(prior).summary();
    let case = Case { request, wanted, prior, captured, nodes: nodes.unwrap_or_default() };
    let mut planned = Planned::new(case.unchanged(), Vec::new());
    let creates = case.wanted.control_plane_endpoint.is_some();
    let is_empty = case.nodes.values().all(|node| !node.is_node);
    // An interrupted `kubeadm init` continues where it has generated keys.
    let first = case.nodes.iter().min_by_key(|(_, node)| !node.summary.files.contains_key(CA));
    match (case.foreign_node(), first) {
        (Some(error), _) if creates => return Err(Refusal::of(Names::<Cluster>::nodes, error)),
        (Some(error), _) => planned.warnings.push(error.as_warning()),
        (None, Some((name, _))) if creates && is_empty => case.initialize(name, &mut planned)?,
        (None, Some(_)) => case.follow(&mut planned),
        (None, None) => {}
    }
    if let Some(via) = Cluster::of(&planned.after).via().filter(|_| creates) {
        let removed = Cluster::of(prior).nodes().unwrap_or_default().into_keys();
        let removed = removed.filter(|name| !case.wanted.nodes.contains_key(name));
        planned.steps.extend(removed.flat_map(|name| node::drain_and_delete(&via, &name)));
        let changed = INITIAL.into_iter().filter(|of| !attrs::same(prior, request.proposed, &[of]));
        let changed = Vec::from_iter(changed.filter(|_| case.captured.is_some()));
        planned.warnings.extend(node::ignored_settings(&via, "init", &changed));
    }
    if planned.after != *prior || !planned.steps.is_empty() {
        // A later plan must not act on these observations again.
        planned.after = attrs::with(&planned.after, [Cluster::observed(None)]);
    }
    Ok(planned)
}

impl Case<'_> {
    /// Returns the object with the computed attributes that it has, even if they are null.
    fn unchanged(&self) -> Value {
        let kept =
            SCHEMA.attrs.iter().filter(|of| of.is_internal || Captured::NAMES.contains(&of.name));
        let kept = kept.map(|of| {
            (of.name, self.prior.attr(of.name).cloned().unwrap_or(Value::Null(of.ty.clone())))
        });
        attrs::with(self.request.proposed, kept)
    }

    /// Finds a host that has another CA, unless its API server uses this etcd cluster, as it does
    /// after a rotation of the Kubernetes CA.
    fn foreign_node(&self) -> Option<Diagnostic> {
        let earlier = Cluster::of(self.prior).endpoints().unwrap_or_default();
        let urls = Vec::from_iter(self.wanted.endpoints.iter().chain(&earlier));
        let own_ca = self.captured.as_ref().and_then(|of| of.files.get(CA));
        let (name, _) = self.nodes.iter().find(|(name, node)| {
            let is_stacked = self
                .wanted
                .nodes
                .get(*name)
                .is_some_and(|of| urls.iter().any(|url| of.serves(url)));
            let is_own = |url: &str| {
                urls.iter().any(|own| *own == url)
                    || is_stacked && LOOPBACK_CLIENT_URLS.contains(&url)
            };
            let has_other_ca = node.summary.files.get(CA).zip(own_ca).map(|(a, b)| a != b);
            has_other_ca.unwrap_or(node.is_node)
                && !node.etcd_servers.iter().flat_map(|list| list.split(',')).any(is_own)
        })?;
        let detail = format!(
            "{name} is set up for a Kubernetes cluster with another CA and another etcd. Nothing \
             was changed on it, and no key was captured."
        );
        let help = "Correct its address, or remove it from that cluster and run `kubeadm reset`.";
        Some(Diagnostic::error("Node belongs to another cluster", detail).help(help))
    }

    /// Plans `kubeadm init` on the node `name`.
    fn initialize(&self, name: &str, planned: &mut Planned) -> Result<(), Refusal> {
        let Some(host) = self.wanted.nodes.get(name).map(|node| &node.host) else { return Ok(()) };
        let (captured, is_retry) = (self.captured.as_ref(), self.request.in_flight);
        let facts = facts(self.request.config, name);
        let version = (captured.map(|of| of.version.clone()))
            .or(self.wanted.kubernetes_version.clone())
            .or_else(|| facts.as_ref()?.kubeadm_version.clone());
        check_kubeadm(host, facts, version.as_deref())?;
        captured.is_none().then(|| initial_settings(self.request.config, name)).transpose()?;
        let mut skipped = Vec::from_iter(self.wanted.skip_phases.iter().map(String::as_str));
        skipped.extend(captured.iter().flat_map(|_| KEPT_IN_ETCD));
        skipped.dedup();
        let encryption_file = Captured::of(self.prior).encryption_file();
        let keys = captured.iter().flat_map(|_| PKI).chain(encryption_file.as_deref());
        let writes = [INIT_CONFIG].into_iter().chain(keys);
        let options = Options::read(self.request.proposed)?;
        planned.steps.push(node::gate(host, "init", is_retry));
        if captured.is_none() && self.nodes.values().all(|of| !of.summary.files.contains_key(CA)) {
            planned.steps.push(unused_etcd::gate(host, &self.wanted.endpoints));
        }
        planned.steps.extend(writes.map(|path| node::write(host, path, Content::Unknown)));
        planned.steps.push(options.kubeadm(host, ["init", INIT_CONFIG], &skipped, is_retry));
        planned.steps.push(files::remove(host, INIT_CONFIG));
        planned.notes.push(match captured {
            Some(_) => {
                format!("the control plane is rebuilt on {name}, from the keys in the state")
            }
            None => format!("the control plane is created on {name}"),
        });
        let joining = Cluster::joining(Joining { version, encryption_file, obstacle: None });
        planned.after = attrs::with(&planned.after, [Cluster::via(host.clone()), joining]);
        self.capture(&[host], planned);
        Ok(())
    }

    /// Plans for a control plane that exists.
    fn follow(&self, planned: &mut Planned) {
        let running = self.nodes.iter().filter(|(_, node)| node.etcd_servers.is_some());
        let running =
            running.filter_map(|(name, of)| Some((&self.wanted.nodes.get(name)?.host, of)));
        let hosts = Vec::from_iter(running.clone().map(|(host, _)| &**host));
        let is_complete = self.nodes.values().all(|node| node.is_node);
        let creates = self.wanted.control_plane_endpoint.is_some();
        let (current, obstacle) = match Verdict::of(&self.nodes, self.captured.as_ref()) {
            Verdict::Captured => {
                // A joining node needs the keys and settings as they are at the time of the apply.
                if creates && !is_complete && !hosts.is_empty() {
                    self.capture(&hosts, planned);
                }
                (self.captured.clone(), None)
            }
            Verdict::Blocked(why) => {
                planned.warnings.push(blocked(&why));
                (None, Some(why))
            }
            Verdict::Pending(what, agreed) => {
                planned.notes.push(format!("capture {what} in the state"));
                self.capture(&hosts, planned);
                (Some(agreed), None)
            }
        };
        let known = Cluster::of(self.prior).via();
        let is_same = attrs::same(self.prior, self.request.proposed, &[Names::<Cluster>::nodes]);
        // Otherwise an API server that restarts would make the plan differ from the state.
        if is_same && is_complete && known.is_some() && planned.steps.is_empty() {
            return;
        }
        let via = running.min_by_key(|(host, of)| {
            (of.summary.settings.is_none(), Some(*host) != known.as_ref())
        });
        let (version, file) = current.map(|of| (of.version, of.encryption_file)).unzip();
        let joining = Joining { version, encryption_file: file.flatten(), obstacle };
        let changes = [Cluster::via(via.map(|(host, _)| host.clone())), Cluster::joining(joining)];
        planned.after = attrs::with(&planned.after, changes.into_iter().filter(|_| creates));
    }

    /// Adds the step whose replies are sealed in the state.
    fn capture(&self, hosts: &[&Host], planned: &mut Planned) {
        let asks = hosts.iter().map(|host| api_client::keys(host)).collect();
        let what = "the nodes return the same keys and settings";
        let step: Option<Step> =
            hosts.first().map(|on| steps::wait(on, what, asks, CAPTURE_TIMEOUT));
        planned.steps.extend(step);
        planned.unseals = Captured::of(self.prior).sealed_keys().map(Value::from);
        planned.after = attrs::with_unknown(&planned.after, &SCHEMA, &Captured::NAMES);
    }
}

/// Warns that the keys cannot be captured.
pub(in crate::kubeadm) fn blocked(why: &str) -> Diagnostic {
    let detail = format!("The keys cannot be captured: {why}. The state keeps those that it has.");
    let help = "Finish the upgrade or key rotation, or repair the node. Then run `quorate apply`.";
    Diagnostic::warning("Kubernetes keys are not captured", detail).help(help)
}

/// Fails unless a host has the kubeadm of the cluster's minor `version`.
pub(in crate::kubeadm) fn check_kubeadm(
    host: &Host,
    facts: Option<Facts>,
    version: Option<&str>,
) -> Result<(), Diagnostic> {
    let Some(facts) = facts.filter(|facts| !facts.are_unread()) else { return Ok(()) };
    let minor = |text: &str| text.split('.').nth(1).map(str::to_owned);
    let detail = match (facts.kubeadm_version, version) {
        (None, _) => format!("kubeadm is not installed on {host}."),
        (Some(found), Some(version)) if minor(&found) != minor(version) => {
            format!("{host} has kubeadm {found}, but the cluster's version is {version}.")
        }
        _ => return Ok(()),
    };
    let error =
        Diagnostic::error("Node lacks the cluster's kubeadm", detail + " Nothing was changed.");
    Err(error.help(format!(
        "Install kubeadm, kubelet and kubectl {} there.",
        version.unwrap_or("of one version")
    )))
}

fn facts(config: &Value, node: &str) -> Option<Facts> {
    Facts::about(config.attr(Names::<Cluster>::nodes)?.attr(node)?)
}

/// Checks the settings of a new cluster, as far as they are known.
pub(super) fn check(config: &Value) -> Result<(), Refusal> {
    let is_set = |name: &&str| !attrs::is_empty(config, name);
    let unused = INITIAL[1..4].iter().copied().find(is_set).filter(|_| !is_set(&INITIAL[0]));
    if let Some(name) = unused {
        return Err(attrs::invalid(name, format!("`{name}` requires `control_plane_endpoint`.")));
    }
    initial_settings(config, "").map(drop)
}

/// Returns the settings of a new cluster whose first node is `node`.
pub(super) fn initial_settings(config: &Value, node: &str) -> Result<Settings, Refusal> {
    let fields = |attr: &'static str| {
        serde_saphyr::from_str(attrs::text(config, attr).unwrap_or("{}"))
            .map_err(|error| attrs::invalid(attr, format!("This is not a YAML map: {error}.")))
    };
    let [.., cluster, kubelet, _] = INITIAL;
    let mut settings = Settings { cluster: fields(cluster)?, kubelet: fields(kubelet)? };
    let (wanted, facts) = (Cluster::of(config), facts(config, node));
    let version = wanted.kubernetes_version().or_else(|| facts.as_ref()?.kubeadm_version.clone());
    let version = version.map_or(Ok(KubernetesVersion::OLDEST), |text| text.parse());
    let version = version.map_err(|error| attrs::unusable("kubernetes_version", &error))?;
    if let Some(driver) = facts.and_then(|facts| facts.container_runtime?.cgroup_driver) {
        settings.kubelet.entry("cgroupDriver").or_insert_with(|| driver.into());
    }
    let endpoint = wanted.control_plane_endpoint().unwrap_or_default();
    settings.of_new_cluster(version, &endpoint).map_err(|error| attrs::unusable(cluster, &error))
}
