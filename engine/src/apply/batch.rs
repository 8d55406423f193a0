//! Runs steps on a host in one round trip, and reports the step and the upload in progress.

use std::time::Duration;

use super::Progress;
use crate::activity::Activity;
use crate::world::{Act, Content, Host, Op, Position, Step, StepResults, Tracker};

/// The interval between reports. A faster batch is reported as a whole.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the steps, and reports the start of each.
pub(super) async fn run(
    world: &dyn Act,
    host: &Host,
    steps: &[Step],
    mut report: impl FnMut(Progress<'_>),
) -> StepResults {
    let (tracker, mut unreported) = (Tracker::default(), steps.iter().enumerate().peekable());
    let mut reach = |position: Position| {
        while let Some((_, step)) = unreported.next_if(|(index, _)| *index <= position.done) {
            report(Progress::Started(step));
        }
        upload(steps, position).map(Progress::Working).into_iter().for_each(&mut report);
    };
    reach(Position::default());
    let ops = steps.iter().map(|step| step.op.clone()).collect();
    let mut acting = world.act_tracked(host, ops, tracker.clone());
    let mut last = Position::default();
    loop {
        if let Ok(results) = tokio::time::timeout(REPORT_INTERVAL, &mut acting).await {
            reach(Position { done: results.replies.len(), upload: None });
            return results;
        }
        let now = tracker.borrow().clone();
        if std::mem::replace(&mut last, now.clone()) != now {
            reach(now);
        }
    }
}

/// Returns the upload that the current step waits for. A host receives all files of a batch before
/// it places or validates the first. Until then, the bytes sent only fill buffers.
fn upload(steps: &[Step], Position { done, upload }: Position) -> Option<Activity> {
    let (sending, sent) = upload?;
    let rest = steps.get(done..)?;
    let is_receiving = matches!(rest.first()?.op, Op::WriteFile { .. } | Op::Validate { .. });
    rest.iter().filter(|_| is_receiving).find_map(|step| match &step.op {
        Op::WriteFile { path, content: Content::File(file), .. } if *file == sending => {
            Some(Activity::transfer(format!("uploading {path}"), sent, Some(file.size)))
        }
        _ => None,
    })
}
