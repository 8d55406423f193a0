//! Tests clusters with a separate peer network, DNS names, other ports or a permanent learner.

use std::sync::{Arc, OnceLock};

use quorate_engine::scope::PlanOptions;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, Query, Reply, WorldError};
use quorate_operations::adopt::{RunningCluster, discover};
use quorate_simulator::{Simulation, fake_hosts};
use quorate_transport::fake::{Fakes, HostFault};

use crate::Bench;
use crate::adopted::{ca, fake_host, imports, resolve_host};
use crate::cluster::{healthy_host, simulated};
use crate::members::{self, ALL, NAMES, assert_converges, with_systemd};
use crate::status::status;

/// The attributes of a member besides `address`. `#` stands for its index.
const PEER_NETWORK: &str = r#"peer_address = "10.1.0.1#""#;
const NAME: &str = r#"dns_name = "infra#.example.com""#;
pub(crate) const BOTH: &str = r#"dns_name = "infra#.example.com", peer_address = "10.1.0.1#", peer_dns_name = "peer#.example.com""#;
pub(crate) const LEARNER: &str = "learner = true";
pub(crate) const WITH_LEARNER: [&str; 4] = ["", "", "", LEARNER];

/// Returns a configuration with these members. An empty entry has the short form, and `-` is no
/// member.
pub(crate) fn hcl(entries: &[&str], more: &str) -> String {
    let members = ALL.iter().zip(entries).enumerate().filter(|(_, (_, entry))| **entry != "-");
    let members = members.map(|(index, ((name, at), entry))| match entry.is_empty() {
        true => format!("{name} = {at:?}"),
        false => {
            format!("{name} = {{ address = {at:?}, {entry} }}").replace('#', &index.to_string())
        }
    });
    let members = format!("members = {{ {} }}", members.collect::<Vec<_>>().join(", "));
    members::hcl(&[], more).replace("members = {  }", &members)
}

async fn created(hcl: &str) -> (Bench, Fakes, Arc<Simulation>) {
    let (fakes, simulation) = simulated();
    NAMES.iter().for_each(|name| drop(healthy_host(&fakes, name)));
    let bench = Bench::with(fake_hosts(fakes.clone()));
    assert_converges(&bench, &simulation, hcl, &NAMES[..3]).await;
    (bench, fakes, simulation)
}

async fn refusal(bench: &Bench, hcl: &str) -> String {
    let planned = bench.attempt(hcl, PlanOptions::default(), false).await;
    planned.map(|(planned, _)| planned.steps).unwrap_err()
}

fn endpoints(bench: &Bench) -> Vec<String> {
    let cluster = "module.etcd.etcd_cluster.this".parse().unwrap();
    let urls = bench.lock().state().objects[&cluster].record.attributes()["endpoints"].clone();
    serde_json::from_value(urls).unwrap()
}

/// Discovers a cluster from a machine that cannot reach the peer network.
async fn discovered(bench: &Bench) -> RunningCluster {
    let host = |target: &str| resolve_host(target.trim_end_matches(".example.com"));
    discover(&*bench.hosts, &[ALL[0].1.to_owned()], &host).await.unwrap()
}

/// Checks that `adopt` generates these `entries`, and that the import changes nothing.
async fn check_adoption(fakes: Fakes, entries: &[&str], more: &str) {
    let bench = Bench::with(fake_hosts(fakes));
    let cluster = discovered(&bench).await;
    for (index, (member, entry)) in cluster.members.iter().zip(entries).enumerate() {
        let generated = member.entry();
        let attrs = generated.entries().into_iter().flatten().filter(|of| &**of.0 != "address");
        let attrs: Vec<_> =
            attrs.map(|(name, of)| format!("{name} = {}", of.to_console())).collect();
        assert_eq!(attrs.join(", "), entry.replace('#', &index.to_string()));
        assert_eq!(generated.attr("address").unwrap_or(&generated), &Value::from(ALL[index].1));
    }
    let inputs = cluster.inputs();
    let has = |name: &str| inputs.iter().any(|(input, _)| *input == name);
    assert!(!has("override_flags") && !has("member_sans"), "{inputs:?}");
    assert_eq!([has("client_port"), has("peer_port")], [more.contains("port"); 2]);

    let with = |kept: &[&str]| {
        let more = format!("keep_existing_config = {kept:?}\n{}{more}", ca(&cluster));
        with_systemd(&hcl(entries, &more))
    };
    let first = format!("{}\n{}", with(&NAMES[..entries.len()]), imports(&cluster));
    let planned = bench.apply(&first).await;
    assert_eq!((planned.steps, crate::text(&planned.diagnostics)), (vec![], String::new()));
    assert_eq!(endpoints(&bench).len(), 3);
}

