//! Issues client certificates, and tells whether a certificate is in use or revoked.
//!
//! `cert issue` contacts no host. A `pki_certificate` on a local host is no alternative: it needs
//! root, and is drift on every other machine.

use std::time::Duration;

use quorate_engine::addr::InstanceAddr;
use quorate_engine::advice::{Quorate, help};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::ClusterObject;
use quorate_engine::provider::{Env, IssuedCertificate, Refusal, Registry};
use quorate_engine::state::State;
use quorate_engine::value::Value;
use quorate_providers::attrs;
use quorate_providers::etcd::runner::systemd::Certificates;
use quorate_providers::etcd::safety::PEER_NAME;
use quorate_providers::etcd::topology::probe;
use quorate_providers::etcd::{KnownMember, ManagedCluster, runner};
use quorate_providers::pki::{self, Signers};
use quorate_providers::tls::crl::Serial;
use quorate_providers::tls::{Subject, bundle};
use zeroize::Zeroizing;

/// The flags with which a member restricts the certificates that its peer port accepts.
const PEER_FLAGS: [&str; 2] = ["peer-cert-allowed-cn", "peer-cert-allowed-hostname"];

/// Everything that a client needs for mutual TLS, in PEM.
pub struct ClientCertificate {
    /// The certificates of all CAs that the members trust.
    pub ca_bundle: String,
    /// The client certificate.
    pub certificate: String,
    /// The private key.
    pub key: Zeroizing<String>,
    /// What the state must record.
    pub record: IssuedCertificate,
    /// Limits of the certificate that the user should know.
    pub warnings: Vec<Diagnostic>,
}

/// A client's name, and where the subject of its certificate has it.
#[derive(Clone, Copy, Debug)]
pub enum ClientName<'a> {
    /// With authentication, etcd takes the common name as the user.
    CommonName(&'a str),
    /// With authentication, etcd's JSON gateway rejects a certificate that has a common name
    /// (`accessController` in etcd's `server/embed/serve.go`). Its clients send a password instead.
    Organization(&'a str),
}

/// Issues a client-only certificate.
///
/// # Errors
/// Fails if the members accept `name` as a peer, or if their CA cannot sign.
pub fn issue(
    (state, registry): (&State, &Registry),
    cluster: &ManagedCluster,
    client: ClientName<'_>,
    lifetime: Duration,
    signers: &Signers,
    env: &dyn Env,
) -> Result<ClientCertificate, Refusal> {
    let (ClientName::CommonName(name) | ClientName::Organization(name)) = client;
    let mut warnings: Vec<Diagnostic> = check_peer_port(cluster, name)?.into_iter().collect();
    let subject = match client {
        ClientName::CommonName(_) => Subject::common_name(name),
        ClientName::Organization(_) => {
            warnings.push(gateway_warning(cluster));
            Subject::new(vec![name.to_owned()], None)
        }
    };
    let subject = subject.map_err(|error| attrs::unusable("name", &error))?;
    let objects_of = |kind: &str| -> Vec<(&InstanceAddr, Value)> {
        let objects = state.objects.iter().filter(|(addr, _)| *addr.block.kind == *kind);
        objects.filter_map(|(addr, stored)| Some((addr, stored.value(addr, registry)?))).collect()
    };
    let cas = objects_of("pki_ca");
    let (issuer_addr, ca) =
        issuer(cluster, &objects_of("pki_certificate"), &cas).ok_or_else(|| {
            let detail =
                format!("The state contains no CA that signed the members of {}.", cluster.name);
            let help =
                help!("Run `{}` first, or issue the certificate with your own CA.", Quorate::Apply);
            Diagnostic::error("Cannot issue certificate", detail).help(help)
        })?;
    let names =
        cluster.members.iter().flat_map(|member| attrs::texts(&member.object, "trusted_cas"));
    let names: Vec<String> = names.collect();
    let is_trusted =
        |ca: &Value| names.iter().any(|name| attrs::text(ca, "common_name") == Some(name));
    let others =
        cas.iter().filter(|(addr, _)| addr.module == issuer_addr.module && addr != issuer_addr);
    let others: Vec<&Value> = others.map(|(_, ca)| ca).filter(|ca| is_trusted(ca)).collect();
    if !others.is_empty() {
        let name = attrs::text(ca, "common_name").unwrap_or_default();
        let detail = format!("The certificate is accepted only until the CA {name} is removed.");
        let help = "If that is the old CA, issue another certificate after step 2 of the rotation: \
                    see docs/certificates.md.";
        warnings.push(Diagnostic::warning("CA rotation in progress", detail).help(help));
    }
    let (certificate, key, info) = pki::sign_client(ca, subject, lifetime, signers, env)?;
    let not_after = info.not_after.unix_timestamp();
    if bundle::latest_expiry(pem(ca)).is_some_and(|end| end < not_after) {
        let end = attrs::text(ca, "not_after").unwrap_or_default();
        let detail = format!("The certificate stops working on {end}, when its CA expires.");
        warnings.push(Diagnostic::warning("Certificate outlives its CA", detail));
    }
    let ca_bundle = [ca].into_iter().chain(others).map(|ca| bundle::canonical(pem(ca))).collect();
    let record = pki::record(name.to_owned(), &info, &certificate, pem(ca));
    let record = IssuedCertificate { is_client: true, ..record };
    Ok(ClientCertificate { ca_bundle, certificate, key, record, warnings })
}

/// Returns a function that describes the certificate with a serial number. A member rejects it once
/// its host has the list, and it has restarted for a change of `revoked_serials`, or to read the
/// list at all.
pub fn certificate_status(state: &State, registry: &Registry) -> impl Fn(&str) -> String + use<> {
    let installed = state.values_of("pki_certificate", registry);
    let lists = state.values_of("pki_crl", registry);
    let members = state.cluster_objects(registry);
    move |serial| {
        let parsed = Serial::parse(serial);
        let revokes = |object: &Value| {
            parsed.as_ref().is_some_and(|serial| pki::revoked(object).contains(serial))
        };
        let rejects = |member: &&ClusterObject| {
            let is_on_host = |list: &Value| attrs::same(list, &member.attrs, &["host"]);
            let is_of_removed_machine = |list: &Value| {
                parsed.as_ref().is_some_and(|serial| pki::removed_serials(list).contains(serial))
            };
            let read = attrs::text_map(&member.attrs, "extra_args").remove("client-crl-file");
            lists.iter().filter(|list| is_on_host(list)).any(|list| {
                if is_of_removed_machine(list) {
                    return read.as_deref() == attrs::text(list, "path");
                }
                revokes(list) && revokes(&member.attrs)
            })
        };
        let (rejecting, mut others): (Vec<_>, Vec<_>) = members.iter().partition(rejects);
        others
            .retain(|other| rejecting.iter().any(|member| member.addr.module == other.addr.module));
        let names = |members: Vec<&ClusterObject>| {
            let names = members.iter().filter_map(|member| attrs::text(&member.attrs, "name"));
            names.collect::<Vec<_>>().join(", ")
        };
        let is_installed =
            installed.iter().any(|certificate| attrs::text(certificate, "serial") == Some(serial));
        match (&*names(rejecting), &*names(others)) {
            ("", _) if is_installed => "installed".to_owned(),
            ("", _) => "not revoked".to_owned(),
            (rejecting, "") => format!("revoked on {rejecting}"),
            (_, others) => format!("still accepted by {others}"),
        }
    }
}

fn pem(ca: &Value) -> &str {
    attrs::text(ca, "certificate_pem").unwrap_or_default()
}

/// Returns the CA that most recently signed a client certificate of a member. During a rotation,
/// the new CA signs nothing until all members trust it.
fn issuer<'s>(
    cluster: &ManagedCluster,
    certificates: &[(&InstanceAddr, Value)],
    cas: &'s [(&'s InstanceAddr, Value)],
) -> Option<&'s (&'s InstanceAddr, Value)> {
    let is_used = |certificate: &&Value| {
        cluster.members.iter().any(|member| {
            let path = probe::credentials(&member.object).cert_file;
            attrs::text(certificate, "cert_path") == Some(&path)
                && attrs::host(certificate).is_ok_and(|host| host == member.host)
        })
    };
    let used = certificates.iter().map(|(_, certificate)| certificate).filter(is_used);
    let newest = used.max_by_key(|certificate| attrs::text(certificate, "not_before"))?;
    cas.iter().find(|(_, ca)| pki::has_issued(ca, pem(newest)))
}

