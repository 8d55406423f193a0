//! The users of the README's cluster: their bindings, their kubeconfigs and their revocation.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_engine::diag::Diagnostic;
use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::state::Overwrite;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_providers::kubeadm::CLUSTER;
use quorate_providers::kubeadm::api::bindings::Binding;
use quorate_providers::kubeadm::credentials::{self, Holder, IssuedKubeconfig, KubeconfigRequest};
use quorate_providers::kubeadm::resource::user::User;
use quorate_providers::tls::Certificate;
use serde_json::Value as Json;
use tokio::time::sleep;

use super::shared::config;
use super::{Cluster, NONE, assert_fails};
use crate::control_plane::read;
use crate::restore_command::Session;
use crate::{NOW, Planned, registry_with_builtins, text};

const THREE: [&str; 3] = ["cp0", "cp1", "cp2"];
const ADA: &str = r#"ada = "cluster-admin""#;
const ADA_AND_BOB: &str = r#"ada = "cluster-admin", bob = "edit""#;
const ADA_AND_EVE: &str = r#"ada = "cluster-admin", eve = "view""#;
const LIFETIME: Duration = Duration::from_secs(3600);

type Bindings = BTreeMap<String, Binding>;

fn on_machines(names: &[&str], users: &str) -> String {
    config(names).replace(ADA, users)
}

fn with_users(users: &str) -> String {
    on_machines(&THREE, users)
}

fn address(user: &str) -> String {
    format!("module.kubernetes.kubernetes_user.this[{user:?}]")
}

fn replacing(user: &str) -> PlanOptions {
    PlanOptions { replace: [address(user).parse().unwrap()].into(), ..PlanOptions::default() }
}

fn only(target: &str) -> PlanOptions {
    PlanOptions { extent: Extent::Only(vec![target.parse().unwrap()]), ..PlanOptions::default() }
}

/// Kills a run between a change of the API and the response to it.
async fn kill_when(has_changed: impl Fn() -> bool, run: impl Future) {
    let changed = async {
        while !has_changed() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        () = changed => {}
        _ = run => panic!("the run has ended before it was killed"),
    }
}

impl Cluster {
    async fn with_bob() -> Cluster {
        let cluster = Cluster::shared().await;
        cluster.apply(&with_users(ADA_AND_BOB)).await.unwrap();
        cluster
    }

    fn bindings(&self) -> Bindings {
        self.simulation.objects(|objects| objects.bindings.clone())
    }

    fn set_bindings(&self, bindings: &Bindings) {
        self.simulation.objects(|objects| objects.bindings.clone_from(bindings));
    }

    fn reject_bindings(&self, rejects: bool) {
        self.simulation.objects(|objects| objects.rejects_bindings = rejects);
    }

    fn username(&self, user: &str) -> String {
        self.bindings()[user].username.clone().unwrap()
    }

    /// Asserts that the cluster has these users, each as the state has them.
    #[track_caller]
    fn assert_users(&self, names: &[&str]) {
        let locked = self.bench.lock();
        let registry = registry_with_builtins();
        let (cluster, _) = locked.state().objects_of(&[CLUSTER], &registry).remove(0);
        let users = User::all_in(locked.state(), &registry, &cluster.module).into_values();
        let recorded: Bindings = users.map(|user| (user.name.clone(), user.binding())).collect();
        assert_eq!(self.bindings(), recorded);
        assert_eq!(Vec::from_iter(recorded.keys()), names);
    }

    async fn apply_with(&self, hcl: &str, options: PlanOptions) -> Planned {
        let (planned, outcome) = Box::pin(self.bench.attempt(hcl, options, true)).await.unwrap();
        let outcome = outcome.unwrap();
        assert!(outcome.is_complete(), "{outcome:?}");
        planned
    }

    /// Restores a snapshot that has these bindings, and returns the diagnostics.
    async fn restore_bindings(&self, hcl: &str, bindings: &Bindings, is_etcd_only: bool) -> String {
        self.set_bindings(bindings);
        let path = "../operations/src/backup/snapshot_file/testdata/150-keys.db".into();
        let snapshot = Some(Snapshot { path, ..self.bench.snapshot(1) });
        let request =
            |_: &ClusterToRestore| Request { snapshot, is_etcd_only, ..Request::default() };
        let mut session = Session::default();
        let is_complete = Box::pin(self.bench.run_restore(hcl, request, &mut session)).await;
        assert!(is_complete && !session.diagnostics.has_errors(), "{}", text(&session.diagnostics));
        assert!(self.bench.lock().state().maintenance.is_empty());
        text(&session.diagnostics)
    }

    /// Removes bob, adds eve and revokes the files of ada. Returns the bindings from before.
    async fn change_everyone(&self) -> Bindings {
        let earlier = self.bindings();
        self.apply_with(&with_users(ADA_AND_EVE), replacing("ada")).await;
        earlier
    }

