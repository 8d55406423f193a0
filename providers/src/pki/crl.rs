//! `pki_crl`: the list of revoked certificates on a member's host.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::plan::{Change, Plan, PlannedObject};
use quorate_engine::provider::revocations::{ListUpdate, Revocation};
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen};
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Expect, FileReply, Host, Reply, Step};

use super::{CERT_MODE, failed};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::attributes;
use crate::host::files::{self, WantedFile, plan_files};
use crate::rules::no_path;
use crate::tls::crl::{self, Serial};
use crate::{attrs, import_id};

attributes! {
    /// A revocation list and its location.
    struct Crl {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The path of the file.
        required path: String [validated_by(no_path).replaces()],
        /// The serial numbers of the revoked certificates, in hexadecimal.
        required revoked_serials: Vec<String> [validated_by(no_serials)],
        /// If true, the list also has the certificates of the members and control plane nodes that
        /// were removed from the cluster of this module. No member restarts when it gains them.
        optional revoke_on_removal: Option<bool> = None,
    }
}

attributes! {
    /// The part of a list that the state decides.
    struct Removed {
        /// The serial numbers that the list has because of `revoke_on_removal`.
        computed removed_serials: Option<Vec<String>>,
    }
}

impl Removed {
    fn attribute(serials: &BTreeSet<Serial>) -> (&'static str, Value) {
        let texts: Vec<String> = serials.iter().map(Serial::to_string).collect();
        Removed::removed_serials(if texts.is_empty() { None } else { Some(texts) })
    }
}

fn no_serials(value: &Value) -> Option<String> {
    let mut texts = value.elements()?.iter().filter_map(Value::as_str);
    let text = texts.find(|text| Serial::parse(text).is_none())?;
    Some(format!("{text:?} is not a hexadecimal serial number, as `quorate cert list` shows them"))
}

fn parsed<'t>(texts: impl IntoIterator<Item = &'t String>) -> BTreeSet<Serial> {
    texts.into_iter().filter_map(|text| Serial::parse(text)).collect()
}

/// Returns the `revoked_serials` of a `pki_crl` or a member.
fn declared(object: &Value) -> BTreeSet<Serial> {
    parsed(&Crl::of(object).revoked_serials().unwrap_or_default())
}

/// Returns the serial numbers that a `pki_crl` has because their machines were removed.
pub fn removed_serials(list: &Value) -> BTreeSet<Serial> {
    parsed(&Removed::of(list).removed_serials().unwrap_or_default())
}

/// Returns all serial numbers in a `pki_crl`, or those that a member has restarted for.
pub fn revoked(object: &Value) -> BTreeSet<Serial> {
    &declared(object) | &removed_serials(object)
}

/// Returns true for a `pki_crl` that gains the certificates of removed machines.
pub fn revokes_on_removal(list: &Value) -> bool {
    Crl::of(list).revoke_on_removal() == Some(true)
}

fn wanted_file(list: &Value) -> Result<WantedFile, Refusal> {
    let der = crl::encode(revoked(list)).map_err(|error| failed(&error))?;
    Ok(WantedFile::new(Crl::read(list)?.path, CERT_MODE, Content::Plain(der.into())))
}

/// Returns the change that adds `revocations` to a planned list. Returns `None` if the list has
/// them already, or does not take them.
pub(crate) fn list_update<'r>(
    addr: &InstanceAddr,
    list: &Value,
    revocations: impl Iterator<Item = &'r Revocation>,
) -> Option<ListUpdate> {
    if !revokes_on_removal(list) {
        return None;
    }
    let mut serials = removed_serials(list);
    let is_new = |revocation: &&Revocation| !parsed(&revocation.serials).is_subset(&serials);
    let added: Vec<Revocation> = revocations.filter(is_new).cloned().collect();
    if added.is_empty() {
        return None;
    }
    serials.extend(parsed(added.iter().flat_map(|revocation| &revocation.serials)));
    let attribute = Removed::attribute(&serials);
    let file = wanted_file(&attrs::with(list, [attribute.clone()])).ok()?;
    let expect = Expect::Sha256(files::known_sha256(list, &file.path)?);
    let step = Step::on(&attrs::host(list).ok()?, files::write(&file, expect));
    let attributes = files::written(&Value::object([attribute]), &[file]);
    Some(ListUpdate { addr: addr.clone(), added, step, attributes })
}

/// Warns if a plan lets removed machines back in. It does so if it turns `revoke_on_removal` off,
/// or if the state is older than the lists.
pub fn dropped_removals(plan: &Plan) -> Option<Diagnostic> {
    let mut dropped = BTreeSet::new();
    for object in plan.objects.iter().filter(|object| &*object.addr.block.kind == "pki_crl") {
        let Some(before) = object.change.before() else { continue };
        let kept = match object.change.after() {
            Some(after) => revoked(after),
            None if has_member_afterward(plan, object) => BTreeSet::new(),
            None => continue,
        };
        dropped.extend(&removed_serials(before) - &kept);
    }
    let added = plan.revocations.updates.iter().flat_map(|update| &update.added);
    let dropped = &dropped - &parsed(added.flat_map(|revocation| &revocation.serials));
    if dropped.is_empty() {
        return None;
    }
    let list = dropped.iter().map(Serial::to_string).collect::<Vec<_>>().join(", ");
    let detail = format!("The members reject {list} now, and would accept them after this plan.");
    let warning =
        Diagnostic::warning("Certificates of removed machines become valid again", detail);
    Some(warning.help("To keep them revoked, add them to revoked_serials."))
}

