//! Tests separate peer certificates and CAs, intermediate CAs, and the checks of a supplied CA.

use std::sync::Arc;

use quorate_engine::scope::{Goal, PlanOptions};
use quorate_operations::adopt::discover;
use quorate_providers::tls::bundle;
use quorate_simulator::{Simulation, fake_hosts};
use quorate_transport::fake::{Fake, Fakes};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyPair, KeyUsagePurpose, NameConstraints, date_time_ymd,
};

use crate::adopted::{discovered, imports, resolve_host};
use crate::cluster::{healthy_host, simulated};
use crate::members::{ALL, NAMES, assert_converges, hcl, with_systemd};
use crate::{Bench, NOW, text};

const DAY: i64 = 86_400;
pub(crate) const MEMBER: &str = "/etc/etcd/member.crt";
pub(crate) const PEER: &str = "/etc/etcd/peer.crt";
pub(crate) const PEER_CA: &str = "peer_ca_file = \"/etc/etcd/peer-ca.crt\"\n";
const PEER_FILES: &str =
    "peer_cert_file = \"/etc/etcd/peer.crt\"\n peer_key_file = \"/etc/etcd/peer.key\"\n";

/// A change to the parameters of a CA.
type Edit = fn(&mut CertificateParams);

pub(crate) struct Ca {
    pub pem: String,
    key: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Ca {
    pub fn new(name: &str, parent: Option<&Ca>, edit: Edit) -> Ca {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        edit(&mut params);
        let signed = parent.map(|parent| params.signed_by(&key, &parent.issuer));
        let pem = signed.unwrap_or_else(|| params.self_signed(&key)).unwrap().pem();
        Ca { pem, key: key.serialize_pem(), issuer: Issuer::new(params, key) }
    }

    /// Returns the module inputs for this CA as an intermediate below `root`, without its key.
    pub fn below(&self, root: &Ca, prefix: &str) -> String {
        let (root, chain) = (&root.pem, &self.pem);
        format!("{prefix}ca_certificate_pem = {root:?}\n{prefix}ca_chain_pem = {chain:?}\n")
    }

    pub fn key(&self, prefix: &str) -> String {
        format!("{prefix}ca_private_key_pem = {:?}\n", self.key)
    }
}

pub(crate) fn constrained(params: &mut CertificateParams) {
    let network = GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([10, 0, 0, 0], 24));
    let permitted_subtrees = vec![GeneralSubtree::DnsName("example.com".to_owned()), network];
    params.name_constraints =
        Some(NameConstraints { permitted_subtrees, excluded_subtrees: vec![] });
}

fn services(members: usize, more: &str) -> String {
    with_systemd(&hcl(&ALL[..members], more))
}

/// Hosts whose members verify each other's certificates.
pub(crate) struct Site {
    pub bench: Bench,
    pub fakes: Fakes,
    pub hosts: [Arc<Fake>; 5],
    pub simulation: Arc<Simulation>,
}

impl Site {
    pub fn new() -> Site {
        let (fakes, simulation) = simulated();
        simulation.set_time(NOW);
        let hosts = NAMES.map(|name| healthy_host(&fakes, name));
        Site { bench: Bench::with(fake_hosts(fakes.clone())), fakes, hosts, simulation }
    }

    pub fn read(&self, path: &str) -> String {
        self.hosts[0].world().text(path).unwrap().to_owned()
    }

    /// Applies a configuration, and returns how many members were started.
    pub async fn converge(&self, hcl: &str, members: usize) -> u32 {
        let started = self.simulation.started();
        assert_converges(&self.bench, &self.simulation, hcl, &NAMES[..members]).await;
        self.simulation.drop_connections();
        assert_eq!(self.simulation.healthy().len(), members);
        self.simulation.started() - started
    }

    pub async fn assert_refused(&self, hcl: &str, expected: &str) {
        let planned = self.bench.attempt(hcl, PlanOptions::default(), false).await;
        let error = planned.map(|(planned, _)| planned.changes).expect_err(expected);
        assert!(error.contains(expected), "{expected}: {error}");
    }

    pub fn advance(&mut self, days: i64) {
        self.bench.advance_clock(days * DAY);
        self.simulation.set_time(self.bench.env.now);
    }

    /// Renews all certificates with `-renew-only`, and checks that the members accept them.
    async fn renew(&mut self, certificates: usize) {
        self.advance(300);
        let (planned, _) = self.bench.run("", Goal::RenewOnly, true).await;
        assert_eq!(planned.changes.len(), certificates, "{}", text(&planned.diagnostics));
        self.simulation.drop_connections();
        assert_eq!(self.simulation.healthy().len(), 3);
    }

