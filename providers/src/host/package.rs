//! `host_package`: distribution packages.
//!
//! ```hcl
//! resource "host_package" "etcd" {
//!   host     = data.host.infra0
//!   names    = ["etcd-server", "etcd-client"]
//!   versions = { etcd-server = "3.5.16*" }
//! }
//! ```
//!
//! Distributions usually start a service on installation. This resource starts and restarts
//! nothing; `systemd_service` or `etcd_service` does so once the configuration is in place. On a
//! Kubernetes node, `kubeadm/plan/package.rs` adds the restart of a new runtime or kubelet.
//! Destroy keeps packages that were already installed, and those of Kubernetes.
//!
//! A plan shows the available version only if the host has package lists, because `apt-get update`
//! would change the host.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen, WaitStatus,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Host, NodeEffect, Op, Query, Reply, Step};
use serde::{Deserialize, Serialize};

use super::keep_existing::KeepExistingConfig;
use super::{kubernetes_packages, node_programs, place, steps};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Attribute as _, Given, Names, attributes};
use crate::lint::{self, Finding};
use crate::{attrs, import_id};

/// The versions that apt offers. Only an observed object that is not in the state has this entry.
const AVAILABLE: &str = "available";

attributes! {
    /// The packages of a host.
    struct Packages {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The names of the packages.
        required names: Vec<String> [unordered()],
        /// The required versions by package, such as `3.4.*`. By default, any version is accepted.
        optional versions: BTreeMap<String, String> = [],
        /// If true, the packages are held with `apt-mark hold`, so that only this resource changes
        /// their versions. That needs apt.
        optional hold: Option<bool> = None,
        /// The packages that are held. Null unless `hold` is true.
        computed held: Option<Vec<String>> [unordered()],
        /// The installed versions by package.
        computed installed: Option<BTreeMap<String, Given<Option<String>>>>,
        /// The packages that this resource installed, and removes when it is destroyed. kubeadm,
        /// kubectl and the kubelet stay.
        computed added: Option<Vec<String>> [bookkeeping()],
    }
}

/// The resource type `host_package`.
#[derive(Debug)]
pub struct HostPackage {
    /// Checks a package that is about to be installed, given its name and version.
    pub lint: fn(&str, &str) -> Option<Finding>,
}

/// Returns the names of the packages that the change of a `host_package` installs.
pub fn installed_names(planned: &Planned) -> Vec<String> {
    let mut names = Vec::new();
    for step in &planned.steps {
        let Op::InstallPackages { packages } = &step.op else { continue };
        for package in packages {
            let (name, _pinned_version) = package.split_once('=').unwrap_or((package, ""));
            names.push(name.to_owned());
        }
    }
    names
}

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "Packages that are installed on a host with apt or dnf.";
    Schema::new("host_package", 0, doc, [Packages::schema(), KeepExistingConfig::schema()].concat())
});

