//! The configurations that allow no [`Emulation`], whatever the nodes run.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;

use super::component::Component;
use super::declared::{Declared, DeclaredAttrs};
use super::emulation::{Emulation, EmulationAttrs, FLAG};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::kube_formats::version::minor_of;

/// An API server reports its emulation from 1.33 on, and a rollback relies on that.
const OLDEST_EMULATED_MINOR: u32 = 32;
const ATTRIBUTE: &str = Names::<EmulationAttrs>::emulating_version;

/// Refuses a configuration whose two releases or whose flags allow no emulation.
pub(crate) fn check_config(config: &Value) -> Result<(), Refusal> {
    let Some(Emulation { release, emulated }) = Emulation::declared(config) else { return Ok(()) };
    let Some((new, old)) = minor_of(&release).zip(minor_of(&emulated)) else {
        return Err(attrs::invalid(ATTRIBUTE, format!("{release:?} is not a release.")));
    };
    if new.checked_sub(old) != Some(1) {
        let detail = format!("Kubernetes {release} cannot emulate {emulated}.");
        let help = "Set `emulated_version` to the release that the cluster runs, and \
                    `kubernetes_version` to one of the next minor version. A patch release needs \
                    no `emulated_version`.";
        return Err(refusal("Invalid emulated version", detail, help));
    }
    if old < OLDEST_EMULATED_MINOR {
        let detail =
            format!("Quorate emulates 1.{OLDEST_EMULATED_MINOR} or later, and not {emulated}.");
        let help = "Remove `emulated_version`, and upgrade in one step.";
        return Err(refusal("Invalid emulated version", detail, help));
    }
    let Some(conflict) = conflicting_flag(&Declared::of(config)?) else { return Ok(()) };
    let error = Diagnostic::error("Flag conflicts with the emulated version", conflict)
        .help("Remove it and apply, before you set `emulated_version`. Or upgrade in one step.");
    Err(Refusal::of(Names::<DeclaredAttrs>::cluster_configuration, error))
}

fn conflicting_flag(declared: &Declared) -> Option<String> {
    let fields = declared.cluster_fields();
    for section in Component::ALL.map(Component::section) {
        let flag = |name: &str| fields.get(&format!("{section}.extraArgs.{name}"));
        if flag(FLAG).is_some() {
            return Some(format!("`{section}.extraArgs` has {FLAG}, which Quorate sets itself."));
        }
        // An alpha API has no compatibility between releases, also with emulation.
        let enabled = flag("runtime-config").into_iter().flat_map(|list| enabled_in(list));
        let mut alpha = enabled.filter(|api| api.contains("alpha") || *api == "api/all");
        if let Some(api) = alpha.next() {
            return Some(format!(
                "runtime-config enables {api}, and alpha APIs cannot be emulated."
            ));
        }
    }
    None
}

/// Returns the names that a list such as `a=true,b=false,c` turns on.
pub(crate) fn enabled_in(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').filter_map(|entry| {
        let (name, value) = entry.split_once('=').unwrap_or((entry, "true"));
        // (Go, `strconv.ParseBool`)
        let is_off = ["false", "f", "0"].contains(&value.trim().to_lowercase().as_str());
        (!is_off).then_some(name.trim())
    })
}

/// Refuses an emulation for a cluster that does not exist yet.
pub(crate) fn new_cluster(emulation: &Emulation) -> Refusal {
    let detail = format!(
        "`emulated_version` is for an upgrade from {}, and this cluster is new. Nothing was changed.",
        emulation.emulated
    );
    refusal("A new cluster cannot emulate a release", detail, "Remove `emulated_version`.")
}

/// Returns a refusal of the emulated version.
pub(crate) fn refusal(summary: &'static str, detail: String, help: &str) -> Refusal {
    Refusal::of(ATTRIBUTE, Diagnostic::error(summary, detail).help(help.to_owned()))
}
