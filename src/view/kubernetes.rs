//! The Kubernetes nodes in `quorate status` and `quorate cert list`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use quorate_providers::kubeadm::observe::health::{NodePart, NodeState, PartReadiness};
use quorate_providers::kubeadm::spec::certificates::{NodeCertificate, Renewal};
use quorate_providers::kubeadm::status::{Kubernetes, ReportedNode};
use serde_json::{Value as Json, json};

use super::page::{Page, Tone};
use super::status::{aligned, days_left, time_left};
use crate::wording::text::{clean, count, rfc3339, some_of};

/// The most nodes in the table of `status`, which has to fit a screen.
const MAX_ROWS: usize = 8;
const READY: &str = "ready";
const NOT_READY: &str = "not ready";
const IN_REPAIR: &str = "in repair";

/// Writes a table of the nodes, with the certificate that expires first. In a large cluster, the
/// control plane and the nodes that are not ready have precedence.
pub fn write_nodes(page: &mut Page<'_>, cluster: &Kubernetes, now: i64) -> io::Result<()> {
    let row = |node: &ReportedNode| {
        let first = node.certificates().iter().min_by_key(|certificate| certificate.not_after);
        let expiry =
            first.map(|first| format!("{} ({})", time_left(first.not_after, now), first.file.name));
        [
            node.name.clone(),
            if node.is_control_plane { "control plane" } else { "worker" }.to_owned(),
            cluster.pools.get(&node.name).cloned().unwrap_or_default(),
            status(cluster, node).to_owned(),
            api_server(node).unwrap_or_default().to_owned(),
            versions(cluster, node),
            expiry.unwrap_or_else(|| "unknown".to_owned()),
        ]
    };
    let mut nodes: Vec<&ReportedNode> = cluster.nodes.iter().collect();
    nodes.sort_by_cached_key(|node| {
        let status = status(cluster, node);
        (!node.is_control_plane, status != NOT_READY, status == READY)
    });
    let rows: Vec<_> = nodes.into_iter().take(MAX_ROWS).map(row).collect();
    let titles = ["NODE", "ROLE", "POOL", "STATUS", "API SERVER", "VERSION", "CERT EXPIRES"];
    write_table(page, cluster, titles, &rows)?;
    match cluster.nodes.len().max(cluster.objects().len()) - rows.len() {
        0 => Ok(()),
        more => {
            page.line(format!("  and {more} more"))?;
            write_pools(page, cluster)?;
            write_mixed_kubelets(page, cluster)
        }
    }
}

/// Counts the workers of each pool, which the table may not show at all.
fn write_pools(page: &mut Page<'_>, cluster: &Kubernetes) -> io::Result<()> {
    let mut by_pool: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
    for node in &cluster.nodes {
        if let Some(pool) = cluster.pools.get(&node.name) {
            by_pool.entry(pool).or_default().push(status(cluster, node));
        }
    }
    for (pool, statuses) in by_pool {
        let with = |wanted: &str| statuses.iter().filter(|status| **status == wanted).count();
        let workers = count(statuses.len(), "worker");
        let mut line = format!("  pool {pool}: {} of {workers} ready", with(READY));
        if with(IN_REPAIR) > 0 {
            line += &format!(", {} {IN_REPAIR}", with(IN_REPAIR));
        }
        page.line(clean(&line))?;
    }
    Ok(())
}

/// Shows how far an upgrade has got among the nodes that do not fit the table.
fn write_mixed_kubelets(page: &mut Page<'_>, cluster: &Kubernetes) -> io::Result<()> {
    let mut by_version: BTreeMap<&String, BTreeSet<&String>> = BTreeMap::new();
    for object in cluster.objects() {
        if let Some(version) = &object.version {
            by_version.entry(version).or_default().insert(&object.name);
        }
    }
    if by_version.len() < 2 {
        return Ok(());
    }
    for (version, names) in by_version {
        page.line(clean(&format!("  kubelet {version}: {}", some_of(names))))?;
    }
    Ok(())
}

