//! The execution order as text: the dependency waves and each cluster's member rollout.

use std::io::{self, Write};

use quorate_engine::plan::{Plan, Waves};
use quorate_engine::quorum::Rollout;

use super::escape::{self, escape};
use crate::review::rollout::{describe_change, describe_quorum, downtime_warning, sentence};

/// Writes the waves as a list, as a text alternative to the diagram.
pub fn write_waves(waves: &Waves, plan: &Plan, out: &mut dyn Write) -> io::Result<()> {
    let last = waves.of.iter().flatten().max().copied();
    let Some(last) = last else { return Ok(()) };
    let mut lists: Vec<Vec<usize>> = vec![Vec::new(); last + 1];
    for (object, wave) in waves.of.iter().enumerate() {
        lists[wave.unwrap_or_default()].extend(wave.map(|_| object));
    }
    writeln!(out, "<details class=\"waves\"><summary>Execution order as a list</summary>\n<ol>")?;
    for list in lists {
        write!(out, "<li>")?;
        for (index, object) in list.iter().enumerate() {
            let addr = plan.objects[*object].addr.to_string();
            let comma = if index > 0 { ", " } else { "" };
            write!(out, "{comma}<a href=\"#{}\">{}</a>", escape::id(&addr), escape(&addr))?;
        }
        writeln!(out, "</li>")?;
    }
    writeln!(out, "</ol></details>")
}

/// Writes one table for each cluster whose members change.
pub fn write_rollouts(plan: &Plan, out: &mut dyn Write) -> io::Result<()> {
    let safeguards = crate::review::rollout::safeguards(&plan.safeguards);
    if plan.rollouts.is_empty() && safeguards.is_empty() {
        return Ok(());
    }
    writeln!(out, "<section><h2>Quorum</h2>")?;
    for (index, rollout) in plan.rollouts.iter().enumerate() {
        write_rollout(plan, rollout, index, out)?;
    }
    safeguards.iter().try_for_each(|sentence| writeln!(out, "<p>{}</p>", escape(sentence)))?;
    writeln!(out, "</section>")
}

fn write_rollout(
    plan: &Plan,
    rollout: &Rollout,
    index: usize,
    out: &mut dyn Write,
) -> io::Result<()> {
    let pause = downtime_warning(rollout).unwrap_or_default();
    writeln!(
        out,
        "<p class=\"manner\" id=\"quorum{index}\">{} {}</p>\n<div class=\"scroll\"><table class=\"quorum\" \
         aria-labelledby=\"quorum{index}\"><thead><tr><th scope=\"col\">Step</th><th scope=\"col\">Member</th>\
         <th scope=\"col\">Afterwards</th></tr></thead><tbody>",
        sentence(rollout),
        escape(&pause),
    )?;
    for (step, stage) in rollout.stages.iter().enumerate() {
        let id = escape::id(&plan.objects[stage.owner.object].addr.to_string());
        let action = escape(&describe_change(rollout, stage));
        let left = describe_quorum(&stage.after);
        let step = step + 1;
        writeln!(
            out,
            "<tr><td>{step}</td><th scope=\"row\"><a href=\"#{id}\">{action}</a></th><td>{left}</td></tr>"
        )?;
    }
    writeln!(out, "</tbody></table></div>")
}
