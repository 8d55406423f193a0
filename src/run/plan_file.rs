//! Saved plan files. They are written atomically with mode 0600, and rejected if damaged or stale.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use quorate_engine::advice::{Argument, Quorate, Scope, help};
use quorate_engine::config::{FileSnapshot, has_configuration};
use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::evaluation::Inputs;
use quorate_engine::observed::Observed;
use quorate_engine::plan::saved::{
    self, Contents, PlanFileError, Saved, SavedInputs, StateChange, Viewable,
};
use quorate_engine::plan::{OfflinePlan, Planning, make};
use quorate_engine::provider::Env as _;
use quorate_engine::scope::Goal;
use quorate_engine::state::{LockedState, QuorateVersion, State};
use serde_json::json;

use crate::args::{PlanOptionArgs, VariableArgs, WorkArgs};
use crate::files::atomic_file;
use crate::keys::identity::LocalIdentity;
use crate::process::context::{Context, Stop};
use crate::process::environment::Environment;
use crate::run::session::{PlanResult, Session, checkout};
use crate::view::notice::{Notice, Origin};
use crate::view::progress::Command;
use crate::wording::text::{rfc3339, some_of};

/// Refuses to overwrite anything but a saved plan, so that a typo cannot destroy a state file.
pub fn refuse_overwrite(path: &Path) -> Result<(), Diagnostic> {
    // Never replace a device or a pipe, and do not read one.
    let is_special = fs::metadata(path).is_ok_and(|found| !found.is_file());
    let is_foreign = is_special
        || match fs::read(path) {
            Ok(bytes) => {
                !bytes.is_empty() && matches!(saved::read(&bytes), Err(PlanFileError::NotAPlan))
            }
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        };
    if !is_foreign {
        return Ok(());
    }
    let detail = format!("{} already exists and is not a saved plan.", path.display());
    let help = "Pass a different file name to -out, or delete the file.";
    Err(Diagnostic::error("Cannot save the plan", detail).help(help))
}

/// Writes a plan atomically, with mode 0600.
pub fn save(
    session: &Session,
    path: &Path,
    made: &PlanResult,
    state: &State,
    notices: &[Notice],
) -> Result<(), Stop> {
    // A plan that cannot be scheduled is not saved.
    session.schedule(&made.planning, state)?;
    let contents = Contents {
        inputs: &session.inputs,
        files: &session.disk.snapshot(),
        state,
        observed: &made.observed,
        plan: &made.planning.plan,
        review: review(notices),
    };
    let seal = |secret: &[u8]| session.identity.seal(secret);
    write(path, &saved::write(&contents, &seal)?)
}

/// Writes an offline plan, which only `show` accepts.
pub fn save_offline(
    path: &Path,
    plan: &OfflinePlan,
    inputs: &Inputs,
    notices: &[Notice],
) -> Result<(), Stop> {
    write(path, &saved::write_offline(plan, inputs, review(notices))?)
}

/// Returns what the views need besides the plan.
fn review(notices: &[Notice]) -> serde_json::Value {
    json!({ "directory": directory(), "notices": notices })
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), Stop> {
    atomic_file::write(path, bytes, 0o600).map_err(|error| {
        let detail = format!("Writing the plan to {} failed: {error}.", path.display());
        Diagnostic::external("Cannot save the plan", detail).into()
    })
}

/// Returns the working directory relative to its repository root, or else its base name.
pub fn directory() -> String {
    let current = std::env::current_dir().unwrap_or_default();
    let root = current.ancestors().skip(1).find(|dir| dir.join(".git").exists());
    let shown = root.and_then(|root| current.strip_prefix(root).ok());
    let name = || current.file_name().map(Path::new);
    shown.or_else(name).unwrap_or(&current).display().to_string()
}

/// Returns where and when a saved plan was created.
pub fn origin(saved: &Viewable) -> Origin {
    let dir = saved.review["directory"].as_str().unwrap_or_default().to_owned();
    let (_, serial) = saved.plan.base;
    Origin { directory: dir, serial, time: rfc3339(saved.now) }
}

