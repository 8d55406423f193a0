//! The command `quorate show`.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args as ClapArgs;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::plan::saved::{self, PlanFileError, Viewable};
use quorate_engine::state::{FileStore, State};

use super::state::{objects, outputs};
use crate::process::context::{Context, Stop};
use crate::process::exit::Exit;
use crate::registry::registry;
use crate::review::Summary;
use crate::run::plan_file;
use crate::run::session::peek;
use crate::view::plan::render;
use crate::view::state::{write_object, write_outputs};
use crate::view::summary::write_last_line;
use crate::view::{html, json, markdown, notice};

/// Arguments of `show`.
#[derive(Clone, Debug, ClapArgs)]
pub struct ShowArgs {
    /// A saved plan or state file to show instead of the current state.
    #[arg(value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    /// Show every attribute and step of a saved plan, also of built-in modules.
    #[arg(long, requires = "files", conflicts_with_all = ["json", "markdown", "html"])]
    pub verbose: bool,
    /// Print one or more saved plans as Markdown for a pull request comment.
    #[arg(long, requires = "files", conflicts_with_all = ["json", "html"])]
    pub markdown: bool,
    /// Print a saved plan as a self-contained HTML page.
    #[arg(long, requires = "files", conflicts_with = "json")]
    pub html: bool,
}

/// Shows the state or a saved plan.
pub fn run(context: &mut Context, args: &ShowArgs) -> Result<Exit, Stop> {
    if args.markdown {
        return print_comment(context, &args.files);
    }
    let state = match args.files.as_slice() {
        [] => peek(context)?,
        [_, _, ..] => return Err(too_many_files().into()),
        [path] => match read_file(path)? {
            File::State(_) if args.html => return Err(no_plan(path).into()),
            File::State(state) => *state,
            File::Plan(plan) => return print_plan(context, &plan, args),
        },
    };
    let objects = objects(&state);
    let outputs = outputs(&state);
    if args.json {
        context.ui.line(json::state::document(&objects, &outputs))?;
        return Ok(Exit::Success);
    }
    let mut page = context.ui.page();
    if objects.is_empty() && outputs.is_empty() {
        page.line("The state is empty. Nothing has been applied yet.")?;
    }
    for (index, object) in objects.iter().enumerate() {
        if index > 0 {
            page.gap()?;
        }
        write_object(&mut page, &object.addr, object.status, &object.value)?;
    }
    if !outputs.is_empty() {
        write_outputs(&mut page, outputs.iter().map(|(name, value)| (&**name, value)))?;
    }
    Ok(Exit::Success)
}

/// The kinds of file that `show` can read.
enum File {
    State(Box<State>),
    Plan(Box<Viewable>),
}

fn read_file(path: &Path) -> Result<File, Diagnostic> {
    let bytes = fs::read(path).map_err(|error| {
        let detail = format!("Reading {} failed: {error}.", path.display());
        Diagnostic::error("Cannot read file", detail)
    })?;
    match saved::read_viewable(&bytes) {
        Ok(plan) => Ok(File::Plan(Box::new(plan))),
        Err(PlanFileError::NotAPlan) => match FileStore::new(path).peek() {
            Ok(state) => Ok(File::State(Box::new(state))),
            Err(error) => {
                let path = path.display();
                let detail = format!("{path} is neither a saved plan nor a state file: {error}.");
                Err(Diagnostic::error("Unknown file format", detail))
            }
        },
        Err(reason) => Err(plan_file::unusable(path, &reason)),
    }
}

fn no_plan(path: &Path) -> Diagnostic {
    let detail = format!(
        "{} is a state file. Only a saved plan can be shown as HTML or Markdown.",
        path.display()
    );
    let help = help!("Save a plan with \"{}\".", Quorate::Plan.with("-out=FILE"));
    Diagnostic::error("Not a saved plan", detail).help(help)
}

fn too_many_files() -> Diagnostic {
    Diagnostic::error("Too many files", "Only Markdown can show several plans together.")
        .help("Name one file, or add -markdown.")
}

fn print_comment(context: &mut Context, paths: &[PathBuf]) -> Result<Exit, Stop> {
    let mut plans = Vec::new();
    for path in paths {
        match read_file(path)? {
            File::State(_) => return Err(no_plan(path).into()),
            File::Plan(saved) => plans.push(*saved),
        }
    }
    let sources = plans.iter().map(|saved| markdown::Source {
        plan: &saved.plan,
        origin: plan_file::origin(saved),
        notices: notice::saved(&saved.review),
    });
    let comment = markdown::render(&sources.collect::<Vec<_>>(), markdown::COMMENT_LIMIT);
    context.ui.out.write_all(comment.as_bytes())?;
    Ok(Exit::Success)
}

fn print_plan(context: &mut Context, saved: &Viewable, args: &ShowArgs) -> Result<Exit, Stop> {
    let Viewable { plan, variables, .. } = saved;
    let origin = plan_file::origin(saved);
    let notices = notice::saved(&saved.review);
    let summary = Summary::of(plan, notices.iter().map(|notice| &*notice.title));
    if args.html {
        html::render(plan, &origin, &notices, &mut context.ui.out)?;
    } else if args.json {
        let mut document = json::plan::document(plan, variables, &origin.time, &registry());
        document["summary"] = serde_json::json!(summary);
        context.ui.line(document)?;
    } else {
        render(plan, context.ui.view, &mut context.ui.out)?;
        let mut page = context.ui.page();
        for notice in notices {
            page.gap()?;
            page.prose(&format!("Warning: {}", notice.sentence()))?;
        }
        context.ui.summarize(&summary.fields(&context.ui.invocation))?;
        write_last_line(&mut context.ui.last_page(), &summary)?;
    }
    Ok(Exit::Success)
}
