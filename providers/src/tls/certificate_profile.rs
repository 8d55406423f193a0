//! Certificate profiles: those that an etcd cluster needs, and a custom one.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rcgen::string::PrintableString;
use rcgen::{DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose};
use thiserror::Error;
use time::Duration;

use super::alt_name::{self, AltName, AltNameError};

/// kubeadm's `certificateValidityPeriod`: 365 days.
pub const LEAF_LIFETIME: Duration = Duration::days(365);
/// kubeadm's `caCertificateValidityPeriod`: 3650 days.
pub const CA_LIFETIME: Duration = Duration::days(3650);
/// Current kubeadm backdates certificates by 5 minutes to tolerate clock skew.
pub(crate) const BACKDATE: Duration = Duration::minutes(5);

/// An extended key usage (RFC 5280, section 4.2.1.12).
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum ExtendedUse {
    /// The certificate authenticates a TLS server.
    ServerAuth,
    /// The certificate authenticates a TLS client.
    ClientAuth,
}

/// The subject of a certificate.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Subject {
    organizations: Vec<String>,
    common_name: Option<String>,
}

/// An error in a subject.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
pub enum SubjectError {
    /// A part of the name is empty.
    #[error("a part of the subject is empty")]
    Empty,
    /// A part of the name has control characters.
    #[error("the subject cannot contain {0:?}: control characters are not allowed")]
    ControlCharacter(String),
    /// There are more organizations than rcgen can write.
    #[error("a certificate can have at most two organizations, not {0}")]
    Organizations(usize),
}

impl Subject {
    /// Creates a subject from organizations, which Kubernetes treats as groups, and a common name.
    ///
    /// # Errors
    /// Fails if one of them is empty or has control characters, and with more than two
    /// organizations.
    pub fn new(
        organizations: Vec<String>,
        common_name: Option<String>,
    ) -> Result<Self, SubjectError> {
        for part in organizations.iter().chain(&common_name) {
            if part.is_empty() {
                return Err(SubjectError::Empty);
            }
            if part.chars().any(char::is_control) {
                return Err(SubjectError::ControlCharacter(part.clone()));
            }
        }
        match organizations.len() {
            0..=2 => Ok(Self { organizations, common_name }),
            count => Err(SubjectError::Organizations(count)),
        }
    }

    /// Creates a subject with only a common name.
    ///
    /// # Errors
    /// Fails if it is empty or has control characters.
    pub fn common_name(name: &str) -> Result<Self, SubjectError> {
        Self::new(Vec::new(), Some(name.to_owned()))
    }

    /// True if the subject has no attributes.
    pub fn is_empty(&self) -> bool {
        self.organizations.is_empty() && self.common_name.is_none()
    }

    /// Returns the attributes in order, such as `O=system:masters` and `CN=infra0`.
    pub(super) fn attributes(&self) -> Vec<String> {
        let organizations = self.organizations.iter().map(|name| format!("O={name}"));
        let common_name = self.common_name.iter().map(|name| format!("CN={name}"));
        organizations.chain(common_name).collect()
    }

    /// Converts the subject to rcgen's type.
    ///
    /// rcgen keeps one value per attribute type, so a second organization is added under the raw
    /// object identifier (2.5.4.10).
    pub(super) fn to_rcgen(&self) -> DistinguishedName {
        let mut name = DistinguishedName::new();
        let types = [DnType::OrganizationName, DnType::CustomDnType(vec![2, 5, 4, 10])];
        for (kind, organization) in types.into_iter().zip(&self.organizations) {
            name.push(kind, string(organization));
        }
        if let Some(common_name) = &self.common_name {
            name.push(DnType::CommonName, string(common_name));
        }
        name
    }
}

/// Go's `encoding/asn1` writes a `PrintableString` where the characters allow it, and a
/// `UTF8String` otherwise.
fn string(text: &str) -> DnValue {
    PrintableString::try_from(text)
        .map_or_else(|_| DnValue::Utf8String(text.to_owned()), DnValue::PrintableString)
}