/// Rejects options that cannot be combined with a saved plan.
pub fn refuse_flags(work: &WorkArgs, command: Command) -> Result<(), Diagnostic> {
    let (summary, detail, help) = match command {
        Command::Destroy => (
            "Plan file not expected",
            "\"quorate destroy\" creates its own plan and does not accept a saved one.",
            help!(
                "Save the plan with \"{}\" and run \"{}\".",
                Quorate::Plan.with_all(["-destroy", "-out=FILE"]),
                Quorate::Apply.with(Argument::SavedPlan("FILE".into()))
            ),
        ),
        Command::Apply if work.options != PlanOptionArgs::default() => (
            "Planning options with a saved plan",
            "The options -target, -exclude, -replace and -renew-only only affect \
             planning. A saved plan cannot be modified.",
            help!("Remove the options, or create a new plan with them."),
        ),
        Command::Apply | Command::Restore => return Ok(()),
    };
    Err(Diagnostic::error(summary, detail).help(help))
}

/// Returns a saved plan and the SHA-256 of its file.
fn read(path: &Path) -> Result<(Saved, String), Diagnostic> {
    let bytes = fs::read(path).map_err(|error| {
        let detail = format!("Reading the plan {} failed: {error}.", path.display());
        Diagnostic::error("Cannot read the plan file", detail)
    })?;
    Ok((saved::read(&bytes).map_err(|reason| unusable(path, &reason))?, sha256_hex(&bytes)))
}

/// Returns the error for an invalid plan file.
pub fn unusable(path: &Path, reason: &PlanFileError) -> Diagnostic {
    let detail = format!("{} cannot be used as a plan: {reason}.", path.display());
    if *reason == PlanFileError::Offline {
        return Diagnostic::error("Cannot apply an offline plan", detail + " Nothing was changed.")
            .help("Create a plan without -offline, and review that one.");
    }
    Diagnostic::error("Invalid plan file", detail).help(help!(
        "Create a new plan with \"{}\".",
        Quorate::Plan.with("-out=FILE").scope(Scope::SameRun)
    ))
}

/// A saved plan, loaded so that it can be recomputed and applied.
pub struct Replay<'p> {
    path: &'p Path,
    plan: Saved,
    materials: SavedInputs,
    /// The session, with the configuration, variables, files and time of the plan.
    pub session: Session,
    /// The SHA-256 of the file.
    pub sha256: String,
}

/// Loads a saved plan and its configuration, decrypting any sensitive values.
pub fn reopen<'p>(
    context: &mut Context,
    path: &'p Path,
    args: &VariableArgs,
) -> Result<Replay<'p>, Stop> {
    let (plan, sha256) = read(path)?;
    refuse_other_version(path, &plan)?;
    crate::trust::check_seal(&context.environment, &plan.opening)?;
    let identity = LocalIdentity::opening(&context.environment, &plan.opening);
    let opened = plan.sealed.as_deref().map(|sealed| identity.unseal(sealed)).transpose();
    let opened = opened.map_err(|diagnostic| {
        let detail = format!("{} contains sensitive values. {}", path.display(), diagnostic.detail);
        Diagnostic { detail, ..*diagnostic }
    })?;
    let materials = plan
        .saved_inputs(opened.as_ref().map(|text| &***text))
        .map_err(|reason| unusable(path, &reason))?;
    if !args.given.is_empty() {
        let detail = "The -var and -var-file options cannot be used when applying a saved plan \
                      file, because a saved plan includes the variable values that were set when \
                      it was created.";
        let help = "Remove the options, or create a new plan with them.";
        let summary = "Can't set variables when applying a saved plan";
        return Err(Diagnostic::error(summary, detail).help(help).into());
    }
    context.ui.invocation.resume_with(materials.options.clone());
    let session = Session::reopen(context, &materials)?;
    Ok(Replay { path, plan, materials, session, sha256 })
}

/// Rejects a plan if the state has changed since it was created, and lists the changes.
fn refuse_stale(path: &Path, plan: &Saved, state: &State) -> Result<(), Diagnostic> {
    let what = match plan.state_change(state) {
        None => return Ok(()),
        Some(StateChange::Lineage) => "the lineage is different".to_owned(),
        Some(StateChange::Contents(names)) => {
            format!("these objects have changed: {}", some_of(&names))
        }
    };
    Err(stale(path, &what))
}

