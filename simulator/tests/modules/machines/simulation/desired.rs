//! What the operator has written in the configuration.

use quorate_simulator::RUNTIME_CONFIG;

use crate::machines::{CONTAINERD, shared};

/// The machines that can be members and control plane nodes, in the order in which they are used.
pub(super) const MACHINES: [&str; 10] =
    ["cp0", "cp1", "cp2", "cp3", "cp4", "cp5", "cp6", "cp7", "cp8", "cp9"];
pub(super) const WORKERS: [&str; 6] =
    ["worker0", "worker1", "worker2", "worker3", "worker4", "worker5"];
/// The README's release, and those to which it is upgraded in turn.
pub(super) const RELEASES: [&str; 4] = ["1.34.3", "1.34.4", "1.35.0", "1.35.1"];

/// The index of the first release of the next minor version.
pub(super) const NEXT_MINOR: usize = 2;

/// The README's example, and the edits to it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Desired {
    pub machines: Vec<&'static str>,
    pub workers: Vec<&'static str>,
    /// An index into [`RELEASES`].
    pub release: usize,
    /// During a soak period, the index of the release that the components run.
    pub emulating: Option<usize>,
    /// The value of the API servers' `--v`.
    pub verbosity: Option<String>,
    pub max_pods: Option<usize>,
    /// The pool of all workers but worker0. Without it, they are in `workers` too.
    pub pool: Option<Pool>,
    pub encryption_keys: Vec<String>,
    /// The input `certificate_authorities`.
    pub authorities: Vec<String>,
    /// The content of containerd's configuration.
    pub runtime: Option<String>,
    /// The pinned version of containerd's package.
    pub runtime_package: Option<String>,
}

/// The settings of a pool.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Pool {
    /// The value of its label `tier`.
    pub tier: String,
    pub max_pods: usize,
    /// Its `kubelet_version`, as an index into [`RELEASES`].
    pub release: Option<usize>,
    pub max_unavailable: usize,
}

impl Desired {
    pub fn new(has_workers: bool) -> Desired {
        Desired {
            machines: MACHINES[..3].to_vec(),
            workers: if has_workers { WORKERS[..2].to_vec() } else { Vec::new() },
            release: 0,
            emulating: None,
            verbosity: None,
            max_pods: None,
            pool: None,
            encryption_keys: vec!["key1".to_owned()],
            authorities: vec!["kubernetes-ca".to_owned()],
            runtime: None,
            runtime_package: None,
        }
    }

    /// Returns a cluster whose pool is large enough for a canary and a batch.
    pub fn with_batches() -> Desired {
        let pool = Pool { tier: "t0".to_owned(), max_pods: 20, release: None, max_unavailable: 2 };
        Desired { workers: WORKERS[..5].to_vec(), pool: Some(pool), ..Desired::new(true) }
    }

    /// Returns the configuration of the next step in a rotation of the keys.
    pub fn next_rotation_step(&self) -> Desired {
        let authorities = match &self.authorities[..] {
            [old] => vec![old.clone(), format!("{old}n")],
            [old, new] if old < new => vec![new.clone(), old.clone()],
            names => names[..1].to_vec(),
        };
        Desired { authorities, ..self.clone() }
    }

    pub fn nodes(&self) -> Vec<&'static str> {
        [&self.machines[..], &self.workers].concat()
    }

    pub fn pool_of(&self, node: &str) -> Option<&Pool> {
        if WORKERS[1..].contains(&node) { self.pool.as_ref() } else { None }
    }

    pub fn version(&self) -> &'static str {
        RELEASES[self.release]
    }

    pub fn kubelet_version(&self, node: &str) -> &'static str {
        RELEASES[self.pool_of(node).and_then(|pool| pool.release).unwrap_or(self.release)]
    }

    /// Returns the release that the components run.
    pub fn components_version(&self) -> &'static str {
        RELEASES[self.emulating.unwrap_or(self.release)]
    }

    pub fn hcl(&self) -> String {
        let mut hcl = shared::config(&self.machines);
        let mut edit = |from: &str, to: String| {
            assert_eq!(hcl.matches(from).count(), 1, "the example has changed: {from}");
            hcl = hcl.replace(from, &to);
        };
        let versions = match self.emulating {
            Some(next) => format!("{:?}\nemulated_version = {:?}", RELEASES[next], self.version()),
            None => format!("{:?}", self.version()),
        };
        edit("\"1.37.3\"", versions);
        edit("[\"key1\"]", format!("{:?}", self.encryption_keys));
        let authorities = format!("certificate_authorities = {:?}", self.authorities);
        edit("encryption_keys", format!("{authorities}\nencryption_keys"));
        let with_workers =
            format!("merge(data.host.fake, data.host.worker)\n{}", self.worker_inputs());
        edit("data.host.fake\n  nodes ", format!("{with_workers}\n  nodes "));
        if let Some(verbosity) = &self.verbosity {
            edit("audit-log-maxage", format!("v = {verbosity:?}\naudit-log-maxage"));
        }
        if let Some(max_pods) = self.max_pods {
            edit("{ tlsCipherSuites", format!("{{ maxPods = {max_pods}, tlsCipherSuites"));
        }
        if self.runtime_package.is_some() {
            for input in ["containerd_version", "runc_version", "cni_plugins_version"] {
                edit(input, "#".to_owned());
            }
        }
        edit("module.kubernetes.hosts", format!("module.kubernetes.hosts\n{}", self.preparation()));
        hcl + &self.worker_hosts()
    }

    fn worker_inputs(&self) -> String {
        let (pooled, others): (Vec<&str>, Vec<&str>) =
            self.workers.iter().partition(|name| self.pool_of(name).is_some());
        let map = |names| format!("{{ for name in {names:?} : name => local.workers[name] }}");
        let mut inputs = format!("workers = {}", map(others));
        if let Some(Pool { tier, max_pods, release, max_unavailable }) = &self.pool {
            let version = release.map_or("null".to_owned(), |it| format!("{:?}", RELEASES[it]));
            inputs += &format!(
                "
                pools = {{ web = {{
                  workers               = {}
                  labels                = {{ tier = {tier:?} }}
                  kubelet_configuration = {{ maxPods = {max_pods} }}
                  kubelet_version       = {version}
                  max_unavailable       = {max_unavailable}
                }} }}",
                map(pooled)
            );
        }
        inputs
    }

    fn preparation(&self) -> String {
        let mut inputs = String::new();
        if let Some(content) = &self.runtime {
            inputs += &format!(
                "runtime = {{ service = {CONTAINERD:?}, file = {RUNTIME_CONFIG:?}, content = {content:?} }}\n"
            );
        }
        if let Some(version) = &self.runtime_package {
            inputs += "packages = [\"containerd\"]\n";
            inputs += &format!("package_versions = {{ containerd = {version:?} }}\n");
        }
        inputs
    }

    fn worker_hosts(&self) -> String {
        let entry = |name: &&str| format!("{name} = {:?}, ", name.replace("worker", "10.0.0.2"));
        let workers: String = self.workers.iter().map(entry).collect();
        format!(
            r#"
            locals {{
              workers = {{ {workers} }}
            }}
            data "host" "worker" {{
              for_each  = local.workers
              name      = each.key
              transport = "fake"
              address   = each.key
            }}"#
        )
    }
}