#[tokio::test(start_paused = true)]
async fn peer_network_dns_names_and_ports_are_created_and_adopted() {
    let ports = "client_port = 4001\npeer_port = 7001";
    for (entry, more, client, peer) in [
        (PEER_NETWORK, "", "10.0.0.6:2379", "10.1.0.10:2380"),
        (NAME, "", "infra0.example.com:2379", "infra0.example.com:2380"),
        (BOTH, ports, "infra0.example.com:4001", "peer0.example.com:7001"),
    ] {
        let config = with_systemd(&hcl(&[entry; 3], more));
        let (bench, fakes, _) = created(&config).await;
        assert_eq!(endpoints(&bench)[0], format!("https://{client}"));
        let settings =
            fakes.host("infra0").world().text("/etc/default/etcd").unwrap().replace('"', "");
        assert!(settings.contains(&format!("ADVERTISE_PEER_URLS=https://{peer}")), "{settings}");
        assert!(settings.contains("LISTEN_CLIENT_URLS=https://10.0.0.6:"), "{settings}");
        check_adoption(fakes, &[entry; 3], more).await;
    }
}

#[tokio::test(start_paused = true)]
async fn running_cluster_moves_to_a_peer_network_and_dns_names() {
    let (bench, _, simulation) = created(&hcl(&[""; 3], "")).await;
    assert_converges(&bench, &simulation, &hcl(&[BOTH; 3], ""), &NAMES[..3]).await;
    let replaced = hcl(&[BOTH, BOTH, "-", BOTH], "");
    assert_converges(&bench, &simulation, &replaced, &["infra0", "infra1", "infra3"]).await;
    bench.restore(&replaced).await.unwrap();
    simulation.forget_quorum_losses();
    assert_converges(&bench, &simulation, &replaced, &["infra0", "infra1", "infra3"]).await;
}

#[tokio::test(start_paused = true)]
async fn adopt_does_not_suggest_removing_a_running_member() {
    let (bench, ..) = created(&hcl(&[PEER_NETWORK; 3], "")).await;
    let refused = discover(&*bench.hosts, &[NAMES[0].to_owned()], &fake_host).await.unwrap_err();
    assert!(
        refused.help.as_ref().unwrap().plain().contains("is running. Add the SSH address"),
        "{refused:?}"
    );
    assert_eq!(refused.next, None);
}

