//! Tests network layouts together with PKI layouts, authentication and scheduled snapshots.

use quorate_engine::scope::Goal;
use quorate_operations::adopt::discover;
use quorate_providers::tls::Certificate;
use quorate_simulator::fake_hosts;
use quorate_transport::fake::HostFault;

use crate::adopted::{imports, resolve_host};
use crate::layouts::{BOTH, LEARNER, WITH_LEARNER, hcl};
use crate::members::{ALL, NAMES, assert_converges, with_systemd};
use crate::pki_layouts::{Ca, MEMBER, PEER, PEER_CA, Site, constrained};
use crate::status::status;
use crate::{Bench, text};

const PORTS: &str = "client_port = 4001\npeer_port = 7001\n";

/// Returns three voters and a learner, all with DNS names and a peer network.
fn long_form(more: &str) -> String {
    let learner = format!("{BOTH}, {LEARNER}");
    hcl(&[BOTH, BOTH, BOTH, &learner], more)
}

/// Applies a configuration with three voters, and checks that they and the learner reconnect.
async fn converge(site: &Site, hcl: &str) {
    assert_converges(&site.bench, &site.simulation, hcl, &NAMES[..3]).await;
    site.simulation.drop_connections();
    assert_eq!(site.simulation.healthy().len(), 4);
}

fn names(site: &Site, path: &str) -> String {
    let mut names = Certificate::from_pem(&site.read(path)).unwrap().info().unwrap().alt_names;
    names.sort();
    names.join(" ")
}

