//! In the cluster that `init` writes, a removed machine loses both of its certificates for etcd:
//! that of its member, and that of its API server.

use std::collections::BTreeSet;
use std::time::Duration;

use super::kills::Kill;
use super::shared::config;
use super::{Cluster, NONE};
use crate::sweep;

const THREE: [&str; 3] = ["cp0", "cp1", "cp2"];
const REPLACED: [&str; 3] = ["cp1", "cp2", "cp3"];

impl Cluster {
    fn etcd_serials(&self, name: &str) -> BTreeSet<String> {
        let member = self.bench.serials_of(&format!("pki_certificate.member[{name:?}]"));
        let client = self.bench.serials_of(&format!("pki_certificate.etcd_client[{name:?}]"));
        assert!(!member.is_empty() && !client.is_empty());
        &member | &client
    }

    async fn assert_rejects(&self, hcl: &str, serials: &BTreeSet<String>) {
        assert_eq!(self.bench.plan(hcl).await.changes, NONE);
        assert_eq!(self.simulation.revoked_everywhere().as_ref(), Some(serials));
        assert_eq!(self.simulation.locked_out_by_revocation(), BTreeSet::new());
    }
}

#[tokio::test(start_paused = true)]
async fn running_lost_or_reinstalled_machine_is_rejected() {
    let prepare: [(fn(&Cluster), _); 3] = [
        (|_| (), REPLACED),
        (|cluster| cluster.power_off("cp0"), REPLACED),
        (|cluster| cluster.reinstall("cp0"), THREE),
    ];
    for (prepare, machines) in prepare {
        let cluster = Cluster::shared().await;
        let serials = cluster.etcd_serials("cp0");
        prepare(&cluster);
        cluster.apply(&config(&machines)).await.unwrap();
        cluster.assert_rejects(&config(&machines), &serials).await;
    }
}

#[tokio::test(start_paused = true)]
async fn machine_that_gives_up_one_role_loses_only_that_certificate() {
    let others = r#"{ for name, value in MAP : name => value if name != "cp0" }"#;
    let [hosts, machines] =
        ["data.host.fake", "local.machines"].map(|map| others.replace("MAP", map));
    for (input, block) in [("members       = ", "member"), ("nodes              = ", "etcd_client")]
    {
        let cluster = Cluster::shared().await;
        let serials = cluster.bench.serials_of(&format!(r#"pki_certificate.{block}["cp0"]"#));
        let hcl = config(&THREE).replace(
            &format!("data.host.fake\n  {input}local.machines"),
            &format!("{hosts}\n  {input}{machines}"),
        );
        cluster.apply(&hcl).await.unwrap();
        cluster.assert_rejects(&hcl, &serials).await;
    }
}

#[tokio::test(start_paused = true)]
async fn killed_replacement_locks_nobody_out_and_revokes_when_it_is_resumed() {
    let replaced = config(&REPLACED);
    for round_trip in sweep::steps(12) {
        let mut cluster = Cluster::shared().await;
        cluster.bench.latency.pause = Duration::from_secs(2);
        let serials = cluster.etcd_serials("cp0");
        let kill = Kill { round_trip, delay: Duration::ZERO };
        if cluster.kill(kill, cluster.apply(&replaced)).await.is_none() {
            assert!(round_trip > 12, "the apply has ended early");
            break;
        }
        cluster.settle();
        assert_eq!(cluster.simulation.locked_out_by_revocation(), BTreeSet::new(), "{kill:?}");
        cluster.apply(&replaced).await.unwrap();
        cluster.assert_rejects(&replaced, &serials).await;
    }
}

#[tokio::test(start_paused = true)]
async fn rebuilt_cluster_rejects_the_certificates_of_all_earlier_machines() {
    let cluster = Cluster::shared().await;
    let replaced = config(&REPLACED);
    cluster.apply(&replaced).await.unwrap();
    let machines = ["cp0", "cp1", "cp2", "cp3"];
    let serials: BTreeSet<String> =
        machines.iter().flat_map(|name| cluster.etcd_serials(name)).collect();
    for name in ["cp1", "cp2"] {
        cluster.reinstall(name);
    }
    cluster.power_off("cp3");
    let rebuilt = config(&["cp1", "cp2", "cp4"]);
    cluster.rebuild_shared(&rebuilt, &["cp3"]).await.unwrap();
    assert_eq!(cluster.simulation.revoked_everywhere().as_ref(), Some(&serials));
    cluster.apply(&rebuilt).await.unwrap();
    cluster.assert_rejects(&rebuilt, &serials).await;
}

#[tokio::test(start_paused = true)]
async fn import_of_a_lost_state_keeps_what_most_members_reject() {
    const LIST: &str = "/etc/etcd/revoked.crl";
    let mut cluster = Cluster::shared().await;
    let serials = cluster.etcd_serials("cp0");
    let empty = cluster.host("cp1").world().files[LIST].clone();
    let replaced = config(&REPLACED);
    cluster.apply(&replaced).await.unwrap();
    cluster.simulation.rewrite_secrets("cp1");
    let hosts = REPLACED.map(|name| cluster.host(name));
    cluster.bench.recover(&replaced, &hosts).await;
    cluster.assert_rejects(&replaced, &serials).await;

    // As if cp1 had been off during the removal.
    cluster.host("cp1").world().put(LIST, empty);
    cluster.bench.lose_state();
    cluster.bench.import(&replaced).await.unwrap();
    cluster.apply(&replaced).await.unwrap();
    cluster.assert_rejects(&replaced, &serials).await;
}
