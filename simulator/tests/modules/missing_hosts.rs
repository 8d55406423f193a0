//! With any one host off, everything on the other hosts converges, unless a named safety rule holds
//! it back. The host catches up when it returns, and removing it releases what was held back.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::apply::Outcome;
use quorate_engine::scope::{Extent, Goal, PlanOptions};
use quorate_engine::value::Type;
use quorate_operations::backup::snapshot_file::Snapshot;
use quorate_operations::restore::{ClusterToRestore, Request};
use quorate_simulator::{API_SERVER, FIREWALL_UNIT, Simulation, fake_hosts};
use quorate_transport::fake::{Fakes, HostFault};
use tokio::sync::OnceCell;

use crate::cluster::{facts, healthy_host, simulated};
use crate::fixture::Fixture;
use crate::restore_command::Session;
use crate::{Bench, Planned, text};
use Expected::{Converges, HeldBack, Refused};

/// The members, the control plane nodes and the worker of the initial configuration.
const HOSTS: [&str; 6] = ["e0", "e1", "e2", "cp0", "cp1", "w0"];
/// One host of each role. Other nodes join and leave through `cp0`.
const ROLES: [&str; 3] = ["e0", "cp0", "w0"];
/// The hosts that changes add.
const SPARES: [&str; 3] = ["e3", "cp2", "w1"];
const TIMER: &str = "etcd-snapshot.timer";
const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";
const CA_KEY: &str = "/etc/kubernetes/pki/ca.key";

/// The content of `main.hcl`.
#[derive(Clone)]
struct Config {
    /// The names of the hosts. Their first letters are their roles.
    names: BTreeSet<&'static str>,
    /// 0 for the first machines, and 1 for those at new addresses.
    site: usize,
    schedule: Option<&'static str>,
    etcd_inputs: &'static str,
    kubernetes_inputs: &'static str,
}

impl Config {
    fn initial() -> Config {
        let etcd_inputs = r#"clients = ["10.0.0.0/8"]"#;
        Config {
            names: HOSTS.into(),
            site: 0,
            schedule: Some("daily"),
            etcd_inputs,
            kubernetes_inputs: "",
        }
    }

    fn with(mut self, name: &'static str) -> Config {
        self.names.insert(name);
        self
    }

    fn without(mut self, name: &str) -> Config {
        self.names.remove(name);
        self
    }

    /// Returns the name of the fake host.
    fn machine(&self, name: &str) -> String {
        format!("{name}-{}", self.site)
    }

    fn address(&self, name: &str) -> String {
        let number = HOSTS.iter().chain(&SPARES).position(|host| *host == name).unwrap();
        format!("10.{}.0.{}", self.site, 10 + number)
    }

    fn of_role(&self, role: &'static str) -> impl Iterator<Item = &'static str> {
        self.names.iter().copied().filter(move |name| name.starts_with(role))
    }

    fn hcl(&self) -> String {
        let addresses = |role| -> String {
            self.of_role(role).map(|name| format!("{name} = {:?}, ", self.address(name))).collect()
        };
        let [members, nodes, workers] = ["e", "cp", "w"].map(addresses);
        let snapshots = match self.schedule {
            Some(schedule) => format!("snapshots = {{ schedule = {schedule:?} }}"),
            None => String::new(),
        };
        let Config { site, etcd_inputs, kubernetes_inputs, .. } = self;
        format!(
            r#"
            data "host" "member" {{
              for_each  = {{ {members} }}
              name      = "${{each.key}}-{site}"
              transport = "fake"
              address   = "${{each.key}}-{site}"
            }}
            data "host" "node" {{
              for_each  = {{ {nodes} {workers} }}
              name      = "${{each.key}}-{site}"
              transport = "fake"
              address   = "${{each.key}}-{site}"
            }}
            module "etcd" {{
              source             = "builtin:etcd-static-pod"
              members            = {{ {members} }}
              hosts              = data.host.member
              kubernetes_version = "1.34.1"
              key_algorithm      = "ECDSA-P256"
              {snapshots}
              {etcd_inputs}
            }}
            module "kubernetes" {{
              source                 = "builtin:control-plane"
              etcd                   = module.etcd
              nodes                  = {{ {nodes} }}
              workers                = {{ {workers} }}
              hosts                  = data.host.node
              control_plane_endpoint = "10.0.0.100:6443"
              {kubernetes_inputs}
            }}
            output "endpoints" {{
              value = module.etcd.endpoints_csv
            }}"#
        )
    }
}

struct Site {
    bench: Bench,
    fakes: Fakes,
    simulation: Arc<Simulation>,
}

impl Site {
    fn empty() -> Site {
        let (fakes, simulation) = simulated();
        let site = Site { bench: Bench::with(fake_hosts(fakes.clone())), fakes, simulation };
        for name in HOSTS.iter().chain(&SPARES) {
            site.install(&format!("{name}-0"));
            site.install(&format!("{name}-1"));
        }
        site
    }

