//! Checks that the members and the node of a turn could start again.

use quorate_engine::diag::Diagnostic;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, Step, WantContent, WorldError, join_all};
use quorate_providers::etcd::runner::test_pod;
use quorate_providers::etcd::spec::member;
use quorate_providers::etcd::topology::exchange::{ask_one, in_one_round_trip};
use quorate_providers::etcd::topology::startup::{self, Obstacle, Prevents};
use quorate_providers::kube_formats::pod::ParsedPod;
use quorate_providers::kubeadm;
use quorate_transport::error;

use super::Request;
use super::planner::stop_of;
use super::turn::RestartTurn;

/// A member that a turn would stop, and that could not start again.
struct Unstartable {
    name: String,
    obstacles: Vec<Obstacle>,
}

/// Refuses turns that would stop a member that could not start again. Returns the test pods that
/// must run before the first of them.
pub(super) async fn check(
    look: &dyn Look,
    turns: &[RestartTurn],
    request: &Request,
) -> Result<Vec<Step>, Diagnostic> {
    let pending = turns.iter().filter(|turn| !turn.is_done());
    let checks: Vec<_> = pending.map(|turn| check_turn(look, turn, request)).collect();
    let mut test_pods = Vec::new();
    for steps in join_all(checks).await {
        test_pods.extend(steps?);
    }
    test_pods.dedup();
    Ok(test_pods)
}

async fn check_turn(
    look: &dyn Look,
    turn: &RestartTurn,
    request: &Request,
) -> Result<Vec<Step>, Diagnostic> {
    let found = find_unstartable(look, turn, request).await.map_err(|error| error.diagnostic())?;
    let mut refusal =
        found.map(|found| startup::refusal(&found.name, &turn.host, &found.obstacles));
    if refusal.is_none() && turn.disruption.is_some() {
        let found = kubeadm::observe::startup::check(look, &turn.host, stop_of(request)).await;
        refusal = found.map_err(|error| error.diagnostic())?;
        if let Some(refusal) = &mut refusal {
            refusal.detail += "\nNothing was changed.";
        }
    }
    if let Some(mut refusal) = refusal {
        let help = refusal.help.get_or_insert_default();
        *help += format!("\nTo leave out {}, name the others.", turn.name);
        return Err(refusal);
    }
    let mut steps = Vec::new();
    for member in &turn.objects {
        steps.extend(test_pod_of(look, &turn.host, member).await);
    }
    Ok(steps)
}

/// Repeats the check just before a turn stops its members. The command of `-before` may have
/// upgraded the kubelet, and hours may have passed since the plan.
pub(super) async fn check_again(
    look: &dyn Look,
    turn: &RestartTurn,
    request: &Request,
) -> Result<(), WorldError> {
    let Some(found) = find_unstartable(look, turn, request).await? else { return Ok(()) };
    let described = startup::describe(&found.name, &turn.host, &found.obstacles);
    Err(error::world(startup::SUMMARY, described.detail, ""))
}

async fn find_unstartable(
    look: &dyn Look,
    turn: &RestartTurn,
    request: &Request,
) -> Result<Option<Unstartable>, WorldError> {
    for object in &turn.objects {
        let mut needs = startup::needs(object);
        needs.retain(|need| match need.prevents {
            Prevents::AnyStart => true,
            Prevents::Boot => request.reboot.is_some(),
            Prevents::StartWithoutRegistry => false,
        });
        let query = in_one_round_trip(look, &turn.host, |ask| startup::obstacles(&needs, ask));
        let obstacles = query.await?;
        if !obstacles.is_empty() {
            let name = member::name(object).unwrap_or_else(|_| turn.name.to_string());
            return Ok(Some(Unstartable { name, obstacles }));
        }
    }
    Ok(None)
}

/// Returns the test pod for a static pod. Its image is that of the manifest, which
/// `kubeadm upgrade` may have changed since the last apply.
async fn test_pod_of(look: &dyn Look, host: &Host, member: &Value) -> Option<Step> {
    let recorded = test_pod::step(member)?;
    match image_in_manifest(look, host, member).await {
        Some(image) => test_pod::with_image(member, image),
        None => Some(recorded),
    }
}

async fn image_in_manifest(look: &dyn Look, host: &Host, member: &Value) -> Option<String> {
    let path = startup::first_startup_file(member)?;
    let reply = ask_one(look, host, Query::File { path, content: WantContent::Always }).await;
    let Ok(Reply::File(file)) = reply else { return None };
    let pod = ParsedPod::parse(str::from_utf8(&file.content?).ok()?).ok()?;
    pod.image().map(str::to_owned)
}
