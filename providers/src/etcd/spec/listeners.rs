//! A member's client and peer listeners, and whether each requires a certificate.
//!
//! Peer listeners count, because whoever can send Raft messages can replace the data. etcd's users
//! and passwords do not make up for a certificate: the JSON gateway calls the gRPC API with the
//! member's own. `--listen-metrics-urls` serves no data.

use std::collections::BTreeMap;
use std::fmt;

use quorate_engine::diag::Diagnostic;

type Flags = BTreeMap<String, String>;

/// The flags that secure one kind of listener.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Side {
    audience: &'static str,
    ca_file: &'static str,
    cert_file: &'static str,
}

const CLIENT: Side =
    Side { audience: "clients", ca_file: "trusted-ca-file", cert_file: "cert-file" };
const PEER: Side =
    Side { audience: "peers", ca_file: "peer-trusted-ca-file", cert_file: "peer-cert-file" };

/// The flags that open listeners, each with its default (etcd: server/embed/config.go).
const URL_FLAGS: [(&str, &str, &Side); 3] = [
    ("listen-client-urls", "http://localhost:2379", &CLIENT),
    ("listen-client-http-urls", "", &CLIENT),
    ("listen-peer-urls", "http://localhost:2380", &PEER),
];

/// Why a listener admits callers that have no certificate from the cluster's CA.
///
/// `--client-cert-auth=false` is no such reason, because a CA file alone makes etcd require a
/// certificate (etcd: `TLSInfo.ServerConfig` in client/pkg/transport/listener.go).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Weakness {
    /// The scheme is `http` or `unix`, for which etcd ignores all TLS flags.
    Plaintext,
    /// There is no CA file. With `--client-cert-auth`, etcd then trusts the system's public CAs.
    NoCa,
    /// There is no certificate file. etcd then starts only with automatic TLS, which discards the
    /// CA file (etcd: `Config.ClientSelfCert`).
    AutoTls,
}

/// An address at which a member accepts clients or peers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listener {
    /// The flag that has the URL.
    pub flag: &'static str,
    /// The URL, as it is written in that flag.
    pub url: String,
    side: &'static Side,
    weakness: Option<Weakness>,
}

impl Listener {
    /// Returns the listeners of an etcd that has these settings, by flag name.
    pub fn all(flags: &Flags) -> Vec<Listener> {
        let mut listeners = Vec::new();
        for (flag, default, side) in URL_FLAGS {
            for url in given(flags, flag).unwrap_or(default).split_terminator(',').map(str::trim) {
                let weakness = weakness(flags, side, url);
                listeners.push(Listener { flag, url: url.to_owned(), side, weakness });
            }
        }
        listeners
    }

    /// Returns true if callers need no certificate from the cluster's CA.
    pub fn is_open(&self) -> bool {
        self.weakness.is_some()
    }

    /// Returns the flag whose value makes the listener open, if it is open.
    pub fn opened_by(&self) -> Option<&'static str> {
        Some(match self.weakness? {
            Weakness::Plaintext => self.flag,
            Weakness::NoCa => self.side.ca_file,
            Weakness::AutoTls => self.side.cert_file,
        })
    }

    /// Returns the change that makes the listener require a certificate, if it is open.
    pub fn remedy(&self) -> Option<String> {
        let flag = self.opened_by()?;
        Some(match self.weakness? {
            Weakness::Plaintext => format!("Use only https:// URLs in --{flag}."),
            Weakness::NoCa | Weakness::AutoTls => format!("Set --{flag}."),
        })
    }
}

/// `clients at http://0.0.0.0:2382 without TLS`
impl fmt::Display for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let weakness = match self.weakness {
            None => "",
            Some(Weakness::Plaintext) => " without TLS",
            Some(Weakness::NoCa) => " without a trusted CA",
            Some(Weakness::AutoTls) => " with automatic TLS, which ignores the trusted CA",
        };
        write!(f, "{} at {}{weakness}", self.side.audience, self.url)
    }
}

/// Returns true if the flag has the URLs of client or peer listeners.
pub(super) fn is_url_flag(name: &str) -> bool {
    URL_FLAGS.iter().any(|(flag, ..)| *flag == name)
}

/// Returns the warning of `plan`, `adopt` and `status`, if a listener of this member is open.
pub fn warning(member: &str, listeners: &[Listener]) -> Option<Diagnostic> {
    let open = listeners.iter().filter(|listener| listener.is_open());
    let open: Vec<String> = open.map(Listener::to_string).collect();
    if open.is_empty() {
        return None;
    }
    let detail = format!(
        "{member} accepts {}. Anyone who can connect there can read or change the data.",
        open.join(", and ")
    );
    let mut remedies: Vec<String> = listeners.iter().filter_map(Listener::remedy).collect();
    remedies.dedup();
    let help = format!("{} Give its callers certificates first.", remedies.join(" "));
    Some(Diagnostic::warning("Listener requires no certificate", detail).help(help))
}

fn given<'f>(flags: &'f Flags, name: &str) -> Option<&'f str> {
    flags.get(name).map(String::as_str).filter(|value| !value.is_empty())
}

fn weakness(flags: &Flags, side: &Side, url: &str) -> Option<Weakness> {
    // Go's URL parser ignores the case of a scheme.
    let scheme = url.split(':').next().unwrap_or_default().to_ascii_lowercase();
    if !matches!(&*scheme, "https" | "unixs") {
        return Some(Weakness::Plaintext);
    }
    if given(flags, side.cert_file).is_none() {
        return Some(Weakness::AutoTls);
    }
    if given(flags, side.ca_file).is_none() {
        return Some(Weakness::NoCa);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kube_formats::pod::flags_in;

    const SECURE: &str = "--listen-client-urls=https://10.0.0.6:2379 --cert-file=/a \
                          --trusted-ca-file=/ca --listen-peer-urls=https://10.0.0.6:2380 \
                          --peer-cert-file=/b --peer-trusted-ca-file=/ca";

    #[test]
    fn open_listener_names_the_flag_at_fault() {
        for (change, expected) in [
            ("--client-cert-auth=false --peer-client-cert-auth=false", None),
            ("--auto-tls --peer-auto-tls", None),
            ("--listen-metrics-urls=http://0.0.0.0:2381", None),
            ("--listen-client-http-urls=HTTPS://0.0.0.0:2382,unixs://a:1", None),
            ("--listen-client-http-urls=http://0.0.0.0:2382", Some("listen-client-http-urls")),
            ("--listen-client-urls=https://[::]:1,http://[::1]:2", Some("listen-client-urls")),
            ("--listen-client-urls=unix:///run/etcd", Some("listen-client-urls")),
            ("--listen-peer-urls=", Some("listen-peer-urls")),
            ("--trusted-ca-file= --client-cert-auth", Some("trusted-ca-file")),
            ("--peer-trusted-ca-file=", Some("peer-trusted-ca-file")),
            ("--cert-file= --auto-tls", Some("cert-file")),
            ("--peer-cert-file= --peer-auto-tls", Some("peer-cert-file")),
        ] {
            let listeners = Listener::all(&flags_in(SECURE.split(' ').chain(change.split(' '))));
            let at_fault: Vec<&str> = listeners.iter().filter_map(Listener::opened_by).collect();
            assert_eq!(at_fault, expected.as_slice(), "{change}");
            assert_eq!(warning("infra0", &listeners).is_some(), expected.is_some(), "{change}");
        }
    }
}
