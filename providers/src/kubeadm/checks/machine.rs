//! Looks at a machine before it becomes a node. `init` and `plan` share these rules.
//!
//! They add to those of the [gate](NewNode), which the apply repeats once the host is prepared.

use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Inventory, Look, PackageManager, Query, Reply, WantContent};

use super::existing_keys::ExistingKeys;
use super::resolver::{self, ResolverUse};
use crate::attrs;
use crate::host::leftovers::KubeadmFiles;
use crate::host::runtime::{self, PLUGINS_DIR};
use crate::kube_formats::version::Since;
use crate::kubeadm::resource::cluster::Captured;
use crate::kubeadm::resource::node_config;
use crate::kubeadm::resource::readiness::{NewNode, NodeFacts, Provided, WaivableCheck};
use crate::kubeadm::spec::declared::Declared;
use crate::kubeadm::spec::keys::{CA, CA_KEY};

/// What kubeadm requires of a control plane node, and of no worker. (kubeadm,
/// cmd/kubeadm/app/constants: `ControlPlaneNumCPU` and `ControlPlaneMem`)
const MIN_CPUS: u32 = 2;
const MIN_MEMORY_MIB: u32 = 1700;
/// What kubeadm requires with either version of cgroups (k8s.io/system-validators:
/// `DefaultSysSpec`).
const CGROUP_CONTROLLERS: [&str; 4] = ["cpu", "cpuset", "memory", "pids"];
/// Beside the system, a node has its images and two copies of the binaries, and a control plane
/// node up to 1.1 GB of audit log and the snapshots. The kubelet wants 15% of the disk to stay
/// free.
const SMALL_DISK_GIB: u32 = 12;
/// The commands of `host_kernel`, each with its package for apt and for dnf.
const KERNEL_TOOLS: [(&str, &str, &str); 3] = [
    ("modprobe", "kmod", "kmod"),
    ("sysctl", "procps", "procps-ng"),
    ("swapoff", "mount", "util-linux"),
];
/// The modules that `host-preparation` loads by default.
pub const DEFAULT_MODULES: [&str; 2] = ["overlay", "br_netfilter"];
/// A host without these has none of the standard CNI plugins.
const BASIC_PLUGINS: [&str; 2] = ["host-local", "loopback"];
/// The release from which the kubelet asks the runtime for its cgroup driver (KEP-4033).
const DRIVER_FROM_RUNTIME: Since = Since::minor(31);
const SYSTEMD_DRIVER: &str = "systemd";
const RUNTIME_TYPE: &str = "`runtime_type = \"io.containerd.runc.v2\"`";
/// The file that the Flannel of `init` writes, and overwrites.
const FLANNEL_CONFIGURATION: &str = "10-flannel.conflist";

/// What a machine reports.
pub struct Machine {
    /// Its host.
    pub host: Host,
    /// What the gate reads too.
    pub facts: NodeFacts,
    /// The rest.
    pub inventory: Inventory,
    /// The Kubernetes CA that it has, as PEM.
    ca: Option<String>,
    has_ca_key: bool,
    /// The kernel modules of the pod network that it lacks. The inventory has only the others.
    missing_network_modules: Vec<String>,
}

/// What the cluster and the plan mean for a machine.
pub struct Expectations<'a> {
    /// The node that it is, or that it becomes.
    pub node: &'a NewNode,
    /// What the plan gives it.
    pub provided: Provided,
    /// The cgroup driver in the configuration of the kubelets.
    pub kubelet_driver: &'a str,
    /// The CA of the cluster as PEM, unless kubeadm has yet to create it.
    pub ca: Option<&'a str>,
    /// True if the configuration has the manifest of a CNI.
    pub declares_cni: bool,
    /// What the DNS servers of the machine mean for it.
    pub resolver: ResolverUse,
}

