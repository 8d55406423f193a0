//! Refuses a `host_file` that gives Quorate's containerd new settings.
//!
//! Such a file reaches all hosts at once, and containerd reads it only when it next starts. A
//! mistake would then stop one node after another, long after the apply has succeeded.

use std::collections::BTreeSet;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::machines::{ObjectChange, PlannedChanges};
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Op};

use crate::attrs;
use crate::host::runtime::{self, DROP_INS_DIR};

const FILE: &str = "host_file";

/// Returns the error, if a plan writes such a file.
pub(crate) fn refusal(plan: &PlannedChanges<'_>) -> Option<Diagnostic> {
    let refused = plan.objects.iter().filter(|object| is_refused(object, plan));
    let blocks: BTreeSet<String> = refused.map(|file| file.addr.config().to_string()).collect();
    if blocks.is_empty() {
        return None;
    }
    let detail = format!(
        "{} would write new settings to {DROP_INS_DIR} on all hosts at once. Nothing would check \
         them, and a mistake would stop containerd at its next start.",
        Vec::from_iter(blocks).join(", ")
    );
    let help = "Move the text to `runtime_drop_ins` in the module `host-preparation`, which checks \
                it on one host at a time: see docs/registries.md.";
    Some(Diagnostic::error("containerd's settings would not be checked", detail).help(help))
}

fn is_refused(file: &ObjectChange<'_>, plan: &PlannedChanges<'_>) -> bool {
    let Some((_, planned)) = file.apply else { return false };
    let writes_drop_in = planned.steps.iter().any(|step| is_write_of_drop_in(&step.op));
    if &*file.addr.block.kind != FILE || !writes_drop_in {
        return false;
    }
    // `runtime_drop_ins` does not reach a runtime of the user.
    if !Host::of_object(&planned.after).is_some_and(|host| has_managed_runtime(&host, plan)) {
        return false;
    }
    // The restart of that service has its turn, its check and its rollback.
    if plan.objects.iter().any(|object| restarts_containerd_for(object, file)) {
        return false;
    }
    // A file that hosts already have must not block the repair or the replacement of one.
    let stored = (plan.stored)(&[FILE]);
    let mut of_block = stored.iter().filter(|(addr, _)| addr.config() == file.addr.config());
    !of_block.any(|(_, recorded)| is_same_file(recorded, &planned.after))
}

fn is_write_of_drop_in(op: &Op) -> bool {
    let Op::WriteFile { path, .. } = op else { return false };
    let Some((directory, name)) = path.rsplit_once('/') else { return false };
    directory == DROP_INS_DIR && name.ends_with(".toml")
}

fn has_managed_runtime(host: &Host, plan: &PlannedChanges<'_>) -> bool {
    let is_managed = |object: &Value| {
        Host::of_object(object).is_some_and(|other| other.address() == host.address())
            && runtime::managed_version(object).is_some()
    };
    let planned = plan.objects.iter().filter(|object| &*object.addr.block.kind == runtime::KIND);
    // A plan with -target may leave the runtime out.
    planned.filter_map(|object| object.after).any(is_managed)
        || (plan.stored)(&[runtime::KIND]).iter().any(|(_, object)| is_managed(object))
}

fn restarts_containerd_for(service: &ObjectChange<'_>, file: &ObjectChange<'_>) -> bool {
    &*service.addr.block.kind == "systemd_service"
        && service.addr.module == file.addr.module
        && service.depends_on.contains(&file.addr.config())
        && service.after.and_then(|after| attrs::text(after, "name")) == Some("containerd.service")
}

/// Sensitive content has no digest here, and so counts as new.
fn is_same_file(recorded: &Value, planned: &Value) -> bool {
    attrs::text(planned, "sha256").is_some() && attrs::same(recorded, planned, &["path", "sha256"])
}
