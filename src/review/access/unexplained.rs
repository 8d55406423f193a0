//! The changes to a host that no other line of the summary explains.
//!
//! The other lines compare inputs, from which the steps are derived separately. Whatever those
//! lines miss would pass as "No change". This looks from the other side, at the bytes.

use quorate_engine::plan::{Drift, Plan};
use quorate_engine::value::Value;
use quorate_providers::builtin_block::BuiltinBlock;

use super::certificates::cas;
use super::{Access, AccessKind};
use crate::review::objects::text;
use crate::review::resource_type::ResourceType;
use crate::review::schemas::is_member;
use crate::review::settings::{Baseline, Comparison, KUBERNETES_DOCUMENTS};

/// Reports an object that gives its host other bytes, although none of its settings differs. All
/// `comparisons` and the `listed` changes of access may explain that.
pub fn access(
    plan: &Plan,
    comparison: &Comparison<'_>,
    comparisons: &[Comparison<'_>],
    listed: &[&Access],
) -> Option<Access> {
    let Baseline::Own(old) = comparison.baseline else { return None };
    let new = comparison.after()?;
    if comparison.object.change.steps().is_empty() || !comparison.settings.is_empty() {
        return None;
    }
    let differs = |name: &str| old.attr(name) != new.attr(name);
    let what = match comparison.resource_type() {
        ResourceType::KubeadmNode if KUBERNETES_DOCUMENTS.into_iter().any(differs) => {
            "kubeadm gets other settings".to_owned()
        }
        ResourceType::HostFile if comparison.is_generated && differs("sha256") => {
            if is_explained_file(plan, comparison, comparisons, listed) {
                return None;
            }
            format!("{} gets other content", text(new, "path").unwrap_or("a file"))
        }
        _ => return None,
    };
    let description = format!("Unexplained change: {what}, which -verbose shows");
    Some(Access::change(AccessKind::Unexplained, description))
}

fn is_explained_file(
    plan: &Plan,
    file: &Comparison<'_>,
    comparisons: &[Comparison<'_>],
    listed: &[&Access],
) -> bool {
    let addr = &file.object.addr;
    // `access::firewall` compares the rules themselves.
    if file.follows_machines || BuiltinBlock::of(addr) == Some(BuiltinBlock::FirewallRules) {
        return true;
    }
    // The only input of these rules is the address of their node, which has its own line.
    if BuiltinBlock::of(addr) == Some(BuiltinBlock::VxlanRules) {
        return true;
    }
    let stored = match &file.object.drift {
        Some(Drift::Changed { stored, .. }) => Some(stored),
        _ => file.old(),
    };
    let [recorded, planned] = [stored, file.after()];
    // The file only gets back what the last apply gave it.
    if recorded.and_then(|it| it.attr("sha256")) == planned.and_then(|it| it.attr("sha256")) {
        return true;
    }
    // The author of a change does not choose what another version of Quorate generates.
    let is_upload = planned.is_some_and(|file| text(file, "source").is_some());
    if plan.upgraded_from.is_some() && !is_upload {
        return true;
    }
    if let Some(trusted) = bundle(recorded) {
        let has_line = listed.iter().any(|access| access.kind == AccessKind::Ca);
        return has_line || bundle(planned) == Some(trusted);
    }
    let member_attribute = match BuiltinBlock::of(addr) {
        // A slice has the weights of its member's unit.
        Some(BuiltinBlock::Slice) => "unit_settings",
        // A wrapper runs etcdctl from the directory of its member's binary.
        Some(BuiltinBlock::CustomBinary) if !is_upload => "binary",
        _ => return false,
    };
    let mut members = comparisons
        .iter()
        .filter(|other| other.object.addr.module == addr.module && is_member(&other.object.addr));
    members.any(|member| {
        let [old, new] = [member.old(), member.after()].map(|side| side?.attr(member_attribute));
        old != new
    })
}

/// Returns the fingerprints in a file of CA certificates.
fn bundle(file: Option<&Value>) -> Option<Vec<String>> {
    let cas = cas(text(file?, "content")?)?;
    if cas.is_empty() { None } else { Some(cas.into_keys().collect()) }
}