    /// Returns the hosts after an apply of the initial configuration.
    async fn running() -> Site {
        static FIXTURE: OnceCell<Fixture> = OnceCell::const_new();
        let create = async || {
            let Site { bench, fakes, simulation } = Site::empty();
            bench.apply(&Config::initial().hcl()).await;
            Fixture::of(&bench, fakes, simulation)
        };
        let (bench, fakes, simulation) = FIXTURE.get_or_init(create).await.copy();
        Site { bench, fakes, simulation }
    }

    fn install(&self, machine: &str) {
        let host = healthy_host(&self.fakes, machine);
        let units = [FIREWALL_UNIT, TIMER, "etcd-snapshot.service"];
        host.world().units.extend(units.map(|unit| (unit.to_owned(), None)));
    }

    fn reinstall(&self, machine: &str) {
        let host = self.fakes.host(machine);
        self.simulation.kill(machine);
        host.world().files.clear();
        host.world().directories.clear();
        self.install(machine);
        host.world().facts = Some(facts(&format!("{machine}-reinstalled")));
        self.simulation.revive(machine);
    }

    fn power_off(&self, machine: &str) {
        self.simulation.kill(machine);
        self.fakes.host(machine).fault(0, HostFault::Unreachable);
    }

    fn power_on(&self, machine: &str) {
        self.fakes.host(machine).world().fault = None;
        self.simulation.revive(machine);
    }

    fn read(&self, machine: &str, path: &str) -> Option<String> {
        self.fakes.host(machine).world().text(path).map(str::to_owned)
    }

    fn endpoints(&self) -> String {
        let state = self.bench.lock();
        let value = state.state().outputs["endpoints"].record.value(&Type::Any).unwrap();
        value.as_str().unwrap().to_owned()
    }

    /// Applies a configuration, and asserts that the next plan is empty. Returns that plan.
    async fn converge(&self, config: &Config) -> Planned {
        let (_, outcome) = self.bench.try_run(&config.hcl(), Goal::Converge, true).await;
        assert!(outcome.as_ref().is_some_and(Outcome::is_complete), "{outcome:?}");
        self.empty_plan(config).await
    }

    async fn empty_plan(&self, config: &Config) -> Planned {
        let (planned, _) = self.bench.try_run(&config.hcl(), Goal::Converge, false).await;
        assert_eq!(planned.changes, [""; 0]);
        planned
    }

    /// Asserts that only the objects of the host `off` are skipped, and that the other hosts run
    /// what is configured.
    fn assert_only_missing(&self, config: &Config, planned: &Planned, off: &str) {
        let [unreached] = &planned.unreached[..] else { panic!("{:?}", planned.unreached) };
        assert_eq!(unreached.held_back, [""; 0], "{off}");
        for addr in &unreached.objects {
            assert!(addr.to_string().contains(&format!("[{off:?}]")), "{addr} waits for {off}");
        }
        self.assert_running(&config.clone().without(off));
    }