    pub(super) async fn kubeconfig(&self, holder: Holder) -> Result<IssuedKubeconfig, Diagnostic> {
        let object =
            self.bench.lock().state().values_of(CLUSTER, &registry_with_builtins()).remove(0);
        let request = KubeconfigRequest { holder, lifetime: LIFETIME };
        credentials::issue(&self.bench.hosts, &object, &request, &*self.bench.env).await
    }
}

#[tokio::test(start_paused = true)]
async fn certificate_has_the_username_and_only_an_administrator_has_a_group() {
    let cluster = Cluster::shared().await;
    let username = cluster.username("ada");
    let ca = read(&cluster.host("cp0"), "/etc/kubernetes/pki/ca.crt");
    // The state signs, so the command needs no machine.
    THREE.iter().for_each(|name| cluster.power_off(name));
    for (holder, subject) in [
        (Holder::User(username.clone()), format!("CN={username}")),
        (Holder::Administrator("ada@pc".into()), "O=kubeadm:cluster-admins, CN=ada@pc".into()),
    ] {
        let issued = cluster.kubeconfig(holder).await.unwrap();
        assert_eq!(issued.not_after, NOW + 3600);
        let config: Json = serde_saphyr::from_str(&issued.text).unwrap();
        let encoded = config["users"][0]["user"]["client-certificate-data"].as_str().unwrap();
        let pem = String::from_utf8(BASE64_STANDARD.decode(encoded).unwrap()).unwrap();
        let certificate = Certificate::from_pem(&pem).unwrap();
        assert_eq!(certificate.info().unwrap().subject, subject);
        certificate.verify_chain(&[], &Certificate::from_pem(&ca).unwrap()).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn role_changes_and_returns_with_the_same_username() {
    let cluster = Cluster::with_bob().await;
    let before = cluster.bindings();
    let planned = cluster.bench.apply(&with_users(&ADA_AND_BOB.replace("edit", "view"))).await;
    assert_eq!(planned.changes, [format!("Update {}", address("bob"))]);
    assert_eq!(cluster.bindings()["bob"], Binding { role: "view".into(), ..before["bob"].clone() });
    cluster.apply(&with_users(ADA_AND_BOB)).await.unwrap();
    assert_eq!(cluster.bindings(), before);
}

#[tokio::test(start_paused = true)]
async fn removed_user_who_is_added_again_has_another_username() {
    let cluster = Cluster::with_bob().await;
    let with_bob = cluster.bindings();
    let planned = cluster.bench.apply(&with_users(ADA)).await;
    assert_eq!(planned.changes, [format!("Delete {}", address("bob"))]);
    cluster.assert_users(&["ada"]);

    // Not even a binding that has come back revives the old files.
    cluster.set_bindings(&with_bob);
    cluster.apply(&with_users(ADA_AND_BOB)).await.unwrap();
    cluster.assert_users(&["ada", "bob"]);
    assert_ne!(cluster.bindings()["bob"], with_bob["bob"]);
    assert_eq!(cluster.bindings()["ada"], with_bob["ada"]);

    cluster.apply(&with_users("")).await.unwrap();
    cluster.assert_users(&[]);
}

#[tokio::test(start_paused = true)]
async fn users_are_revoked_while_the_first_node_is_off() {
    for options in [PlanOptions::default(), only("module.kubernetes.kubernetes_user.this")] {
        let cluster = Cluster::with_bob().await;
        let leaked = cluster.username("ada");
        cluster.power_off("cp0");
        let options = PlanOptions { replace: replacing("ada").replace, ..options };
        cluster.apply_with(&with_users(ADA_AND_EVE), options).await;
        cluster.assert_users(&["ada", "eve"]);
        assert_ne!(cluster.username("ada"), leaked);
    }
    let cluster = Cluster::with_bob().await;
    cluster.power_off("cp0");
    cluster.apply_with(&with_users(ADA), only(&address("bob"))).await;
    cluster.assert_users(&["ada"]);
}

#[tokio::test(start_paused = true)]
async fn users_change_in_the_apply_that_replaces_a_machine() {
    for is_lost in [false, true] {
        let cluster = Cluster::with_bob().await;
        if is_lost {
            cluster.power_off("cp0");
        }
        let hcl = on_machines(&["cp1", "cp2", "cp3"], ADA_AND_EVE);
        cluster.apply(&hcl).await.unwrap();
        cluster.assert_users(&["ada", "eve"]);
        assert_eq!(cluster.bench.plan(&hcl).await.changes, NONE);
        cluster.assert_kept_serving();
    }
}

#[tokio::test(start_paused = true)]
async fn revocation_that_is_killed_is_finished_by_a_plain_apply() {
    let mut cluster = Cluster::shared().await;
    cluster.bench.latency.seed = Some(1);
    let hcl = with_users(ADA);
    let leaked = cluster.username("ada");
    let run = Box::pin(cluster.bench.attempt(&hcl, replacing("ada"), true));
    kill_when(|| cluster.username("ada") != leaked, run).await;
    cluster.apply(&hcl).await.unwrap();
    cluster.assert_users(&["ada"]);
    assert_ne!(cluster.username("ada"), leaked);
}

#[tokio::test(start_paused = true)]
async fn revocation_that_fails_is_finished_by_a_plain_apply_or_a_restore() {
    for is_restored in [false, true] {
        let cluster = Cluster::shared().await;
        let hcl = with_users(ADA);
        let leaked = cluster.bindings();
        cluster.reject_bindings(true);
        let run = Box::pin(cluster.bench.attempt(&hcl, replacing("ada"), true)).await;
        assert!(!run.unwrap().1.unwrap().is_complete());
        cluster.reject_bindings(false);
        if is_restored {
            cluster.restore_bindings(&hcl, &leaked, false).await;
            cluster.assert_users(&[]);
        }
        cluster.apply(&hcl).await.unwrap();
        cluster.assert_users(&["ada"]);
        assert_ne!(cluster.bindings(), leaked);
    }
}

#[tokio::test(start_paused = true)]
async fn removal_that_is_killed_and_then_reverted_revives_no_file() {
    let mut cluster = Cluster::with_bob().await;
    cluster.bench.latency.seed = Some(1);
    let revoked = cluster.username("bob");
    let without_bob = with_users(ADA);
    kill_when(|| !cluster.bindings().contains_key("bob"), cluster.apply(&without_bob)).await;
    cluster.apply(&with_users(ADA_AND_BOB)).await.unwrap();
    cluster.assert_users(&["ada", "bob"]);
    assert_ne!(cluster.username("bob"), revoked);
}

#[tokio::test(start_paused = true)]
async fn drift_is_reverted_and_unknown_bindings_are_deleted() {
    let cluster = Cluster::with_bob().await;
    let declared = cluster.bindings();
    let drifts: [fn(&mut Bindings); 4] = [
        |bindings| drop(bindings.remove("ada")),
        |bindings| bindings.get_mut("bob").unwrap().role = "cluster-admin".into(),
        |bindings| bindings.get_mut("bob").unwrap().username = Some("mallory".into()),
        |bindings| drop(bindings.insert("mallory".into(), bindings["ada"].clone())),
    ];
    for drift in drifts {
        cluster.simulation.objects(|objects| drift(&mut objects.bindings));
        assert_eq!(cluster.bench.apply(&with_users(ADA_AND_BOB)).await.changes.len(), 1);
        assert_eq!(cluster.bindings(), declared);
    }
    assert_eq!(cluster.bench.plan(&with_users(ADA_AND_BOB)).await.changes, NONE);
}

#[tokio::test(start_paused = true)]
async fn older_copy_of_the_state_does_not_undo_a_revocation() {
    let cluster = Cluster::shared().await;
    let leaked = cluster.username("ada");
    let copy = cluster.bench.lock().state().clone();
    cluster.apply_with(&with_users(ADA), replacing("ada")).await;
    cluster.bench.lock().push(copy, Overwrite::Forced).unwrap();
    let planned = cluster.bench.apply(&with_users(ADA)).await;
    assert!(text(&planned.diagnostics).contains("User needs a new kubeconfig"));
    cluster.assert_users(&["ada"]);
    assert_ne!(cluster.username("ada"), leaked);
}

#[tokio::test(start_paused = true)]
async fn import_of_a_lost_state_keeps_the_usernames_that_work() {
    let mut cluster = Cluster::with_bob().await;
    cluster.simulation.rewrite_secrets("cp0");
    let before = cluster.bindings();
    cluster.bench.lose_state();
    let hcl = with_users(r#"ada = "cluster-admin", bob = "view", eve = "view""#);
    let imported = Box::pin(cluster.bench.import(&hcl)).await.unwrap();
    let pending = Vec::from_iter(imported.pending.iter().map(ToString::to_string));
    assert_eq!(pending, [address("bob"), address("eve")]);
    assert_eq!(cluster.bindings(), before);
    cluster.apply(&hcl).await.unwrap();
    cluster.assert_users(&["ada", "bob", "eve"]);
    assert_eq!(cluster.bindings()["bob"].username, before["bob"].username);
}

#[tokio::test(start_paused = true)]
async fn restore_neither_revives_a_revoked_user_nor_locks_out_a_newer_one() {
    for (is_rebuilt, is_etcd_only) in [(false, false), (false, true), (true, false)] {
        let cluster = Cluster::with_bob().await;
        let in_snapshot = cluster.change_everyone().await;
        let current = cluster.bindings();
        let mut machines = THREE;
        if is_rebuilt {
            THREE.iter().for_each(|name| cluster.reinstall(name));
            machines = ["cp1", "cp2", "cp3"];
        }
        let hcl = on_machines(&machines, ADA_AND_EVE);
        let warnings = cluster.restore_bindings(&hcl, &in_snapshot, is_etcd_only).await;
        assert!(!warnings.contains("Access to Kubernetes"), "{warnings}");
        assert_eq!(cluster.bindings(), current);
        let pending = cluster.bench.plan(&hcl).await.changes;
        assert!(pending.iter().all(|change| !change.contains("kubernetes_user")), "{pending:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn restore_grants_nothing_that_no_apply_has() {
    let cluster = Cluster::with_bob().await;
    let applied = cluster.bindings();
    let hcl = with_users(r#"ada = "cluster-admin", bob = "admin", eve = "view""#);
    cluster.restore_bindings(&hcl, &Bindings::new(), false).await;
    assert_eq!(cluster.bindings(), applied);
    cluster.apply(&hcl).await.unwrap();
    cluster.assert_users(&["ada", "bob", "eve"]);
}

#[tokio::test(start_paused = true)]
async fn restore_that_cannot_change_the_bindings_says_who_has_access() {
    let cluster = Cluster::with_bob().await;
    let in_snapshot = cluster.change_everyone().await;
    let hcl = with_users(ADA_AND_EVE);
    cluster.reject_bindings(true);
    let warnings = cluster.restore_bindings(&hcl, &in_snapshot, false).await;
    for line in [
        r#"the revoked kubeconfigs of ada have the ClusterRole "cluster-admin""#,
        r#"the revoked kubeconfigs of bob have the ClusterRole "edit""#,
        "eve has no access",
    ] {
        assert!(warnings.contains(line), "{warnings}");
    }
    cluster.reject_bindings(false);
    cluster.apply(&hcl).await.unwrap();
    cluster.assert_users(&["ada", "eve"]);
    assert_ne!(cluster.bindings()["ada"], in_snapshot["ada"]);
}

#[tokio::test(start_paused = true)]
async fn restore_without_an_api_server_warns_and_succeeds() {
    let cluster = Cluster::shared().await;
    THREE.iter().for_each(|name| cluster.reinstall(name));
    let warnings = cluster.restore_bindings(&with_users(ADA), &Bindings::new(), true).await;
    assert!(warnings.contains("Of the current users (ada)"), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn only_a_cluster_that_stays_and_is_managed_loses_bindings() {
    let cluster = Cluster::with_bob().await;
    let hcl = with_users(ADA_AND_BOB);
    let deletes = |planned: &Planned| planned.steps.iter().any(|it| it.contains("quorate:user:"));
    assert!(!deletes(&cluster.bench.run(&hcl, Goal::Destroy, false).await.0));
    let removed: String = ["etcd", "kubernetes", "preparation"]
        .map(|name| {
            format!("removed {{\nfrom = module.{name}\nlifecycle {{ destroy = false }}\n}}\n")
        })
        .concat();
    assert_eq!(cluster.bench.plan(&removed).await.steps, NONE);

    cluster.apply_with(&hcl, PlanOptions { goal: Goal::Destroy, ..only(&address("bob")) }).await;
    cluster.assert_users(&["ada"]);
}

#[tokio::test(start_paused = true)]
async fn changes_of_users_plan_the_same_offline() {
    let cluster = Cluster::with_bob().await;
    for users in [ADA_AND_BOB, ADA_AND_EVE, r#"bob = "view""#] {
        let (real, offline) = Box::pin(cluster.bench.both_reviews(&with_users(users))).await;
        assert_eq!(real.is_empty(), users == ADA_AND_BOB, "{real:#?}");
        assert_eq!(real, offline);
    }
}

#[tokio::test(start_paused = true)]
async fn mistakes_in_users_are_named() {
    let cluster = Cluster::shared().await;
    let plan = async |users: &str| {
        let hcl = with_users(users);
        let (planned, _) = cluster.bench.attempt(&hcl, PlanOptions::default(), false).await?;
        Ok::<String, String>(text(&planned.diagnostics))
    };
    for users in [r#""system:node:cp0" = "view""#, r#""" = "view""#, r#""a/b" = "view""#] {
        assert_fails(plan(users).await, &["A user's name has"]);
    }
    for users in [r#"ada = """#, "ada = null", r#"ada = "../view""#] {
        assert_fails(plan(users).await, &["the name of one ClusterRole"]);
    }
    assert!(plan(r#"ada = "veiw""#).await.unwrap().contains("has no ClusterRole veiw"));
    assert!(!plan(r#"ada = "flannel""#).await.unwrap().contains("has no ClusterRole"));
}
