//! The README's cluster keeps running until its CAs expire, even if nobody applies.

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use super::shared::config;
use super::{Cluster, NONE};
use crate::NOW;
use crate::control_plane::read;
use crate::nodes::status;

const THREE: [&str; 3] = ["cp0", "cp1", "cp2"];
const DAY: i64 = 86_400;
const YEAR: i64 = 365 * DAY;

impl Cluster {
    /// Sets all clocks to this many seconds after the creation.
    fn leave_alone_until(&mut self, age: i64) {
        self.bench.advance_clock(NOW + age - self.bench.env.now);
        self.simulation.set_time(self.bench.env.now);
    }

    /// A process keeps its connections, so only a restart shows whether a handshake still works.
    async fn cut_the_power(&self) {
        for name in THREE {
            self.simulation.kill(name);
        }
        for name in THREE {
            self.simulation.revive(name);
        }
        // A simulated host starts its programs when it is next asked.
        status(&self.bench).await;
    }

    /// Returns a certificate with the name and the key of the cluster's CA, and this lifetime.
    fn ca_that_lasts(&self, seconds: i64) -> String {
        let key = read(&self.host("cp0"), "/etc/kubernetes/pki/ca.key");
        let mut params = CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, "ca");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = time::OffsetDateTime::from_unix_timestamp(NOW + seconds).unwrap();
        params.self_signed(&KeyPair::from_pem(&key).unwrap()).unwrap().pem()
    }

    fn serving_api_servers(&self) -> usize {
        self.simulation.api_servers().into_values().filter(|is_serving| *is_serving).count()
    }

    async fn findings(&self) -> Vec<&'static str> {
        let findings = status(&self.bench).await.findings;
        let mut names: Vec<&str> = findings.iter().map(|finding| finding.name).collect();
        names.retain(|name| name.contains("expir"));
        names
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_serves_after_five_years_without_an_apply() {
    let mut cluster = Cluster::shared().await;
    cluster.leave_alone_until(5 * YEAR);
    cluster.cut_the_power().await;
    assert_eq!(cluster.simulation.healthy().len(), 3);
    assert_eq!(cluster.serving_api_servers(), 3);
    assert_eq!(cluster.findings().await, NONE);
    assert_eq!(cluster.bench.plan(&config(&THREE)).await.steps, NONE);
}

#[tokio::test(start_paused = true)]
async fn cluster_with_certificates_for_a_year_stops_unless_it_gets_longer_ones() {
    let lasting = config(&THREE);
    let yearly = lasting.replace("87600", "8760");
    for (last_applied, serving) in [(&yearly, 0), (&lasting, 3)] {
        let mut cluster = Cluster::empty();
        cluster.apply(&yearly).await.unwrap();
        cluster.apply(last_applied).await.unwrap();
        cluster.assert_kept_serving();
        cluster.leave_alone_until(2 * YEAR);
        cluster.cut_the_power().await;
        assert_eq!(cluster.serving_api_servers(), serving);
    }
}

#[tokio::test(start_paused = true)]
async fn certificates_that_end_with_their_ca_are_not_renewed_and_the_ca_is_reported() {
    let mut cluster = Cluster::shared().await;
    let ca = cluster.ca_that_lasts(10 * YEAR);
    for name in THREE {
        cluster.host(name).put("/etc/kubernetes/pki/ca.crt", 0o600, ca.as_bytes());
        let path = "/etc/kubernetes/pki/front-proxy-ca.crt";
        cluster.host(name).world().put_certificate(path, NOW..NOW + 10 * YEAR);
    }
    let reported = ["ca_expiring", "kubernetes_certificate_expiring"];
    for (days_left, findings) in [(366, &[][..]), (364, &reported), (3, &reported)] {
        cluster.leave_alone_until(10 * YEAR - days_left * DAY);
        assert_eq!(cluster.findings().await, findings, "{days_left}");
        let notes = cluster.bench.plan(&config(&THREE)).await.notes.join("\n");
        assert!(!notes.contains("renew"), "{days_left}: {notes}");
    }
}
