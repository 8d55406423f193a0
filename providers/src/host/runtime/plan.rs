//! Plans the installation, the repair or the upgrade of a host's runtime.

use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::{PlanRequest, Planned, Refusal, Rollback};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Step, UnitVerb};

use super::layout::{self, CONFIG_PATH, MARKER, MARKER_TEXT, SERVICE, UNIT_PATH, path_of};
use super::settings::Settings;
use super::settings_change::SettingsChange;
use super::{Digests, IPTABLES, Runtime};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::host::facts::Facts;
use crate::host::files::{self, WantedFile};
use crate::host::{place, unit};

/// The declared runtime of a host, and what the host has.
struct RuntimeCase<'a> {
    request: &'a PlanRequest<'a>,
    wanted: Runtime,
    settings: Settings,
    /// The refreshed object, or null.
    seen: &'a Value,
}

pub(super) fn plan(request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
    // The releases depend on the architecture, which is one of the facts.
    if let Some(prior) = request.prior
        && Facts::about(request.config).is_some_and(|facts| facts.are_unread())
        && Runtime::read(request.proposed).is_err()
    {
        return Ok(Planned::new(prior.clone(), Vec::new()));
    }
    let mut wanted = Runtime::read(request.proposed)?;
    let recorded = request.prior.and_then(|prior| Runtime::of(prior).sandbox_image());
    wanted.sandbox_image = wanted.sandbox_image.map(|image| keeping_tag(image, recorded));
    let seen = request.prior.or(request.found).unwrap_or(&Value::NULL);
    let case = RuntimeCase { request, wanted, settings: Settings::read(request.proposed)?, seen };

    let is_managed = !case.wanted.host.is_dir() && case.is_managed();
    let own_files = if is_managed { case.own_files() } else { Digests::new() };
    let computed = [
        Runtime::sandbox_image(case.wanted.sandbox_image.clone()),
        Runtime::is_managed(is_managed),
        Runtime::running(is_managed),
        Runtime::enabled(is_managed),
        Runtime::files(own_files),
        Runtime::drifted_settings(None),
        Runtime::plugins(Runtime::of(seen).plugins()),
        Runtime::lacks_iptables(Runtime::of(seen).lacks_iptables()),
    ];
    let mut planned = Planned::new(attrs::with(request.proposed, computed), Vec::new());
    planned.replace = place::moved(request.prior, &planned.after);
    if is_managed {
        let trial = case.trial();
        planned.steps = [trial.clone(), case.converge()].concat();
        // A restart gets its rollback with its turn.
        if !trial.is_empty() && !planned.steps.iter().any(is_restart) {
            // Without one, a failed trial would count as unfinished, and cost a restart next time.
            let steps = vec![case.settings_change().end_trial()];
            planned.rollback = Some(Rollback { covers: 0..trial.len(), steps });
        }
    } else if !case.wanted.host.is_dir() {
        planned.steps = case.complete_other_runtime();
        planned.warnings.push(not_reached(&case.wanted));
    }
    if request.prior != Some(&planned.after) || !planned.steps.is_empty() {
        // A later plan must not act on these observations again.
        let unobserved = [Runtime::plugins(None), Runtime::lacks_iptables(None)];
        planned.after = attrs::with(&planned.after, unobserved);
    }
    Ok(planned)
}

fn is_restart(step: &Step) -> bool {
    matches!(step.op, Op::Unit { verb: UnitVerb::Restart, .. })
}

/// Returns the `recorded` image if it differs only in its tag. Every release of Kubernetes works
/// with every pause image, so an upgrade need not restart the runtime.
fn keeping_tag(image: String, recorded: Option<String>) -> String {
    fn repository(image: &str) -> Option<&str> {
        Some(image.rsplit_once(':')?.0)
    }
    recorded.filter(|recorded| repository(recorded) == repository(&image)).unwrap_or(image)
}

