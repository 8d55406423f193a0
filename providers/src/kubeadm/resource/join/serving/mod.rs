//! The certificate with which a kubelet serves, from the cluster's CA.
//!
//! By default, a kubelet signs its own, which metrics-server rejects. Kubernetes can issue one too,
//! but approves no such request by itself. (kubernetes.io: "Certificate Management with kubeadm",
//! "Enabling signed kubelet serving certificates")
//!
//! A new node gets a key and a certificate in the kubelet's default files. A running one gets only
//! a certificate, for the key that it has: a kubelet does not start with a pair that does not
//! match, and two files cannot change at once.

mod addresses;

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::IpAddr;
use std::slice;
use std::time::Duration;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Env, PlanRequest, Planned, Refusal, WaitStatus};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Host, Op, Query, Reply, Step, UnitVerb};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use self::addresses::DeclaredNode;
use super::{JoinAttrs, JoinWait, SCHEMA, cluster_of, discovery};
use crate::attrs;
use crate::attrs::typed::Names;
use crate::host::facts::Facts;
use crate::host::{steps, unit};
use crate::kube_formats::version::minor_of;
use crate::kubeadm::commands::node;
use crate::kubeadm::resource::cluster::generations::GenerationAttrs;
use crate::kubeadm::resource::cluster::{self, Captured, ControlPlaneAttrs};
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::declared_file::secret;
use crate::kubeadm::spec::keys::CA;
use crate::kubeadm::spec::kubelet_patch::KubeletPatch;
use crate::kubeadm::spec::paths::KUBELET;
use crate::kubeadm::spec::registration::Registration;
use crate::pki::ca_expiry;
use crate::tls::{
    self, AltName, Certificate, ExtendedUse, KeyAlgorithm, LeafRequest, PrivateKey, Profile,
    Template, random_serial,
};

const CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet.crt";
/// The pair of a new node, until `install.sh` has moved it.
const NEW_CERTIFICATE: &str = "/var/lib/kubelet/pki/quorate.crt";
const NEW_KEY: &str = "/var/lib/kubelet/pki/quorate.key";
/// Earlier kubelets reload the files too, but give a client that connects to an IP address the
/// certificate with which they have started. (kubernetes/kubernetes#133654)
const FIRST_THAT_RELOADS: u32 = 36;
const LIMIT: Duration = Duration::from_secs(30);
/// What a node shows goes into the state, which a worker must not be able to fill.
const MAX_FOUND_BYTES: usize = 64 * 1024;

/// Reads the certificate of a kubelet and the CAs of its node, for [`found_in`].
///
/// The CA in the state would not do for a plan: it is unknown if the same run captures it again.
pub(super) fn asks(host: &Host) -> [Ask; 2] {
    // `Query::File` would claim the file, which the user may manage.
    [CERTIFICATE, CA].map(|path| steps::ask(host, Query::Certificates { path: path.to_owned() }))
}

/// Returns the certificate in the replies to [`asks`] and the CAs after it, as PEM.
pub(super) fn found_in(replies: &[Reply]) -> Option<String> {
    let [Reply::Value(own), Reply::Value(cas)] = replies else { return None };
    let found = Certificate::from_pem(own.as_str()?).ok()?.to_pem() + cas.as_str()?;
    (found.len() <= MAX_FOUND_BYTES).then_some(found)
}

/// Returns true for the step that gives a running kubelet a certificate. It stops nothing, and
/// suits every version, so it holds up no upgrade.
pub(crate) fn is_renewal(step: &Step) -> bool {
    matches!(&step.op, Op::WriteFile { path, .. } if path == CERTIFICATE)
}

/// Returns true for a planned `kubeadm_join` whose kubelet gets a certificate.
pub(crate) fn is_being_issued(object: &Value) -> bool {
    attrs::any_unknown(object, &[Names::<JoinAttrs>::serving_certificate_pem])
}

/// The certificate that a node should have.
pub(super) struct Serving<'a> {
    node: JoinAttrs,
    cluster: &'a Value,
    declared: Declared,
    addresses: BTreeSet<IpAddr>,
}

