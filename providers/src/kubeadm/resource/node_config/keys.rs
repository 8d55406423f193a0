//! Gives a running node the generations of keys that its `kubeadm_cluster` has in the state.
//!
//! Nothing here needs the API before the node has its new files. So the same steps bring a worker
//! up to date that was off for a whole rotation, and that no API server accepts any more.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::{Env, PlanRequest, Refusal};
use quorate_engine::value::Value;
use quorate_engine::world::{Content, Expect, Host, Op, Step};
use time::OffsetDateTime;
use zeroize::Zeroizing;

use super::NodeAttrs;
use super::encryption::cluster_of;
use crate::attrs;
use crate::host::files::{self, WantedFile};
use crate::kubeadm::api::trust::config_maps::PublishCas;
use crate::kubeadm::api::trust::kubeconfigs::KubeconfigEdit;
use crate::kubeadm::commands::node;
use crate::kubeadm::observe::trust::NodeTrust;
use crate::kubeadm::resource::cluster::generations::{self, GenerationAttrs};
use crate::kubeadm::resource::cluster::{self, Captured};
use crate::kubeadm::resource::join::discovery;
use crate::kubeadm::spec::certificates::{self, KUBELET_CERTIFICATE};
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::declared_file::secret;
use crate::kubeadm::spec::keys::{CA, ControlPlaneKeys, PKI, SIGNING_CA};
use crate::kubeadm::spec::paths::KUBELET_CONF;
use crate::kubeadm::spec::rotation;
use crate::tls::LEAF_LIFETIME;

/// The kubelet's new client certificate and its key. The kubelet renews its certificate only if
/// [`KUBELET_CERTIFICATE`] is a symbolic link. (client-go, `updateSymlink` in util/certificate)
const NEW_KUBELET_PAIR: &str = "/var/lib/kubelet/pki/kubelet-client-quorate.pem";

/// A write of a node's key files.
#[derive(PartialEq)]
pub(crate) struct KeyUpdate {
    is_control_plane: bool,
    has_two_generations: bool,
    /// True if the node gets new certificates from the generation that signs.
    pub reissues: bool,
    /// True if the node has missed no step, and has other files all the same.
    pub is_repair: bool,
}

impl KeyUpdate {
    /// Returns `None` if the node has what it should, or if that cannot be told. `found` is `None`
    /// in an offline plan, and in a cluster that has its first keys.
    ///
    /// # Errors
    /// Fails if the node has missed a step, and cannot get it.
    pub fn of(
        request: &PlanRequest<'_>,
        node: &NodeAttrs,
        [recorded, wanted]: [&Declared; 2],
        found: Option<&NodeTrust>,
    ) -> Result<Option<KeyUpdate>, Refusal> {
        let cluster = GenerationAttrs::of(cluster_of(request.config));
        // What the first refresh of a node finds cannot be compared with keys that are unknown.
        if request.prior.is_none() || cluster.signing_ca_pem().is_none() {
            return Ok(None);
        }
        let is_repair = recorded.authorities == wanted.authorities;
        let mut reissues = recorded.authorities.first() != wanted.authorities.first()
            || found.is_some_and(|found| found.has_outdated_certificate);
        if is_repair {
            let cas = cluster.generations().and_then(|all| all.cas_of(&wanted.authorities));
            let Some((found, cas)) = found.zip(cas) else { return Ok(None) };
            if found.agrees_with(&cas) || cluster.node_with_unknown_cas().is_some() {
                return Ok(None);
            }
            reissues |= found.cas.first() != cas.first();
        } else if let Some(other) = cluster.node_with_unknown_cas() {
            return Err(generations::unknown_cas(&other).into());
        } else if found.is_some_and(|found| found.has_own_kubelet_file) {
            return Err(own_kubelet_file(&node.node_name).into());
        }
        Ok(Some(KeyUpdate {
            is_control_plane: node.address.is_some(),
            has_two_generations: wanted.has_two_generations(),
            // An interrupted run may have switched the signer, and the configuration gone back.
            reissues: reissues || request.in_flight,
            is_repair,
        }))
    }