    /// Imports three members into a new state. Returns the inputs that `adopt` found.
    async fn adopt(&mut self) -> String {
        self.bench = Bench::with(fake_hosts(self.fakes.clone()));
        let cluster = discovered(&self.bench, 3).await;
        let inputs = cluster.inputs().into_iter().filter(|(name, _)| !name.starts_with("binar"));
        let inputs = inputs.filter(|(name, _)| *name != "packages");
        let mut inputs: String =
            inputs.map(|(name, value)| format!("{name} = {}\n", value.to_console())).collect();
        let mut imports = imports(&cluster);
        for ca in cluster.authorities() {
            let prefix = ca.prefix.replace('-', "_");
            inputs += &format!("{prefix}ca_certificate_pem = {:?}\n", ca.certificates);
            if !ca.chain.is_empty() {
                inputs += &format!("{prefix}ca_chain_pem = {:?}\n", ca.chain);
            }
            if !prefix.is_empty() {
                imports += "import {\n to = module.etcd.pki_ca.this[\"etcd-peer-ca\"]\n \
                            id = \"etcd-peer-ca\"\n}\n";
            }
        }
        let kept = services(3, &format!("keep_existing_config = {:?}\n{inputs}", &NAMES[..3]));
        assert_eq!(self.bench.apply(&format!("{kept}\n{imports}")).await.changes, [""; 0]);
        assert_eq!(self.bench.plan(&kept).await.changes, [""; 0]);
        // Full management needs no CA key, because the certificates are recognized.
        let managed = text(&self.bench.plan(&services(3, &inputs)).await.diagnostics);
        assert!(!managed.contains("Cannot issue certificate"), "{managed}");
        inputs
    }
}

#[tokio::test(start_paused = true)]
async fn cluster_with_an_intermediate_ca_is_created_adopted_and_renewed() {
    let root = Ca::new("root", None, |_| ());
    let issuing = Ca::new("issuing", Some(&root), |_| ());
    let mut site = Site::new();
    site.converge(&services(3, &(issuing.below(&root, "") + &issuing.key(""))), 3).await;
    assert_eq!(site.read("/etc/etcd/ca.crt"), root.pem);
    let before = site.read(MEMBER);
    assert!(before.ends_with(&issuing.pem) && before.matches("BEGIN").count() == 2, "{before}");

    let inputs = site.adopt().await;
    site.assert_refused(&services(3, &(inputs.clone() + &root.key(""))), "does not belong").await;
    site.converge(&services(3, &(inputs.clone() + &issuing.key(""))), 3).await;
    site.renew(3).await;
    assert!(site.read(MEMBER) != before && site.read(MEMBER).ends_with(&issuing.pem));
    site.converge(&services(4, &inputs), 4).await;
}

#[tokio::test(start_paused = true)]
async fn intermediate_ca_is_replaced_without_a_restart_even_after_it_expires() {
    let root = Ca::new("root", None, |_| ());
    let old = Ca::new("old", Some(&root), |params| {
        (params.not_before, params.not_after) =
            (date_time_ymd(2025, 1, 1), date_time_ymd(2026, 3, 1));
    });
    let new = Ca::new("new", Some(&root), |_| ());
    for days in [0, 90] {
        let mut site = Site::new();
        let planned =
            site.bench.apply(&hcl(&ALL[..3], &(old.below(&root, "") + &old.key("")))).await;
        assert!(text(&planned.diagnostics).contains("CN=old: expires in 59 days"));
        site.advance(days);
        site.simulation.drop_connections();
        assert_eq!(site.simulation.healthy().is_empty(), days > 0);
        let inputs = new.below(&root, "");
        site.assert_refused(&hcl(&ALL[..3], &inputs), "Missing key of the intermediate CA").await;
        let started = site.simulation.started();
        site.bench.apply(&hcl(&ALL[..3], &(inputs.clone() + &new.key("")))).await;
        site.simulation.forget_quorum_losses();
        site.converge(&hcl(&ALL[..3], &inputs), 3).await;
        assert_eq!(site.simulation.started(), started);
        assert!(site.read("/etc/kubernetes/pki/etcd/peer.crt").ends_with(&new.pem));
    }
}

#[tokio::test(start_paused = true)]
async fn adopt_refuses_a_chain_that_only_one_host_presents() {
    let site = Site::new();
    site.converge(&services(3, ""), 3).await;
    let planted = Ca::new("planted", Some(&Ca::new("other", None, |_| ())), |_| ());
    site.hosts[0].put(MEMBER, 0o644, (site.read(MEMBER) + &planted.pem).as_bytes());
    let refused = discover(&*site.bench.hosts, &[NAMES[1].to_owned()], &resolve_host).await;
    assert!(refused.unwrap_err().detail.contains("different intermediate CAs"));
}

