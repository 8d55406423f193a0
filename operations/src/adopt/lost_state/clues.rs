//! Reads what only the lost state knew, and compares what a plan would take on trust.
//!
//! A member loads its CAs and its revocation list at startup, and only the state says which ones.
//! An import records the configured ones. If they were not those on the hosts, the next apply would
//! rewrite the files without the restart that they need, and could end a revocation unnoticed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::diag::{Diagnostics, Reported};
use quorate_engine::observed::Observed;
use quorate_engine::provider::revocations::Revocation;
use quorate_engine::quorum::majority;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, WorldError, join_all};
use quorate_providers::etcd::topology::exchange::ask_one;
use quorate_providers::etcd::topology::probe;
use quorate_providers::host::{files, runtime};
use quorate_providers::tls::Certificate;
use quorate_providers::tls::crl::{self, Serial};
use quorate_providers::{attrs, pki};
use quorate_transport::path::parent;

use super::{Configured, authorities, check_all_respond, refusals};
use crate::adopt::file;

/// See [`quorate_engine::scope::LostState::clues`].
pub(super) type Clues = BTreeMap<InstanceAddr, Value>;

type HostFailure = (Host, Box<WorldError>);

/// What the host of a configured member has.
pub(super) struct MemberFiles<'c> {
    pub addr: &'c InstanceAddr,
    pub configured: &'c Value,
    pub host: Host,
    /// The CAs that it trusts for its clients and its peers.
    pub trusted: Vec<Certificate>,
    /// The certificate that a systemd member presents to its peers.
    pub peer_certificate: Option<Certificate>,
    revoked: BTreeSet<Serial>,
    /// True if its list also has the certificates of removed machines.
    revokes_on_removal: bool,
}

/// Returns the clues and the revocations of removed machines, or refuses hosts that do not have the
/// configured cluster.
pub(super) async fn read(
    look: &dyn Look,
    configured: &Configured,
    diagnostics: &mut Diagnostics,
) -> Result<(Clues, BTreeSet<Revocation>), Reported> {
    let mut reads = Vec::new();
    for (addr, member) in &configured.members {
        let host = attrs::host(member).map_err(|refusal| diagnostics.error(refusal.diagnostic))?;
        reads.push(MemberFiles::read(look, configured, addr, member, host));
    }
    let members = all_or_refusal(join_all(reads).await, diagnostics)?;
    if members.iter().all(|member| member.trusted.is_empty()) {
        return Err(diagnostics.error(refusals::no_cluster(&members)));
    }
    let without_member = members.iter().filter(|member| member.trusted.is_empty());
    let differences: Vec<String> =
        without_member.map(|member| format!("{} has no etcd member", member.host)).collect();
    if !differences.is_empty() {
        return Err(diagnostics.error(refusals::differs(&differences)));
    }
    if let Some(member) = members.iter().find(|member| !member.has_configured_list()) {
        return Err(diagnostics.error(refusals::other_revocations(member, &member.revoked)));
    }
    let mut clues = authorities::find(configured, &members)
        .map_err(|difference| diagnostics.error(refusals::differs(&[difference])))?;

    let runtimes = configured.of_kind(runtime::KIND);
    let images = join_all(runtimes.map(|(addr, object)| sandbox_image(look, addr, object))).await;
    clues.extend(all_or_refusal(images, diagnostics)?.into_iter().flatten());
    Ok((clues, revocations(&members)))
}

