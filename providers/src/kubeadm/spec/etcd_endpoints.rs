//! Decides when an API server gets the endpoints of new etcd members.
//!
//! It normally gets them in its node's turn, after the joins and along with any new settings. That
//! turn has a backup, a health gate and a rollback. `kubeadm_external_etcd` restarts only the API
//! servers that cannot wait, and for which the old endpoints are therefore no way back.

use std::collections::BTreeSet;

/// Returns true if two values of `--etcd-servers` have the same endpoints, in any order.
pub(crate) fn are_same(first: &str, second: &str) -> bool {
    endpoints(first) == endpoints(second)
}

/// Returns true if an API server has other endpoints than the `wanted` ones, and can keep them for
/// a while. It can if every quorum of the wanted members has one that it knows.
pub(crate) fn can_wait(current: &str, wanted: &str) -> bool {
    let (current, wanted) = (endpoints(current), endpoints(wanted));
    current != wanted && 2 * current.intersection(&wanted).count() >= wanted.len()
}

fn endpoints(servers: &str) -> BTreeSet<&str> {
    servers.split(',').collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_server_waits_only_if_it_knows_a_member_of_every_quorum() {
        for (current, wanted, expected) in [
            ("a,b,c", "b,c,d", true),
            ("a,b,c", "a,b,c,d,e", true),
            ("a,b,c", "a", true),
            ("a", "a,b", true),
            ("a", "a,b,c", false),
            ("a,b,c", "c,d,e", false),
            ("a", "b", false),
            ("loopback", "a,b,c", false),
            ("a,b,c", "c,b,a", false),
        ] {
            assert_eq!(can_wait(current, wanted), expected, "{current} -> {wanted}");
        }
    }
}