impl fmt::Display for Subject {
    /// Formats as `O=system:masters, CN=kube-etcd-healthcheck-client`, like
    /// [`super::CertificateInfo`].
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.attributes().join(", "))
    }
}

/// The identity of a cluster member in its certificates.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct MemberNames {
    name: String,
    address: IpAddr,
    extra: Vec<AltName>,
}

/// The content of a certificate, except for its issuer, serial, validity period and key.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Template {
    /// The subject.
    pub subject: Subject,
    /// The alternative names; written in kubeadm's order, each once.
    pub alt_names: Vec<AltName>,
    /// The extended key usages, in order. If empty, the extension is omitted.
    pub uses: Vec<ExtendedUse>,
}

/// The purpose of a certificate.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Profile {
    /// `etcd/server.crt`, which a member presents to clients.
    Server(MemberNames),
    /// `etcd/peer.crt`, which a member presents to its peers, both as client and as server.
    Peer(MemberNames),
    /// `etcd/healthcheck-client.crt`, which health probes on the host present.
    HealthcheckClient,
    /// `apiserver-etcd-client.crt`, which the API server presents to etcd.
    ApiserverEtcdClient,
    /// A certificate with any other subject and names.
    Custom(Template),
}

impl ExtendedUse {
    /// The name in [`super::CertificateInfo`]: `serverAuth`.
    pub fn name(self) -> &'static str {
        match self {
            Self::ServerAuth => "serverAuth",
            Self::ClientAuth => "clientAuth",
        }
    }

    pub(super) fn to_rcgen(self) -> ExtendedKeyUsagePurpose {
        match self {
            Self::ServerAuth => ExtendedKeyUsagePurpose::ServerAuth,
            Self::ClientAuth => ExtendedKeyUsagePurpose::ClientAuth,
        }
    }
}

impl MemberNames {
    /// Creates a member from a node name, its advertised address, and additional SANs.
    ///
    /// The additional SANs correspond to kubeadm's `serverCertSANs` or `peerCertSANs`.
    ///
    /// # Errors
    /// Fails if the lower-cased name is not a DNS name.
    pub fn new(name: &str, address: IpAddr, extra: Vec<AltName>) -> Result<Self, AltNameError> {
        Ok(Self { name: alt_name::node_name(name)?, address, extra })
    }

    /// Returns the alternative names in certificate order.
    ///
    /// DNS: the sorted set of the node name, `localhost` and the additional names.
    /// Addresses: the advertised one, 127.0.0.1, ::1, then the additional ones, deduplicated.
    /// Source: kubeadm's `getAltNames` for etcd, checked with files of kubeadm 1.20.2.
    fn alt_names(&self) -> Vec<AltName> {
        let defaults = [
            AltName::Dns(self.name.clone()),
            AltName::Dns("localhost".to_owned()),
            AltName::Ip(self.address.to_canonical()),
            AltName::Ip(Ipv4Addr::LOCALHOST.into()),
            AltName::Ip(Ipv6Addr::LOCALHOST.into()),
        ];
        alt_name::in_order(defaults.into_iter().chain(self.extra.iter().cloned()))
    }

    fn template(&self) -> Template {
        Template {
            subject: Subject { organizations: Vec::new(), common_name: Some(self.name.clone()) },
            alt_names: self.alt_names(),
            uses: vec![ExtendedUse::ServerAuth, ExtendedUse::ClientAuth],
        }
    }
}

impl Profile {
    /// Returns true if kubeadm gives this profile that subject. Before 1.29, it put clients in
    /// `system:masters` (PRs 119859 and 120521), and upgraded clusters may still have those.
    pub(crate) fn has_subject(&self, subject: &Subject) -> bool {
        let current = self.template().subject;
        let is_client = matches!(self, Self::HealthcheckClient | Self::ApiserverEtcdClient);
        let old = Subject { organizations: vec!["system:masters".to_owned()], ..current.clone() };
        *subject == current || is_client && *subject == old
    }