#[tokio::test(start_paused = true)]
async fn plan_compares_the_source_address_with_the_certificate() {
    let (bench, fakes, _) = created(&hcl(&[""; 3], "")).await;
    let route = |to: &str, from: &str| {
        fakes.host("infra3").world().source_addresses.insert(to.to_owned(), from.to_owned())
    };
    route("10.0.0.7", "10.0.0.99");
    let warnings = bench.plan(&hcl(&[""; 4], "")).await.warnings;
    assert!(warnings.contains("infra3 to 10.0.0.7 leave from 10.0.0.99"), "{warnings}");
    let fixed = hcl(&[""; 4], r#"member_sans = { infra3 = ["10.0.0.99"] }"#);
    assert!(!bench.plan(&fixed).await.warnings.contains("leave from"));

    route("10.0.0.7", "10.0.0.9");
    route("infra3.example.com", "127.0.0.1");
    let warnings = bench.plan(&hcl(&["", "", "", NAME], "")).await.warnings;
    assert!(warnings.contains("infra3.example.com is unknown or a loopback"), "{warnings}");
}

#[tokio::test(start_paused = true)]
async fn learner_is_created_restarted_restored_and_promoted() {
    for runner in [str::to_owned, with_systemd] {
        let (bench, _, simulation) = created(&runner(&hcl(&WITH_LEARNER, ""))).await;
        assert_eq!((simulation.healthy().len(), endpoints(&bench).len()), (4, 3));
        let report = status(&bench, &*bench.hosts).await;
        let [cluster] = &report.clusters[..] else { panic!("{report:?}") };
        assert!(cluster.members[3].is_healthy && !cluster.members[3].votes, "{report:?}");
        assert_eq!((cluster.voters(), report.findings.len()), (3, 0));

        let flag = r#"extra_args = { log-level = "debug" }"#;
        let (changed, started) = (runner(&hcl(&WITH_LEARNER, flag)), simulation.started());
        assert_converges(&bench, &simulation, &changed, &NAMES[..3]).await;
        assert_eq!(simulation.started(), started + 4);

        bench.restore(&changed).await.unwrap();
        assert_eq!((simulation.healthy().len(), simulation.clusters().len()), (4, 1));
        assert_eq!(simulation.voters(), NAMES[..3]);
        assert_eq!(bench.plan(&changed).await.changes, [""; 0]);

        bench.apply(&runner(&hcl(&[""; 4], flag))).await;
        assert_eq!((simulation.voters().len(), endpoints(&bench).len()), (4, 4));
        assert!(refusal(&bench, &changed).await.contains("which etcd cannot demote"));
    }
}

#[tokio::test(start_paused = true)]
async fn learner_is_adopted_as_a_learner() {
    let (_, fakes, simulation) = created(&with_systemd(&hcl(&WITH_LEARNER, ""))).await;
    check_adoption(fakes, &WITH_LEARNER, "").await;
    assert_eq!(simulation.voters(), NAMES[..3]);
}

#[tokio::test(start_paused = true)]
async fn learner_does_not_count_toward_quorum() {
    let (bench, fakes, simulation) = created(&hcl(&WITH_LEARNER, "")).await;
    simulation.kill("infra2");
    fakes.host("infra2").fault(0, HostFault::Unreachable);
    let changed = hcl(&WITH_LEARNER, r#"extra_args = { log-level = "debug" }"#);
    let refused = refusal(&bench, &changed).await;
    assert!(refused.contains("1 of 3 voting members would be up"), "{refused}");
}

/// Repeats the first status of infra3. A real learner never campaigns, so it keeps its last leader.
struct WithStaleLearner<'l>(&'l dyn Look, OnceLock<Reply>);

#[async_trait::async_trait]
impl Look for WithStaleLearner<'_> {
    async fn ask(&self, host: &Host, queries: Vec<Query>) -> Result<Vec<Reply>, WorldError> {
        let replies = self.0.ask(host, queries.clone()).await?;
        let replay = |(query, reply): (&Query, Reply)| match query {
            Query::Api { request }
                if request["call"] == "Status"
                    && request["endpoint"] == "https://10.0.0.9:2379" =>
            {
                self.1.get_or_init(|| reply).clone()
            }
            _ => reply,
        };
        Ok(queries.iter().zip(replies).map(replay).collect())
    }
}

#[tokio::test(start_paused = true)]
async fn learner_is_not_healthy_after_quorum_loss() {
    let (bench, _, simulation) = created(&hcl(&WITH_LEARNER, "")).await;
    let look = WithStaleLearner(&*bench.hosts, OnceLock::new());
    assert!(status(&bench, &look).await.clusters[0].members[3].is_healthy);
    NAMES[..2].iter().for_each(|name| simulation.kill(name));
    let learner = status(&bench, &look).await.clusters.remove(0).members.remove(3);
    assert_eq!((learner.is_healthy, learner.error.as_deref()), (false, Some("has no leader")));

    simulation.kill("infra2");
    let learner = status(&bench, &look).await.clusters.remove(0).members.remove(3);
    assert!(learner.error.unwrap().starts_with("is a learner"));
}