fn stale(path: &Path, what: &str) -> Diagnostic {
    let detail = format!(
        "The state no longer matches the one that {} was created from: {what}. Nothing was \
         changed.",
        path.display()
    );
    Diagnostic::error("Saved plan is stale", detail).help("Create and review a new plan.")
}

impl Replay<'_> {
    /// Returns the observations that the plan was made from.
    pub fn observed(&self) -> &Observed {
        &self.materials.observed
    }

    /// Returns the goal of the plan.
    pub fn goal(&self) -> Goal {
        self.materials.options.goal
    }

    /// Rejects a plan whose inputs differ from the working directory, if that has a configuration.
    pub fn refuse_other_checkout(&self, environment: &Environment) -> Result<(), Diagnostic> {
        if !has_configuration(".", &environment.files()) {
            return Ok(());
        }
        let difference = match checkout(environment) {
            Some(checkout) => self.difference_from(&checkout),
            None => Some("the configuration has errors and".to_owned()),
        };
        let Some(what) = difference else { return Ok(()) };
        let detail = format!(
            "{} was not created from this directory: {what} differs. Nothing was changed.",
            self.path.display()
        );
        let diagnostic = Diagnostic::error("Saved plan does not match the configuration", detail);
        Err(diagnostic.help("Create and review a new plan."))
    }

    /// Names the first input that differs from the checkout.
    fn difference_from(&self, checkout: &Inputs) -> Option<String> {
        let [saved, current] = [&self.session.inputs, checkout].map(|inputs| {
            let sources = inputs.config.sources.iter();
            sources.map(|source| (&source.name, &source.text)).collect::<BTreeSet<_>>()
        });
        let sources = saved.symmetric_difference(&current).map(|(name, _)| *name);
        let FileSnapshot { contents } = &self.materials.files;
        let disk = &checkout.files;
        let files =
            contents.keys().filter(|path| disk.read(path).ok().as_ref() != contents.get(*path));
        sources.chain(files).next().cloned()
    }

    /// Recomputes the plan and verifies that it is identical to the reviewed one.
    pub fn make(&self, context: &mut Context, locked: &LockedState) -> Result<Planning, Stop> {
        let state = locked.state();
        let Replay { path, plan, materials, session, .. } = self;
        refuse_stale(path, plan, state)?;
        let diagnostics = &mut context.diagnostics;
        let SavedInputs { observed, options, .. } = materials;
        let mut planning =
            make(&session.inputs, &session.config_graph, state, observed, options, diagnostics)?;
        let reviewed = plan.recipients().map_err(|reason| unusable(path, &reason))?;
        if reviewed != planning.plan.recipients {
            return Err(stale(path, "its recipients have changed").into());
        }
        session.review_state_access(&mut planning.plan, locked, diagnostics)?;
        // The key file is not in the plan, so it could have another key than the reviewed one.
        let reviewed = plan.state_access().map_err(|reason| unusable(path, &reason))?;
        if reviewed != planning.plan.state_access {
            return Err(stale(path, "its signing keys or recipients have changed").into());
        }
        plan.verify(&planning.plan, materials).map_err(|what| {
            let detail = format!(
                "Recomputing the plan in {} gave a different result at {what}. Nothing was \
                 changed.",
                path.display()
            );
            Diagnostic::bug("Cannot reproduce the saved plan", detail)
        })?;
        Ok(planning)
    }
}

/// A plan contains the built-in modules of the version that created it. If another version applied
/// it, the state would not say which modules the hosts have.
fn refuse_other_version(path: &Path, plan: &Saved) -> Result<(), Diagnostic> {
    let running = QuorateVersion::running();
    if plan.quorate_version == running {
        return Ok(());
    }
    let detail = format!(
        "{} was created by Quorate {}, but this is Quorate {running}. Nothing was changed.",
        path.display(),
        plan.quorate_version
    );
    Err(Diagnostic::error("Saved plan is from another Quorate", detail)
        .help("Apply the plan with the version that created it, or create a new plan."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_truncated() {
        let names: Vec<String> = (0..12).map(|n| format!("a.b[{n}]")).collect();
        assert!(some_of(&names).ends_with("a.b[6] and 5 more"));
        assert_eq!(some_of(&names[..2]), "a.b[0], a.b[1]");
    }
}
