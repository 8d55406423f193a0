//! The credential with which a node joins: a short-lived certificate for its own name.
//!
//! A bootstrap token would let its holder become any node, because Kubernetes approves whichever
//! name it requests. The holder of `system:node:NAME` gets only that name approved. So a worker
//! gains nothing by making Quorate join it again.
//! (kubernetes.io: "kubeadm join", "File or HTTPS-based discovery"; "TLS bootstrapping",
//! "Approval")

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::json;
use time::{Duration, OffsetDateTime};
use zeroize::Zeroizing;

use crate::kube_formats::yaml;
use crate::kubeadm::spec::keys::{CA, CA_KEY, ControlPlaneKeys};
use crate::tls::{
    Authority, ExtendedUse, KeyAlgorithm, LeafRequest, PrivateKey, Profile, Subject, SubjectError,
    Template, random_serial,
};

/// Where a joining node has the file. It is removed once the kubelet has its own certificate.
pub(super) const PATH: &str = "/etc/kubernetes/kubeadm-discovery.conf";
/// The certificate is issued before the waits of a join, and before kubeadm pulls its images.
const LIFETIME: Duration = Duration::hours(1);

/// A kubeconfig for one join.
pub(super) struct DiscoveryFile {
    /// The content of the file, including the private key.
    pub text: Zeroizing<String>,
    pub certificate_pem: String,
}

impl DiscoveryFile {
    /// Issues the file for the node `name`, at the Unix time `now`.
    ///
    /// # Errors
    /// Says why the CA among the `keys` cannot sign.
    pub fn issue(
        keys: &ControlPlaneKeys,
        endpoint: &str,
        name: &str,
        now: i64,
    ) -> Result<DiscoveryFile, Box<dyn std::error::Error>> {
        let now = OffsetDateTime::from_unix_timestamp(now)?;
        let (certificate_pem, key) = issue_to_node(keys, name, now, LIFETIME)?;
        let user = user_of(name);
        let cluster = json!({
            "server": server_url(endpoint),
            "certificate-authority-data": BASE64_STANDARD.encode(pki_file(keys, CA)?),
        });
        let credentials = json!({
            "client-certificate-data": BASE64_STANDARD.encode(&certificate_pem),
            "client-key-data": BASE64_STANDARD.encode(key.to_pem()),
        });
        let kubeconfig = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{ "name": "kubernetes", "cluster": cluster }],
            "users": [{ "name": user, "user": credentials }],
            "contexts": [{ "name": "join", "context": { "cluster": "kubernetes", "user": user } }],
            "current-context": "join",
        });
        Ok(DiscoveryFile { text: yaml::document(&kubeconfig).into(), certificate_pem })
    }
}

/// Issues the client certificate of the node `name` as PEM, for a new key.
pub(crate) fn issue_to_node(
    keys: &ControlPlaneKeys,
    name: &str,
    now: OffsetDateTime,
    lifetime: Duration,
) -> Result<(String, PrivateKey), Box<dyn std::error::Error>> {
    let template = Template {
        subject: subject_of(name)?,
        alt_names: Vec::new(),
        uses: vec![ExtendedUse::ClientAuth],
    };
    let request =
        LeafRequest { profile: Profile::Custom(template), serial: random_serial()?, now, lifetime };
    let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256)?;
    Ok((authority(keys, now)?.issue(&request, &key)?.to_pem(), key))
}

/// Returns the cluster's CA among its `keys`.
pub(super) fn authority(
    keys: &ControlPlaneKeys,
    now: OffsetDateTime,
) -> Result<Authority, Box<dyn std::error::Error>> {
    Ok(Authority::adopt(pki_file(keys, CA)?, pki_file(keys, CA_KEY)?, now)?)
}

fn pki_file<'k>(keys: &'k ControlPlaneKeys, path: &str) -> Result<&'k str, String> {
    keys.pki.get(path).map(|text| text.as_str()).ok_or_else(|| format!("the state lacks {path}"))
}

/// Returns the user as which the kubelet of the node `name` authenticates.
pub(super) fn user_of(name: &str) -> String {
    format!("system:node:{name}")
}

/// Returns the subject of that kubelet's certificates.
pub(super) fn subject_of(name: &str) -> Result<Subject, SubjectError> {
    Subject::new(vec!["system:nodes".to_owned()], Some(user_of(name)))
}

/// kubeadm gives an endpoint without a port that of the API servers.
/// (kubeadm, cmd/kubeadm/app/util/endpoint.go: `GetControlPlaneEndpoint`)
pub(crate) fn server_url(endpoint: &str) -> String {
    if endpoint.parse::<std::net::Ipv6Addr>().is_ok() {
        format!("https://[{endpoint}]:6443")
    } else if endpoint.contains(':') {
        format!("https://{endpoint}")
    } else {
        format!("https://{endpoint}:6443")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_without_a_port_gets_that_of_the_api_servers() {
        for (endpoint, url) in [
            ("lb.example:443", "https://lb.example:443"),
            ("lb.example", "https://lb.example:6443"),
            ("[fd00::1]:443", "https://[fd00::1]:443"),
            ("fd00::1", "https://[fd00::1]:6443"),
        ] {
            assert_eq!(server_url(endpoint), url);
        }
    }
}
