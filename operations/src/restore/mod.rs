//! Restores a cluster from a snapshot, or from the data of a surviving member.

mod cluster;
mod force_new_cluster;
mod kubernetes;
mod kubernetes_version;
mod members;
mod operator;
mod preflight;
mod preparation;
mod remaining_databases;
mod restored_data;
mod sequence;
mod settings;
mod start_obstacles;
mod steps;
mod survivors;
mod switch;
mod users;

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use quorate_engine::quorum::ClusterId;
use quorate_providers::etcd::KnownMember;
use quorate_providers::etcd::spec::version::EtcdRelease;

use members::observe_members;

pub use cluster::ClusterToRestore;
pub use members::{SurveyedMember, SurveyedMembers};
pub use operator::{Operator, Origin, Preview, Proposal};
pub use sequence::{Request, Restoring, Survey};
pub use steps::OPERATION;

/// Returns true if a release supports `--bump-revision`, which keeps clients from seeing reused
/// revisions. (etcd: CHANGELOG-3.4.md, 3.4.27; CHANGELOG-3.5.md, 3.5.10)
pub(super) fn can_bump_revision(release: EtcdRelease) -> bool {
    match release.minor {
        ..4 => false,
        4 => release.patch >= 27,
        5 => release.patch >= 10,
        _ => true,
    }
}

/// Computes the ID of a cluster bootstrapped with this token and these peer URLs. (etcd:
/// `membership.NewClusterFromURLsMap`)
pub fn cluster_id<'u>(token: &str, peer_urls: impl IntoIterator<Item = &'u str>) -> ClusterId {
    let member_id = |url: &str| truncated_sha1(format!("{url}{token}").as_bytes());
    let sorted_member_ids: BTreeSet<[u8; 8]> = peer_urls.into_iter().map(member_id).collect();
    let concatenated: Vec<u8> = sorted_member_ids.into_iter().flatten().collect();
    format!("{:x}", u64::from_be_bytes(truncated_sha1(&concatenated))).into()
}

fn truncated_sha1(bytes: &[u8]) -> [u8; 8] {
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, bytes);
    hash.as_ref().first_chunk().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected ID is the one etcd reports when started without any flags.
    #[test]
    fn cluster_id_matches_etcd() {
        assert_eq!(&*cluster_id("etcd-cluster", ["http://localhost:2380"]), "cdf818194e3a8c32");
    }
}