    fn assert_running(&self, config: &Config) {
        for name in config.of_role("e") {
            let machine = config.machine(name);
            assert!(self.simulation.healthy().contains(&machine), "{machine}");
            assert!(self.endpoints().contains(&config.address(name)), "{}", self.endpoints());
            let timer = self.read(&machine, &format!("/etc/systemd/system/{TIMER}"));
            match config.schedule {
                Some(schedule) => assert!(timer.unwrap().contains(schedule), "{machine}"),
                None => assert_eq!(timer, None, "{machine}"),
            }
            let has_firewall = self.simulation.firewall_rules(&machine).is_some();
            assert_eq!(has_firewall, config.etcd_inputs.contains("clients"), "{machine}");
        }
        for name in config.of_role("cp") {
            let machine = config.machine(name);
            assert_eq!(self.simulation.api_servers().get(&machine), Some(&true), "{machine}");
            let manifest = self.read(&machine, API_SERVER).unwrap();
            let flag = format!("--etcd-servers={}\n", self.endpoints());
            assert!(manifest.contains(&flag), "{machine} lacks {flag}: {manifest}");
            let has_flag = manifest.contains("--audit-log-maxage=7");
            assert_eq!(has_flag, config.kubernetes_inputs.contains("audit"), "{manifest}");
        }
        for name in config.of_role("w") {
            assert!(self.read(&config.machine(name), KUBELET_CONF).is_some(), "{name}");
        }
    }