impl Machine {
    /// Reads a host that is to load these kernel `modules`. Its kernel loads the `network_modules`
    /// when they are first used. Returns `None` if it does not respond.
    pub async fn read(
        look: &dyn Look,
        host: &Host,
        mut modules: Vec<String>,
        network_modules: &[&str],
    ) -> Option<Machine> {
        let mut tools = Vec::from(KERNEL_TOOLS.map(|(tool, ..)| tool.to_owned()));
        tools.retain(|tool| tool != "modprobe" || !modules.is_empty());
        let mut only_of_network: Vec<String> =
            network_modules.iter().map(ToString::to_string).collect();
        only_of_network.retain(|name| !modules.contains(name));
        modules.extend(only_of_network.iter().cloned());
        let mut queries = vec![
            Query::Inventory { tools, modules },
            Query::Certificates { path: CA.to_owned() },
            Query::File { path: CA_KEY.to_owned(), content: WantContent::Never },
        ];
        queries.extend(NodeFacts::queries());
        let replies = look.ask(host, queries).await.ok()?;
        let [inventory, ca, ca_key, of_gate @ ..] = &replies[..] else { return None };
        let mut inventory = match inventory {
            Reply::Inventory(inventory) => Inventory::clone(inventory),
            _ => Inventory::default(),
        };
        let missing_network_modules = inventory
            .missing_modules
            .extract_if(.., |name| only_of_network.contains(name))
            .collect();
        Some(Machine {
            host: host.clone(),
            facts: NodeFacts::of(of_gate)?,
            has_ca_key: !matches!(ca_key, Reply::Absent),
            inventory,
            missing_network_modules,
            ca: match ca {
                Reply::Value(pem) => pem.as_str().filter(|pem| !pem.is_empty()).map(str::to_owned),
                _ => None,
            },
        })
    }

    /// Returns the errors and warnings about a machine that becomes a node.
    pub fn judge_new(&self, expected: &Expectations<'_>) -> Vec<Diagnostic> {
        let mut readiness = expected.node.readiness(&self.host, &self.facts, expected.provided);
        readiness.problems.extend(self.lasting_problems(expected));
        if self.has_users_runtime(expected) {
            readiness.problems.extend(self.other_plugin_directory());
            readiness.problems.extend(self.missing_plugins(expected));
            readiness.problems.extend(self.missing_runtime_type());
        }
        let leftovers =
            if expected.node.has_own_files { None } else { self.leftovers(expected.ca) };
        if leftovers.is_none() {
            readiness.problems.extend(self.orphaned_api_server(expected.node));
        }
        let is_new = leftovers.is_none() && !expected.node.has_own_files;
        let mut found = Vec::from_iter(leftovers.or_else(|| self.unrecorded_ca(expected)));
        if is_new {
            found.extend(self.other_network(expected));
        }
        found.extend(readiness.judge(None).err().map(|refusal| refusal.diagnostic));
        found.extend(resolver::check(&self.host, &self.inventory.resolver, expected.resolver));
        found.extend(self.small_disk_warning());
        found.extend(self.selinux_warning());
        found
    }

    /// Warns about a node that runs. A refusal would keep it from a renewal or a repair.
    pub fn judge_running(&self, expected: &Expectations<'_>) -> Option<Diagnostic> {
        let problems = self.lasting_problems(expected);
        if problems.is_empty() {
            return None;
        }
        let rows: String = problems.iter().map(|problem| format!("\n  - {problem}")).collect();
        let detail = format!("{} could not be set up as a node again:{rows}", self.host);
        Some(Diagnostic::warning("Host not ready", detail))
    }

    /// Returns the error for the files of a kubeadm installation with another CA than `ca`.
    pub fn leftovers(&self, ca: Option<&str>) -> Option<Diagnostic> {
        let files = KubeadmFiles::of(&self.facts.facts)?;
        if files.is_interrupted() {
            return None;
        }
        let is_other_installation = match (&self.ca, ca) {
            (Some(own), Some(of_cluster)) => !share_certificate(own, of_cluster),
            _ => files.shows_installation(),
        };
        is_other_installation.then(|| files.error(&self.host.name))
    }

