//! The certificates and kubeconfigs that kubeadm and the kubelet keep on a node, and when they
//! expire. (kubernetes.io: "PKI certificates and requirements", "Certificate Management with
//! kubeadm")
//!
//! A kubeconfig and the kubelet's file also contain a private key, so the host extracts the
//! certificate and sends nothing else.
//!
//! etcd's certificates, including the API server's client certificate, are not listed: they are
//! `pki_certificate` objects. Nor is the kubelet's serving certificate, which belongs to its
//! `kubeadm_join`.

use std::collections::BTreeSet;

use quorate_engine::world::{Query, Reply};

use super::keys::{CA, FRONT_PROXY_CA};
use super::paths::{ADMIN_CONF, KUBELET_CONF};
use crate::pki::ca_expiry;
use crate::tls::Certificate;

/// The kubelet's client certificate and its key.
pub(crate) const KUBELET_CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";

/// What renews a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// `kubeadm certs renew NAME` does, also after it has expired.
    Kubeadm,
    /// The kubelet does, for as long as the certificate is valid.
    Kubelet,
    /// Nothing does. It is a CA, which the operator has to rotate, or it lasts as long as its CA.
    Manual,
}

/// A file with a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertificateFile {
    /// The name in `kubeadm certs check-expiration`, where that lists the file.
    pub name: &'static str,
    /// The absolute path.
    pub path: &'static str,
    /// What renews it.
    pub renewal: Renewal,
}

const fn file(name: &'static str, path: &'static str, renewal: Renewal) -> CertificateFile {
    CertificateFile { name, path, renewal }
}

/// The files of a control plane node. A worker has only `ca` and the kubelet's.
pub static FILES: [CertificateFile; 11] = [
    file("admin.conf", ADMIN_CONF, Renewal::Kubeadm),
    file("apiserver", "/etc/kubernetes/pki/apiserver.crt", Renewal::Kubeadm),
    file(
        "apiserver-kubelet-client",
        "/etc/kubernetes/pki/apiserver-kubelet-client.crt",
        Renewal::Kubeadm,
    ),
    file("controller-manager.conf", "/etc/kubernetes/controller-manager.conf", Renewal::Kubeadm),
    file("front-proxy-client", "/etc/kubernetes/pki/front-proxy-client.crt", Renewal::Kubeadm),
    file("scheduler.conf", "/etc/kubernetes/scheduler.conf", Renewal::Kubeadm),
    // Only the node that ran `kubeadm init` has it, and operators are advised to move it away.
    file("super-admin.conf", "/etc/kubernetes/super-admin.conf", Renewal::Kubeadm),
    file("kubelet", KUBELET_CERTIFICATE, Renewal::Kubelet),
    // It normally names the file above. Until `kubeadm init` has finished, it embeds a certificate.
    file("kubelet.conf", KUBELET_CONF, Renewal::Kubelet),
    file("ca", CA, Renewal::Manual),
    file("front-proxy-ca", FRONT_PROXY_CA, Renewal::Manual),
];

/// The certificate in one of the [`FILES`] of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeCertificate {
    /// The file that has it.
    pub file: &'static CertificateFile,
    /// What renews it. That is what renews its file, unless a renewal would gain no time.
    pub renewal: Renewal,
    /// The serial number, in lower-case hexadecimal digits.
    pub serial: String,
    /// The first second of validity, as Unix time.
    pub not_before: i64,
    /// The last second of validity, as Unix time.
    pub not_after: i64,
    /// The alternative names, such as `DNS:kubernetes` and `IP:10.96.0.1`.
    pub alt_names: Vec<String>,
}

impl NodeCertificate {
    /// Returns true if less than `percent` of its lifetime is left at the Unix time `now`, or none.
    pub fn has_less_left_than(&self, percent: i64, now: i64) -> bool {
        (self.not_after - now) * 100 < (self.not_after - self.not_before) * percent
    }
}

/// Returns the paths of the certificates, keys and kubeconfigs that `kubeadm certs renew` writes.
pub(crate) fn renewed_paths() -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for file in FILES.iter().filter(|file| file.renewal == Renewal::Kubeadm) {
        paths.insert(file.path.to_owned());
        // A kubeconfig embeds its key.
        paths.extend(file.path.strip_suffix(".crt").map(|stem| format!("{stem}.key")));
    }
    paths
}

/// Returns the paths of the kubeconfigs that a node may have.
pub(crate) fn kubeconfigs() -> impl Iterator<Item = &'static str> {
    FILES.iter().map(|file| file.path).filter(|path| path.ends_with(".conf"))
}

/// Returns one query for each of the [`FILES`].
pub fn queries() -> Vec<Query> {
    FILES.iter().map(|file| Query::Certificates { path: file.path.to_owned() }).collect()
}

/// Parses the replies to [`queries`], in the order of [`FILES`]. Omits a file that is missing or
/// has no certificate, such as a kubeconfig that authenticates in another way.
pub fn parse(replies: &[Reply]) -> Vec<NodeCertificate> {
    let mut found: Vec<NodeCertificate> =
        FILES.iter().zip(replies).filter_map(|(file, reply)| in_reply(file, reply)).collect();
    let end_of = |name: &str| Some(found.iter().find(|ca| ca.file.name == name)?.not_after);
    let end_of_cluster_ca = end_of("ca");
    let end_of_front_proxy_ca = end_of("front-proxy-ca");
    for certificate in &mut found {
        let end_of_ca = match certificate.file.name {
            "front-proxy-client" => end_of_front_proxy_ca,
            _ => end_of_cluster_ca,
        };
        let is_capped =
            end_of_ca.is_some_and(|end| ca_expiry::is_capped(certificate.not_after, end));
        if is_capped && certificate.renewal == Renewal::Kubeadm {
            certificate.renewal = Renewal::Manual;
        }
    }
    found
}

fn in_reply(file: &'static CertificateFile, reply: &Reply) -> Option<NodeCertificate> {
    let Reply::Value(pem) = reply else { return None };
    // kubeadm signs with the first CA of a bundle, and a leaf precedes its chain.
    let info = Certificate::from_pem(pem.as_str()?).ok()?.info().ok()?;
    Some(NodeCertificate {
        file,
        renewal: file.renewal,
        serial: info.serial,
        not_before: info.not_before.unix_timestamp(),
        not_after: info.not_after.unix_timestamp(),
        alt_names: info.alt_names,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_transport::fake::Fakes;

    #[test]
    fn reads_the_validity_of_the_files_that_have_a_certificate() {
        let node = Fakes::default().host("cp0");
        node.world().put_certificate(ADMIN_CONF, 1000..2000);
        node.world().put_certificate("/var/lib/kubelet/pki/kubelet-client-current.pem", 0..3000);
        node.put(KUBELET_CONF, 0o600, b"client-certificate: /var/lib/kubelet/pki/x.pem");
        let found = parse(&FILES.map(|file| node.world().certificates(file.path)));
        let expiries: Vec<_> = found.iter().map(|cert| (cert.file.name, cert.not_after)).collect();
        assert_eq!(expiries, [("admin.conf", 2000), ("kubelet", 3000)]);
        for (now, is_due) in [(1700, false), (1701, true), (2001, true)] {
            assert_eq!(found[0].has_less_left_than(30, now), is_due, "{now}");
        }
    }
}
