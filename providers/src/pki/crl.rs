//! `pki_crl`: the list of revoked certificates on a member's host.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::digest::sha256_hex;
use quorate_engine::plan::{Change, Plan};
use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen};
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Reply, Step};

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
    }
}

fn no_serials(value: &Value) -> Option<String> {
    let mut texts = value.elements()?.iter().filter_map(Value::as_str);
    let text = texts.find(|text| Serial::parse(text).is_none())?;
    Some(format!("{text:?} is not a hexadecimal serial number, as `quorate cert list` shows them"))
}

/// Returns the `revoked_serials` of a `pki_crl` or a member.
pub fn revoked(object: &Value) -> BTreeSet<Serial> {
    Crl::of(object)
        .revoked_serials()
        .iter()
        .flatten()
        .filter_map(|text| Serial::parse(text))
        .collect()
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
    Schema::new("pki_crl", 0, doc, [Crl::schema(), files::file_attrs()].concat())
});

impl Resource for PkiCrl {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        import_id::confirm(id, config, "path", &Crl::read(config)?.path).map(|()| config.clone())
    }

    /// If the file is another list, every configured serial number is checked as a new one.
    fn complete_import(&self, seen: Value) -> Result<Value, Refusal> {
        let expected = crl::encode(revoked(&seen)).ok().map(|der| sha256_hex(&der));
        let differs = files::known_sha256(&seen, &Crl::read(&seen)?.path) != expected;
        Ok(attrs::with(&seen, differs.then(|| Crl::revoked_serials(Vec::new()))))
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Ok(list) = Crl::read(attrs) else { return Vec::new() };
        vec![files::ask_secret(&list.host, &list.path)]
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        files::seen(attrs, Crl::of(attrs).path().as_deref(), replies)
            .map_or(Seen::Absent, Seen::Present)
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let Crl { host, path, .. } = Crl::read(request.proposed)?;
        let der = crl::encode(revoked(request.proposed)).map_err(|error| failed(&error))?;
        let file = WantedFile::new(path, CERT_MODE, Content::Plain(der.into()));
        let written = plan_files(request, &host, &[file])?;
        let replace = files::moved(request.prior, request.proposed);
        Ok(Planned { replace, ..Planned::new(written.described(request.proposed), written.steps) })
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let remove = |list: Crl| files::remove_all(request.prior, &list.host, [&*list.path]);
        Crl::read(request.prior).map(remove).unwrap_or_default()
    }

    fn finish(&self, after: Value, _: &[Step], replies: &[Vec<Reply>]) -> Value {
        files::finish(after, replies)
    }
}