/// Returns the serial numbers that the lists have in addition to `revoked_serials`.
///
/// A majority of a cluster decides. One member was perhaps off during a removal, and one
/// compromised host must not get the certificates of the others revoked.
fn revocations(members: &[MemberFiles<'_>]) -> BTreeSet<Revocation> {
    let mut revocations = BTreeSet::new();
    for member in members.iter().filter(|member| member.revokes_on_removal) {
        let module = &member.addr.module;
        let cluster = members.iter().filter(|other| other.addr.module == *module);
        for serial in member.revoked.difference(&pki::revoked(member.configured)) {
            let rejecting = cluster.clone().filter(|other| other.revoked.contains(serial));
            if rejecting.count() >= majority(cluster.clone().count()) {
                let serials = [serial.to_string()].into();
                revocations.insert(Revocation { module: module.clone(), host: None, serials });
            }
        }
    }
    revocations
}

impl<'c> MemberFiles<'c> {
    fn has_configured_list(&self) -> bool {
        let configured = pki::revoked(self.configured);
        if self.revokes_on_removal {
            return self.revoked.is_superset(&configured);
        }
        self.revoked == configured
    }

    async fn read(
        look: &dyn Look,
        all: &Configured,
        addr: &'c InstanceAddr,
        configured: &'c Value,
        host: Host,
    ) -> Result<MemberFiles<'c>, HostFailure> {
        let ca_file = probe::credentials(configured).ca_file;
        let path = |name| attrs::text(configured, name);
        let mut trusted = certificates(look, &host, Some(&ca_file)).await?;
        trusted.extend(certificates(look, &host, path("peer_ca_file")).await?);
        let peer_file = path("peer_cert_file").or(path("cert_file"));
        let peer_certificate = certificates(look, &host, peer_file).await?.into_iter().next();

        // The modules put the list beside the CAs, and configure none unless an input asks for it.
        let is_own_list = |(list_addr, list): &&(InstanceAddr, Value)| {
            list_addr.module == addr.module && Host::of_object(list).as_ref() == Some(&host)
        };
        let list = all.of_kind("pki_crl").find(is_own_list);
        let default_path = format!("{}/revoked.crl", parent(&ca_file));
        let list_path = list.and_then(|(_, list)| attrs::text(list, "path"));
        let revokes_on_removal = list.is_some_and(|(_, list)| pki::revokes_on_removal(list));
        let list = content(look, &host, list_path.unwrap_or(&default_path)).await?;
        let revoked = list.and_then(|der| crl::decode(&der)).unwrap_or_default();
        Ok(MemberFiles {
            addr,
            configured,
            host,
            trusted,
            peer_certificate,
            revoked,
            revokes_on_removal,
        })
    }
}

/// Returns the clue for a runtime. A host keeps its pause image through upgrades of Kubernetes, so
/// the configuration may name a newer one.
async fn sandbox_image(
    look: &dyn Look,
    addr: &InstanceAddr,
    object: &Value,
) -> Result<Option<(InstanceAddr, Value)>, HostFailure> {
    const ATTRIBUTE: &str = "sandbox_image";
    let Some(host) = Host::of_object(object) else { return Ok(None) };
    if attrs::is_empty(object, ATTRIBUTE) {
        return Ok(None);
    }
    // The configuration of the user's own runtime can have the passwords of registries.
    let marker = ask(look, &host, files::ask_secret(&host, runtime::MARKER).query).await?;
    if !matches!(marker, Reply::File(_)) {
        return Ok(None);
    }
    let config = content(look, &host, runtime::CONFIG_PATH).await?.unwrap_or_default();
    let config = String::from_utf8_lossy(&config);
    let Some(image) = runtime::sandbox_image_in(&config) else { return Ok(None) };
    Ok(Some((addr.clone(), Value::object([(ATTRIBUTE, image.into())]))))
}

async fn ask(look: &dyn Look, host: &Host, query: Query) -> Result<Reply, HostFailure> {
    ask_one(look, host, query).await.map_err(|error| (host.clone(), Box::new(error)))
}

async fn content(
    look: &dyn Look,
    host: &Host,
    path: &str,
) -> Result<Option<Arc<[u8]>>, HostFailure> {
    match ask(look, host, file(path)).await? {
        Reply::File(found) => Ok(found.content),
        _ => Ok(None),
    }
}

async fn certificates(
    look: &dyn Look,
    host: &Host,
    path: Option<&str>,
) -> Result<Vec<Certificate>, HostFailure> {
    let Some(path) = path else { return Ok(Vec::new()) };
    let pem = content(look, host, path).await?.unwrap_or_default();
    Ok(Certificate::bundle(&String::from_utf8_lossy(&pem)).unwrap_or_default())
}

/// Returns the answers of all hosts, or reports the hosts that have failed.
fn all_or_refusal<T>(
    answers: Vec<Result<T, HostFailure>>,
    diagnostics: &mut Diagnostics,
) -> Result<Vec<T>, Reported> {
    let mut all = Vec::new();
    let mut observed = Observed::default();
    for answer in answers {
        match answer {
            Ok(value) => all.push(value),
            Err((host, error)) => {
                observed.failed.insert(host, *error);
            }
        }
    }
    check_all_respond(&observed, diagnostics)?;
    Ok(all)
}