/// Refuses a name that identifies a peer, and warns if a peer port accepts any certificate. Go
/// before 1.15 matches a host name against the common name of a certificate without SANs.
fn check_peer_port(cluster: &ManagedCluster, name: &str) -> Result<Option<Diagnostic>, Refusal> {
    let allowed = cluster.members.iter().map(|member| {
        let mut flags = runner::flags_of(&member.object);
        PEER_FLAGS.iter().filter_map(|flag| flags.remove(*flag)).collect::<Vec<_>>().join(",")
    });
    let allowed: Vec<String> = allowed.collect();
    // With authentication, a member's name is a user with the role root.
    let member_names = cluster.members.iter().map(|member| &*member.name).chain([PEER_NAME]);
    let mut peers = allowed.iter().flat_map(|list| list.split(',')).chain(member_names);
    if peers.any(|peer| peer.trim().eq_ignore_ascii_case(name)) {
        let detail = format!("The name {name} identifies an etcd member.");
        let diagnostic = Diagnostic::error("Reserved certificate name", detail);
        return Err(diagnostic.help("No certificate was issued. Choose another name.").into());
    }
    let detail = "The members also accept this certificate on their peer port.";
    let help = "Set restrict_peers = true in the module: see docs/connect-clients.md.";
    let warning = Diagnostic::warning("Peer port is not restricted", detail).help(help);
    let shares_ca =
        |member: &KnownMember| Certificates::of(&member.object).peer_ca_file().is_none();
    let is_open = allowed.iter().any(String::is_empty) && cluster.members.iter().any(shares_ca);
    Ok(is_open.then_some(warning))
}

/// The gateway forwards each request with the member's server certificate. etcd ignores that
/// certificate's common name only if the request has an `Accept` header, which a client can omit
/// (`AuthInfoFromTLS` in etcd's `server/auth/store.go`; confirmed with etcd 3.4.23 to 3.7.4).
fn gateway_warning(cluster: &ManagedCluster) -> Diagnostic {
    let names: Vec<&str> = cluster.members.iter().map(|member| &*member.name).collect();
    let detail = format!(
        "Through etcd's JSON gateway, this certificate needs no password to act as the etcd user \
         that a member's server certificate names: by default, {}.",
        names.join(", ")
    );
    let help = "Make sure that no such user exists. If Quorate authenticates as one of them, give \
                it a password instead: see \
                docs/connect-clients.md#connect-a-client-of-the-json-gateway.";
    Diagnostic::warning("Certificate can act as a member's user", detail).help(help)
}