#[tokio::test(start_paused = true)]
async fn separate_peer_certificates_are_created_adopted_and_renewed() {
    let root = Ca::new("root", None, |_| ());
    let own = format!("ca_certificate_pem = {:?}\n{}", root.pem, root.key(""));
    let mut site = Site::new();
    site.converge(&services(3, &own), 3).await;
    assert_eq!(site.converge(&services(3, &format!("{own}{PEER_FILES}")), 3).await, 3);
    assert!(site.read("/etc/default/etcd").contains(&format!("PEER_CERT_FILE=\"{PEER}\"")));

    let inputs = site.adopt().await + &root.key("");
    site.converge(&services(3, &inputs), 3).await;
    site.renew(6).await;
    site.converge(&services(4, &inputs), 4).await;
}

/// In the second case, both CAs are intermediates of one root.
#[tokio::test(start_paused = true)]
async fn separate_peer_ca_is_created_adopted_and_renewed() {
    let [root, other] = ["root", "other"].map(|name| Ca::new(name, None, |_| ()));
    for peer_root in [&other, &root] {
        let server = Ca::new("server", Some(&root), |_| ());
        let peer = Ca::new("peer", Some(peer_root), |_| ());
        let cas = server.below(&root, "") + &peer.below(peer_root, "peer_");
        let keys = server.key("") + &peer.key("peer_");
        let mut site = Site::new();
        site.converge(&services(3, &format!("{PEER_CA}{cas}{keys}")), 3).await;
        assert_eq!(site.read("/etc/etcd/peer-ca.crt"), peer_root.pem);

        let inputs = site.adopt().await;
        site.converge(&services(3, &format!("{inputs}{keys}")), 3).await;
        site.renew(6).await;
        assert!(site.read(MEMBER).ends_with(&server.pem) && site.read(PEER).ends_with(&peer.pem));
        site.converge(&services(4, &inputs), 4).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_ca_is_rotated_on_its_own_in_three_steps() {
    let cases = [
        ("peer_certificate_authorities", "etcd-peer-ca", [PEER, MEMBER], "concerns the peer CA"),
        ("certificate_authorities", "etcd-ca", [MEMBER, PEER], "Cannot rotate the CA in one step"),
    ];
    for (input, old, [reissued, kept], refusal) in cases {
        let with = |names: &[&str]| services(3, &format!("{PEER_CA}{input} = {names:?}"));
        let site = Site::new();
        site.converge(&with(&[old]), 3).await;
        assert!(!bundle::trusts(&site.read("/etc/etcd/ca.crt"), &site.read(PEER)));
        let before = [reissued, kept].map(|path| site.read(path));
        site.assert_refused(&with(&["next"]), refusal).await;
        site.assert_refused(&with(&["next", old]), refusal).await;
        assert_eq!(site.converge(&with(&[old, "next"]), 3).await, 3);
        site.assert_refused(&with(&["next"]), "old CA are still in use").await;
        assert_eq!(site.converge(&with(&["next", old]), 3).await, 0);
        assert_eq!(site.converge(&with(&["next"]), 3).await, 3);
        assert!(site.read(reissued) != before[0] && site.read(kept) == before[1]);
    }
}

/// As after the loss of a state, which had the only copy of each key.
#[tokio::test(start_paused = true)]
async fn adopted_ca_is_rotated_without_its_key() {
    let cases = [("peer_", "etcd-peer-ca", [PEER, MEMBER]), ("", "etcd-ca", [MEMBER, PEER])];
    for (prefix, old, [reissued, kept]) in cases {
        let mut site = Site::new();
        site.converge(&services(3, PEER_CA), 3).await;
        let inputs = site.adopt().await;
        site.converge(&services(3, &inputs), 3).await;
        let before = [reissued, kept].map(|path| site.read(path));

        let with = |inputs: &str, names: &[&str]| {
            services(3, &format!("{inputs}\n{prefix}certificate_authorities = {names:?}"))
        };
        site.converge(&with(&inputs, &[old, "next"]), 3).await;
        site.converge(&with(&inputs, &["next", old]), 3).await;
        let old_certificate = format!("{prefix}ca_certificate_pem");
        let others = inputs.lines().filter(|line| !line.starts_with(&old_certificate));
        site.converge(&with(&others.collect::<Vec<_>>().join("\n"), &["next"]), 3).await;
        assert_ne!(site.read(reissued), before[0]);
        assert_eq!(site.read(kept), before[1]);
    }
}

#[tokio::test(start_paused = true)]
async fn running_cluster_gets_a_peer_ca_through_a_rotation() {
    let site = Site::new();
    site.converge(&services(3, ""), 3).await;
    site.assert_refused(&services(3, PEER_CA), "concerns the peer CA").await;
    for names in [&["etcd-ca", "peers"][..], &["peers", "etcd-ca"], &["peers"]] {
        let inputs = format!("{PEER_CA}peer_certificate_authorities = {names:?}");
        site.converge(&services(3, &inputs), 3).await;
    }
    site.assert_refused(&services(3, ""), "concerns the peer CA").await;
}

#[tokio::test(start_paused = true)]
async fn plan_refuses_a_ca_whose_certificates_etcd_would_reject() {
    let server_only: Edit = |of| of.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let cases: [(Edit, &str); 6] = [
        (|of| of.is_ca = IsCa::ExplicitNoCa, "is not a CA"),
        (|of| of.key_usages = vec![KeyUsagePurpose::CrlSign], "may not sign certificates"),
        (server_only, "may not sign this certificate: its extended key usage lacks clientAuth"),
        (|of| of.not_after = date_time_ymd(2025, 1, 1), "expired at 2025-01-01"),
        (|of| of.not_before = date_time_ymd(2027, 1, 1), "is not valid before 2027-01-01"),
        (constrained, "do not permit DNS:infra0, DNS:localhost, IP:127.0.0.1, IP:::1"),
    ];
    let site = Site::new();
    let refused = async |root: &Ca, parent: &Ca, edit: Edit, expected: &str| {
        let ca = Ca::new("issuing", Some(parent), edit);
        site.assert_refused(&hcl(&ALL[..1], &(ca.below(root, "") + &ca.key(""))), expected).await;
    };
    let good = Ca::new("root", None, |_| ());
    for (edit, why) in cases {
        let bad = Ca::new("root", None, edit);
        let direct = format!("ca_certificate_pem = {:?}\n{}", bad.pem, bad.key(""));
        site.assert_refused(&hcl(&ALL[..1], &direct), &format!("\"CN=root\" {why}")).await;
        refused(&bad, &bad, |_| (), &format!("\"CN=root\" {why}")).await;
        refused(&good, &good, edit, &format!("\"CN=issuing\" {why}")).await;
    }
    let last = Ca::new("root", None, |of| of.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)));
    refused(&last, &last, |_| (), "allows 0 intermediate CAs below it").await;
    for name in ["root", "other"] {
        refused(&good, &Ca::new(name, None, |_| ()), |_| (), "does not lead to the CA").await;
    }
}