impl Resource for HostPackage {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let odd = |name: &String| {
            let usual = |c: char| c.is_ascii_alphanumeric() || "+-._:".contains(c);
            name.is_empty() || name.starts_with('-') || !name.chars().all(usual)
        };
        let odd = Packages::of(config).names().into_iter().flatten().find(odd).map(|name| {
            let detail = format!("`{name}` is not a valid package name.");
            let diagnostic = Diagnostic::error("Invalid value", detail);
            Refusal::of("names", diagnostic.help("To pin a version, use `versions`."))
        });
        odd.into_iter().collect()
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let names = Packages::read(config)?.names.join(",");
        if id != names {
            let detail = format!("The ID {id:?} does not match the configured packages.");
            return Err(import_id::refused(detail, format!("Use the ID {names:?}.")));
        }
        Ok(attrs::with(config, [Packages::added(Vec::<String>::new())]))
    }

    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        self.import(&Packages::read(config)?.names.join(","), config).map(Some)
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Ok(packages) = Packages::recorded(attrs) else { return Vec::new() };
        // `apt-cache` is slow, so only a new object asks for the available versions.
        let new = if packages.added.is_none() { &packages.names[..] } else { &[] };
        let ask = |name: &String| Query::PackageCandidate { name: name.clone() };
        let candidates = new.iter().map(|name| steps::ask(&packages.host, ask(name)));
        let hold = |name: &String| Query::PackageHold { name: name.clone() };
        let holds = packages.to_hold().iter().map(|name| steps::ask(&packages.host, hold(name)));
        packages.asks().into_iter().chain(holds).chain(candidates).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let Ok(packages) = Packages::recorded(attrs) else { return Seen::Absent };
        if packages.host.is_dir() {
            return Seen::Present(attrs.clone());
        }
        let installed = packages.found(replies);
        let rest = replies.get(packages.names.len()..).unwrap_or_default();
        let holds = packages.to_hold().iter().zip(rest);
        let held = holds.filter(|(_, reply)| **reply == Reply::Done).map(|(name, _)| name.clone());
        let held = packages.held_attr(held.collect());
        let available = packages.found(rest.get(packages.to_hold().len()..).unwrap_or_default());
        if installed.is_empty() && available.is_empty() {
            return Seen::Absent;
        }
        let mut seen = vec![Packages::installed(installed), held];
        if !available.is_empty() {
            seen.push((AVAILABLE, available.write()));
        }
        Seen::Present(attrs::with(attrs, seen))
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let wanted = Packages::read(request.proposed)?;
        if wanted.host.is_dir() {
            let held = wanted.held_attr(Vec::new());
            let none = wanted.names.into_iter().map(|name| (name, Given::from(None::<String>)));
            let installed = Packages::installed(none.collect::<BTreeMap<_, _>>());
            let added = Packages::added(Vec::<String>::new());
            let after = attrs::with(request.proposed, [installed, added, held]);
            return Ok(Planned::new(after, Vec::new()));
        }
        let seen = request.prior.or(request.found).map(Packages::recorded).transpose()?;
        let present = seen.as_ref().map_or_else(BTreeMap::new, Packages::installed_versions);
        let keeps_existing =
            KeepExistingConfig::of(request.config).keep_existing_config() == Some(true);
        // A replacement is planned again, with what its new host has.
        let replace = place::moved(request.prior, request.proposed);
        if !keeps_existing && replace.is_none() {
            kubernetes_packages::check_no_downgrade(&wanted.host, &wanted.versions, &present)
                .map_err(|error| Refusal::of(Names::<Packages>::versions, error))?;
        }
        let stays = |name: &String| {
            keeps_existing && present.contains_key(name) || wanted.has(&present, name)
        };
        let missing: Vec<&String> = wanted.names.iter().filter(|name| !stays(name)).collect();
        let before = request.prior.and_then(|prior| Packages::of(prior).added());
        let (kept, dropped): (Vec<String>, Vec<String>) =
            before.into_iter().flatten().partition(|name| wanted.names.contains(name));
        let new = missing.iter().filter(|name| !present.contains_key(**name) || request.in_flight);
        let added: BTreeSet<String> = kept.into_iter().chain(new.copied().cloned()).collect();
        let installed = wanted.names.iter().map(|name| {
            let pin = wanted.versions.get(name).filter(|pin| !pin.ends_with('*'));
            let version = if missing.contains(&name) {
                pin.map_or_else(Given::later, |pin| Given::from(Some(pin.clone())))
            } else {
                Given::from(present.get(name).cloned())
            };
            (name.clone(), version)
        });
        let installed = Packages::installed(installed.collect::<BTreeMap<_, _>>());
        let added = Packages::added(added.into_iter().collect::<Vec<_>>());
        let held = wanted.held_attr(wanted.to_hold().to_vec());
        let after = attrs::with(request.proposed, [installed, added, held]);
        let mut holds = seen.and_then(|seen| seen.held);
        // Holds are observed only once `hold` is in the state, so any package may have one before.
        if holds.is_none() && !missing.is_empty() {
            let installed = wanted.to_hold().iter().filter(|name| present.contains_key(*name));
            holds = Some(installed.cloned().collect());
        }
        let steps = wanted.steps(holds, dropped, &missing, &present);
        let unpinned = missing.into_iter().filter(|name| !wanted.versions.contains_key(*name));
        let planned = Planned { replace, ..Planned::new(after, steps) };
        Ok(with_available_versions(self, planned, unpinned, request.found))
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let Ok(packages) = Packages::recorded(request.prior) else { return Vec::new() };
        let lift = set_hold(&packages.host, packages.held.unwrap_or_default(), false);
        [lift, uninstall(&packages.host, packages.added.unwrap_or_default())].concat()
    }

    fn finish(&self, after: Value, steps: &[Step], replies: &[Vec<Reply>]) -> Value {
        match (Packages::read(&after), steps::awaited(PackagesInstalled, steps, replies)) {
            (Ok(packages), Some(last)) => {
                attrs::with(&after, [Packages::installed(packages.found(last))])
            }
            _ => after,
        }
    }
}

