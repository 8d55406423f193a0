//! Finds out which hosts could not start the restored member, or a member that joins it.

use std::collections::BTreeMap;

use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::Plan;
use quorate_engine::quorum::MemberChangeKind;
use quorate_engine::scope::Target;
use quorate_engine::value::Text;
use quorate_engine::world::{Look, Op, join_all};
use quorate_providers::etcd::topology::exchange::in_one_round_trip;
use quorate_providers::etcd::topology::startup::{self, Obstacle, Prevents, Repairs};

use super::{ClusterToRestore, KnownMember};

/// How likely a member is to start. Earlier variants are better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Prospect {
    NoObstacle,
    NeedsRegistry,
    CannotStart,
}

/// The obstacles that the restore would not repair, by the name of the member.
pub(super) struct StartObstacles(BTreeMap<Text, Vec<Obstacle>>);

impl StartObstacles {
    /// Queries the hosts of the planned members. Each comes with the operations that the restore
    /// would run on its host.
    pub async fn find(
        look: &dyn Look,
        cluster: &ClusterToRestore,
        candidates: Vec<(&KnownMember, Vec<&Op>)>,
    ) -> StartObstacles {
        let mut queries = Vec::new();
        for (member, ops) in candidates {
            let previous = cluster.members.iter().find(|previous| previous.host == member.host);
            let before = &previous.unwrap_or(member).object;
            let repairs = Repairs { before, after: &member.object, ops };
            let mut needs = startup::needs(&member.object);
            needs.retain(|need| need.prevents != Prevents::Boot);
            needs.retain(|need| !repairs.cover(&need.requirement));
            queries.push(async move {
                let query =
                    in_one_round_trip(look, &member.host, |ask| startup::obstacles(&needs, ask));
                (member.name.clone(), query.await.unwrap_or_default())
            });
        }
        StartObstacles(join_all(queries).await.into_iter().collect())
    }

    fn of(&self, member: &KnownMember) -> &[Obstacle] {
        self.0.get(&member.name).map_or(&[], Vec::as_slice)
    }

    pub fn prospect(&self, member: &KnownMember) -> Prospect {
        let obstacles = self.of(member);
        if obstacles.iter().any(|obstacle| obstacle.need.prevents == Prevents::AnyStart) {
            return Prospect::CannotStart;
        }
        if obstacles.is_empty() { Prospect::NoObstacle } else { Prospect::NeedsRegistry }
    }

    /// Fails if even the `chosen` member, which has the best prospect, could not start.
    pub fn check(&self, chosen: &KnownMember) -> Result<(), Diagnostic> {
        if self.prospect(chosen) != Prospect::CannotStart {
            return Ok(());
        }
        let mut error = startup::describe(&chosen.name, &chosen.host, self.of(chosen));
        error.detail.push_str("\nNo other member can be restored instead. No member was changed.");
        Err(error)
    }
}

/// Returns the joining members of a plan whose hosts can start them, if the host of another cannot.
/// Otherwise the order of the joins does not matter, and there are none.
pub(super) async fn joins_to_go_first(
    look: &dyn Look,
    cluster: &ClusterToRestore,
    plan: &Plan,
) -> Vec<Target> {
    let mut joining = Vec::new();
    for object in &plan.objects {
        let mut changes = object.change.member_changes().iter();
        if changes.any(|change| change.kind == MemberChangeKind::Join)
            && let Some(after) = object.change.after()
        {
            joining.extend(KnownMember::of(&object.addr, after));
        }
    }
    let mut candidates = Vec::new();
    for member in &joining {
        let steps = plan.objects.iter().flat_map(|object| object.change.steps());
        let on_host = steps.filter(|step| step.host.as_ref() == Some(&member.host));
        candidates.push((member, on_host.map(|step| &step.op).collect()));
    }
    let obstacles = StartObstacles::find(look, cluster, candidates).await;
    let can_start = |member: &&KnownMember| obstacles.prospect(member) != Prospect::CannotStart;
    if joining.iter().all(|member| can_start(&member)) {
        return Vec::new();
    }
    joining.iter().filter(can_start).map(|member| member.addr.clone().into()).collect()
}