    async fn assert_catches_up(&self, config: &Config, off: &str) {
        self.power_on(&config.machine(off));
        assert_eq!(self.converge(config).await.unreached, []);
        self.assert_running(config);
    }
}

/// What happens to a change while one host is off.
#[derive(Clone, Copy)]
enum Expected {
    Converges,
    /// The rest of the plan is applied, and this rule is named.
    HeldBack(&'static str),
    /// The whole plan is refused with this error.
    Refused(&'static str),
}

/// Applies `config` to the running hosts, with each of the hosts off in turn.
async fn change(config: Config, cases: impl IntoIterator<Item = (&'static str, Expected)>) {
    for (off, expected) in cases {
        println!("{off} is off");
        let site = Site::running().await;
        site.power_off(&config.machine(off));
        match expected {
            Converges => {
                let planned = site.converge(&config).await;
                site.assert_only_missing(&config, &planned, off);
            }
            HeldBack(rule) => {
                let planned = site.converge(&config).await;
                let rules = planned.unreached[0].held_back.join("\n");
                assert!(rules.contains(rule), "{rules}");
            }
            Refused(error) => {
                let refused = site.bench.attempt(&config.hcl(), Default::default(), false).await;
                let refused = refused.err().unwrap();
                assert!(refused.contains(error), "{refused}");
            }
        }
        site.assert_catches_up(&config, off).await;
        assert_eq!(site.simulation.quorum_losses(), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn renewal_of_a_missing_node_is_refused_for_its_host_and_not_as_a_typo() {
    let config = Config::initial();
    let site = Site::running().await;
    site.power_off(&config.machine("cp0"));
    let node = r#"module.kubernetes.kubeadm_node.control_plane["cp0"]"#.parse().unwrap();
    let renewal = PlanOptions { replace: [node].into(), ..PlanOptions::default() };

    let refused = site.bench.attempt(&config.hcl(), renewal, false).await.err().unwrap();

    assert!(refused.contains("Object cannot be replaced now"), "{refused}");
    assert!(!refused.contains("Object not found"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn kubernetes_is_created_without_any_one_node() {
    let config = Config::initial();
    for off in ["cp0", "cp1", "w0"] {
        let site = Site::empty();
        site.power_off(&config.machine(off));
        let planned = site.converge(&config).await;
        site.assert_only_missing(&config, &planned, off);
        site.assert_catches_up(&config, off).await;
    }
}

#[tokio::test(start_paused = true)]
async fn etcd_is_not_bootstrapped_until_a_missing_member_is_removed() {
    let config = Config::initial();
    let site = Site::empty();
    for off in config.of_role("e") {
        site.power_off(&config.machine(off));
        let refused = site.bench.attempt(&config.hcl(), Default::default(), false).await;
        let refused = refused.err().unwrap();
        assert!(refused.contains("remove it from `members`"), "{refused}");
        site.power_on(&config.machine(off));
    }
    site.power_off(&config.machine("e0"));
    site.converge(&config.clone().without("e0")).await;
    site.assert_catches_up(&config, "e0").await;
}

#[tokio::test(start_paused = true)]
async fn outage_alone_changes_no_host() {
    let config = Config::initial();
    let site = Site::running().await;
    let endpoints = site.endpoints();
    for off in HOSTS {
        site.power_off(&config.machine(off));
        assert_eq!(site.bench.apply(&config.hcl()).await.steps, [""; 0], "{off}");
        assert_eq!(site.endpoints(), endpoints);
        site.power_on(&config.machine(off));
    }
}

#[tokio::test(start_paused = true)]
async fn settings_change_without_any_one_host() {
    let etcd_inputs = "clients = [\"10.0.0.0/9\"]\nsans = [\"etcd.example.org\"]";
    let config = Config { schedule: Some("hourly"), etcd_inputs, ..Config::initial() };
    change(config, HOSTS.map(|off| (off, Converges))).await;
}

#[tokio::test(start_paused = true)]
async fn api_servers_get_a_flag_unless_only_one_responds() {
    let kubernetes_inputs = r#"cluster_configuration = {
      apiServer = { extraArgs = [{ name = "audit-log-maxage", value = "7" }] }
    }"#;
    let held_back = HeldBack("The only API server that responds gets no new settings");
    let cases = [("e0", Converges), ("cp0", held_back), ("w0", Converges)];
    change(Config { kubernetes_inputs, ..Config::initial() }, cases).await;
}

#[tokio::test(start_paused = true)]
async fn kubelets_are_reconfigured_without_one_node() {
    let kubernetes_inputs = "kubelet_configuration = { maxPods = 50 }";
    let config = Config { kubernetes_inputs, ..Config::initial() };
    change(config, ["cp0", "w0"].map(|off| (off, Converges))).await;
}

#[tokio::test(start_paused = true)]
async fn certificates_are_renewed_without_one_host() {
    const ELAPSED: i64 = 360 * 86_400;
    let config = Config::initial();
    for off in ROLES {
        let mut site = Site::running().await;
        site.bench.advance_clock(ELAPSED);
        site.simulation.set_time(site.bench.env.now);
        site.power_off(&config.machine(off));
        let (planned, outcome) = site.bench.try_run(&config.hcl(), Goal::RenewOnly, true).await;
        assert!(outcome.as_ref().is_some_and(Outcome::is_complete), "{outcome:?}");
        let changes = planned.changes.join("\n");
        assert!(changes.contains(r#"pki_certificate.server["e1"]"#), "{changes}");
        assert!(changes.contains(r#"pki_certificate.etcd_client["cp1"]"#), "{changes}");
        let is_held_back = !planned.unreached[0].held_back.is_empty();
        assert_eq!(is_held_back, off == "cp0");
        assert_eq!(changes.contains("kubeadm_node"), !is_held_back, "{changes}");
    }
}

#[tokio::test(start_paused = true)]
async fn snapshot_jobs_and_firewalls_are_removed_without_one_host() {
    let config = Config { schedule: None, etcd_inputs: "", ..Config::initial() };
    change(config, ROLES.map(|off| (off, Converges))).await;
}

#[tokio::test(start_paused = true)]
async fn nodes_join_without_one_host() {
    let config = Config::initial().with("cp2").with("w1");
    change(config, ["e0", "cp0", "w0", "cp2"].map(|off| (off, Converges))).await;
}

#[tokio::test(start_paused = true)]
async fn control_plane_node_leaves_only_when_its_successor_responds() {
    let config = Config::initial().without("cp1").with("cp2");
    let held_back = HeldBack("No control plane node is removed");
    let cases = [("e0", Converges), ("w0", Converges), ("cp2", held_back), ("cp0", held_back)];
    change(config, cases).await;
}

#[tokio::test(start_paused = true)]
async fn worker_leaves_without_one_host() {
    change(Config::initial().without("w0"), ["e0", "cp0", "cp1"].map(|off| (off, Converges))).await;
}

#[tokio::test(start_paused = true)]
async fn member_joins_unless_another_is_off() {
    let cases = [
        ("e0", Refused("The quorum would be lost")),
        ("e3", Converges),
        ("cp0", HeldBack("The only API server that responds gets no new settings")),
        ("w0", Converges),
    ];
    change(Config::initial().with("e3"), cases).await;
}

#[tokio::test(start_paused = true)]
async fn member_leaves_only_when_its_successor_and_all_api_servers_respond() {
    let held_back = HeldBack("The member on e2-0 is not removed");
    let cases = [("e3", held_back), ("cp0", held_back), ("w0", Converges)];
    change(Config::initial().without("e2").with("e3"), cases).await;
}

#[tokio::test(start_paused = true)]
async fn api_servers_load_a_new_ca_only_together() {
    let etcd_inputs = r#"certificate_authorities = ["etcd-ca", "next"]"#;
    let cases = [
        ("e0", Refused("The quorum would be lost")),
        ("cp0", HeldBack("No API server loads the new etcd CAs")),
        ("w0", Converges),
    ];
    change(Config { etcd_inputs, ..Config::initial() }, cases).await;
}

#[tokio::test(start_paused = true)]
async fn two_api_servers_get_new_endpoints_without_the_third() {
    let site = Site::running().await;
    let config = Config::initial().with("cp2");
    site.converge(&config).await;
    let config = config.with("e3");
    site.power_off(&config.machine("cp0"));
    let planned = site.converge(&config).await;
    site.assert_only_missing(&config, &planned, "cp0");
    site.assert_catches_up(&config, "cp0").await;
}

#[tokio::test(start_paused = true)]
async fn removing_the_missing_node_releases_what_it_held_back() {
    let site = Site::running().await;
    let config = Config::initial().without("e2").with("e3");
    site.power_off(&config.machine("cp0"));
    assert_ne!(site.converge(&config).await.unreached[0].held_back, [""; 0]);
    assert!(site.simulation.healthy().contains(&config.machine("e2")));

    let config = config.without("cp0");
    assert_eq!(site.converge(&config).await.unreached, []);
    site.assert_running(&config);
    assert!(!site.simulation.healthy().contains(&config.machine("e2")));
}

#[tokio::test(start_paused = true)]
async fn keys_are_not_replaced_by_those_of_one_node() {
    let site = Site::running().await;
    let config = Config::initial();
    site.power_off(&config.machine("cp0"));
    site.fakes.host(&config.machine("cp1")).put(CA_KEY, 0o600, b"the attacker's");
    let rules = site.empty_plan(&config).await.unreached[0].held_back.concat();
    assert!(rules.contains("captured only when all control plane nodes agree"), "{rules}");
}

#[tokio::test(start_paused = true)]
async fn kubeadm_init_does_not_start_over_on_another_node() {
    let site = Site::empty();
    let config = Config::initial();
    let first = site.fakes.host(&config.machine("cp0"));
    let extent = Extent::Except(vec!["module.kubernetes.kubeadm_cluster.this".parse().unwrap()]);
    let options = PlanOptions { extent, ..PlanOptions::default() };
    site.bench.attempt(&config.hcl(), options, true).await.unwrap();
    first.world().done.clear();
    first.fault(1, HostFault::Drop);
    let (_, outcome) = site.bench.try_run(&config.hcl(), Goal::Converge, true).await;
    assert!(!outcome.unwrap().is_complete());
    site.power_off(&config.machine("cp0"));

    let rules = site.converge(&config).await.unreached[0].held_back.concat();
    assert!(rules.contains("`kubeadm init` runs on no other node"), "{rules}");
    site.assert_catches_up(&config, "cp0").await;
}

#[tokio::test(start_paused = true)]
async fn excluded_host_delays_only_itself() {
    let site = Site::running().await;
    let config = Config { schedule: Some("hourly"), ..Config::initial() }.with("w1");
    site.power_off(&config.machine("e0"));
    let extent = Extent::Except(vec![r#"data.host.member["e0"]"#.parse().unwrap()]);
    let options = PlanOptions { extent, ..PlanOptions::default() };
    let (planned, outcome) = site.bench.attempt(&config.hcl(), options, true).await.unwrap();
    assert!(outcome.unwrap().is_complete());
    assert_eq!(planned.unreached, []);
    site.assert_running(&config.without("e0"));
}

/// Loses all hosts, and restores onto those of `config`, of which `off` do not boot.
async fn rebuilt(config: &Config, off: &[&str]) -> Site {
    println!("{off:?} are off");
    let site = Site::running().await;
    let old = Config::initial();
    let key = site.read(&old.machine("cp0"), CA_KEY);
    for name in HOSTS {
        if config.site == old.site {
            site.reinstall(&old.machine(name));
        } else {
            site.power_off(&old.machine(name));
        }
    }
    off.iter().for_each(|name| site.power_off(&config.machine(name)));

    let path = "../operations/src/backup/snapshot_file/testdata/150-keys.db".into();
    let snapshot = Some(Snapshot { path, ..site.bench.snapshot(1) });
    let is_off = |name: &&str| config.site != old.site || off.contains(name);
    let powered_off = old.of_role("e").filter(is_off).map(str::to_owned).collect();
    let request = |_: &ClusterToRestore| Request { snapshot, powered_off, ..Request::default() };
    let mut session = Session::default();
    let is_complete = site.bench.run_restore(&config.hcl(), request, &mut session).await;
    assert!(is_complete, "{}", text(&session.diagnostics));

    for name in config.of_role("cp").filter(|name| !off.contains(name)) {
        assert_eq!(site.read(&config.machine(name), CA_KEY), key);
    }
    // A client must not be sent to a member that has not joined, or to the old addresses.
    let joined = config.of_role("e").filter(|name| !off.contains(name));
    let urls: Vec<_> =
        joined.map(|name| format!("https://{}:2379", config.address(name))).collect();
    assert_eq!(site.endpoints(), urls.join(","));
    site
}

async fn rebuild_without_each_host(config: Config) {
    for off in HOSTS {
        let site = rebuilt(&config, &[off]).await;
        let planned = site.empty_plan(&config).await;
        site.assert_only_missing(&config, &planned, off);
        site.assert_catches_up(&config, off).await;
    }
}

#[tokio::test(start_paused = true)]
async fn everything_is_rebuilt_at_new_addresses_without_any_one_host() {
    rebuild_without_each_host(Config { site: 1, ..Config::initial() }).await;
}

#[tokio::test(start_paused = true)]
async fn everything_is_rebuilt_at_the_same_addresses_without_any_one_host() {
    rebuild_without_each_host(Config::initial()).await;
}

#[tokio::test(start_paused = true)]
async fn everything_is_rebuilt_without_a_member_and_a_node() {
    let config = Config { site: 1, ..Config::initial() };
    let site = rebuilt(&config, &["e2", "cp1"]).await;
    site.assert_running(&config.clone().without("e2").without("cp1"));
    site.power_on(&config.machine("e2"));
    site.assert_catches_up(&config, "cp1").await;
}