#[tokio::test(start_paused = true)]
async fn name_constrained_ca_is_usable_without_the_default_names() {
    let root = Ca::new("root", None, constrained);
    let own = format!("ca_certificate_pem = {:?}\n{}", root.pem, root.key(""));
    let own = own + "default_sans = false\n";
    let site = Site::new();
    site.converge(&hcl(&ALL[..3], &own), 3).await;
    // The state has the key, so planning cannot sign a certificate to test the name.
    let other = own.replace(&root.key(""), "sans = [\"a.example.com\", \"a.example.org\"]\n");
    site.assert_refused(&hcl(&ALL[..3], &other), "do not permit DNS:a.example.org.").await;

    let mut site = Site::new();
    site.assert_refused(&services(3, &own), "do not permit DNS:peer.etcd.invalid.").await;
    site.converge(&services(3, &(own + "restrict_peers = false")), 3).await;
    let inputs = site.adopt().await;
    site.converge(&services(4, &(inputs + &root.key(""))), 4).await;
}

#[tokio::test(start_paused = true)]
async fn yaml_list_is_adopted_and_written_back_as_a_list() {
    let mut site = Site::new();
    let yaml = "settings_file = \"/etc/etcd/etcd.yml\"\n \
                extra_args = { log-outputs = \"stderr,/var/log/etcd/etcd.log\" }";
    site.converge(&services(3, yaml), 3).await;
    let list = "log-outputs:\n- stderr\n- /var/log/etcd/etcd.log\n";
    assert!(site.read("/etc/etcd/etcd.yml").contains(list));
    let inputs = site.adopt().await;
    assert!(inputs.contains("\"stderr,/var/log/etcd/etcd.log\""), "{inputs}");
    site.converge(&services(3, &inputs), 3).await;
    assert!(site.read("/etc/etcd/etcd.yml").contains(list));
}
