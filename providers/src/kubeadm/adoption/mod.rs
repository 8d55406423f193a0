//! Derives the inputs of the `control-plane` module from a running kubeadm cluster. Read-only.
//!
//! The files of one node say what is declared, because people edit manifests and forget the
//! ConfigMaps. Every node's kubeadm then generates its files from that, as in a plan. Whatever
//! still differs is something that the module cannot express, so no list of such things is needed.

mod files;
mod nodes;
mod pools;
pub(crate) mod settings;

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, WantContent, join_all};
use serde_json::{Map, Value as Json, json};

use self::settings::Draft;
use crate::kube_formats::pod::{flag_in, is_stacked};
use crate::kubeadm::api::client::{self, ApiRoute};
use crate::kubeadm::api::request;
use crate::kubeadm::observe::capture::{CaptureRequest, CaptureVerdict, NodeReply};
use crate::kubeadm::observe::inspection::NodeInspection;
use crate::kubeadm::spec::component::Component;
use crate::kubeadm::spec::paths::{self, KUBELET_CONFIG};

pub use self::files::AdoptedFile;
pub use self::nodes::AdoptedNode;

/// A control plane that the module can manage without a restart.
#[derive(Debug)]
pub struct RunningControlPlane {
    /// The control plane nodes, by name.
    pub nodes: Vec<AdoptedNode>,
    /// The workers, by name, including those in the input `pools`.
    pub workers: Vec<AdoptedNode>,
    /// True if each API server uses only the member on its own host.
    pub is_stacked: bool,
    /// The address and port of the load balancer, or else of the only node.
    pub endpoint: String,
    /// False if kubeadm has no `controlPlaneEndpoint`.
    pub has_endpoint: bool,
    /// The files that the flags name, by their path on the nodes.
    pub files: BTreeMap<String, AdoptedFile>,
    /// The other inputs of the module.
    pub inputs: Vec<(&'static str, Value)>,
    /// Why each of the other workers is left out, as `NAME: REASON`.
    pub unlisted_workers: Vec<String>,
    /// The files on the nodes that a new node would need, and will not get.
    pub unmanaged_files: BTreeSet<String>,
}

/// Why a control plane cannot be adopted. Each reason is a clause, and most begin with a node.
pub type Reasons = Vec<String>;

/// Describes the cluster of the API server on `first`, whose etcd has these client URLs. `host_at`
/// returns the host with an IP address.
///
/// # Errors
/// Fails unless the module could manage all control plane nodes as they are.
pub async fn discover(
    look: &dyn Look,
    first: &Host,
    endpoints: &[String],
    host_at: &dyn Fn(&str) -> Host,
) -> Result<RunningControlPlane, Reasons> {
    let (mut nodes, workers) = nodes::list(look, first, host_at).await.map_err(|why| vec![why])?;
    let Some(reference) = nodes.first() else {
        return Err(vec!["no Node has the label of a control plane node".to_owned()]);
    };
    let is_stacked = check_etcd(look, &nodes, endpoints).await?;
    let about_reference = |why: String| vec![format!("{}: {why}", reference.name)];
    let mut draft = draft_of(look, reference).await.map_err(about_reference)?;
    let pods = join_all(nodes.iter().map(|node| other_static_pods(look, &node.host))).await;
    let mut unmanaged_files: BTreeSet<String> = pods.into_iter().flatten().collect();
    unmanaged_files
        .extend(files::add(look, &reference.host, &mut draft).await.map_err(about_reference)?);
    let declared = draft.declared().map_err(|why| vec![why])?;

    let inspections = nodes.iter().map(async |node| {
        let inspection =
            NodeInspection::of(look, &node.host, &node.name, Some(&node.address), &declared);
        let objections = inspection.await.map_or_else(|why| vec![why], |found| found.objections());
        objections.into_iter().map(|why| format!("{}: {why}", node.name)).collect::<Reasons>()
    });
    let reasons = join_all(inspections).await.concat();
    if !reasons.is_empty() {
        return Err(reasons);
    }
    check_keys(look, &nodes, &declared.captured_files).await.map_err(|why| vec![why])?;

    let of_workers = draft.of_workers().declared().map_err(|why| vec![why])?;
    let (mut workers, mut unlisted_workers) =
        nodes::adoptable_workers(look, workers, &of_workers).await;
    join_all(nodes.iter_mut().chain(&mut workers).map(|node| node.read_kubelet_flags(look))).await;
    unlisted_workers.extend(nodes::take_misfits(&nodes, &mut workers));
    let mut inputs = nodes::inputs(&nodes, &workers);
    inputs.extend(pools::input_for(&workers));
    inputs.extend(draft.inputs());
    Ok(RunningControlPlane {
        nodes,
        workers,
        is_stacked,
        endpoint: draft.endpoint,
        has_endpoint: draft.has_endpoint,
        files: draft.files,
        inputs,
        unlisted_workers,
        unmanaged_files,
    })
}

/// Returns true if the API servers use their local members, and false if they use all `endpoints`.
async fn check_etcd(
    look: &dyn Look,
    nodes: &[AdoptedNode],
    endpoints: &[String],
) -> Result<bool, Reasons> {
    let mut stacked = 0;
    let mut reasons = Vec::new();
    let manifests =
        join_all(nodes.iter().map(|node| read(look, &node.host, paths::MANIFEST))).await;
    for (node, manifest) in nodes.iter().zip(manifests) {
        match manifest {
            Ok(manifest) if is_stacked(&manifest) => stacked += 1,
            Ok(manifest) => {
                let servers = flag_in(&manifest, "etcd-servers").unwrap_or_default();
                let is_member = |url| endpoints.iter().any(|endpoint| endpoint == url);
                if !servers.split(',').all(is_member)
                    || servers.split(',').count() != endpoints.len()
                {
                    let name = &node.name;
                    reasons.push(format!(
                        "{name}: --etcd-servers is {servers:?}, and not all members"
                    ));
                }
            }
            Err(why) => reasons.push(format!("{}: {why}", node.name)),
        }
    }
    if reasons.is_empty() && stacked != 0 && stacked != nodes.len() {
        reasons.push("only some API servers use their local member".to_owned());
    }
    if reasons.is_empty() { Ok(stacked > 0) } else { Err(reasons) }
}

/// Derives the settings from one node. Some of kubeadm's defaults depend on other settings, such as
/// the flags on `networking`, so each round asks for the defaults of what is known by then.
async fn draft_of(look: &dyn Look, node: &AdoptedNode) -> Result<Draft, String> {
    let inspect = async |draft: &Draft| {
        NodeInspection::of(look, &node.host, &node.name, Some(&node.address), &draft.declared()?)
            .await
    };
    let manifest = read(look, &node.host, paths::MANIFEST).await?;
    let mut draft = Draft::of_address(&node.address, flag_in(&manifest, "secure-port"));

    let defaults = inspect(&draft).await?;
    let config_maps =
        defaults.config_maps().ok_or("its API server does not return kubeadm's ConfigMaps")?;
    draft.add_cluster(&config_maps.cluster, defaults.generated_cluster())?;

    let defaults = inspect(&draft).await?;
    for component in Component::ALL {
        let manifest = parse(&read(look, &node.host, &component.manifest()).await?)?;
        let generated =
            defaults.generated_pod(component).ok_or("its kubeadm generates no manifest")?;
        draft.add_component(component, &manifest.into(), generated, &config_maps.cluster)?;
    }
    draft.add_alt_names(defaults.undeclared_alt_names());
    let kubelet = parse(&read(look, &node.host, KUBELET_CONFIG).await?)?;
    draft.add_kubelet(&kubelet, defaults.generated_kubelet())?;
    if let Some(keys) = defaults.encryption_keys() {
        draft.add_encryption(keys)?;
    }
    draft.skip_phases = removed_addons(look, &node.host).await;
    Ok(draft)
}

/// Returns the phases of the add-ons that the cluster lacks, as it does kube-proxy with some CNIs.
/// An upgrade would install them again.
async fn removed_addons(look: &dyn Look, host: &Host) -> Vec<String> {
    let addons =
        [("addon/coredns", "deployments/coredns"), ("addon/kube-proxy", "daemonsets/kube-proxy")];
    let query = |(_, object): &(&str, &str)| {
        let path = format!("/apis/apps/v1/namespaces/kube-system/{object}");
        client::get(host, ApiRoute::Own, &path).query
    };
    let replies = look.ask(host, addons.iter().map(query).collect()).await.unwrap_or_default();
    let absent = addons.iter().zip(replies);
    let absent = absent.filter(|(_, reply)| matches!(reply, Reply::Http { status: 404, .. }));
    absent.map(|((phase, _), _)| (*phase).to_owned()).collect()
}

/// Returns the manifests that are not kubeadm's, such as that of kube-vip.
async fn other_static_pods(look: &dyn Look, host: &Host) -> Vec<String> {
    let directory = format!("{}/manifests", paths::DIR);
    let replies = look.ask(host, vec![Query::Listing { path: directory.clone() }]).await;
    let Ok(Some(Reply::Listing { files, .. })) = replies.map(|mut replies| replies.pop()) else {
        return Vec::new();
    };
    let known = Component::ALL.map(Component::manifest);
    let names = files.into_iter().map(|file| file.name);
    let names = names.filter(|name| !name.starts_with('.') && name != "etcd.yaml");
    names.map(|name| format!("{directory}/{name}")).filter(|path| !known.contains(path)).collect()
}

/// Fails unless the first apply could seal the keys and the `captured` files, which takes the same
/// ones on all nodes.
async fn check_keys(
    look: &dyn Look,
    nodes: &[AdoptedNode],
    captured: &[String],
) -> Result<(), String> {
    let mut observed = BTreeMap::new();
    for node in nodes {
        let replies = look
            .ask(
                &node.host,
                vec![request::ask(&node.host, &CaptureRequest(captured.to_vec())).query],
            )
            .await;
        let reply = replies.ok().and_then(|replies| NodeReply::of(replies.first()?));
        let reply = reply.ok_or_else(|| format!("{}: its keys could not be read", node.name))?;
        observed.insert(node.name.clone(), reply.observed());
    }
    match CaptureVerdict::of(&observed, None) {
        CaptureVerdict::Blocked(why) => Err(why),
        CaptureVerdict::Captured | CaptureVerdict::Pending(..) => Ok(()),
    }
}

/// Returns the content of a file, or `None` if there is no such file.
async fn read_if_exists(
    look: &dyn Look,
    host: &Host,
    path: &str,
) -> Result<Option<String>, String> {
    let query = Query::File { path: path.to_owned(), content: WantContent::Always };
    let replies = look.ask(host, vec![query]).await;
    let mut replies = replies.map_err(|error| format!("it cannot be read ({})", error.detail))?;
    let Some(Reply::File(file)) = replies.pop() else { return Ok(None) };
    let text = file.content.and_then(|bytes| String::from_utf8(bytes.to_vec()).ok());
    text.map(Some).ok_or_else(|| format!("{path:?} is not a text file"))
}

async fn read(look: &dyn Look, host: &Host, path: &str) -> Result<String, String> {
    read_if_exists(look, host, path).await?.ok_or_else(|| format!("it has no {path:?}"))
}

fn parse(yaml: &str) -> Result<Map<String, Json>, String> {
    quorate_engine::yaml::read(yaml)
        .map_err(|_| "one of kubeadm's files is not valid YAML".to_owned())
}

/// Converts a document to the value of an input.
fn input(document: impl serde::Serialize) -> Value {
    Value::from(&json!(document))
}
