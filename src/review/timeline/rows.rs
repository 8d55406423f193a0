//! Turns a timeline into the rows of a table.

use quorate_engine::provider::machines::Drain;

use super::{Timeline, TimelineStep};
use crate::wording::text::some_of;

/// The number of equal steps in a row that each get a line.
const MAX_REPEATED_STEPS: usize = 3;
/// What a terminal of 100 columns leaves beside the labels of a summary.
const WIDTH: usize = 88;
const GAP: usize = 3;

impl Timeline {
    /// Returns each step with its number, and what is up meanwhile. Hundreds of workers that do the
    /// same take two rows.
    pub fn table(&self) -> Vec<[String; 2]> {
        let mut rows = Vec::new();
        let mut number = 1;
        for alike in self.steps.chunk_by(is_repeated_on_another_node) {
            match alike {
                [first, rest @ ..] if alike.len() > MAX_REPEATED_STEPS => {
                    let names = some_of(rest.iter().filter_map(|step| step.machine.as_ref()));
                    let how = pace(rest);
                    let numbers = format!("{}-{}", number + 1, number + rest.len());
                    let others = format!("{numbers}. {names} do the same, {how}");
                    let least_margin = rest.iter().filter_map(|step| step.app.as_ref()).min();
                    rows.extend([row(first, number), [others, first.survival(least_margin)]]);
                }
                _ => {
                    rows.extend(alike.iter().zip(number..).map(|(step, number)| row(step, number)))
                }
            }
            number += alike.len();
        }
        rows
    }

    /// Returns the same as [`Timeline::table`], as aligned lines. A row that is too wide takes two.
    pub fn lines(&self) -> Vec<String> {
        let rows = self.table();
        let width = |text: &str| text.chars().count();
        let fits = |[step, survival]: &&[String; 2]| {
            !survival.is_empty() && width(step) + GAP + width(survival) <= WIDTH
        };
        let widest = |cell: usize| rows.iter().filter(fits).map(|row| width(&row[cell])).max();
        let column = widest(0).unwrap_or(0).min(WIDTH - GAP - widest(1).unwrap_or(0));
        let mut lines = Vec::new();
        for row @ [step, survival] in &rows {
            if survival.is_empty() {
                lines.push(step.clone());
            } else if fits(&row) {
                lines.push(format!("{step:column$}{:GAP$}{survival}", ""));
            } else {
                lines.extend([step.clone(), format!("   {survival}")]);
            }
        }
        lines
    }
}

/// `up to 75 at a time, in 4 rounds`
fn pace(steps: &[TimelineStep]) -> String {
    let rounds: Vec<usize> = steps.chunk_by(|_, next| next.may_overlap).map(<[_]>::len).collect();
    match (rounds.iter().max(), rounds.len()) {
        (None | Some(1), _) => "one at a time".to_owned(),
        (Some(_), 1) => "in parallel".to_owned(),
        (Some(widest), rounds) => format!("up to {widest} at a time, in {rounds} rounds"),
    }
}

fn row(step: &TimelineStep, number: usize) -> [String; 2] {
    let overlap =
        if step.may_overlap { format!(" (may overlap {})", number - 1) } else { String::new() };
    [format!("{number}. {}{overlap}", step.description), step.survival(step.app.as_ref())]
}

fn is_repeated_on_another_node(step: &TimelineStep, next: &TimelineStep) -> bool {
    let Some((first, second)) = step.node.as_ref().zip(next.node.as_ref()) else { return false };
    if first.name == second.name || first.action != second.action {
        return false;
    }
    if step.survival(None) != next.survival(None) {
        return false;
    }
    // The pods and their apps differ on almost every node.
    match (&first.drain, &second.drain) {
        (Drain::Planned { .. }, Drain::Planned { .. }) => true,
        (first, second) => first == second,
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::provider::machines::{AppMargin, Disruption, MachineAction};

    use super::*;

    #[test]
    fn workers_of_all_rounds_share_a_row_with_their_least_margin() {
        let step = |number: usize| {
            let node = Disruption::new(format!("w{number}"), MachineAction::Reboot);
            let up = if number == 6 { 1 } else { 3 };
            TimelineStep {
                machine: Some(node.name.clone()),
                description: node.description(),
                may_overlap: number > 1 && number % 3 != 1,
                node: Some(node),
                app: Some(AppMargin { up, total: 4, app: format!("app{number}") }),
                ..TimelineStep::default()
            }
        };
        let timeline = Timeline { steps: (0..8).map(step).collect() };
        let others = "2-8. w1, w2, w3, w4, w5, w6, w7 do the same, up to 3 at a time, in 3 rounds";
        let expected =
            [["1. w0 reboots", "3 of 4 pods of app0 up"], [others, "1 of 4 pods of app6 up"]];
        assert_eq!(timeline.table(), expected);
        assert!(timeline.has_batches());
    }
}