    /// Returns the error about the keys of the node on which `kubeadm init` creates a new cluster.
    pub fn judge_first(&self, node: &NewNode) -> Option<Diagnostic> {
        if self.resumes_setup(node) || self.leftovers(None).is_some() {
            return None;
        }
        self.existing_keys(node).check_first_node()
    }

    fn unrecorded_ca(&self, expected: &Expectations<'_>) -> Option<Diagnostic> {
        if expected.ca.is_some() || self.resumes_setup(expected.node) {
            return None;
        }
        self.existing_keys(expected.node).check_ca(expected.node.is_control_plane)
    }

    /// Returns true if an earlier run of this state may have had kubeadm generate the keys. A run
    /// that failed at a gate has not, so keys that have appeared since are somebody else's.
    fn resumes_setup(&self, node: &NewNode) -> bool {
        let files = KubeadmFiles::of(&self.facts.facts);
        node.has_own_files && files.is_none_or(|files| files.is_interrupted())
    }

    fn existing_keys<'a>(&'a self, node: &'a NewNode) -> ExistingKeys<'a> {
        let files = KubeadmFiles::of(&self.facts.facts);
        ExistingKeys {
            host: &self.host,
            ca: self.ca.as_deref(),
            has_ca_key: self.has_ca_key,
            other_keys: files.map(|files| files.other_signing_keys()).unwrap_or_default(),
            confirmed: &node.confirmed_cas,
        }
    }

    /// The runtime uses the first configuration by name, and `kubeadm reset` deletes none. The node
    /// would be ready, and its pods would have no network.
    fn other_network(&self, expected: &Expectations<'_>) -> Option<Diagnostic> {
        let is_other = |name: &&String| {
            let is_read = [".conf", ".conflist", ".json"].iter().any(|end| name.ends_with(end));
            is_read && *name != FLANNEL_CONFIGURATION
        };
        let name = self.inventory.cni_configurations.iter().find(is_other)?;
        let name: String = name.chars().take(80).collect();
        let detail = format!(
            "{} has {name:?} in /etc/cni/net.d. Its pods may get that network, and not the one of \
             the manifest `cni`.",
            self.host
        );
        let warning = Diagnostic::warning("Host has the configuration of another CNI", detail);
        expected.declares_cni.then(|| warning.help("Delete the file, unless it is your CNI's."))
    }

    fn missing_runtime_type(&self) -> Option<String> {
        self.inventory.containerd.as_ref()?.lacks_runtime_type.then(|| {
            format!(
                "containerd's default runtime has no type: set {RUNTIME_TYPE} in its table in \
                 /etc/containerd/config.toml, and restart containerd"
            )
        })
    }

    fn lasting_problems(&self, expected: &Expectations<'_>) -> Vec<String> {
        let mut problems = Vec::from_iter(self.missing_cgroup_controllers(expected.node));
        if expected.node.is_control_plane {
            problems.extend(self.too_few_cpus(expected.node));
            problems.extend(self.too_little_memory(expected.node));
        }
        if expected.provided.kernel {
            problems.extend(self.missing_tools());
            problems.extend(self.missing_modules());
        }
        problems.extend(self.missing_modules_of_network(expected.node));
        if self.has_users_runtime(expected) {
            problems.extend(self.other_cgroup_driver(expected));
        }
        problems
    }

    fn has_users_runtime(&self, expected: &Expectations<'_>) -> bool {
        !expected.provided.runtime && expected.node.needs(WaivableCheck::Runtime)
    }

    fn too_few_cpus(&self, node: &NewNode) -> Option<String> {
        let cpus = self.inventory.cpus.filter(|cpus| *cpus < MIN_CPUS)?;
        node.needs(WaivableCheck::Cpus).then(|| {
            format!(
                "it has {cpus} CPU, and kubeadm requires {MIN_CPUS} on a control plane node: resize \
                 the machine, or add \"NumCPU\" to `ignore_preflight_errors`"
            )
        })
    }

