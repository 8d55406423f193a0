//! `kube_proxy`: the mode and the metrics address of the kube-proxy that kubeadm has installed.
//!
//! The settings are in kube-proxy's ConfigMap, from which `kubeadm upgrade` reads them before it
//! writes the ConfigMap again. A new cluster starts with kubeadm's defaults, and then changes like
//! a running one. `plan.rs` decides what changes, and `steps.rs` has the order and the rollback.

mod plan;
pub(crate) mod steps;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::LazyLock;

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, Reply, Step};
use serde::{Deserialize, Serialize};

use self::plan::ProxyCase;
use super::manifest::real_hosts;
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{attributes, stored_as_json};
use crate::kube_formats::kube_proxy::{Mode, ProxySettings, declared_metrics_address};
use crate::kubeadm::api::drain::decode;
use crate::kubeadm::api::kube_proxy::{Proxies, ProxyQuery};
use crate::{attrs, import_id};

/// The name of the resource type.
pub const KIND: &str = "kube_proxy";

/// What an API server and the nodes have answered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Observed {
    /// The name of the API server's node.
    via: String,
    cluster: Proxies,
    /// The metrics address at which the nodes were asked.
    asked: SocketAddr,
    /// The settings of each node's process, or `None` if nothing listens at that address. A node
    /// whose query has failed is left out.
    processes: BTreeMap<String, Option<ProxySettings>>,
}

stored_as_json!(Observed);

attributes! {
    /// The settings, and the cluster that gets them.
    struct ProxyAttrs {
        /// `iptables`, `nftables` or `ipvs`. If null, the mode is left alone.
        optional mode: Option<String> [validated_by(no_mode)] = None,
        /// Where kube-proxy serves its metrics, such as `0.0.0.0:10249`. If null, the address is
        /// left alone.
        optional metrics_bind_address: Option<String> [validated_by(no_address)] = None,
        /// The hosts of the control plane nodes, by node name.
        required nodes: Option<BTreeMap<String, ManagedHost>> [write_only()],
        /// The hosts of the workers, by node name.
        optional workers: Option<BTreeMap<String, ManagedHost>> [write_only()] = None,
        /// The configured address, at which a refresh asks in place of the stored one.
        computed queried: Option<String> [volatile()],
        /// What the cluster has, if an API server has answered.
        computed observed: Option<Observed> [volatile()],
    }
}

fn no_mode(value: &Value) -> Option<String> {
    value.as_str()?.parse::<Mode>().err()
}

fn no_address(value: &Value) -> Option<String> {
    declared_metrics_address(value.as_str()?).err()
}

/// The settings that an object has. Those that it lacks are left alone.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Declared {
    /// The mode.
    pub mode: Option<Mode>,
    /// The metrics address.
    pub metrics: Option<SocketAddr>,
}

impl Declared {
    /// Reads a `kube_proxy`.
    pub fn of(object: &Value) -> Declared {
        let given = ProxyAttrs::of(object);
        Declared {
            mode: given.mode().and_then(|mode| mode.parse().ok()),
            metrics: given.metrics_bind_address().and_then(|address| address.parse().ok()),
        }
    }

    /// Returns these settings, with the `others` for those that are left alone.
    fn over(self, others: ProxySettings) -> ProxySettings {
        ProxySettings {
            mode: self.mode.unwrap_or(others.mode),
            metrics: self.metrics.unwrap_or(others.metrics),
        }
    }

    /// `mode nftables and metrics on 0.0.0.0:10249`
    pub fn describe(self) -> String {
        let mode = self.mode.map(|mode| format!("mode {mode}"));
        let metrics = self.metrics.map(|address| format!("metrics on {address}"));
        Vec::from_iter(mode.into_iter().chain(metrics)).join(" and ")
    }
}

/// The resource type `kube_proxy`.
#[derive(Debug)]
pub struct KubeProxy;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let about = "The mode and the metrics address of kube-proxy, which outlast this resource.";
    Schema::new(KIND, 0, about, ProxyAttrs::schema())
});

