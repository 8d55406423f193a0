//! The CAs of a running cluster: one for all certificates, or a second one for the peers.

use quorate_providers::tls::{Certificate, bundle, constraints};

use super::{RunningCluster, RunningMember};

/// A CA that the members trust.
#[derive(Debug)]
pub struct TrustedCa {
    /// The prefix of its etcd flags: empty, or `peer-`.
    pub prefix: &'static str,
    /// The trusted certificates in PEM. The one that the members' certificates lead to comes first,
    /// because the user is asked for the first CA's key.
    pub certificates: String,
    /// The intermediate certificates that the members present, in PEM. Empty if there are none.
    pub chain: String,
}

impl RunningCluster {
    /// Returns the CA for clients, and then the CA for peers if that is a separate one.
    pub fn authorities(&self) -> Vec<TrustedCa> {
        let Some(first) = self.members.first() else { return Vec::new() };
        let peer = first.process.peer_flag("trusted-ca-file").map(|_| first.authority("peer-"));
        [first.authority("")].into_iter().chain(peer).collect()
    }

    /// True if the CAs may sign the names that the modules add by default.
    pub(super) fn permits_default_sans(&self) -> bool {
        let pems: String =
            self.authorities().into_iter().flat_map(|ca| [ca.certificates, ca.chain]).collect();
        let cas = Certificate::bundle(&pems).unwrap_or_default();
        let names = self.members.iter().map(|member| &*member.name);
        let names = names.chain(["localhost", "127.0.0.1", "::1"]);
        let mut names = names.filter_map(|name| name.parse().ok());
        names.all(|name| cas.iter().all(|ca| constraints::permits(ca, &name)))
    }
}

impl RunningMember {
    /// Returns the CA according to the files that the member's flags with `prefix` name.
    pub(super) fn authority(&self, prefix: &'static str) -> TrustedCa {
        let file = |flag: &str| {
            let path = self.process.flag(&format!("{prefix}{flag}"));
            path.and_then(|path| self.text(path)).unwrap_or_default()
        };
        let ca_file = file("trusted-ca-file");
        let cert_file = file("cert-file");
        let issuer = bundle::issuer(ca_file, cert_file);
        let mut trusted = Certificate::bundle(ca_file).unwrap_or_default();
        trusted.sort_by_key(|ca| Some(ca) != issuer.as_ref());
        let chain = Certificate::bundle(cert_file).unwrap_or_default().into_iter().skip(1);
        TrustedCa {
            prefix,
            certificates: trusted.iter().map(Certificate::to_pem).collect(),
            chain: chain.filter(|ca| !ca.names_as_issuer(ca)).map(|ca| ca.to_pem()).collect(),
        }
    }
}