    fn too_little_memory(&self, node: &NewNode) -> Option<String> {
        let memory = self.inventory.memory_mib.filter(|memory| *memory < MIN_MEMORY_MIB)?;
        node.needs(WaivableCheck::Memory).then(|| {
            format!(
                "it has {memory} MiB of memory, and kubeadm requires {MIN_MEMORY_MIB} on a control \
                 plane node: resize the machine, or add \"Mem\" to `ignore_preflight_errors`"
            )
        })
    }

    /// Raspberry Pi OS boots without the memory controller.
    fn missing_cgroup_controllers(&self, node: &NewNode) -> Option<String> {
        let enabled = self.inventory.cgroup_controllers.as_ref()?;
        let is_missing = |name: &&str| !enabled.iter().any(|enabled| enabled == name);
        let missing: Vec<&str> = CGROUP_CONTROLLERS.into_iter().filter(is_missing).collect();
        if missing.is_empty() || !node.needs(WaivableCheck::CgroupsOfKubeadm) {
            return None;
        }
        let options: Vec<String> =
            missing.iter().map(|name| format!("cgroup_enable={name}")).collect();
        Some(format!(
            "it lacks the cgroup controller {}: remove any `cgroup_disable` from the kernel's \
             command line, or on a Raspberry Pi add `{}` to /boot/firmware/cmdline.txt, and reboot",
            missing.join(" and "),
            options.join(" ")
        ))
    }

    fn small_disk_warning(&self) -> Option<Diagnostic> {
        let size = self.inventory.disk_mib?;
        if size >= SMALL_DISK_GIB * 1024 {
            return None;
        }
        let detail = format!(
            "The file system of /var/lib/containerd on {} has a size of {:.1} GiB. The kubelet \
             evicts pods once it is 85% full.",
            self.host,
            f64::from(size) / 1024.0
        );
        let help = format!(
            "Enlarge it to at least {SMALL_DISK_GIB} GiB, plus the size of your own images."
        );
        Some(Diagnostic::warning("Disk is small", detail).help(help))
    }

    /// Returns the advice to install one of two lists of packages.
    fn install(&self, for_apt: &str, for_dnf: &str) -> String {
        match self.inventory.package_manager {
            Some(PackageManager::Apt) => format!("run `apt-get install {for_apt}`"),
            Some(PackageManager::Dnf) => format!("run `dnf install {for_dnf}`"),
            None => format!("install {for_apt}"),
        }
    }

    fn missing_tools(&self) -> Option<String> {
        let is_missing = |tool: &str| self.inventory.missing_tools.iter().any(|name| name == tool);
        let (tools, for_apt, for_dnf): (Vec<_>, Vec<_>, Vec<_>) =
            KERNEL_TOOLS.into_iter().filter(|(tool, ..)| is_missing(tool)).collect();
        if tools.is_empty() {
            return None;
        }
        let advice = self.install(&for_apt.join(" "), &for_dnf.join(" "));
        Some(format!("it lacks {}: {advice}", tools.join(" and ")))
    }

    fn missing_modules(&self) -> Option<String> {
        if self.inventory.missing_modules.is_empty() {
            return None;
        }
        // `host_kernel` installs that package.
        if self.facts.facts.has_package_of_extra_modules() {
            return None;
        }
        let missing = self.inventory.missing_modules.join(" and ");
        Some(format!(
            "its running kernel lacks the module {missing}: {}",
            self.how_to_get_modules()
        ))
    }

    /// Without those of kube-router, its pod is ready, and no network policy is enforced.
    fn missing_modules_of_network(&self, node: &NewNode) -> Option<String> {
        if self.missing_network_modules.is_empty() {
            return None;
        }
        // That is kubeadm's check of the kernel. In a container, modprobe finds no module at all.
        if !node.needs(WaivableCheck::CgroupsOfKubeadm) {
            return None;
        }
        // `host_kernel` installs that package if one of its own modules is missing.
        if !self.inventory.missing_modules.is_empty()
            && self.facts.facts.has_package_of_extra_modules()
        {
            return None;
        }
        Some(format!(
            "its running kernel lacks modules that the pod network needs ({}): {}. If the kernel \
             has them although modprobe finds none, add \"SystemVerification\" to \
             `ignore_preflight_errors`",
            self.missing_network_modules.join(", "),
            self.how_to_get_modules()
        ))
    }