impl Resource for KubeProxy {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, _id: &str, _config: &Value) -> Result<Value, Refusal> {
        let detail = "A plan finds the settings of kube-proxy without an import.";
        Err(import_id::refused(detail.to_owned(), "Remove the `import` block."))
    }

    fn to_refresh(&self, stored: Value, config: &Value) -> Value {
        let config = ProxyAttrs::of(config);
        let queried = [
            ProxyAttrs::nodes(config.nodes()),
            ProxyAttrs::workers(config.workers()),
            ProxyAttrs::queried(config.metrics_bind_address()),
        ];
        attrs::with(&stored, queried)
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let control_plane = real_hosts(ProxyAttrs::of(attrs).nodes());
        let mut asks: Vec<Ask> =
            control_plane.values().map(|host| ProxyQuery::Cluster.ask(host)).collect();
        let address = address_to_ask(attrs);
        let nodes = all_nodes(attrs);
        asks.extend(nodes.iter().map(|(_, host)| ProxyQuery::Settings(address).ask(host)));
        asks
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let observed = ProxyAttrs::observed(observation(attrs, replies));
        Seen::Present(attrs::with(&self.expected(attrs.clone()), [observed]))
    }

    fn expected(&self, stored: Value) -> Value {
        let unqueried = [ProxyAttrs::queried(None), ProxyAttrs::observed(None)];
        SCHEMA.without_write_only(attrs::with(&stored, unqueried))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let refreshed = request.prior.or(request.found).unwrap_or(&Value::NULL);
        let observed = ProxyAttrs::of(refreshed).observed();
        let mut planned = Planned::new(self.expected(request.proposed.clone()), Vec::new());
        planned.delays_no_removal = true;
        if request.is_part_of_restore {
            // A restore has stopped the API servers. The next plan sees what the restored data has.
            let recorded = ProxyAttrs::of(request.prior.unwrap_or(&Value::NULL));
            let unchanged = [
                ProxyAttrs::mode(recorded.mode()),
                ProxyAttrs::metrics_bind_address(recorded.metrics_bind_address()),
            ];
            planned.after = attrs::with(&planned.after, unchanged);
        } else {
            ProxyCase::of(request, observed.as_ref())?.plan(&mut planned)?;
        }
        // An object without a change must stay as it was refreshed. A changed one is stored, and a
        // later plan must not act on this observation again.
        let unchanged = attrs::with(&planned.after, [ProxyAttrs::observed(observed)]);
        if planned.steps.is_empty() && request.prior == Some(&unchanged) {
            planned.after = unchanged;
        }
        Ok(planned)
    }

    fn spans_hosts(&self) -> bool {
        true
    }

    fn destroy(&self, _request: &DestroyRequest<'_>) -> Vec<Step> {
        Vec::new()
    }
}

/// Returns the names and the hosts of the nodes, in the order in which they change. The control
/// plane comes first, because its components need no Service.
fn all_nodes(object: &Value) -> Vec<(String, Host)> {
    let given = ProxyAttrs::of(object);
    real_hosts(given.nodes()).into_iter().chain(real_hosts(given.workers())).collect()
}

fn address_to_ask(object: &Value) -> SocketAddr {
    let queried = ProxyAttrs::of(object).queried().and_then(|address| address.parse().ok());
    queried.or(Declared::of(object).metrics).unwrap_or(ProxySettings::DEFAULT.metrics)
}

/// Reads the replies to [`KubeProxy::look`]. Returns `None` if no API server has answered.
fn observation(object: &Value, replies: &[Reply]) -> Option<Observed> {
    let control_plane = real_hosts(ProxyAttrs::of(object).nodes());
    let (of_api_servers, of_nodes) = replies.split_at_checked(control_plane.len())?;
    let mut answers = control_plane.into_keys().zip(of_api_servers);
    let (via, cluster) = answers.find_map(|(via, reply)| Some((via, decode(Some(reply)).ok()?)))?;
    let answers = all_nodes(object).into_iter().zip(of_nodes);
    let processes =
        answers.filter_map(|((name, _), reply)| Some((name, decode(Some(reply)).ok()?)));
    Some(Observed { via, cluster, asked: address_to_ask(object), processes: processes.collect() })
}