/// The wait until the host has the packages of its object.
#[derive(Serialize, Deserialize)]
pub(crate) struct PackagesInstalled;

/// Evaluates [`PackagesInstalled`].
pub(crate) fn wait_status(after: &Value, replies: &[Reply]) -> WaitStatus {
    let Ok(packages) = Packages::read(after) else { return WaitStatus::unevaluated() };
    let present = packages.found(replies);
    match packages.names.iter().find(|name| !present.contains_key(*name)) {
        Some(missing) => WaitStatus::Pending(format!("{missing} is not installed")),
        None => WaitStatus::Met,
    }
}

impl Packages {
    /// Reads an object from the state. Ignores sealed `versions`, so destroy still works.
    fn recorded(object: &Value) -> Result<Packages, Refusal> {
        Packages::read(&attrs::known_part(object, &[Names::<Packages>::versions]))
    }

    fn asks(&self) -> Vec<Ask> {
        let ask = |name: &String| steps::ask(&self.host, Query::Package { name: name.clone() });
        self.names.iter().map(ask).collect()
    }

    /// Parses the replies to [`Packages::asks`].
    fn found(&self, replies: &[Reply]) -> BTreeMap<String, Given<Option<String>>> {
        let version = |(name, reply): (&String, &Reply)| {
            let Reply::Value(version) = reply else { return None };
            Some((name.clone(), Given::from(Some(version.as_str()?.to_owned()))))
        };
        self.names.iter().zip(replies).filter_map(version).collect()
    }

    /// Returns the installed versions.
    fn installed_versions(&self) -> BTreeMap<String, String> {
        let known = self.installed.iter().flatten();
        known.filter_map(|(name, version)| Some((name.clone(), version.known.clone()??))).collect()
    }

    /// True if a package is installed in the required version.
    fn has(&self, present: &BTreeMap<String, String>, name: &str) -> bool {
        let Some(version) = present.get(name) else { return false };
        self.versions.get(name).is_none_or(|pin| matches_pin(pin, version))
    }

    /// Returns the packages that should be held.
    fn to_hold(&self) -> &[String] {
        if self.hold == Some(true) { &self.names } else { &[] }
    }

    fn held_attr(&self, mut held: Vec<String>) -> (&'static str, Value) {
        held.sort();
        Packages::held((self.hold == Some(true)).then_some(held))
    }

    /// Returns the steps that remove and install packages. apt changes no held package, so their
    /// holds are lifted in the meantime.
    fn steps(
        &self,
        held: Option<Vec<String>>,
        dropped: Vec<String>,
        missing: &[&String],
        present: &BTreeMap<String, String>,
    ) -> Vec<Step> {
        let stays = |name: &String| missing.is_empty() && self.to_hold().contains(name);
        let (kept, lifted): (Vec<_>, Vec<_>) = held.into_iter().flatten().partition(stays);
        let unheld = self.to_hold().iter().filter(|name| !kept.contains(name)).cloned();
        let installation =
            if missing.is_empty() { None } else { Some(self.install(missing, present)) };
        let (install, wait) = installation.unzip();
        let steps = set_hold(&self.host, lifted, false).into_iter();
        let steps = steps.chain(uninstall(&self.host, dropped)).chain(install);
        steps.chain(set_hold(&self.host, unheld.collect(), true)).chain(wait).collect()
    }