/// Describes whether a node can run pods, or what a run has left unfinished on it.
fn status(cluster: &Kubernetes, node: &ReportedNode) -> &'static str {
    if cluster.is_in_repair(node) {
        return IN_REPAIR;
    }
    if node.failure(NodePart::Kubelet).is_some() || node.failure(NodePart::Node).is_some() {
        return NOT_READY;
    }
    if let Some(unfinished) = node.state().unfinished_change() {
        return unfinished;
    }
    match cluster.object_of(node) {
        None => "unknown",
        Some(object) if object.lacks_network => "no CNI",
        Some(object) if object.readiness != PartReadiness::Ready => NOT_READY,
        // The Node object of a machine that has died stays ready for most of a minute.
        Some(_) if node.state() == NodeState::Lost => "unknown",
        Some(object) if object.is_cordoned => "cordoned",
        Some(_) => READY,
    }
}

/// Returns the version of a node's API server, or else that of its kubelet.
fn version<'c>(cluster: &'c Kubernetes, node: &'c ReportedNode) -> Option<&'c str> {
    node.version().or_else(|| kubelet_version(cluster, node))
}

/// The API keeps the version of a node that is off.
fn kubelet_version<'c>(cluster: &'c Kubernetes, node: &ReportedNode) -> Option<&'c str> {
    cluster.object_of(node)?.version.as_deref()
}

/// `1.34.3`, or during an upgrade `1.34.3 (kubelet 1.33.4)`.
fn versions(cluster: &Kubernetes, node: &ReportedNode) -> String {
    let versions = match (node.version(), kubelet_version(cluster, node)) {
        (Some(api_server), Some(kubelet)) if api_server != kubelet => {
            format!("{api_server} (kubelet {kubelet})")
        }
        // During an upgrade, its API server may well have had another one.
        (None, Some(kubelet)) if node.is_control_plane => format!("unknown (kubelet {kubelet})"),
        _ => version(cluster, node).unwrap_or_default().to_owned(),
    };
    match node.emulating() {
        Some(release) => format!("{release} emulating {versions}"),
        None => versions,
    }
}

/// Writes one table row per certificate or kubeconfig.
pub fn write_certificates(page: &mut Page<'_>, cluster: &Kubernetes, now: i64) -> io::Result<()> {
    let mut rows = Vec::new();
    for node in &cluster.nodes {
        for certificate in node.certificates() {
            rows.push([
                node.name.clone(),
                certificate.file.name.to_owned(),
                format!("{:.10}", rfc3339(certificate.not_after)),
                time_left(certificate.not_after, now),
                renewed_by(cluster, certificate).to_owned(),
            ]);
        }
    }
    write_table(
        page,
        cluster,
        ["NODE", "CERTIFICATE", "VALID UNTIL", "EXPIRES", "RENEWED BY"],
        &rows,
    )
}

fn write_table<const N: usize>(
    page: &mut Page<'_>,
    cluster: &Kubernetes,
    titles: [&str; N],
    rows: &[[String; N]],
) -> io::Result<()> {
    if rows.is_empty() {
        return Ok(());
    }
    page.gap()?;
    let title = match cluster.addr {
        Some(_) => format!("Kubernetes nodes of {}:", cluster.name()),
        None => "Kubernetes nodes:".to_owned(),
    };
    page.line(page.paint(Tone::Bold, clean(&title)))?;
    page.gap()?;
    aligned(titles, rows).iter().try_for_each(|line| page.line(clean(line)))
}

/// Returns `None` for a worker.
fn api_server(node: &ReportedNode) -> Option<&'static str> {
    match node.api_server() {
        _ if !node.is_control_plane => None,
        Some(PartReadiness::Ready) => Some("ready"),
        Some(PartReadiness::NotReady(_)) => Some("not ready"),
        Some(PartReadiness::Unknown(_)) | None => Some("unknown"),
    }
}

fn renewed_by(cluster: &Kubernetes, certificate: &NodeCertificate) -> &'static str {
    match certificate.renewal {
        Renewal::Kubeadm if cluster.is_managed => "quorate apply",
        Renewal::Kubeadm => "kubeadm certs renew",
        Renewal::Kubelet => "the kubelet",
        Renewal::Manual => "manual CA rotation",
    }
}

/// Returns a cluster as `status -json` has it.
pub fn to_json(cluster: &Kubernetes, now: i64) -> Json {
    let certificate = |certificate: &NodeCertificate| {
        let days_left = days_left(certificate.not_after, now);
        json!({ "path": certificate.file.path, "days_left": days_left })
    };
    let node = |node: &ReportedNode| {
        json!({
            "name": node.name,
            "is_control_plane": node.is_control_plane,
            "pool": cluster.pools.get(&node.name),
            "api_server": api_server(node),
            "status": status(cluster, node),
            "version": version(cluster, node),
            "kubelet_version": kubelet_version(cluster, node),
            "error": node.report.as_ref().err(),
            "certificates": node.certificates().iter().map(certificate).collect::<Vec<_>>(),
        })
    };
    let mut document = crate::review::kubernetes::to_json(&cluster.condition());
    document["nodes"] = cluster.nodes.iter().map(node).collect();
    document
}

