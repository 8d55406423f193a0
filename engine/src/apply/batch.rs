//! Runs steps on a host in one round trip, and reports the step and the upload in progress.
//!
//! A round trip for each step would give up staging all files before the first is placed.

use std::time::Duration;

use super::Progress;
use crate::world::activity::Activity;
use crate::world::{Act, Content, Host, Op, Position, Step, StepResults, Tracker};

/// The interval between reports. A faster batch is reported as a whole.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the steps as one batch, which ends at the first step that fails. Reports the start of each
/// step and the progress of uploads. Reporting has no effect on the steps.
///
/// With a round trip for each step, the host could not stage all files before it places the first.
pub(super) async fn run(
    world: &dyn Act,
    host: &Host,
    steps: &[Step],
    mut report: impl FnMut(Progress<'_>),
) -> StepResults {
    let mut unreported = steps.iter().enumerate().peekable();
    // Several steps can pass between two reports. Each is still reported once, in order.
    let mut report_up_to = |position: Position| {
        while let Some((_, step)) = unreported.next_if(|(index, _)| *index <= position.done) {
            report(Progress::Started(step));
        }
        if let Some(upload) = awaited_upload(steps, position) {
            report(Progress::Working(upload));
        }
    };
    report_up_to(Position::default());
    let tracker = Tracker::default();
    let ops = steps.iter().map(|step| step.op.clone()).collect();
    let mut acting = world.act_tracked(host, ops, tracker.clone());
    let mut last_reported = Position::default();
    loop {
        if let Ok(results) = tokio::time::timeout(REPORT_INTERVAL, &mut acting).await {
            report_up_to(Position { done: results.replies.len(), upload: None });
            return results;
        }
        let position = tracker.borrow().clone();
        if position != last_reported {
            last_reported = position.clone();
            report_up_to(position);
        }
    }
}

/// Returns the upload that the current step waits for. A host receives all files of a batch before
/// it places or validates the first. Until then, the bytes sent only fill buffers.
fn awaited_upload(steps: &[Step], Position { done, upload }: Position) -> Option<Activity> {
    let (sending, bytes_sent) = upload?;
    let current_step = steps.get(done)?;
    let is_receiving = matches!(current_step.op, Op::WriteFile { .. } | Op::Validate { .. });
    if !is_receiving {
        return None;
    }
    for step in &steps[done..] {
        if let Op::WriteFile { path, content: Content::File(file), .. } = &step.op
            && *file == sending
        {
            return Some(Activity::transfer(
                format!("uploading {path}"),
                bytes_sent,
                Some(file.size),
            ));
        }
    }
    None
}