#[tokio::test(start_paused = true)]
async fn learner_alone_prevents_a_second_bootstrap() {
    let config = hcl(&WITH_LEARNER, "");
    let (bench, fakes, simulation) = created(&config).await;
    for name in &NAMES[..3] {
        simulation.kill(name);
        fakes.host(name).world().files.clear();
        fakes.host(name).world().directories.clear();
        simulation.revive(name);
    }
    let refused = refusal(&bench, &config).await;
    assert!(refused.contains("there is cluster data on infra3"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn voter_joins_only_if_there_is_room_for_a_second_learner() {
    let (bench, _, simulation) = created(&hcl(&WITH_LEARNER, "")).await;
    let five = ["", "", "", LEARNER, ""];
    assert!(refusal(&bench, &hcl(&five, "")).await.contains("infra3 is a permanent learner"));
    let two = hcl(&["", "", "", LEARNER, LEARNER], "");
    assert!(refusal(&bench, &two).await.contains("can have one permanent learner"));

    // The learner leaves first and joins last, whatever its name.
    let voters = ["infra0", "infra1", "infra2", "infra4"];
    assert_converges(&bench, &simulation, &hcl(&["", "", "", "-", ""], ""), &voters).await;
    assert_converges(&bench, &simulation, &hcl(&[""; 3], ""), &NAMES[..3]).await;
    assert_converges(&bench, &simulation, &hcl(&five, ""), &voters).await;

    let limit = r#"extra_args = { max-learners = "2" }"#;
    bench.apply(&hcl(&WITH_LEARNER, limit)).await;
    assert_converges(&bench, &simulation, &hcl(&five, limit), &voters).await;
}

#[tokio::test(start_paused = true)]
async fn interrupted_learner_is_never_promoted() {
    let (bench, hosts, simulation) = members::running(3).await;
    let config = hcl(&WITH_LEARNER, "");
    // The connection drops after the learner was added, and before it has started.
    hosts[3].fault(18, HostFault::Drop);
    drop(bench.attempt(&config, PlanOptions::default(), true).await);
    assert!(simulation.describe().contains(" learner=true") && simulation.healthy().len() == 3);
    hosts[3].world().fault = None;
    assert_converges(&bench, &simulation, &config, &NAMES[..3]).await;
    assert_eq!(simulation.healthy().len(), 4);
}

#[tokio::test(start_paused = true)]
async fn invalid_members_are_rejected() {
    let (bench, ..) = members::running(1).await;
    for (entry, expected) in [
        (r#"peer_adress = "10.1.0.6""#, "can have only the attributes"),
        (r#"learner = "no""#, "true or false"),
        (r#"peer_address = "peer0""#, "is not an IP address"),
        (r#"dns_name = "a,b=https://c""#, "DNS name"),
        (r#"peer_address = "127.0.0.1", peer_dns_name = "a""#, "cannot reach infra0 at 127.0.0.1"),
        (
            r#"peer_address = "10.1.0.6", dns_name = "localhost""#,
            "cannot reach infra0 at localhost",
        ),
        (LEARNER, "At least one is required"),
    ] {
        let refused = refusal(&bench, &hcl(&[entry], "")).await;
        assert!(refused.contains(expected), "{entry}: {refused}");
    }
}

/// With a shared client URL, a health check could reach any member.
#[tokio::test(start_paused = true)]
async fn members_cannot_share_an_address_or_a_name() {
    let benches = [members::running(1).await.0, members::running_services(1).await.0];
    for entries in [
        [r#"dns_name = "etcd.example.com", peer_address = "10.1.0.1#""#; 2],
        [r#"peer_dns_name = "peer#.example.com", peer_address = "10.1.0.1""#; 2],
        ["", r#"learner = true, peer_address = "10.0.0.6""#],
    ] {
        for (bench, runner) in benches.iter().zip([str::to_owned, with_systemd]) {
            let refused = refusal(bench, &runner(&hcl(&entries, ""))).await;
            assert!(refused.contains("cannot share an address or a DNS name"), "{refused}");
        }
    }
}
