//! What a machine has that decides whether it can be a Kubernetes node.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// The reply to [`super::Query::Inventory`]. A host that cannot tell reports no fault.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The number of CPUs.
    pub cpus: Option<u32>,
    /// The usable memory in MiB.
    pub memory_mib: Option<u32>,
    /// The size in MiB of the file system that holds the images of containerd, or would hold them.
    pub disk_mib: Option<u32>,
    /// The cgroup controllers that the kernel has enabled.
    pub cgroup_controllers: Option<Vec<String>>,
    /// The DNS servers that kubeadm passes on to pods by default.
    pub resolver: Resolver,
    /// The `product_uuid` of the firmware. `None` in a container, which shares its machine's.
    pub product_uuid: Option<String>,
    /// The program that installs its packages.
    pub package_manager: Option<PackageManager>,
    /// The tools of the query that are not installed.
    pub missing_tools: Vec<String>,
    /// The kernel modules of the query that `modprobe` cannot find.
    pub missing_modules: Vec<String>,
    /// True if SELinux enforces its policy.
    pub is_selinux_enforcing: bool,
    /// True if a Kubernetes API server runs.
    pub runs_api_server: bool,
    /// The proxy of its logins.
    pub proxy: ProxyVariables,
    /// The names of the files in `/opt/cni/bin`.
    pub cni_plugins: Vec<String>,
    /// The names of the files in `/etc/cni/net.d`.
    pub cni_configurations: Vec<String>,
    /// `None` unless containerd runs.
    pub containerd: Option<RunningContainerd>,
}

/// A file in the format of resolv.conf(5).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resolver {
    /// Its path.
    pub path: &'static str,
    /// The addresses of its name servers.
    pub servers: Vec<IpAddr>,
}

/// A package manager that Quorate can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PackageManager {
    /// That of Debian and Ubuntu.
    Apt,
    /// That of the Red Hat family.
    Dnf,
}

/// The proxy settings in an environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyVariables {
    /// The values of `http_proxy`, `https_proxy` and `no_proxy`, without any login.
    pub values: BTreeMap<String, String>,
    /// True if a URL had a login.
    pub has_login: bool,
}

impl ProxyVariables {
    /// Returns the URL of the proxy for a registry.
    pub fn for_https(&self) -> Option<&str> {
        self.values.get("https_proxy").map(String::as_str)
    }
}

/// The effective settings of containerd.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunningContainerd {
    /// The directories in which it looks for CNI plugins. Empty if that is unknown.
    pub cni_bin_dirs: Vec<String>,
    /// True if its default runtime has an empty `runtime_type`, with which no pod starts.
    pub lacks_runtime_type: bool,
    /// The proxy of its process.
    pub proxy: ProxyVariables,
    /// The names of the images of kube-proxy that it has. Every node needs one.
    pub kube_proxy_images: Vec<String>,
}