/// Returns true if a member stays on the host from which a plan deletes a list.
fn has_member_afterward(plan: &Plan, list: &PlannedObject) -> bool {
    let host = list.change.before().and_then(Host::of_object);
    plan.objects.iter().any(|object| {
        let is_member = matches!(&*object.addr.block.kind, "etcd_service" | "etcd_static_pod");
        is_member
            && object.addr.module == list.addr.module
            && object.change.after().and_then(Host::of_object) == host
    })
}

/// Warns if a plan ends a revocation, as it does in an outdated checkout.
pub fn dropped_serials(plan: &Plan) -> Option<Diagnostic> {
    let mut dropped = BTreeSet::new();
    for object in plan.objects.iter() {
        let Change::Update { before, planned } = &object.change else { continue };
        let Some(serials) = Crl::of(before).revoked_serials() else { continue };
        let kept = revoked(&planned.after);
        let is_dropped =
            |text: &String| Serial::parse(text).is_some_and(|serial| !kept.contains(&serial));
        dropped.extend(serials.into_iter().filter(is_dropped));
    }
    if dropped.is_empty() {
        return None;
    }
    let list = dropped.into_iter().collect::<Vec<_>>().join(", ");
    let detail = format!("This plan removes {list} from revoked_serials.");
    let warning = Diagnostic::warning("Revoked certificates become valid again", detail);
    Some(warning.help("Keep each entry until its certificate has expired."))
}

/// Warns if a plan writes serial numbers that the state does not know. They may be mistyped.
pub fn unknown_serials(plan: &Plan, state: &State) -> Option<Diagnostic> {
    let planned = plan.objects.iter().filter(|object| &*object.addr.block.kind == "pki_crl");
    let lists =
        planned.filter_map(|object| Crl::of(&object.change.planned()?.after).revoked_serials());
    let known: BTreeSet<_> =
        state.certificates.iter().map(|issued| Serial::parse(&issued.serial)).collect();
    let unknown: BTreeSet<_> =
        lists.flatten().filter(|text| !known.contains(&Serial::parse(text))).collect();
    let list = unknown.into_iter().collect::<Vec<_>>().join(", ");
    if list.is_empty() {
        return None;
    }
    let detail = format!("The state records no certificate for {list} in revoked_serials.");
    let help =
        help!("Unless another tool issued it, compare the number with `{}`.", Quorate::CertList);
    Some(Diagnostic::warning("Unknown serial number", detail).help(help))
}

/// The resource type `pki_crl`.
#[derive(Debug)]
pub struct PkiCrl;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let doc = "A certificate revocation list for etcd, which does not require a CA's signature.";
    let attrs = [Crl::schema(), Removed::schema(), files::file_attrs()];
    Schema::new("pki_crl", 0, doc, attrs.concat())
});

impl Resource for PkiCrl {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let path = Crl::read(config)?.path;
        import_id::confirm(id, config, "path", &path)?;
        let list = attrs::with(config, [Removed::attribute(&BTreeSet::new())]);
        Ok(files::unread(&list, [path.as_str()]))
    }

    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        self.import(&Crl::read(config)?.path, config).map(Some)
    }

    /// If the file is another list, every configured serial number is checked as a new one.
    fn complete_import(&self, seen: Value) -> Result<Value, Refusal> {
        let expected = crl::encode(revoked(&seen)).ok().map(|der| sha256_hex(&der));
        let differs = files::known_sha256(&seen, &Crl::read(&seen)?.path) != expected;
        Ok(attrs::with(&seen, differs.then(|| Crl::revoked_serials(Vec::new()))))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Ok(list) = Crl::read(attrs) else { return Vec::new() };
        if revokes_on_removal(attrs) {
            return vec![files::ask(&list.host, attrs, &list.path)];
        }
        vec![files::ask_secret(&list.host, &list.path)]
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let Some(seen) = files::seen(attrs, Crl::of(attrs).path().as_deref(), replies) else {
            return Seen::Absent;
        };
        // The host returns the content only if it is not the recorded one.
        let Some(Reply::File(FileReply { content: Some(der), .. })) = replies.first() else {
            return Seen::Present(seen);
        };
        let removed = &crl::decode(der).unwrap_or_default() - &declared(attrs);
        Seen::Present(attrs::with(&seen, [Removed::attribute(&removed)]))
    }

    /// Only the state says which machines were removed, so a host cannot add to its list.
    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let host = Crl::read(request.proposed)?.host;
        let mut removed = BTreeSet::new();
        if revokes_on_removal(request.proposed) {
            removed = parsed(request.revoked.into_iter().flatten());
        }
        let list = attrs::with(request.proposed, [Removed::attribute(&removed)]);
        let written = plan_files(request, &host, &[wanted_file(&list)?])?;
        let replace = files::moved(request.prior, request.proposed);
        Ok(Planned { replace, ..Planned::new(written.described(&list), written.steps) })
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let remove = |list: Crl| files::remove_all(request.prior, &list.host, [&*list.path]);
        Crl::read(request.prior).map(remove).unwrap_or_default()
    }

    fn finish(&self, after: Value, _: &[Step], replies: &[Vec<Reply>]) -> Value {
        files::finish(after, replies)
    }
}
