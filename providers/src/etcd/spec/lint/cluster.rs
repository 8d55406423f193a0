//! Checks member names, addresses and count.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crate::etcd::spec::network::is_dns_name;
use crate::lint::Finding;
use crate::rules::is_subdomain;

/// Checks the names of all members of a cluster.
///
/// kubeadm uses the member name as a node name, so it must be a lowercase RFC 1123 subdomain.
/// `default` is rejected because etcd gives that name to every unnamed member.
pub fn member_names(names: &[&str]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut seen = BTreeSet::new();
    for name in names {
        if !is_subdomain(name) {
            let detail = format!("`{name}` is not a lowercase RFC 1123 subdomain.");
            let help = "Use lowercase letters, digits, `-` and `.`, as in a hostname.";
            findings.push(Finding::error("Invalid member name", detail).help(help));
        } else if *name == "default" {
            let detail = "`default` is the name that etcd gives to unnamed members.".to_owned();
            findings.push(Finding::error("Invalid member name", detail));
        }
        if !seen.insert(*name) {
            let detail = format!("More than one member is named `{name}`.");
            findings.push(Finding::error("Duplicate member name", detail));
        }
    }
    findings
}

/// Checks the addresses or DNS names of all members of a cluster, given as (name, address).
pub fn addresses(members: &[(&str, &str)]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut owners: BTreeMap<String, &str> = BTreeMap::new();
    for (name, text) in members {
        let ip = text.parse::<IpAddr>().ok();
        let address = ip.map_or_else(|| (*text).to_owned(), |ip| ip.to_string());
        if ip.is_none() && !is_dns_name(text) {
            let detail = format!("{name} is at `{text}`, which is not an IP address or DNS name.");
            findings.push(Finding::error("Invalid member address", detail));
        }
        let is_unusable = |ip: IpAddr| ip.is_loopback() || ip.is_unspecified() || ip.is_multicast();
        if ip.map_or(*text == "localhost", is_unusable) {
            let detail = format!("Other members cannot reach {name} at {address}.");
            findings.push(Finding::error("Unusable member address", detail));
        }
        if let Some(other) = owners.insert(address.clone(), name) {
            let detail = format!("{other} and {name} are both at {address}.");
            findings.push(Finding::error("Duplicate member address", detail));
        }
    }
    findings
}

/// Checks the number of voting members.
pub fn member_count(members: usize) -> Vec<Finding> {
    let mut findings = Vec::new();
    if members == 0 {
        findings.push(Finding::error(
            "etcd cluster has no members",
            "At least one is required.".to_owned(),
        ));
    } else if members.is_multiple_of(2) {
        let fewer = members - 1;
        let tolerance = fewer / 2;
        let detail = format!(
            "A cluster of {members} members has a failure tolerance of {tolerance}, the same \
                     as a cluster of {fewer}."
        );
        let help = "Use an odd number: 3 members tolerate 1 failure, and 5 tolerate 2.";
        findings.push(Finding::warning("Even number of members", detail).help(help));
    }
    if members > 7 {
        let detail = format!("Every write must wait for a majority of the {members} members.");
        let finding = Finding::warning("More than seven members", detail);
        findings.push(finding.help("Use 3, 5 or 7 members."));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn details(findings: Vec<Finding>) -> Vec<String> {
        findings.into_iter().map(|finding| finding.detail).collect()
    }

    #[test]
    fn rejects_invalid_and_duplicate_names() {
        assert_eq!(member_names(&["infra0", "etcd-1.example.org", "3"]), []);
        for bad in ["", "Infra_0", "infra 0", "-a", "a-", "a..b", "default", "ä"] {
            assert_eq!(member_names(&[bad]).len(), 1, "{bad}");
        }
        assert_eq!(
            details(member_names(&["infra0", "infra0"])),
            ["More than one member is named `infra0`."]
        );
    }

    #[test]
    fn rejects_invalid_and_duplicate_addresses() {
        assert_eq!(addresses(&[("a", "10.0.0.6"), ("b", "fd00::6"), ("c", "etcd-c")]), []);
        assert_eq!(
            details(addresses(&[("a", "10.0.0.6"), ("b", "10.0.0.6"), ("c", "10.0.0")])),
            [
                "a and b are both at 10.0.0.6.",
                "c is at `10.0.0`, which is not an IP address or DNS name."
            ]
        );
        for useless in ["127.0.0.1", "::1", "0.0.0.0", "::"] {
            assert_eq!(addresses(&[("a", useless)]).len(), 1, "{useless}");
        }
        // The same address in two spellings.
        assert_eq!(addresses(&[("a", "fd00::6"), ("b", "fd00:0::6")]).len(), 1);
    }

    #[test]
    fn warns_about_even_and_large_member_counts() {
        for (members, findings) in
            [(0, 1), (1, 0), (2, 1), (3, 0), (4, 1), (5, 0), (7, 0), (8, 2), (9, 1)]
        {
            assert_eq!(member_count(members).len(), findings, "{members}");
        }
        assert_eq!(
            member_count(4)[0].detail,
            "A cluster of 4 members has a failure tolerance of 1, the same as a cluster of 3."
        );
    }
}