    /// Returns the content of a certificate of this profile.
    pub fn template(&self) -> Template {
        match self {
            Self::Server(member) | Self::Peer(member) => member.template(),
            Self::HealthcheckClient => client("kube-etcd-healthcheck-client"),
            Self::ApiserverEtcdClient => client("kube-apiserver-etcd-client"),
            Self::Custom(template) => Template {
                alt_names: alt_name::in_order(template.alt_names.iter().cloned()),
                ..template.clone()
            },
        }
    }
}

fn client(common_name: &str) -> Template {
    Template {
        subject: Subject { organizations: Vec::new(), common_name: Some(common_name.to_owned()) },
        alt_names: Vec::new(),
        uses: vec![ExtendedUse::ClientAuth],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(member: &MemberNames) -> Vec<String> {
        member.alt_names().iter().map(AltName::to_string).collect()
    }

    #[test]
    fn subjects_are_checked_and_shown() {
        let subject = |organizations: &[&str], name: &str| {
            let organizations = organizations.iter().map(|name| (*name).to_owned()).collect();
            Subject::new(organizations, Some(name.to_owned())).map(|subject| subject.to_string())
        };
        assert_eq!(subject(&["a", "b"], "c").as_deref(), Ok("O=a, O=b, CN=c"));
        assert_eq!(subject(&[], ""), Err(SubjectError::Empty));
        assert_eq!(subject(&[], "a\nb"), Err(SubjectError::ControlCharacter("a\nb".to_owned())));
        assert_eq!(subject(&["a", "b", "c"], "d"), Err(SubjectError::Organizations(3)));
    }

    #[test]
    fn string_encoding_matches_go() {
        for printable in ["etcd-ca", "system:masters", "a b'()+,-./:=?Z9"] {
            assert!(matches!(string(printable), DnValue::PrintableString(_)), "{printable}");
        }
        for other in ["*.etcd.example.org", "a&b", "a@b", "a_b", "Zürich"] {
            assert!(matches!(string(other), DnValue::Utf8String(_)), "{other}");
        }
    }

    #[test]
    fn additional_names_are_ordered_like_kubeadm() {
        let extra = ["b.example.org", "a.example.org", "10.0.0.9", "127.0.0.1", "infra0"]
            .map(|text| text.parse().unwrap());
        let member =
            MemberNames::new("Infra0", "fd00::6".parse().unwrap(), extra.to_vec()).unwrap();
        let expected = [
            "DNS:a.example.org",
            "DNS:b.example.org",
            "DNS:infra0",
            "DNS:localhost",
            "IP:fd00::6",
            "IP:127.0.0.1",
            "IP:::1",
            "IP:10.0.0.9",
        ];
        assert_eq!(names(&member), expected);
    }

    #[test]
    fn a_member_called_localhost_is_named_once() {
        let member =
            MemberNames::new("localhost", "127.0.0.1".parse().unwrap(), Vec::new()).unwrap();
        assert_eq!(names(&member), ["DNS:localhost", "IP:127.0.0.1", "IP:::1"]);
    }

    #[test]
    fn only_the_group_of_old_kubeadm_clients_is_accepted() {
        let server =
            Profile::Server(MemberNames::new("a", [10, 0, 0, 6].into(), Vec::new()).unwrap());
        for (profile, group, expected) in [
            (Profile::ApiserverEtcdClient, "system:masters", true),
            (Profile::HealthcheckClient, "system:masters", true),
            (Profile::HealthcheckClient, "other", false),
            (server, "system:masters", false),
        ] {
            let subject =
                Subject { organizations: vec![group.into()], ..profile.template().subject };
            assert_eq!(profile.has_subject(&subject), expected, "{subject}");
        }
    }
}
