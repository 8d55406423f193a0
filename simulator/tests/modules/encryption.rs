//! Tests that every API server can read every Secret, whatever happens to the encryption keys.

use quorate_engine::scope::Goal;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_simulator::API_SERVER;
use quorate_transport::fake::HostFault;

use crate::control_plane::{add_flag, read};
use crate::members::running;
use crate::reconfiguration::{AUDIT, Cluster, assert_contains, config, config_with};
use crate::restore_command::Session;
use crate::{sweep, text};

const FILE: &str = "/etc/kubernetes/encryption/config.yaml";
const OWN_FILE: &str = "/etc/kubernetes/pki/keys.yaml";
const FLAG: &str = r#"cluster_configuration = {
  apiServer = { extraArgs = { encryption-provider-config = "/etc/kubernetes/pki/keys.yaml" } }
}"#;
const REWRITE: &str = "kubectl get secrets -A -o json | kubectl replace -f -";

fn names(keys: &str) -> String {
    format!("encryption_keys = {:?}\n", keys.split(' ').collect::<Vec<_>>())
}

fn generated(keys: &str) -> String {
    config(&names(keys))
}

/// Each secret repeats the first letter of its key's name.
fn document(keys: &str) -> String {
    let provider = |name: &str| match name {
        "identity" => "identity: {}".to_owned(),
        _ => format!("aescbc: {{keys: [{{name: {name}, secret: {}}}]}}", name[..1].repeat(32)),
    };
    format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n\
         resources: [{{resources: [secrets], providers: [{}]}}]",
        keys.split(' ').map(provider).collect::<Vec<_>>().join(", ")
    )
}

fn own(keys: &str) -> String {
    config(&format!("{FLAG}\nfiles = {{ {OWN_FILE:?} = sensitive({:?}) }}", document(keys)))
}

async fn step(cluster: &mut Cluster, hcl: &str) {
    cluster.pass(60);
    cluster.converge(hcl).await;
    assert!(cluster.simulation.are_secrets_readable());
}

/// Applies each list of keys in turn, and rewrites the Secrets after each.
async fn go_through(cluster: &mut Cluster, declare: fn(&str) -> String, lists: &[&str]) {
    for keys in lists {
        step(cluster, &declare(keys)).await;
        cluster.simulation.rewrite_secrets("infra1");
    }
}

async fn encrypted() -> Cluster {
    let mut cluster = Cluster::new().await;
    go_through(&mut cluster, generated, &["identity old", "old"]).await;
    cluster
}

async fn encrypted_by_hand() -> Cluster {
    let mut cluster = Cluster::new().await;
    for node in cluster.nodes() {
        node.put(OWN_FILE, 0o600, document("old").as_bytes());
        add_flag(node, &format!("--encryption-provider-config={OWN_FILE}"));
    }
    step(&mut cluster, &config(FLAG)).await;
    cluster.simulation.rewrite_secrets("infra1");
    cluster
}

