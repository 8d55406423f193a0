//! Reads the manifests and units that kubelet and systemd run on a fake host.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use quorate_providers::etcd::spec::settings_file::SettingsFormat;
use quorate_providers::kube_formats::pod::ParsedPod;
use quorate_transport::fake::World;

use super::access::binary_version;
use super::{MANIFESTS, UNITS};

/// Returns the spec whose change restarts a process: the text of a manifest, or the start count of
/// a unit. Returns `None` if the file starts nothing.
pub(super) fn process_spec(file: &str, world: &World) -> Option<String> {
    let text = || Some(String::from_utf8_lossy(&world.files.get(file)?.content).into_owned());
    if let Some(unit) = file.strip_prefix(UNITS) {
        // systemd keeps restarting a unit that is activating.
        let runs = ["active", "activating"].contains(&&*world.units.get(unit)?.as_ref()?.active);
        return runs.then(|| format!("{:?}", world.starts.get(unit)));
    }
    // kubelet ignores hidden files, such as manifests that were moved aside.
    let manifest = file.strip_prefix(MANIFESTS)?.trim_start_matches('/');
    text().filter(|_| !manifest.starts_with('.'))
}

thread_local! {
    /// A cache of parsed manifests, because every host query reads them.
    static PODS: RefCell<HashMap<String, Option<Rc<ParsedPod>>>> = RefCell::default();
}

/// Parses a manifest. Returns `None` if it is invalid.
pub(super) fn pod(manifest: &str) -> Option<Rc<ParsedPod>> {
    PODS.with_borrow_mut(|pods| {
        if let Some(known) = pods.get(manifest) {
            return known.clone();
        }
        let pod = ParsedPod::parse(manifest).ok().map(Rc::new);
        pods.insert(manifest.to_owned(), pod.clone());
        pod
    })
}

/// Returns the etcd flags and version that a manifest or unit configures, or `None` if it cannot
/// run etcd.
pub(super) fn flags_and_version(
    file: &str,
    world: &World,
) -> Option<(BTreeMap<String, String>, String)> {
    let text =
        |file: &str| Some(String::from_utf8_lossy(&world.files.get(file)?.content).into_owned());
    let own = text(file)?;
    if file.starts_with(UNITS) {
        let after = |key: &str| own.lines().find_map(|line| Some(line.split_once(key)?.1));
        let settings = after("EnvironmentFile=").or_else(|| after("--config-file="))?;
        let version = binary_version(after("ExecStart=")?.split(' ').next()?, world)?;
        return Some((SettingsFormat::of(settings).read(&text(settings)?), version));
    }
    let pod = pod(&own)?;
    let version = pod.image()?.rsplit_once(':')?.1.split('-').next()?.to_owned();
    Some((pod.flags(), version))
}