    /// Returns the key files that the node gets.
    pub fn written(&self) -> Vec<&'static str> {
        if !self.is_control_plane {
            return vec![CA];
        }
        PKI.into_iter().chain(self.has_two_generations.then_some(SIGNING_CA)).collect()
    }

    /// Returns the files that a rollback puts back. The kubelet keeps a new certificate, because
    /// its CA is trusted before and after the change.
    pub fn changed(&self) -> BTreeSet<String> {
        let mut paths = self.written();
        if self.is_control_plane {
            paths.extend(certificates::kubeconfigs().chain([SIGNING_CA]));
        }
        paths.into_iter().chain([KUBELET_CONF]).map(str::to_owned).collect()
    }

    /// Returns the steps that write the key files. They are one batch, which is renamed into place
    /// only once all are written.
    pub fn write(&self, host: &Host) -> Vec<Step> {
        let mut steps: Vec<Step> = self.written().into_iter().map(|it| write(host, it)).collect();
        if self.reissues {
            steps.push(write(host, NEW_KUBELET_PAIR));
            steps.push(node::command(host, &["ln", "-sfn", NEW_KUBELET_PAIR, KUBELET_CERTIFICATE]));
        }
        steps
    }

    /// Returns the step that follows those, and any renewal by kubeadm.
    pub fn edit_kubeconfigs(&self, host: &Host) -> Step {
        let edit =
            if self.reissues { KubeconfigEdit::WITH_KUBELET } else { KubeconfigEdit::OF_CAS };
        edit.step(host)
    }

    /// Returns the steps for a control plane node whose components have restarted. An API server
    /// with the old CAs adds them to its ConfigMap again, so it is the last node's call that lasts.
    pub fn after_restart(&self, host: &Host) -> Vec<Step> {
        let unused = (!self.has_two_generations).then(|| files::remove(host, SIGNING_CA));
        unused.into_iter().chain([PublishCas::step(host)]).collect()
    }
}

/// Certificates and public keys are readable by all, as kubeadm writes them.
fn write(host: &Host, path: &str) -> Step {
    let mode = if path.ends_with(".crt") || path.ends_with(".pub") { 0o644 } else { 0o600 };
    Step::on(host, files::write(&WantedFile::new(path, mode, Content::Unknown), Expect::Anything))
}

fn own_kubelet_file(name: &str) -> Diagnostic {
    let detail = format!(
        "{KUBELET_CONF} on {name} names another client certificate than {KUBELET_CERTIFICATE}, \
         which a rotation would not replace. Nothing was changed."
    );
    let help = "Let the kubelet use its default `cert-dir`, or replace the node.";
    Diagnostic::error("Cannot rotate the keys of a kubelet", detail).help(help)
}

pub(super) fn check(config: &Value) -> Result<(), Refusal> {
    if rotation::is_declared(config) && cluster_of(config).is_null() {
        let detail = format!("A node with `{}` requires `cluster`.", rotation::INPUT);
        return Err(attrs::invalid(rotation::INPUT, detail));
    }
    Ok(())
}

/// Returns true if the host of a control plane node is unreachable or excluded.
pub(super) fn lacks_control_plane_node(request: &PlanRequest<'_>) -> bool {
    let nodes = cluster::node_hosts(cluster_of(request.config));
    nodes.iter().any(|node| request.missing.contains(&node.host))
}

/// Returns what [`realize`] decrypts. It is unknown if the same run seals it.
pub(super) fn sealed_keys(config: &Value) -> Option<Value> {
    cluster_of(config).attr(attrs::typed::Names::<Captured>::sealed_keys).cloned()
}

/// Gives the writes of a [`KeyUpdate`] their contents, and records the kubelet's new certificate.
pub(super) fn realize(
    after: Value,
    steps: &mut [Step],
    config: &Value,
    env: &dyn Env,
) -> Result<Value, Refusal> {
    let writes = |wanted: &str| {
        steps.iter().any(|step| matches!(&step.op, Op::WriteFile { path, .. } if path == wanted))
    };
    if !writes(CA) {
        return Ok(after);
    }
    let Some(capture) = cluster::unseal(cluster_of(config), env)? else { return Ok(after) };
    let mut files = capture.keys.files_of_node();
    files.retain(|path, _| rotation::is_rotated_file(path));
    let mut record = None;
    if writes(NEW_KUBELET_PAIR) {
        let name = NodeAttrs::read(&after)?.node_name;
        let certificate =
            add_kubelet_pair(&capture.keys, &name, env, &mut files).map_err(|why| {
                let detail =
                    format!("The kubelet of {name} cannot get one: {why}. It was not changed.");
                Diagnostic::error("Cannot issue a client certificate", detail).help(
                    "Check the clock of this computer, and that the first CA has not expired.",
                )
            })?;
        record = Some(NodeAttrs::kubelet_certificate_pem(certificate));
    }
    for step in steps {
        if let Op::WriteFile { path, content, .. } = &mut step.op
            && let Some(text) = files.get(path)
        {
            *content = secret(text);
        }
    }
    Ok(attrs::with(&after, record))
}

/// Returns the certificate, and the CAs after it. It lasts as long as one that the kubelet
/// requests.
fn add_kubelet_pair(
    keys: &ControlPlaneKeys,
    name: &str,
    env: &dyn Env,
    files: &mut BTreeMap<String, Zeroizing<String>>,
) -> Result<String, Box<dyn Error>> {
    let now = OffsetDateTime::from_unix_timestamp(env.now())?;
    let (certificate, key) = discovery::issue_to_node(keys, name, now, LEAF_LIFETIME)?;
    files.insert(NEW_KUBELET_PAIR.to_owned(), format!("{certificate}{}", *key.to_pem()).into());
    Ok(certificate + keys.pki.get(CA).map_or("", String::as_str))
}