impl<'a> Serving<'a> {
    /// Takes a `kubeadm_join` and its configuration. Returns `None` if the kubelet's certificate is
    /// not Quorate's to issue.
    pub fn of(object: &Value, config: &'a Value) -> Option<Serving<'a>> {
        let node = JoinAttrs::read(object).ok()?;
        let cluster = cluster_of(config);
        let declared = Declared::known(cluster).ok().filter(|_| cluster::is_managed(cluster))?;
        let addresses = if super::is_renewal_only(config) {
            // The state does not have the declared address.
            let recorded = JoinAttrs::of(config).serving_certificate_pem()?;
            addresses_in(&Certificate::from_pem(&recorded).ok()?)?
        } else {
            let control_plane = ControlPlaneAttrs::of(cluster).nodes()?;
            let api_servers = control_plane.values().filter_map(|node| node.address.as_deref());
            let patch = KubeletPatch::of(object).ok()?;
            let address = JoinAttrs::of(config).address();
            let of_node = DeclaredNode {
                address: address.as_deref(),
                is_control_plane: control_plane.contains_key(&node.node_name),
                flags: &Registration::of(object).flags(),
                fields: &patch.applied_to_fields(&declared.shared_kubelet_fields()),
            };
            of_node.addresses(&declared, &Vec::from_iter(api_servers))?
        };
        Some(Serving { node, cluster, declared, addresses })
    }

    /// Returns the steps that give the kubelet a pair before it starts.
    pub fn install(&self, planned: &mut Planned) -> Vec<Step> {
        if self.addresses.is_empty() {
            let note = "let new kubelets without a declared IP address of their own sign their \
                        serving certificates, which metrics-server rejects";
            planned.notes.push(note.to_owned());
            return Vec::new();
        }
        self.mark_as_issued(planned);
        let host = &self.node.host;
        let what = "give the kubelet that certificate, unless it has one of yours";
        vec![
            node::write(host, NEW_KEY, Content::Unknown),
            node::write(host, NEW_CERTIFICATE, Content::Unknown),
            steps::script(host, what, &[include_str!("install.sh"), "serving", "quorate"], LIMIT),
        ]
    }

    /// Plans for the node that `kubeadm init` sets up. Its kubelet starts before the CA is known.
    pub fn install_after_init(&self, planned: &mut Planned) {
        let mut steps = self.install(planned);
        if !steps.is_empty() {
            steps.push(unit::unit(&self.node.host, KUBELET, UnitVerb::Restart));
        }
        planned.steps.extend(steps);
    }

    /// Plans a new certificate for a running kubelet, if the one that it has needs a successor.
    pub fn converge(&self, request: &PlanRequest<'_>, planned: &mut Planned) {
        // Without the CA's key, the step would fail in every apply.
        if self.sealed_keys().is_none_or(Value::is_null) {
            return;
        }
        // The state may be outdated, and its CA no longer trusted.
        if GenerationAttrs::of(self.cluster).node_with_unknown_cas().is_some() {
            return;
        }
        let Some(pem) = found_before(request) else { return };
        let Ok(found) = Certificate::bundle(&pem) else { return };
        let Some((own, cas)) = found.split_first() else { return };
        // During a rotation, the node gets its other files after this one, and then restarts.
        let signer = GenerationAttrs::of(self.cluster).signing_ca_pem();
        let signer = signer.and_then(|pem| Certificate::from_pem(&pem).ok());
        let is_rotated = signer.as_ref().is_some_and(|signer| Some(signer) != cas.first());
        let cas = signer.as_ref().map_or(cas, slice::from_ref);
        let Some(note) = self.reason_to_issue(own, cas, request.now) else { return };
        let Ok(info) = own.info() else { return };
        let host = &self.node.host;
        let has_key = Op::Await {
            condition: JoinWait::ServingKey(info.key_fingerprint).into(),
            what: "the kubelet has the key that the plan has seen".to_owned(),
            asks: asks(host).into(),
            progress: Vec::new(),
            limit: LIMIT,
            retry: None,
        };
        // Its other steps may restart the kubelet, which then starts with the certificate.
        let write = node::write(host, CERTIFICATE, Content::Unknown);
        planned.steps.splice(..0, [Step::on(host, has_key), write]);
        planned.notes.push(note.to_owned());
        if !is_rotated {
            planned.warnings.extend(restart_warning(request.config));
        }
        self.mark_as_issued(planned);
        planned.after = attrs::with(&planned.after, [JoinAttrs::found_certificate(pem)]);
    }

    /// Returns `None` if a certificate stays. One that neither the kubelet nor Quorate has issued
    /// is the user's.
    fn reason_to_issue(
        &self,
        found: &Certificate,
        cas: &[Certificate],
        now: i64,
    ) -> Option<&'static str> {
        // kubeadm signs with the first CA of a bundle.
        let signer = cas.first()?;
        let moment = OffsetDateTime::from_unix_timestamp(now).ok()?;
        let can_sign = tls::check_issuer(slice::from_ref(signer), moment).is_ok();
        if self.addresses.is_empty() || !can_sign || !found.has_supported_key() {
            return None;
        }
        let name = found.common_name()?;
        if is_self_signed(&name) {
            return Some("give the kubelets serving certificates from the cluster's CA");
        }
        let addresses = addresses_in(found).filter(|_| name == self.user())?;
        let not_after = end_of(found)?;
        let left = time::Duration::seconds(not_after.saturating_sub(now));
        let is_due = self.declared.renewal_window().is_due(left)
            && !ca_expiry::is_capped(not_after, end_of(signer)?);
        let is_trusted = cas.iter().any(|ca| found.verify_chain(&[], ca).is_ok());
        let needs_successor = is_due || !is_trusted || addresses != self.addresses;
        needs_successor.then_some("renew the serving certificates of the kubelets")
    }

