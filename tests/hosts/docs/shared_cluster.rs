//! The README's cluster with the judge's workload, which the rows of a test share.
//!
//! h1 to h3 start as fresh machines, and become both members and nodes. h4 is the optional worker,
//! and h5 a spare machine that is off.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::kubernetes::install_kubectl;
use super::reader::{Reader, assert_contains, script};
use super::terminal::Terminal;
use crate::workspace::Workspace;
use crate::{judge, lab};

/// The documented addresses of h1 to h5.
const ADDRESSES: [&str; 5] = ["10.0.0.6", "10.0.0.7", "10.0.0.8", "10.0.0.20", "10.0.0.9"];

/// A name, and a function that gets a healthy cluster and must leave it healthy.
pub type Row = (&'static str, fn(&mut SharedCluster));

/// How a cluster differs from the README's.
pub struct Layout {
    /// The Kubernetes version. The mirror and the registry also have the lab's own.
    pub version: String,
    /// Whether h4 is `worker0`.
    pub has_worker: bool,
}

impl Layout {
    /// Returns three machines with the lab's Kubernetes version.
    pub fn readme() -> Layout {
        Layout { version: lab::env("LAB_KUBERNETES"), has_worker: false }
    }
}

/// The cluster. It belongs to the lab, with its state and its load balancer, and outlives the test.
pub struct SharedCluster {
    /// A user in the configuration's directory, who has kubectl.
    pub reader: Reader,
    /// The same directory, for commands that a test interrupts.
    pub workspace: Workspace,
}

impl SharedCluster {
    /// Creates the cluster, resumes its creation, or attaches to the one that the lab already has.
    pub fn start(layout: &Layout) -> SharedCluster {
        SharedCluster::start_edited(layout, |_| ())
    }

    /// Like [`SharedCluster::start`], with an `edit` of the files that `init` has written.
    pub fn start_edited(layout: &Layout, edit: fn(&Reader)) -> SharedCluster {
        let count = if layout.has_worker { "4" } else { "3" };
        let existing = fs::read_to_string(directory().join("layout")).unwrap_or_default();
        if existing.trim() != format!("{count} {}", layout.version) {
            script("machines", &["up", count, &layout.version]);
        }
        let cluster = SharedCluster::attach();
        once("initialized", || cluster.init(layout));
        once("edited", || edit(&cluster.reader));
        once("applied", || cluster.first_apply());
        once("deployed", || cluster.deploy());
        cluster
    }

    /// Like [`SharedCluster::start`], for `count` stacked nodes that plain kubeadm has set up. The
    /// directory is empty at first.
    pub fn inherit(count: usize) -> SharedCluster {
        let version = lab::kubernetes_before_upgrade();
        let existing = fs::read_to_string(directory().join("layout")).unwrap_or_default();
        let layout = format!("{count} {version} stacked");
        if existing != layout {
            script("machines", &["up", "0", &version]);
            script("guide-stacked", &[&count.to_string(), &version]);
            fs::write(directory().join("layout"), layout).unwrap();
        }
        once("deployed", || drop(script("machines", &["deploy", "h1"])));
        SharedCluster::attach()
    }

    /// Returns the operator of the machines that the lab has, whatever is on them.
    pub fn attach() -> SharedCluster {
        let reader = Reader::attach(Terminal::at(directory().join("home")), &ADDRESSES);
        install_kubectl(&reader);
        reader.run("cd ../work; export QUORATE_TIMEOUT_SCALE=3");
        let mut workspace = Workspace::at(directory());
        workspace.set_env("QUORATE_TIMEOUT_SCALE", "3");
        SharedCluster { reader, workspace }
    }

    /// Runs the selected rows, by default all, and checks the cluster after each.
    pub fn run_rows(layout: &Layout, rows: &[Row]) {
        SharedCluster::run_rows_on(|| SharedCluster::start(layout), rows);
    }

    /// Like [`SharedCluster::run_rows`], on the cluster that `start` returns.
    pub fn run_rows_on(start: impl Fn() -> SharedCluster, rows: &[Row]) {
        for (name, row) in rows.iter().filter(|(name, _)| lab::is_wanted(name, true)) {
            let mut cluster = start();
            let started = Instant::now();
            row(&mut cluster);
            cluster.assert_healthy();
            println!("{:6.2} s  row passed: {name}", started.elapsed().as_secs_f64());
        }
    }

    /// Replaces these hosts with fresh machines, which are on.
    pub fn reinstall(&self, hosts: &[&str]) {
        script("machines", &[&["reinstall"], hosts].concat());
    }

    /// Restarts the load balancer with these backends.
    pub fn balance(&self, hosts: &[&str]) {
        script("machines", &[&["balance"], hosts].concat());
    }

    /// Returns the load balancer's backends, which are the members and the control plane nodes.
    pub fn hosts(&self) -> Vec<String> {
        let backends = fs::read_to_string(directory().join("backends")).unwrap();
        backends.split_whitespace().map(str::to_owned).collect()
    }

    /// Makes the registry lack one image, such as `kube-scheduler:v1.34.3`.
    pub fn withhold_image(&self, image: &str) {
        fs::write(Path::new(&lab::env("LAB_DIR")).join("registry/withheld"), image).unwrap();
    }

    /// Undoes [`SharedCluster::withhold_image`].
    pub fn serve_all_images(&self) {
        self.withhold_image("");
    }

    /// See [`judge::assert_healthy`].
    pub fn assert_healthy(&self) {
        judge::assert_healthy();
    }

    fn init(&self, layout: &Layout) {
        let [command, ..] = readme_commands();
        let worker = if layout.has_worker { "-worker worker0=root@10.0.0.20" } else { "" };
        self.reader.run(&self.reader.substitute(&format!(
            "{} {worker} {}",
            command.trim(),
            release_options(&layout.version)
        )));
        if lab::has_new_kubernetes() {
            self.reader.configure(
                "kubernetes",
                r#"ignore_preflight_errors = ["SystemVerification"]
                   kubelet_configuration = merge(local.kubelet, { failCgroupV1 = false })"#,
            );
        }
        if std::env::var_os("LAB_BUSY").is_some() {
            self.tolerate_busy_machine();
        }
    }

    /// With the default deadlines, the leaders of etcd and Kubernetes change on an overloaded
    /// machine.
    fn tolerate_busy_machine(&self) {
        const LEASES: &str = "leader-elect-lease-duration = \"60s\", \
            leader-elect-renew-deadline = \"50s\", leader-elect-retry-period = \"5s\"";
        let heartbeats = "extra_args = { heartbeat-interval = 250, election-timeout = 2500 }";
        self.reader.configure("etcd", heartbeats);
        let path = self.workspace.work().join("hardening.hcl");
        let text = fs::read_to_string(&path).unwrap();
        let text = text.replace("{ profiling", &format!("{{ {LEASES}, profiling"));
        fs::write(path, text).unwrap();
    }

    fn first_apply(&self) {
        let is_resumed = self.workspace.work().join("quorate.state.json").exists();
        let [_, apply, ..] = readme_commands();
        let output = self.reader.run(apply);
        println!("{output}");
        let (_, last_lines) = output.rsplit_once("Apply complete").unwrap();
        assert_contains(last_lines, "3 of 3 API servers ready");
        if !is_resumed {
            assert_contains(last_lines, "quorate kubernetes kubeconfig");
            assert!(last_lines.lines().count() <= 14, "{last_lines}");
        }
        assert!(!last_lines.contains(" 0 of "), "{last_lines}");
    }

    fn deploy(&self) {
        let [.., kubeconfig, deployment] = readme_commands();
        self.reader.run(&format!("rm -f ~/.kube/quorate; {kubeconfig}"));
        // The other pages use kubectl's default file.
        self.reader.run("cp ~/.kube/quorate ~/.kube/config");
        // The judge would wait for these, and spread the pods itself.
        let dns = "kubectl -n kube-system get pods -l k8s-app=kube-dns -o jsonpath={..nodeName}";
        let placed = self.reader.run(dns);
        assert!(BTreeSet::from_iter(placed.split_whitespace()).len() >= 2, "{placed}");
        self.reader.run("kubectl wait nodes --all --for=condition=Ready --timeout=0");
        self.reader.run(&format!(
            "kubectl delete deployment web --ignore-not-found; {deployment}
             kubectl rollout status deployment web --timeout=180s; kubectl delete deployment web
             quorate etcdctl put first written"
        ));
        script("machines", &["deploy", "h1"]);
        judge::assert_new_pod_works();
    }
}

/// Returns the README's commands that create a cluster.
fn readme_commands() -> [&'static str; 4] {
    let mut blocks = include_str!("../../../README.md").split("```");
    let block = blocks.find(|block| block.starts_with("sh\nquorate init ")).unwrap();
    let block = block.trim_start_matches("sh\n");
    Vec::from_iter(block.lines()).try_into().unwrap()
}

/// Returns the options of `init` for this Kubernetes version from the mirror of the fresh machines.
pub fn release_options(version: &str) -> String {
    let mirror = directory().join("mirror");
    let mirror = mirror.display();
    format!("-kubernetes-version={version} -kubernetes-mirror={mirror} -runtime-mirror={mirror}")
}

/// Returns the directory of the fresh machines' operator.
pub fn directory() -> PathBuf {
    Path::new(&lab::env("LAB_DIR")).join("machines")
}

/// Runs a stage of the creation, unless it has succeeded in this lab.
fn once(name: &str, stage: impl FnOnce()) {
    let marker = directory().join(name);
    if !marker.exists() {
        stage();
        fs::write(marker, "").unwrap();
    }
}