fn not_reached(wanted: &Runtime) -> Diagnostic {
    let inputs = [
        (wanted.environment_file.is_some(), " or the proxy"),
        (wanted.registries.is_some(), " or the settings of `registries`"),
        (wanted.drop_ins.is_some(), " or the drop-ins"),
    ];
    let settings: String =
        inputs.into_iter().filter_map(|(is_set, words)| is_set.then_some(words)).collect();
    let detail = format!(
        "{} has a container runtime that Quorate has not installed, and so does not get containerd \
         {}, runc {}{settings}.",
        *wanted.host, wanted.containerd.version, wanted.runc.version
    );
    let help = "Keep it up to date yourself, or let Quorate replace it: see \
                docs/software.md, \"Hand a runtime over to Quorate\".";
    Diagnostic::warning("Runtime is not managed", detail).help(help)
}

impl RuntimeCase<'_> {
    fn host(&self) -> &Host {
        &self.wanted.host
    }

    fn is_marked(&self) -> bool {
        Runtime::of(self.seen).is_managed() == Some(true)
    }

    fn is_installed(&self) -> bool {
        super::is_installed(self.seen)
    }

    fn settings_change(&self) -> SettingsChange<'_> {
        if self.is_installed() {
            SettingsChange::between(self.host(), self.seen, self.request.proposed)
        } else {
            SettingsChange::from_nothing(self.host(), &self.settings)
        }
    }

    fn trial(&self) -> Vec<Step> {
        if !self.is_installed() {
            return Vec::new();
        }
        self.settings_change().trial(self.wanted.environment_file.as_deref())
    }

    fn is_managed(&self) -> bool {
        if self.is_marked() {
            return true;
        }
        match Facts::about(self.request.config).and_then(|facts| facts.has_container_runtime) {
            Some(has_runtime) => !has_runtime,
            // An offline plan takes a new host to be fresh.
            None => self.request.prior.is_none(),
        }
    }

    /// Returns the unit and the configuration, by path.
    fn texts(&self) -> Vec<(&'static str, String)> {
        let unit = (UNIT_PATH, layout::unit(self.wanted.environment_file.as_deref()));
        let image = self.wanted.sandbox_image.as_deref();
        let config = image.map(|image| (CONFIG_PATH, layout::config(image)));
        // The unit comes last, so that containerd never starts without its other files.
        config.into_iter().chain([unit]).collect()
    }

    fn own_files(&self) -> Digests {
        let mut digests = self.wanted.containerd.digests();
        digests.extend(self.wanted.runc.digests());
        let texts = self.texts().into_iter();
        digests.extend(texts.map(|(path, text)| (path.to_owned(), sha256_hex(text.as_bytes()))));
        digests
    }

    fn found_plugins(&self) -> Digests {
        Runtime::of(self.seen).plugins().unwrap_or_default()
    }

    fn missing_plugins(&self) -> Vec<&String> {
        let found = self.found_plugins();
        let names = self.wanted.cni_plugins.checksums.keys();
        names.filter(|name| !found.contains_key(&path_of(name))).collect()
    }

    /// Returns the plugins that are still those of the previous release. Any other content is that
    /// of a CNI, which would put it back when its pod restarts.
    fn outdated_plugins(&self) -> Vec<&String> {
        let previous = self.request.prior.and_then(|prior| Runtime::of(prior).cni_plugins());
        let Some(previous) = previous else { return Vec::new() };
        let found = self.found_plugins();
        let is_outdated = |(name, wanted): &(&String, &String)| {
            let Some(found) = found.get(&path_of(name)) else { return false };
            let Some(previous) = previous.checksums.get(*name) else { return false };
            // An interrupted run may have replaced it, and has left its backup.
            let is_ours = found == previous || (self.request.in_flight && found == *wanted);
            is_ours && previous != *wanted
        };
        let plugins = self.wanted.cni_plugins.checksums.iter();
        plugins.filter(is_outdated).map(|(name, _)| name).collect()
    }

    fn install_iptables(&self) -> Option<Step> {
        let install = Op::InstallPackages { packages: vec![IPTABLES.to_owned()] };
        let is_missing = Runtime::of(self.seen).lacks_iptables() != Some(false);
        is_missing.then(|| Step::on(self.host(), install))
    }

    /// Gives the user's runtime what it lacks to run the pods of a CNI. That replaces nothing.
    fn complete_other_runtime(&self) -> Vec<Step> {
        let mut steps = Vec::from_iter(self.install_iptables());
        steps.extend(self.upload(&self.missing_plugins(), Expect::AbsentOrSame));
        steps
    }

    fn converge(&self) -> Vec<Step> {
        let found = Runtime::of(self.seen).files().unwrap_or_default();
        let wanted = self.own_files();
        let is_stale = |path: &str| self.request.in_flight || found.get(path) != wanted.get(path);
        let names = [&self.wanted.containerd, &self.wanted.runc].map(|it| it.checksums.keys());
        let mut replaced: Vec<&String> =
            names.into_iter().flatten().filter(|name| is_stale(&path_of(name))).collect();
        replaced.extend(self.outdated_plugins());
        let mut texts = self.texts();
        texts.retain(|(path, _)| is_stale(path));
        let settings = self.settings_change();
        let restarts = !replaced.is_empty()
            || !texts.is_empty()
            || self.has_new_environment()
            || settings.changes_drop_ins();

        let mut steps = Vec::from_iter(self.install_iptables());
        if self.is_marked() {
            steps.extend(settings.hide_other_files());
        } else {
            steps.push(self.write(MARKER, MARKER_TEXT));
        }
        steps.extend(settings.steps());
        steps.extend(self.upload(&[replaced, self.missing_plugins()].concat(), Expect::Anything));
        for (path, text) in texts {
            // A package has left that file, or its runtime is handed over.
            if path == CONFIG_PATH && !found.contains_key(UNIT_PATH) {
                steps.push(Step::on(self.host(), Op::HideFile { path: path.to_owned() }));
            }
            steps.push(self.write(path, &text));
        }
        steps.extend(self.run_service(restarts));
        steps
    }

    fn has_new_environment(&self) -> bool {
        let restart_on = [Names::<Runtime>::restart_on];
        let Some(prior) = self.request.prior else { return false };
        !attrs::same(prior, self.request.proposed, &restart_on)
    }

    /// Tests the new binaries before any of them replaces a file.
    fn upload(&self, binaries: &[&String], expect: Expect) -> Vec<Step> {
        let test = |name: &&String| {
            let args = layout::test_arguments(name)?;
            Some(Op::Validate { path: path_of(name), args, prints: None })
        };
        let write = |name: &&String| {
            files::write(&WantedFile::new(path_of(name), 0o755, Content::Unknown), expect.clone())
        };
        let ops = binaries.iter().filter_map(test).chain(binaries.iter().map(write));
        ops.map(|op| Step::on(self.host(), op)).collect()
    }

    fn write(&self, path: &str, text: &str) -> Step {
        let file = WantedFile::new(path, 0o644, Content::Plain(text.as_bytes().into()));
        Step::on(self.host(), files::write(&file, Expect::Anything))
    }

    fn run_service(&self, has_changes: bool) -> Vec<Step> {
        let seen = Runtime::of(self.seen);
        let is_running = seen.running() == Some(true);
        let mut verbs = Vec::new();
        if seen.enabled() != Some(true) {
            verbs.push(UnitVerb::Enable);
        }
        if has_changes && self.is_marked() {
            verbs.push(UnitVerb::Restart);
        } else if !is_running {
            verbs.push(UnitVerb::Start);
        }
        if verbs.is_empty() {
            return Vec::new();
        }
        let mut steps = vec![Step::on(self.host(), Op::DaemonReload)];
        steps.extend(verbs.into_iter().map(|verb| unit::unit(self.host(), SERVICE, verb)));
        steps.push(unit::until_active(self.host(), SERVICE));
        steps
    }
}