    /// Returns the steps that install packages and then read their versions from the host.
    fn install(&self, missing: &[&String], present: &BTreeMap<String, String>) -> (Step, Step) {
        let spelled = |name: &&String| match self.versions.get(*name) {
            Some(pin) => format!("{name}={pin}"),
            None => (*name).clone(),
        };
        let packages = missing.iter().map(spelled).collect();
        let what = format!("the package manager lists {}", self.names.join(", "));
        let mut install = Step::on(&self.host, Op::InstallPackages { packages });
        for &name in missing {
            let Some(program) = node_programs::of_package(name) else { continue };
            let release = |version: &String| kubernetes_packages::release_in(version).to_owned();
            install = install.with_effect(NodeEffect::Install {
                program: program.to_owned(),
                from: present.get(name).map(release),
                to: self.versions.get(name).map(release),
            });
        }
        let limit = Duration::from_secs(10);
        (install, steps::wait(&self.host, PackagesInstalled, &what, self.asks(), limit))
    }
}

/// Adds notes with the versions that apt offers, and warnings about them.
fn with_available_versions<'n>(
    resource: &HostPackage,
    mut planned: Planned,
    names: impl Iterator<Item = &'n String>,
    found: Option<&Value>,
) -> Planned {
    let available = found.map(|found| attrs::text_map(found, AVAILABLE)).unwrap_or_default();
    for (name, version) in names.filter_map(|name| available.get_key_value(name)) {
        planned.notes.push(format!("apt currently offers {name} {version}"));
        planned.warnings.extend((resource.lint)(name, version).as_ref().map(lint::diagnostic));
    }
    planned
}

/// True if an installed version matches a pin.
pub(super) fn matches_pin(pin: &str, version: &str) -> bool {
    pin.strip_suffix('*').map_or(pin == version, |start| version.starts_with(start))
}

fn set_hold(host: &Host, packages: Vec<String>, is_held: bool) -> Vec<Step> {
    let step = |packages| Step::on(host, Op::HoldPackages { packages, is_held });
    Some(packages).filter(|packages| !packages.is_empty()).map(step).into_iter().collect()
}