    fn mark_as_issued(&self, planned: &mut Planned) {
        let certificate = [Names::<JoinAttrs>::serving_certificate_pem];
        planned.after = attrs::with_unknown(&planned.after, &SCHEMA, &certificate);
        planned.unseals = self.sealed_keys().cloned();
    }

    /// Returns the raw value, because it is unknown if the same run captures the keys.
    fn sealed_keys(&self) -> Option<&Value> {
        self.cluster.attr(Names::<Captured>::sealed_keys)
    }

    fn user(&self) -> String {
        discovery::user_of(&self.node.node_name)
    }

    /// Returns the contents of the files by path, and the certificate with its CA.
    fn issue(&self, is_running: bool, env: &dyn Env) -> Result<(Files, String), Box<dyn Error>> {
        let capture = cluster::unseal(self.cluster, env).map_err(|error| error.detail.clone())?;
        let now = OffsetDateTime::from_unix_timestamp(env.now())?;
        let authority =
            discovery::authority(&capture.ok_or("the keys are not captured")?.keys, now)?;
        // Without the use `clientAuth`, this subject cannot authenticate as the node.
        let template = Template {
            subject: discovery::subject_of(&self.node.node_name)?,
            alt_names: self.addresses.iter().copied().map(AltName::Ip).collect(),
            uses: vec![ExtendedUse::ServerAuth],
        };
        let request = LeafRequest {
            profile: Profile::Custom(template),
            serial: random_serial()?,
            now,
            lifetime: self.declared.certificate_lifetime(),
        };
        let mut files = Files::new();
        let (path, certificate) = if is_running {
            let found = self.node.found_certificate.as_deref().ok_or("its key is not known")?;
            (CERTIFICATE, authority.reissue(&request, &Certificate::from_pem(found)?)?)
        } else {
            let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256)?;
            files.insert(NEW_KEY, key.to_pem());
            (NEW_CERTIFICATE, authority.issue(&request, &key)?)
        };
        files.insert(path, certificate.to_pem().into());
        Ok((files, certificate.to_pem() + &authority.certificate().to_pem()))
    }
}

type Files = BTreeMap<&'static str, Zeroizing<String>>;

/// Fills in the files of a [`Serving`] among the `steps`, and returns the object with its record.
///
/// # Errors
/// Fails if the CA cannot sign.
pub(super) fn realize(
    after: Value,
    steps: &mut [Step],
    config: &Value,
    env: &dyn Env,
) -> Result<Value, Refusal> {
    let is_running = steps.iter().any(is_renewal);
    let is_new = |step: &Step| matches!(&step.op, Op::WriteFile { path, .. } if path == NEW_KEY);
    if !is_running && !steps.iter().any(is_new) {
        return Ok(after);
    }
    let serving = Serving::of(&after, config).ok_or_else(|| "its addresses are not known".into());
    let (files, record) = serving.and_then(|it| it.issue(is_running, env)).map_err(|why| {
        let detail = format!("The kubelet's certificate cannot be issued: {why}.");
        let help = "Nothing was changed on the node. Check that the cluster's CA is valid, and that \
                    the control plane nodes have its key.";
        Diagnostic::error("Cannot issue a serving certificate", detail).help(help)
    })?;
    for step in steps {
        if let Op::WriteFile { path, content, .. } = &mut step.op
            && let Some(text) = files.get(path.as_str())
        {
            *content = secret(text);
        }
    }
    Ok(attrs::with(&after, [JoinAttrs::serving_certificate_pem(record)]))
}

