//! Parses a member's responses into its view of the cluster.

use quorate_engine::quorum::{ListEntry, MemberView, ViewedMember};
use quorate_engine::value::Text;
use quorate_engine::world::Reply;

use super::requests::{self, MemberList, Status};

/// Returns one member's view of the cluster. A learner returns no member list.
pub(super) fn view(status: Status, list: Option<MemberList>, is_healthy: bool) -> MemberView {
    let members = list.map_or_else(Vec::new, |list| list.members);
    let listed = members.into_iter().map(|member| ViewedMember {
        peer_url: member.peer_url().into(),
        client_url: member.client_url().into(),
        id: member.id,
        name: member.name.into(),
        is_voter: !member.is_learner,
    });
    MemberView {
        is_healthy,
        downgrade: status.downgrade().map(Text::from),
        cluster_id: status.header.cluster_id,
        member_id: status.header.member_id,
        version: status.version.into(),
        cluster_version: "".into(),
        leader: status.leader,
        members: listed.collect(),
        revision: status.header.revision,
        db_size: status.db_size,
    }
}

impl<'a> From<&'a requests::ListedMember> for ListEntry<'a> {
    fn from(member: &'a requests::ListedMember) -> Self {
        ListEntry { id: &member.id, name: &member.name, peer_url: member.peer_url() }
    }
}

/// Returns the cluster version, such as `3.5`, from the `etcd_cluster_version` series with value 1.
/// It is the lowest member version when all were last connected. An older etcd cannot join.
pub(crate) fn cluster_version(metrics: Option<&Reply>) -> Option<Text> {
    let Some(Reply::Http { status: 200, body }) = metrics else { return None };
    let text = String::from_utf8_lossy(body);
    let mut lines = text.lines().filter_map(|line| line.strip_suffix("\"} 1"));
    lines.find_map(|line| {
        line.strip_prefix("etcd_cluster_version{cluster_version=\"").map(Text::from)
    })
}

/// Returns the value of a metric that has no labels.
pub fn metric(metrics: Option<&Reply>, name: &str) -> Option<f64> {
    let Some(Reply::Http { status: 200, body }) = metrics else { return None };
    let text = String::from_utf8_lossy(body);
    let mut lines = text.lines().filter_map(|line| line.split_once(' '));
    let (_, value) = lines.find(|(key, _)| *key == name)?;
    value.parse().ok()
}