    fn how_to_get_modules(&self) -> String {
        let advice =
            self.install("linux-modules-extra-$(uname -r)", "kernel-modules-extra-$(uname -r)");
        format!("{advice}, or reboot if the kernel has been upgraded since the last boot")
    }

    /// With two drivers, pods start and are then killed again and again.
    fn other_cgroup_driver(&self, expected: &Expectations<'_>) -> Option<String> {
        let own = self.facts.cgroup_driver()?;
        let wanted = expected.kubelet_driver;
        if own == wanted || self.kubelet_may_ask_runtime(expected) {
            return None;
        }
        let is_systemd = wanted == SYSTEMD_DRIVER;
        Some(format!(
            "its runtime has the cgroup driver {own:?}, but the kubelets have {wanted:?}: set \
             `SystemdCgroup = {is_systemd}` in the table `runtimes.runc.options` of \
             /etc/containerd/config.toml and {RUNTIME_TYPE} in `runtimes.runc`, and restart \
             containerd. `containerd config default` shows both tables"
        ))
    }

    /// CRI-O and containerd 2 tell the kubelet their driver.
    fn kubelet_may_ask_runtime(&self, expected: &Expectations<'_>) -> bool {
        let version = self.facts.facts.containerd_version.as_deref();
        if version.is_some_and(|version| version.starts_with("1.")) {
            return false;
        }
        let kubelet = expected.node.kubelet(&self.facts, expected.provided);
        kubelet.is_none_or(|kubelet| kubelet.has(&DRIVER_FROM_RUNTIME))
    }

    /// Debian's package looks in /usr/lib/cni, and so misses the plugin that a CNI installs.
    fn other_plugin_directory(&self) -> Option<String> {
        let directories = &self.inventory.containerd.as_ref()?.cni_bin_dirs;
        let is_usual = |directory: &String| directory.trim_end_matches('/') == PLUGINS_DIR;
        if directories.iter().any(is_usual) {
            return None;
        }
        let first: String = directories.first()?.chars().take(80).collect();
        Some(format!(
            "containerd looks for CNI plugins in {first:?}, but CNIs install theirs in \
             {PLUGINS_DIR}: set `bin_dir = \"{PLUGINS_DIR}\"` in /etc/containerd/config.toml, and \
             restart containerd"
        ))
    }

    fn missing_plugins(&self, expected: &Expectations<'_>) -> Option<String> {
        let has = |plugin: &&str| self.inventory.cni_plugins.iter().any(|name| name == plugin);
        let is_fine = expected.provided.cni_plugins || BASIC_PLUGINS.iter().any(has);
        if is_fine || self.inventory.containerd.is_none() {
            return None;
        }
        Some(format!(
            "{PLUGINS_DIR} lacks the standard CNI plugins: install them, or set the three versions \
             in the module `host-preparation`"
        ))
    }

    /// A container outlives the files of its installation, and keeps its port.
    fn orphaned_api_server(&self, node: &NewNode) -> Option<String> {
        let files = KubeadmFiles::of(&self.facts.facts)?;
        let is_explained = node.has_own_files || files.shows_installation();
        (self.inventory.runs_api_server && !is_explained).then(|| {
            "the API server of an earlier installation still runs: reboot the machine".to_owned()
        })
    }

    fn selinux_warning(&self) -> Option<Diagnostic> {
        if !self.inventory.is_selinux_enforcing {
            return None;
        }
        let detail = format!(
            "SELinux is enforcing on {}. Quorate leaves it on, but is not tested with it.",
            self.host
        );
        let help = "If the apply fails, `ausearch -m avc` shows whether a program was denied, such \
                    as haproxy, the node's proxy to the API servers. Then run `setenforce 0` and \
                    set SELINUX=permissive in /etc/selinux/config, as kubeadm's own guide does.";
        Some(Diagnostic::warning("SELinux is untested", detail).help(help))
    }
}

