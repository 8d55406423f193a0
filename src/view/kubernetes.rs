//! The Kubernetes nodes in `quorate status` and `quorate cert list`.

use std::io;

use quorate_providers::kubeadm::certificates::{NodeCertificate, Renewal};
use quorate_providers::kubeadm::status::{Kubernetes, Node, Readiness};
use serde_json::{Value as Json, json};

use super::page::{Page, Tone};
use super::status::{aligned, days_left, time_left};
use crate::wording::text::{clean, rfc3339};

/// Writes one table row per node, with the certificate that expires first.
pub fn write_nodes(page: &mut Page<'_>, cluster: &Kubernetes, now: i64) -> io::Result<()> {
    let row = |node: &Node| {
        let first = node.certificates().iter().min_by_key(|certificate| certificate.not_after);
        let expiry =
            first.map(|first| format!("{} ({})", time_left(first.not_after, now), first.file.name));
        [
            node.name.clone(),
            if node.is_control_plane { "control plane" } else { "worker" }.to_owned(),
            api_server(node).unwrap_or_default().to_owned(),
            node.version().unwrap_or_default().to_owned(),
            expiry.unwrap_or_else(|| "unknown".to_owned()),
        ]
    };
    let rows: Vec<_> = cluster.nodes.iter().map(row).collect();
    write_table(page, cluster, ["NODE", "ROLE", "API SERVER", "VERSION", "CERT EXPIRES"], &rows)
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

fn write_table(
    page: &mut Page<'_>,
    cluster: &Kubernetes,
    titles: [&str; 5],
    rows: &[[String; 5]],
) -> io::Result<()> {
    if rows.is_empty() {
        return Ok(());
    }
    page.gap()?;
    let title = format!("Kubernetes nodes of {}:", cluster.name());
    page.line(page.paint(Tone::Bold, clean(&title)))?;
    page.gap()?;
    aligned(titles, rows).iter().try_for_each(|line| page.line(clean(line)))
}

/// Returns `None` for a worker.
fn api_server(node: &Node) -> Option<&'static str> {
    match node.api_server() {
        _ if !node.is_control_plane => None,
        Some(Readiness::Ready) => Some("ready"),
        Some(Readiness::NotReady(_)) => Some("not ready"),
        Some(Readiness::Unknown(_)) | None => Some("unknown"),
    }
}

fn renewed_by(cluster: &Kubernetes, certificate: &NodeCertificate) -> &'static str {
    match certificate.file.renewal {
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
    let node = |node: &Node| {
        json!({
            "name": node.name,
            "is_control_plane": node.is_control_plane,
            "api_server": api_server(node),
            "version": node.version(),
            "error": node.report.as_ref().err(),
            "certificates": node.certificates().iter().map(certificate).collect::<Vec<_>>(),
        })
    };
    let mut document = crate::review::kubernetes::to_json(&cluster.condition());
    document["nodes"] = cluster.nodes.iter().map(node).collect();
    document
}