#[tokio::test(start_paused = true)]
async fn constrained_ca_signs_every_address_and_name_of_a_member() {
    let root = Ca::new("root", None, constrained);
    let ca = Ca::new("issuing", Some(&root), |_| ());
    let own = ca.below(&root, "") + &ca.key("") + "default_sans = false\nrestrict_peers = false\n";
    let pod = ["server", "peer"].map(|name| format!("/etc/kubernetes/pki/etcd/{name}.crt"));
    for (config, paths) in [
        (long_form(&own), pod),
        (with_systemd(&long_form(&(own.clone() + PEER_CA))), [MEMBER, PEER].map(str::to_owned)),
    ] {
        let site = Site::new();
        site.assert_refused(&config, "do not permit IP:10.1.0.1").await;
        converge(&site, &config.replace("10.1.0.", "10.0.0.1")).await;
        for path in paths {
            let all = "DNS:infra0.example.com DNS:peer0.example.com IP:10.0.0.110 IP:10.0.0.6";
            assert_eq!(names(&site, &path), all);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn learner_with_a_peer_ca_is_renewed_rotated_and_restored() {
    let with = |names: &[&str]| {
        with_systemd(&long_form(&format!(
            "{PORTS}{PEER_CA}peer_certificate_authorities = {names:?}"
        )))
    };
    let mut site = Site::new();
    converge(&site, &with(&["old"])).await;
    site.advance(300);
    assert_eq!(site.bench.run("", Goal::RenewOnly, true).await.0.changes.len(), 8);
    // The last rotation returns to the CA of the clients.
    for names in [&["old", "etcd-ca"][..], &["etcd-ca", "old"], &["etcd-ca"]] {
        converge(&site, &with(names)).await;
    }
    site.bench.restore(&with(&["etcd-ca"])).await.unwrap();
    site.simulation.forget_quorum_losses();
    converge(&site, &with_systemd(&long_form(PORTS))).await;
}

#[tokio::test(start_paused = true)]
async fn learner_with_dns_names_and_a_peer_ca_is_adopted() {
    let mut site = Site::new();
    let more = format!("{PORTS}{PEER_CA}restrict_peers = false\n");
    converge(&site, &with_systemd(&long_form(&more))).await;
    site.bench = Bench::with(fake_hosts(site.fakes.clone()));
    let host = |target: &str| resolve_host(target.trim_end_matches(".example.com"));
    let cluster = discover(&*site.bench.hosts, &[ALL[0].1.to_owned()], &host).await.unwrap();
    let inputs = cluster.inputs().into_iter().filter(|(name, _)| !name.starts_with("binar"));
    let inputs = inputs.filter(|(name, _)| *name != "packages");
    let mut inputs: String =
        inputs.map(|(name, value)| format!("{name} = {}\n", value.to_console())).collect();
    assert!(!inputs.contains("sans") && !inputs.contains("override"), "{inputs}");
    for (prefix, ca) in ["", "peer_"].into_iter().zip(cluster.authorities()) {
        inputs += &format!("{prefix}ca_certificate_pem = {:?}\n", ca.certificates);
    }
    let kept =
        with_systemd(&long_form(&format!("keep_existing_config = {:?}\n{inputs}", &NAMES[..4])));
    let peer_ca =
        "import {\n to = module.etcd.pki_ca.this[\"etcd-peer-ca\"]\n id = \"etcd-peer-ca\"\n}";
    let planned = site.bench.apply(&format!("{kept}\n{}\n{peer_ca}", imports(&cluster))).await;
    assert_eq!((planned.steps, text(&planned.diagnostics)), (vec![], String::new()));
    converge(&site, &with_systemd(&long_form(&inputs))).await;
}

#[tokio::test(start_paused = true)]
async fn learner_moves_to_a_peer_network_with_the_voters() {
    for runner in [str::to_owned, with_systemd] {
        let site = Site::new();
        converge(&site, &runner(&hcl(&WITH_LEARNER, ""))).await;
        converge(&site, &runner(&long_form(""))).await;
    }
}

#[tokio::test(start_paused = true)]
async fn snapshot_job_follows_the_layout_and_skips_the_learner() {
    let s3 = format!(r#"bucket = "b", prefix = "p", recipients = ["age1{}"]"#, "q".repeat(58));
    let peer_files =
        "peer_cert_file = \"/etc/etcd/peer.crt\"\npeer_key_file = \"/etc/etcd/p.key\"\n";
    for (pki, certificate) in [(PEER_CA, MEMBER), (peer_files, PEER)] {
        let config =
            with_systemd(&long_form(&format!("{PORTS}{pki}snapshots = {{ s3 = {{ {s3} }} }}")));
        let config = config.replace("= \"fake\"", "= \"directory\"\n root = \"ROOT/${each.key}\"");
        let bench = Bench::new();
        let root = bench.dir.path().join("hosts");
        let config = config.replace("ROOT", root.to_str().unwrap());
        bench.apply(&config.replace("address   = each.key", "")).await;
        let script = bench.read("infra0/etc/etcd-snapshot.sh");
        assert!(script.contains("endpoint='https://infra0.example.com:4001'"), "{script}");
        assert!(script.contains(&format!("ETCDCTL_CERT='{certificate}'")), "{script}");
        assert!(!root.join("infra3/etc/etcd-snapshot.sh").exists());
    }
}

#[tokio::test(start_paused = true)]
async fn plan_and_status_print_the_commands_for_the_user_of_a_learner() {
    let site = Site::new();
    converge(&site, &with_systemd(&hcl(&WITH_LEARNER, ""))).await;
    site.simulation.enable_auth();
    NAMES[..3].iter().for_each(|name| site.simulation.grant_root(name));
    let report = status(&site.bench, &*site.bench.hosts).await;
    let [finding] = &report.findings[..] else { panic!("{report:?}") };
    assert!(finding.diagnostic.help.as_ref().unwrap().plain().contains("grant-role infra3 root"));
    let changed = with_systemd(&hcl(&WITH_LEARNER, r#"extra_args = { log-level = "debug" }"#));
    assert!(site.bench.plan(&changed).await.warnings.contains("grant-role infra3 root"));

    site.simulation.grant_root("infra3");
    assert_eq!(status(&site.bench, &*site.bench.hosts).await.findings, []);
    converge(&site, &changed).await;
}

#[tokio::test(start_paused = true)]
async fn learner_does_not_hide_a_missing_voter() {
    let site = Site::new();
    converge(&site, &hcl(&WITH_LEARNER, "")).await;
    site.simulation.remove_by_hand(NAMES[2]);
    let findings = status(&site.bench, &*site.bench.hosts).await.findings;
    assert!(findings.iter().any(|finding| finding.name == "member_missing"), "{findings:?}");
}

#[tokio::test(start_paused = true)]
async fn restore_refuses_to_change_the_peer_cas() {
    let with = |more: &str| with_systemd(&hcl(&[""; 3], more));
    let two = format!("{PEER_CA}peer_certificate_authorities = [\"etcd-peer-ca\", \"next\"]");
    for (before, after) in [(PEER_CA, &*two), ("", PEER_CA), (PEER_CA, "")] {
        let site = Site::new();
        site.converge(&with(before), 3).await;
        let refused = site.bench.restore(&with(after)).await.unwrap_err();
        assert!(
            refused.contains("A restore cannot change settings") && refused.contains("`peer_c"),
            "{refused}"
        );
    }
}

/// Returns a cluster in which the CA with the inputs of this prefix has expired.
async fn with_expired_ca(prefix: &str) -> Site {
    let ca = Ca::new("root", None, |params| {
        params.not_before = rcgen::date_time_ymd(2025, 1, 1);
        params.not_after = rcgen::date_time_ymd(2026, 3, 1);
    });
    let own = format!("{PEER_CA}{prefix}ca_certificate_pem = {:?}\n{}", ca.pem, ca.key(prefix));
    let mut site = Site::new();
    site.converge(&with_systemd(&hcl(&[""; 3], &own)), 3).await;
    site.advance(90);
    site
}

fn with_next_ca(prefix: &str) -> String {
    with_systemd(&hcl(&[""; 3], &format!("{PEER_CA}{prefix}certificate_authorities = [\"next\"]")))
}

#[tokio::test(start_paused = true)]
async fn restore_replaces_an_expired_ca_while_the_other_is_valid() {
    for prefix in ["peer_", ""] {
        let site = with_expired_ca(prefix).await;
        site.bench.restore(&with_next_ca(prefix)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn expired_ca_is_replaced_in_one_step_while_the_other_is_valid() {
    for (prefix, keeps_connections, warning) in [
        ("", true, "so clients cannot connect"),
        ("peer_", true, "Replacing an expired peer CA"),
        ("peer_", false, "Replacing an expired peer CA"),
    ] {
        let site = with_expired_ca(prefix).await;
        if !keeps_connections {
            site.simulation.drop_connections();
        }
        let warnings = text(&site.bench.apply(&with_next_ca(prefix)).await.diagnostics);
        assert!(warnings.contains(warning), "{warnings}");
        site.simulation.forget_quorum_losses();
        assert_eq!(site.converge(&with_next_ca(prefix), 3).await, 0);
    }
}

/// Drops the connection to the second host at `step`, and applies again.
async fn interrupt_and_resume(site: &Site, hcl: &str, step: usize) {
    site.hosts[1].fault(step, HostFault::Drop);
    let (_, outcome) = site.bench.try_run(hcl, Goal::Converge, true).await;
    assert!(!outcome.unwrap().is_complete(), "step {step}");
    site.hosts[1].world().fault = None;
    site.bench.apply(hcl).await;
    site.simulation.drop_connections();
    assert_eq!(site.simulation.healthy().len(), 3, "step {step}");
}

/// The first step of each CA writes a certificate. By the second, one member has restarted.
#[tokio::test(start_paused = true)]
async fn interrupted_replacement_of_one_expired_ca_is_resumed() {
    for (prefix, step) in [("", 1), ("", 4), ("peer_", 1), ("peer_", 7)] {
        interrupt_and_resume(&with_expired_ca(prefix).await, &with_next_ca(prefix), step).await;
    }
}

/// The CA files are new by then, and no longer show why the members reject queries.
#[tokio::test(start_paused = true)]
async fn interrupted_replacement_of_the_only_ca_is_resumed() {
    let mut site = Site::new();
    site.bench.apply(&with_systemd(&hcl(&[""; 3], ""))).await;
    site.advance(11 * 365);
    let next = with_systemd(&hcl(&[""; 3], "certificate_authorities = [\"next\"]"));
    interrupt_and_resume(&site, &next, 1).await;
}

/// A restart would close the peer connections, and no new ones could be opened.
#[tokio::test(start_paused = true)]
async fn members_do_not_restart_at_once_while_an_expired_peer_ca_stays_the_issuer() {
    let site = with_expired_ca("peer_").await;
    let hcl = with_next_ca("peer_").replace("[\"next\"]", "[\"etcd-peer-ca\", \"next\"]");
    let applied = site.bench.attempt(&hcl, Goal::Converge.into(), true).await;
    assert!(!applied.is_ok_and(|(_, outcome)| outcome.unwrap().is_complete()));
    assert_eq!(site.simulation.quorum_losses(), [""; 0]);
}