#[cfg(test)]
mod tests {
    use quorate_engine::world::Host;
    use quorate_providers::kubeadm::observe::health::nodes::NodeObject;
    use quorate_providers::kubeadm::status::NodeReport;

    use super::super::page::ViewOptions;
    use super::*;

    #[test]
    fn half_upgraded_cluster_shows_the_version_of_every_node() {
        let object = |(name, version): (&str, &str)| {
            let status = json!({ "nodeInfo": { "kubeletVersion": version } });
            NodeObject::of(&json!({ "metadata": { "name": name }, "status": status }))
        };
        let mut cluster = Kubernetes::empty(None);
        cluster.objects = Some(Ok([("cp0", "v1.33.4"), ("w0", "v1.32.1")].map(object).into()));
        let report = Ok(NodeReport {
            emulating: None,
            machine_id: None,
            causes: Vec::new(),
            version: Some("1.34.3".to_owned()),
            api_server: None,
            certificates: Vec::new(),
            health: Default::default(),
        });
        let host = Host { name: "cp0".into(), connection: "{}".into() };
        cluster.nodes.push(ReportedNode {
            name: "cp0".to_owned(),
            host,
            is_control_plane: true,
            report,
        });
        let mut out = Vec::new();
        write_nodes(&mut Page::new(&mut out, ViewOptions::new(false, 100)), &cluster, 0).unwrap();
        let table = String::from_utf8(out).unwrap();
        assert!(table.contains("1.34.3 (kubelet 1.33.4)"), "{table}");
        assert!(table.contains("kubelet 1.32.1: w0"), "{table}");
    }

    #[test]
    fn pools_are_shown_and_counted_with_their_workers_in_repair() {
        let mut cluster = Kubernetes::empty(None);
        let mut objects = Vec::new();
        for number in 0..=MAX_ROWS {
            let name = format!("web{number}");
            let spec = json!({ "unschedulable": number == 0 });
            objects.push(NodeObject::of(&json!({ "metadata": { "name": name }, "spec": spec })));
            cluster.pools.insert(name.clone(), "web".to_owned());
            let host = Host { name: name.as_str().into(), connection: "{}".into() };
            let report = Err(String::new());
            cluster.nodes.push(ReportedNode { name, host, is_control_plane: false, report });
        }
        cluster.objects = Some(Ok(objects));
        let mut out = Vec::new();
        write_nodes(&mut Page::new(&mut out, ViewOptions::new(false, 100)), &cluster, 0).unwrap();
        let table = String::from_utf8(out).unwrap();
        assert!(table.contains("web1  worker  web   not ready"), "{table}");
        assert!(table.ends_with("pool web: 0 of 9 workers ready, 1 in repair\n"), "{table}");
        let first = &to_json(&cluster, 0)["nodes"][0];
        assert_eq!([&first["pool"], &first["status"]], ["web", "in repair"]);
    }

    #[test]
    fn table_of_500_nodes_is_short_and_has_the_one_that_is_not_ready() {
        let mut cluster = Kubernetes::empty(None);
        let mut objects = Vec::new();
        for number in 0..500 {
            let name = format!("node{number}");
            let status = if number == 400 { "False" } else { "True" };
            objects.push(NodeObject::of(&json!({
                "metadata": { "name": name },
                "status": { "conditions": [{ "type": "Ready", "status": status }] },
            })));
            let host = Host { name: name.as_str().into(), connection: "{}".into() };
            let report = Err(String::new());
            cluster.nodes.push(ReportedNode { name, host, is_control_plane: number < 3, report });
        }
        cluster.objects = Some(Ok(objects));
        let mut out = Vec::new();
        write_nodes(&mut Page::new(&mut out, ViewOptions::new(false, 100)), &cluster, 0).unwrap();
        let table = String::from_utf8(out).unwrap();
        assert!(table.lines().count() <= 13, "{table}");
        assert!(table.contains("node400") && table.ends_with("and 492 more\n"), "{table}");
        // No host has answered, so no Node object is taken at its word.
        assert_eq!(status(&cluster, &cluster.nodes[0]), "unknown");
    }
}
