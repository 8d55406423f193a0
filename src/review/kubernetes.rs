//! The line for Kubernetes in a plan's summary, in `status`, and at the end of an apply.

use std::collections::BTreeSet;

use quorate_engine::provider::host_checks::ControlPlaneCondition;
use serde_json::{Value as Json, json};

use crate::wording::text::{count, rfc3339};

/// Describes each control plane. Their names are only shown if there are several.
pub fn lines(conditions: &[ControlPlaneCondition]) -> Vec<String> {
    let line = |condition: &ControlPlaneCondition| match conditions {
        [_] => describe(condition),
        _ => format!("{}: {}", condition.name, describe(condition)),
    };
    conditions.iter().map(line).collect()
}

/// `v1.34.3, 2 of 2 API servers ready, 4 of 4 nodes ready, certificates valid until 2027-12-31`
pub fn describe(condition: &ControlPlaneCondition) -> String {
    let ControlPlaneCondition { versions, api_servers, ready, unknown, .. } = condition;
    let mut parts = Vec::new();
    if condition.outage.is_some() {
        parts.push("DOWN".to_owned());
    }
    if !condition.emulating.is_empty() {
        parts.push(format!("{} emulating {}", releases(&condition.emulating), releases(versions)));
    } else if !versions.is_empty() {
        parts.push(releases(versions));
    }
    // `status HOST` on a worker knows of none.
    if *api_servers > 0 {
        parts.push(format!("{ready} of {} ready", count(*api_servers, "API server")));
    }
    if *unknown > 0 {
        parts.push(format!("{unknown} unknown"));
    }
    if let Some(nodes) = condition.nodes {
        let cause =
            if nodes.lacks_cni { " (no CNI is installed: see docs/pod-network.md)" } else { "" };
        parts.push(format!("{} of {} ready{cause}", nodes.ready, count(nodes.total, "node")));
    }
    if let Some(expiry) = condition.next_expiry {
        parts.push(format!("certificates valid until {:.10}", rfc3339(expiry)));
    }
    parts.join(", ")
}

fn releases(versions: &BTreeSet<String>) -> String {
    Vec::from_iter(versions.iter().map(|version| format!("v{version}"))).join(" and ")
}

/// Returns the form that `docs/reference/formats.md` describes.
pub fn to_json(condition: &ControlPlaneCondition) -> Json {
    json!({
        "name": condition.name,
        "versions": condition.versions,
        "emulating": condition.emulating,
        "api_servers": condition.api_servers,
        "ready": condition.ready,
        "unknown": condition.unknown,
        "node_counts": condition.nodes,
        "outage": condition.outage,
        "next_expiry": condition.next_expiry.map(rfc3339),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_has_the_version_the_ready_api_servers_and_the_next_expiry() {
        let healthy = ControlPlaneCondition {
            name: "module.a".to_owned(),
            versions: ["1.34.3".to_owned()].into(),
            emulating: [].into(),
            api_servers: 2,
            ready: 2,
            unknown: 0,
            next_expiry: Some(1_767_225_600),
            nodes: None,
            outage: None,
        };
        let line = "v1.34.3, 2 of 2 API servers ready, certificates valid until 2026-01-01";
        assert_eq!(lines(std::slice::from_ref(&healthy)), [line]);
        let soaking =
            ControlPlaneCondition { emulating: ["1.35.0".to_owned()].into(), ..healthy.clone() };
        assert_eq!(describe(&soaking), format!("v1.35.0 emulating {line}"));
        let unreachable = ControlPlaneCondition {
            name: "module.b".to_owned(),
            versions: [].into(),
            emulating: [].into(),
            api_servers: 1,
            ready: 0,
            unknown: 1,
            next_expiry: None,
            nodes: None,
            outage: None,
        };
        let other = "module.b: 0 of 1 API server ready, 1 unknown";
        assert_eq!(lines(&[healthy, unreachable]), [&format!("module.a: {line}"), other]);
    }
}
