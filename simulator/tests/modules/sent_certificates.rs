//! Watches the certificates that are sent to hosts.
//!
//! The state is read from its files before the host gets the steps, so the result holds wherever
//! the run is killed, and whatever the host replies.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use quorate_engine::state::FileStore;
use quorate_engine::world::{Act, Host, Look, Op, Query, Reply, StepResults, WorldError};
use quorate_providers::tls::Certificate;

use crate::Bench;
use crate::latency::Slow;

/// A leaf certificate in the steps for a host. The step may have failed.
#[derive(Clone, Debug)]
pub struct SentCertificate {
    pub serial: String,
    /// True if `cert list` would have shown it, with its issuer, at the time.
    pub was_recorded: bool,
}

pub type SentCertificates = Arc<Mutex<Vec<SentCertificate>>>;

struct Watched {
    hosts: Slow,
    state_file: PathBuf,
    sent: SentCertificates,
}

impl Bench {
    /// Returns the hosts as an apply or a restore reaches them.
    pub(crate) fn world(&self) -> Arc<dyn Act> {
        let hosts = Slow(self.hosts.clone(), self.latency);
        let Some(sent) = self.sent_certificates.clone() else { return Arc::new(hosts) };
        Arc::new(Watched { hosts, state_file: self.dir.path().join("state.json"), sent })
    }
}

/// Returns the serial number of the leaf certificate that a step writes.
fn serial_in(op: &Op) -> Option<String> {
    let Op::WriteFile { content, .. } = op else { return None };
    let certificate = Certificate::from_pem(std::str::from_utf8(content.bytes()?).ok()?).ok()?;
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate.der()).ok()?;
    // The simulated kubeadm makes its CAs as self-signed leaves.
    if parsed.is_ca() || parsed.subject() == parsed.issuer() {
        return None;
    }
    // No cluster trusts the throwaway CA of a temporary etcd.
    if parsed.issuer().to_string() == "CN=quorate-temporary-ca" {
        return None;
    }
    Some(certificate.info().ok()?.serial)
}

#[async_trait::async_trait]
impl Look for Watched {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        self.hosts.ask(host, queries).await
    }
}

#[async_trait::async_trait]
impl Act for Watched {
    async fn act(&self, host: &Host, ops: Vec<Op>) -> StepResults {
        for serial in ops.iter().filter_map(serial_in) {
            let state = FileStore::new(self.state_file.clone()).peek().unwrap();
            let record = state.certificates.iter().find(|issued| issued.serial == serial);
            let was_recorded = record.is_some_and(|issued| issued.issuer.is_some());
            self.sent.lock().unwrap().push(SentCertificate { serial, was_recorded });
        }
        self.hosts.act(host, ops).await
    }
}