/// Evaluates [`JoinWait::ServingKey`]. A certificate for another key would keep the kubelet from
/// starting.
pub(super) fn status(fingerprint: &str, replies: &[Reply]) -> WaitStatus {
    let found = found_in(replies);
    let info = found.and_then(|pem| Certificate::from_pem(&pem).ok()?.info().ok());
    if info.is_some_and(|info| info.key_fingerprint == fingerprint) {
        return WaitStatus::Met;
    }
    WaitStatus::Failed(format!("{CERTIFICATE} has changed since the plan"))
}

fn found_before(request: &PlanRequest<'_>) -> Option<String> {
    JoinAttrs::of(request.prior.or(request.found)?).found_certificate()
}

fn restart_warning(config: &Value) -> Option<Diagnostic> {
    let version = Facts::about(config).and_then(|facts| facts.kubelet_version.known.flatten());
    let minor = version.and_then(|version| minor_of(version.trim_start_matches('v')));
    if minor >= Some(FIRST_THAT_RELOADS) {
        return None;
    }
    let detail = format!(
        "Before Kubernetes 1.{FIRST_THAT_RELOADS}, a kubelet serves a new certificate only after \
         its next start. This plan restarts none for that."
    );
    let help = "An upgrade or a reboot does that. Or run `systemctl restart kubelet` on one node \
                at a time, which stops no pod.";
    Some(Diagnostic::warning("Kubelets keep their old certificates", detail).help(help))
}

/// A kubelet gives its own certificate the common name `HOSTNAME@TIME`.
/// (client-go, util/cert: `GenerateSelfSignedCertKey`)
fn is_self_signed(common_name: &str) -> bool {
    common_name.rsplit_once('@').is_some_and(|(_, time)| time.parse::<u64>().is_ok())
}

/// Returns `None` if a certificate has any other kind of name, and so is not Quorate's.
fn addresses_in(certificate: &Certificate) -> Option<BTreeSet<IpAddr>> {
    let names = certificate.info().ok()?.alt_names;
    names.iter().map(|name| name.strip_prefix("IP:")?.parse().ok()).collect()
}

fn end_of(certificate: &Certificate) -> Option<i64> {
    Some(certificate.info().ok()?.not_after.unix_timestamp())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use super::*;
    use crate::tls::{Authority, CaRequest};

    fn certificate_of(issuer: &str) -> String {
        let request = CaRequest {
            common_name: issuer.to_owned(),
            serial: 1,
            now: OffsetDateTime::now_utc(),
            lifetime: time::Duration::days(1),
        };
        let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
        Authority::create(&request, key).unwrap().certificate().to_pem()
    }

    #[test]
    fn oversized_bundle_of_a_node_is_not_recorded() {
        let own = certificate_of("w0@1767225600");
        let found = |cas: String| found_in(&[own.clone(), cas].map(|pem| Reply::Value(pem.into())));
        assert_eq!(found(own.repeat(2)), Some(own.repeat(3)));
        assert_eq!(found(own.repeat(1000)), None);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn new_pair_replaces_only_one_that_the_kubelet_has_made() {
        let self_signed = certificate_of("cp0-ca@1767225600").repeat(2);
        for (existing, is_replaced) in
            [(None, true), (Some(self_signed), true), (Some(certificate_of("corporate")), false)]
        {
            let dir = tempfile::tempdir().unwrap();
            let path = |name| dir.path().join(name);
            for name in ["quorate.crt", "quorate.key"] {
                fs::write(path(name), "new").unwrap();
            }
            if let Some(text) = &existing {
                fs::write(path("kubelet.crt"), text).unwrap();
                fs::write(path("kubelet.key"), "old").unwrap();
            }
            let script = include_str!("install.sh").replace("/var/lib/kubelet/pki", ".");
            let mut sh = Command::new("sh");
            sh.args(["-c", &script, "serving", "quorate"]).current_dir(&dir);
            assert!(sh.status().unwrap().success());
            for name in ["kubelet.crt", "kubelet.key"] {
                assert_eq!(fs::read_to_string(path(name)).unwrap() == "new", is_replaced, "{name}");
            }
            assert_eq!(fs::read_dir(&dir).unwrap().count(), 2);
        }
    }
}