fn state_of(cluster: &Cluster) -> String {
    String::from_utf8(quorate_engine::state::render(cluster.bench.lock().state()).unwrap()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn each_step_of_a_rotation_takes_effect_or_is_refused_with_the_next_one() {
    for (declare, path) in [(generated as fn(&str) -> String, FILE), (own, OWN_FILE)] {
        let mut cluster = Cluster::new().await;
        cluster.simulation.rewrite_secrets("infra1");
        assert_contains(&cluster.refusal(&declare("old")).await, "identity");
        go_through(&mut cluster, declare, &["identity old", "old identity"]).await;
        assert_contains(&cluster.simulation.secrets()[0].name, ":old");

        assert_contains(&cluster.refusal(&declare("new old")).await, "cp0 cannot read it yet");
        step(&mut cluster, &declare("old new")).await;
        assert_contains(&cluster.refusal(&declare("new")).await, "still writes with it");
        let warnings = text(&cluster.bench.plan(&declare("new old")).await.diagnostics);
        assert_contains(&warnings, "The secrets in etcd stay encrypted with");
        step(&mut cluster, &declare("new old")).await;
        let refused = cluster.refusal(&declare("new")).await;
        assert_contains(&refused, ":old cannot be removed");
        assert_contains(&refused, REWRITE);
        cluster.simulation.rewrite_secrets("infra2");
        step(&mut cluster, &declare("new")).await;
        assert_contains(&cluster.refusal(&config("")).await, "Cannot drop all encryption keys");

        let file = read(&cluster.hosts[2], path);
        assert!(!file.contains("name: old"));
        let (_, secret) = file.split_once("secret: ").unwrap();
        assert!(!state_of(&cluster).contains(&secret[1..30]));
    }
}

#[tokio::test(start_paused = true)]
async fn rotation_is_resumed_after_a_kill_at_any_step() {
    let mut cluster = encrypted().await;
    let mut old = "old".to_owned();
    for kill in (0..12).filter(|step| sweep::is_selected(*step, 9) || *step == 5) {
        let new = format!("key{kill}");
        for keys in [format!("{old} {new}"), format!("{new} {old}"), new.clone()] {
            cluster.pass(60);
            cluster.hosts[2].world().done.clear();
            cluster.hosts[2].fault(kill, HostFault::Drop);
            let (_, outcome) = cluster.try_apply(&generated(&keys), Goal::Converge).await;
            assert!(kill > 5 || !outcome.is_complete());
            cluster.hosts[2].world().fault = None;
            assert!(cluster.simulation.are_secrets_readable(), "{keys}");
            if kill <= 5 && keys.starts_with(&old) {
                let early = cluster.refusal(&generated(&format!("{new} {old}"))).await;
                assert_contains(&early, "is not on all nodes yet");
            }
            go_through(&mut cluster, generated, &[&keys]).await;
        }
        old = new;
    }
}

#[tokio::test(start_paused = true)]
async fn interrupted_creation_keeps_the_key_that_its_api_server_has_used() {
    let (bench, hosts, simulation) = running(1).await;
    let hcl = config_with("cp0 = 1, cp1 = 2", "", &names("first"));
    for kill in 4.. {
        hosts[1].world().done.clear();
        hosts[1].fault(kill, HostFault::Drop);
        assert!(!bench.try_run(&hcl, Goal::Converge, true).await.1.unwrap().is_complete());
        hosts[1].world().fault = None;
        if hosts[1].world().text(API_SERVER).is_some() {
            break;
        }
    }
    let used = read(&hosts[1], FILE);
    bench.apply(&hcl).await;
    assert!(hosts[1..3].iter().all(|host| read(host, FILE) == used));
    assert!(simulation.are_secrets_readable());
    assert_eq!(bench.plan(&hcl).await.changes, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn failed_change_is_rolled_back_to_keys_that_read_what_it_has_written() {
    let mut cluster = encrypted().await;
    step(&mut cluster, &generated("old new")).await;
    cluster.pass(60);
    let before = read(&cluster.hosts[1], FILE);
    let broken = names("new old") + r#"kubelet_configuration = { providerID = "broken" }"#;
    let (_, outcome) = cluster.try_apply(&config(&broken), Goal::Converge).await;
    assert_contains(&outcome.failed[0].1.detail, "The change was rolled back");
    assert_eq!(read(&cluster.hosts[1], FILE), before);
    step(&mut cluster, &generated("old new")).await;
}

#[tokio::test(start_paused = true)]
async fn new_key_does_not_encrypt_while_a_node_is_off() {
    let mut cluster = encrypted().await;
    let three = |keys| config_with("cp0 = 1, cp1 = 2, cp2 = 4", "worker0 = 3", &names(keys));
    step(&mut cluster, &three("old")).await;
    cluster.hosts[4].fault(0, HostFault::Unreachable);
    for keys in ["old new", "new old"] {
        cluster.pass(60);
        cluster.try_apply(&three(keys), Goal::Converge).await;
        assert_contains(&read(&cluster.hosts[1], FILE), "name: new");
        assert!(cluster.simulation.are_secrets_readable());
    }
}

#[tokio::test(start_paused = true)]
async fn removed_key_stays_after_a_rebuild_until_the_secrets_are_rewritten() {
    let mut cluster = encrypted().await;
    let backup = cluster.simulation.secrets();
    go_through(&mut cluster, generated, &["old new", "new old", "new"]).await;
    cluster.nodes().iter().for_each(|node| node.fault(0, HostFault::Unreachable));
    cluster.simulation.set_secrets(backup);
    let rebuilt = config_with("cp0 = 4", "worker0 = 3", &names("new"));
    cluster.converge(&rebuilt).await;
    assert_contains(&text(&cluster.bench.apply(&rebuilt).await.diagnostics), REWRITE);
    assert_contains(&read(&cluster.hosts[4], FILE), "name: old");

    cluster.simulation.rewrite_secrets("infra4");
    step(&mut cluster, &rebuilt).await;
    assert!(!read(&cluster.hosts[4], FILE).contains("name: old"));
}

#[tokio::test(start_paused = true)]
async fn restore_gives_a_removed_key_back_to_running_nodes_despite_a_pending_change() {
    let mut cluster = Cluster::new().await;
    go_through(&mut cluster, own, &["identity current new", "current new identity"]).await;
    let backup = cluster.simulation.secrets();
    go_through(&mut cluster, own, &["new current identity", "new identity"]).await;
    cluster.simulation.set_secrets(backup);
    let path = "../operations/src/backup/snapshot_file/testdata/encrypted.db".into();
    let snapshot = Some(Snapshot { path, ..cluster.bench.snapshot(1) });
    let request = |_: &ClusterToRestore| Request { snapshot, ..Request::default() };
    let mut session = Session::default();
    let pending = own("new identity pending");
    let is_complete = cluster.bench.run_restore(&pending, request, &mut session).await;
    assert!(is_complete, "{}", text(&session.diagnostics));
    assert!(cluster.simulation.are_secrets_readable());
    step(&mut cluster, &pending).await;
    assert_contains(&read(&cluster.hosts[2], OWN_FILE), "name: pending");
}

#[tokio::test(start_paused = true)]
async fn no_api_server_restarts_or_joins_with_a_key_that_was_replaced_by_hand() {
    let mut cluster = encrypted_by_hand().await;
    let other_flag = config(&FLAG.replace("{ encryption", "{ v = 2, encryption"));
    let joining = config_with("cp0 = 1, cp1 = 2, cp2 = 4", "worker0 = 3", FLAG);
    for (edited, why) in [
        (document("new old"), "was edited to write secrets with the key aescbc:new"),
        (document("old").replace("oooo", "xxxx"), "lacks the key aescbc:old"),
        (document("new"), "lacks the key aescbc:old"),
    ] {
        cluster.nodes().iter().for_each(|node| node.put(OWN_FILE, 0o600, edited.as_bytes()));
        assert_contains(&text(&cluster.bench.apply(&config(FLAG)).await.diagnostics), why);
        assert_contains(&cluster.refusal(&other_flag).await, why);
        assert_contains(&cluster.refusal(&joining).await, why);
    }
    cluster.pass(360 * 86_400);
    let (_, renewal) = cluster.try_apply(&config(FLAG), Goal::RenewOnly).await;
    assert_contains(&renewal.failed[0].1.detail, "lacks the key aescbc:old");

    cluster
        .nodes()
        .iter()
        .for_each(|node| node.put(OWN_FILE, 0o600, document("old new").as_bytes()));
    step(&mut cluster, &other_flag).await;
}

#[tokio::test(start_paused = true)]
async fn declared_names_take_over_a_handwritten_file_and_repair_an_edit() {
    let mut cluster = encrypted_by_hand().await;
    assert_contains(&cluster.refusal(&generated("new")).await, r#"["old", "new"]"#);
    step(&mut cluster, &generated("old new")).await;
    let installed = read(&cluster.hosts[1], FILE);
    cluster.nodes().iter().for_each(|node| node.put(FILE, 0o600, document("x").as_bytes()));
    step(&mut cluster, &generated("old new")).await;
    assert_eq!(read(&cluster.hosts[1], FILE), installed);
}

#[tokio::test(start_paused = true)]
async fn host_file_and_invalid_declarations_are_refused() {
    let host_file = format!(
        "\nresource \"host_file\" \"keys\" {{\nhost = data.host.node[\"cp0\"]\npath = {OWN_FILE:?}\n\
         content = sensitive({:?})\n}}",
        document("old")
    );
    let (new, ..) = running(1).await;
    for (hcl, why) in [
        (config(FLAG) + &host_file, "cannot be a host_file"),
        (own("old").replace("sensitive", ""), "would be stored in plaintext"),
        (own("old").replace("aescbc", "aes"), "Entry 1"),
        // Its secret has 24 bytes, which is enough only for AES.
        (own("old").replace("aescbc", "secretbox"), "Entry 1"),
        (own("old").replace("files =", &(names("a") + "files =")), "in only one way"),
        (generated("a a"), "listed twice"),
    ] {
        let refused = new.attempt(&hcl, Goal::Converge.into(), false).await.err().unwrap();
        assert_contains(&refused, why);
    }
    assert_contains(&Cluster::new().await.refusal(&config(FLAG)).await, "keys are not declared");
}

#[tokio::test(start_paused = true)]
async fn sensitive_file_converges_and_survives_a_renewal() {
    const POLICY: &str = "/etc/kubernetes/audit/policy.yaml";
    let with =
        |secret: &str| config(&AUDIT.replace("\"rules: []\"", &format!("sensitive({secret:?})")));
    let mut cluster = Cluster::new().await;
    step(&mut cluster, &with("hunter2")).await;
    step(&mut cluster, &with("hunter3")).await;
    cluster.hosts[1].put(POLICY, 0o600, b"edited");
    step(&mut cluster, &with("hunter3")).await;
    assert!(cluster.nodes().iter().all(|node| read(node, POLICY) == "hunter3"));
    cluster.pass(360 * 86_400);
    cluster.bench.run(&with("hunter4"), Goal::RenewOnly, true).await;
    assert_eq!(cluster.bench.plan(&with("hunter3")).await.changes, [""; 0]);
    assert!(!state_of(&cluster).contains("hunter"));
}