fn share_certificate(first: &str, second: &str) -> bool {
    let certificates = |pem: &str| pem::parse_many(pem).unwrap_or_default();
    certificates(first).iter().any(|certificate| certificates(second).contains(certificate))
}

/// Warns about machines that were cloned with the identity of their firmware.
pub fn duplicate_identity(machines: &[&Machine]) -> Option<Diagnostic> {
    let (first, second) = machines.iter().enumerate().find_map(|(index, first)| {
        let uuid = first.inventory.product_uuid.as_ref()?;
        let mut later = machines[index + 1..].iter();
        Some((first, later.find(|other| other.inventory.product_uuid.as_ref() == Some(uuid))?))
    })?;
    let detail = format!(
        "{} and {} have the same /sys/class/dmi/id/product_uuid. Cloud providers and some CNIs tell \
         nodes apart by it.",
        first.host, second.host
    );
    let help = "If they are virtual machines, give each its own UUID in the hypervisor.";
    Some(Diagnostic::warning("Machines have the same UUID", detail).help(help))
}

fn is_on(object: &Value, host: &Host) -> bool {
    Host::of_object(object).is_some_and(|own| own.address() == host.address())
}

/// Returns the kernel modules that a plan loads on a host.
pub fn modules_to_load(objects: &[Proposed<'_>], host: &Host) -> Vec<String> {
    let loads = |object: &&Proposed<'_>| {
        &*object.addr.block.kind == "host_kernel"
            && !object.steps.is_empty()
            && is_on(object.after, host)
    };
    objects.iter().filter(loads).flat_map(|kernel| attrs::texts(kernel.after, "modules")).collect()
}

/// Returns true if the runtime of a host is Quorate's after a plan.
pub fn has_managed_runtime(objects: &[Proposed<'_>], host: &Host) -> bool {
    managed_runtime(objects, host).is_some()
}

/// Returns the planned `container_runtime` of a host, if that runtime is Quorate's.
pub fn managed_runtime<'p>(objects: &[Proposed<'p>], host: &Host) -> Option<&'p Value> {
    let runtimes = objects.iter().filter(|object| &*object.addr.block.kind == runtime::KIND);
    let mut on_host = runtimes.map(|object| object.after).filter(|after| is_on(after, host));
    on_host.find(|after| runtime::managed_version(after).is_some())
}

/// Returns the CA that the state has of a `kubeadm_cluster`, as PEM.
pub fn captured_ca(cluster: &Proposed<'_>) -> Option<String> {
    Captured::of(cluster.before?).ca_certificate_pem()
}

/// Returns the cgroup driver in the configuration of a cluster's kubelets. A new cluster takes it
/// from the runtime that its `first` machine has.
pub fn kubelet_driver(
    cluster: &Proposed<'_>,
    objects: &[Proposed<'_>],
    first: Option<&Machine>,
) -> String {
    let declared = Declared::of(cluster.after).ok();
    let declared = declared.and_then(|declared| declared.kubelet_fields().remove("cgroupDriver"));
    let nodes = objects.iter().filter(|object| {
        object.addr.module == cluster.addr.module && &*object.addr.block.kind == "kubeadm_node"
    });
    // A worker could report any driver.
    let mut control_planes = nodes.filter(|node| !attrs::is_empty(node.after, "address"));
    let running = || control_planes.find_map(|node| node_config::cgroup_driver(node.before?));
    declared.or_else(running).unwrap_or_else(|| driver_of_new_cluster(first).to_owned())
}

/// Returns the driver that `kubeadm init` gives the kubelets on this machine.
pub fn driver_of_new_cluster(first: Option<&Machine>) -> &str {
    first.and_then(|first| first.facts.cgroup_driver()).unwrap_or(SYSTEMD_DRIVER)
}
