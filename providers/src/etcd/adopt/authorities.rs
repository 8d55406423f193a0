//! The CAs of a running cluster: one for all certificates, or a second one for the peers.

use super::{RunningCluster, RunningMember};
use crate::tls::{Certificate, bundle, constraints};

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
        let all: String =
            self.authorities().into_iter().flat_map(|ca| [ca.certificates, ca.chain]).collect();
        let cas = Certificate::bundle(&all).unwrap_or_default();
        let names = self.members.iter().map(|member| &*member.name);
        let names = names.chain(["localhost", "127.0.0.1", "::1"]);
        let mut names = names.filter_map(|name| name.parse().ok());
        names.all(|name| cas.iter().all(|ca| constraints::permits(ca, &name)))
    }
}

impl RunningMember {
    /// Returns the CA according to the files that the member's flags with `prefix` name.
    pub(super) fn authority(&self, prefix: &'static str) -> TrustedCa {
        let [cas, own] = ["trusted-ca-file", "cert-file"].map(|flag| {
            let path = self.process.flag(&format!("{prefix}{flag}"));
            path.and_then(|path| self.text(path)).unwrap_or_default()
        });
        let (mut all, issuer) =
            (Certificate::bundle(cas).unwrap_or_default(), bundle::issuer(cas, own));
        all.sort_by_key(|ca| Some(ca) != issuer.as_ref());
        let chain = Certificate::bundle(own).unwrap_or_default().into_iter().skip(1);
        TrustedCa {
            prefix,
            certificates: all.iter().map(Certificate::to_pem).collect(),
            chain: chain.filter(|ca| !ca.names_as_issuer(ca)).map(|ca| ca.to_pem()).collect(),
        }
    }
}