fn uninstall(host: &Host, mut packages: Vec<String>) -> Vec<Step> {
    packages.retain(|name| !kubernetes_packages::is_kept(name));
    let step = |packages| Step::on(host, Op::RemovePackages { packages });
    Some(packages).filter(|packages| !packages.is_empty()).map(step).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{but, directory_host_value, host_value, lines, plan};

    const PACKAGE: HostPackage = HostPackage { lint: crate::etcd::spec::lint::package };

    fn config() -> Value {
        Value::object([
            ("host", host_value("infra0")),
            ("names", Value::tuple(["etcd-server", "etcd-client"].map(Value::from))),
        ])
    }

    fn seen(object: &Value, versions: [Option<&str>; 2]) -> Option<Value> {
        let reply =
            |version: Option<&str>| version.map_or(Reply::Absent, |v| Reply::Value(v.into()));
        match PACKAGE.seen(object, &versions.map(reply)) {
            Seen::Present(object) => Some(object),
            Seen::Absent => None,
        }
    }

    #[test]
    fn missing_packages_are_installed_and_removed_on_destroy() {
        let resource = PACKAGE;
        let planned = plan(&resource, &config(), None).unwrap();
        assert_eq!(
            lines(&planned.steps),
            [
                "install etcd-server, etcd-client without starting services",
                "wait until the package manager lists etcd-server, etcd-client (at most 10 s)",
            ]
        );
        let reported = ["3.4.23-4", "3.4.23-4"].map(|version| Reply::Value(version.into()));
        let made =
            resource.finish(planned.after, &planned.steps, &[vec![Reply::Done], reported.into()]);
        assert!(made.is_wholly_known(), "{made:?}");
        let steps = |config: &Value, prior: &Value| {
            lines(&plan(&resource, config, Some(prior)).unwrap().steps)
        };
        assert_eq!(steps(&config(), &made), [""; 0]);

        let pin = |version: &str| {
            but(&config(), [("versions", Value::object([("etcd-server", version.into())]))])
        };
        assert_eq!(steps(&pin("3.4.*"), &made), [""; 0]);
        assert_eq!(
            steps(&pin("3.5.16-4"), &made)[0],
            "install etcd-server=3.5.16-4 without starting services"
        );
        let half = seen(&made, [Some("3.4.23-4"), None]).unwrap();
        assert_eq!(steps(&config(), &half)[0], "install etcd-client without starting services");
        assert_eq!(seen(&made, [None, None]), None);

        let fewer = but(&config(), [("names", Value::tuple(["etcd-server".into()]))]);
        assert_eq!(steps(&fewer, &made), ["uninstall etcd-client"]);
        let gone = lines(&resource.destroy(&DestroyRequest::of(&made)));
        assert_eq!(gone, ["uninstall etcd-client, etcd-server"]);
    }

    #[test]
    fn plan_shows_the_available_version_and_warns_about_end_of_life() {
        for (version, warnings) in [("3.4.23-4+b4", 1), ("3.5.16-4", 0)] {
            let config = config();
            let offered = Reply::Value(version.into());
            let proposed = crate::testing::propose(PACKAGE.schema(), &config, None);
            assert_eq!(PACKAGE.look(&proposed).len(), 4);
            let replies = [Reply::Absent, Reply::Absent, offered, Reply::Absent];
            let Seen::Present(found) = PACKAGE.seen(&proposed, &replies) else { panic!() };
            let case = crate::testing::PlanCase::of(&config).proposed(&proposed).found(&found);
            let planned = PACKAGE.plan(&case.request()).unwrap();
            assert_eq!(planned.notes, [format!("apt currently offers etcd-server {version}")]);
            assert_eq!((planned.warnings.len(), planned.steps.len()), (warnings, 2));
            assert_eq!(PACKAGE.look(&planned.after).len(), 2);
        }
    }

    #[test]
    fn hold_is_repaired_and_lifted_for_changes_and_removal() {
        let config = but(&config(), [("hold", true.into())]);
        let planned = plan(&PACKAGE, &config, None).unwrap();
        assert_eq!(lines(&planned.steps)[1], "apt-mark hold etcd-server etcd-client");
        let observed = |holds: [Reply; 2]| {
            let versions = ["3.4.23-4"; 2].map(|version| Reply::Value(version.into()));
            let seen = PACKAGE.seen(&planned.after, &[versions, holds].concat());
            let Seen::Present(object) = seen else { panic!("expected the packages") };
            object
        };
        let steps = |config: &Value, prior: &Value| {
            lines(&plan(&PACKAGE, config, Some(prior)).unwrap().steps)
        };
        let held = observed([Reply::Done, Reply::Done]);
        assert_eq!(steps(&config, &held), [""; 0]);
        let lifted = observed([Reply::Absent, Reply::Done]);
        assert_eq!(steps(&config, &lifted), ["apt-mark hold etcd-server"]);

        let lift = "apt-mark unhold etcd-client etcd-server";
        let pin = ("versions", Value::object([("etcd-server", "3.5.16-4".into())]));
        let upgrade = steps(&but(&config, [pin.clone()]), &held);
        assert_eq!([&*upgrade[0], &upgrade[2]], [lift, "apt-mark hold etcd-server etcd-client"]);
        let adopted = but(&held, ["hold", "held"].map(|name| (name, Value::NULL)));
        let upgrade = steps(&but(&config, [pin]), &adopted);
        assert_eq!(upgrade[0], "apt-mark unhold etcd-server etcd-client");
        assert_eq!(steps(&but(&config, [("hold", false.into())]), &held), [lift]);
        assert_eq!(lines(&PACKAGE.destroy(&DestroyRequest::of(&held)))[0], lift);
    }

    #[test]
    fn preinstalled_packages_are_kept() {
        let resource = PACKAGE;
        let proposed = crate::testing::propose(resource.schema(), &config(), None);
        let found = seen(&proposed, [Some("3.4.23-4"), None]).unwrap();
        let config = config();
        let case = crate::testing::PlanCase::of(&config).proposed(&proposed).found(&found);
        let planned = resource.plan(&case.request()).unwrap();
        assert_eq!(Packages::of(&planned.after).added().unwrap(), ["etcd-client"]);
        let dir = but(&config, [("host", directory_host_value("infra0"))]);
        assert_eq!(plan(&resource, &dir, None).unwrap().steps, []);
        let option = but(&config, [("names", Value::tuple(["--purge".into()]))]);
        assert_eq!(resource.check(&option).len(), 1);
    }
}
