//! Parses the output of `inventory.sh`.

use quorate_engine::world::{
    Inventory, PackageManager, ProxyVariables, Resolver, RunningContainerd,
};

use super::fields::Fields;
use super::formats::containerd::Config;

/// The functions that answer [`quorate_engine::world::Query::Inventory`].
pub(super) const LIBRARY: &str = include_str!("inventory.sh");

/// Parses the answer to a query for these `tools` and `modules`.
pub(super) fn parse(text: &str, tools: &[String], modules: &[String]) -> Inventory {
    let fields = Fields(text);
    // Messages repeat these names, so the host can only choose among those of the query.
    let among = |asked: &[String], key: &str| {
        let reported = fields.all(key);
        asked.iter().filter(|name| reported.contains(name)).cloned().collect()
    };
    let config = Config::parse(&fields.text("containerd_config"));
    let memory_kib = fields.last("memory_kib").and_then(|kib| kib.parse::<u64>().ok());
    Inventory {
        cpus: fields.number("cpus"),
        memory_mib: memory_kib.and_then(|kib| (kib / 1024).try_into().ok()),
        disk_mib: fields.number("disk_mib"),
        cgroup_controllers: cgroup_controllers(&fields),
        resolver: resolver(&fields),
        product_uuid: fields.last("product_uuid"),
        package_manager: match fields.all("package_manager").first().map(String::as_str) {
            Some("apt-get") => Some(PackageManager::Apt),
            Some("dnf") => Some(PackageManager::Dnf),
            _ => None,
        },
        missing_tools: among(tools, "missing_tool"),
        missing_modules: among(modules, "missing_module"),
        is_selinux_enforcing: fields.number("selinux") == Some(1),
        runs_api_server: fields.last("process").is_some(),
        proxy: proxy_variables(&fields.all("proxy")),
        cni_plugins: fields.all("cni_plugin"),
        cni_configurations: fields.all("cni_configuration"),
        containerd: fields.number("containerd_pid").map(|_| RunningContainerd {
            cni_bin_dirs: config.as_ref().map(Config::cni_bin_dirs).unwrap_or_default(),
            lacks_runtime_type: config.as_ref().is_some_and(Config::lacks_runtime_type),
            proxy: proxy_variables(&fields.all("containerd_proxy")),
            kube_proxy_images: fields.all("image"),
        }),
    }
}

/// Reads `cgroup.controllers`, or else the table in `/proc/cgroups`, whose last column is 1 for an
/// enabled controller (cgroups(7)).
fn cgroup_controllers(fields: &Fields<'_>) -> Option<Vec<String>> {
    if let Some(line) = fields.last("cgroup_v2") {
        let names = line.strip_prefix("controllers:")?.split_whitespace();
        return Some(names.map(str::to_owned).collect());
    }
    let rows = fields.all("cgroup_v1");
    if rows.is_empty() {
        return None;
    }
    let enabled = rows.iter().filter(|row| row.split_whitespace().last() == Some("1"));
    Some(enabled.filter_map(|row| row.split_whitespace().next()).map(str::to_owned).collect())
}

/// Chooses the file as kubeadm does on each node, which bypasses the local stub of systemd-resolved
/// (`mutateResolverConfig` in cmd/kubeadm/app/componentconfigs).
fn resolver(fields: &Fields<'_>) -> Resolver {
    let (path, key) = match fields.last("resolved").as_deref() {
        Some("active" | "activating") => ("/run/systemd/resolve/resolv.conf", "resolved_conf"),
        Some(_) => ("/etc/resolv.conf", "resolv_conf"),
        None => return Resolver::default(),
    };
    // A link-local address ends with its interface.
    let server = |line: &String| line.split_whitespace().nth(1)?.split('%').next()?.parse().ok();
    Resolver { path, servers: fields.all(key).iter().filter_map(server).collect() }
}

/// Reads lines of `NAME=VALUE`. A password is dropped here, so that no message or file can get it.
fn proxy_variables(lines: &[String]) -> ProxyVariables {
    let mut variables = ProxyVariables::default();
    for line in lines {
        let Some((name, value)) = line.trim_start_matches("export ").split_once('=') else {
            continue;
        };
        let mut value = value.trim().trim_matches(['"', '\'']).replace(", ", ",");
        if let Some((login, address)) = value.rsplit_once('@') {
            let scheme = login.split_once("://").map_or("http", |(scheme, _)| scheme);
            value = format!("{scheme}://{address}");
            variables.has_login = true;
        }
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:/,*[]".contains(&byte);
        if !value.is_empty() && value.bytes().all(is_plain) {
            variables.values.insert(name.trim().to_lowercase(), value);
        }
    }
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_is_read_without_its_password() {
        let lines = [
            r#"export HTTP_PROXY="http://ada:hush@hush@proxy:3128""#,
            "https_proxy=ada:hush@proxy:3128",
            "no_proxy='localhost, 10.0.0.0/8'",
            "NO_PROXY=${a}",
        ];
        let variables = proxy_variables(&lines.map(str::to_owned));
        let values: Vec<&str> = variables.values.values().map(String::as_str).collect();
        assert_eq!(values, ["http://proxy:3128", "http://proxy:3128", "localhost,10.0.0.0/8"]);
        assert!(variables.has_login);
    }

    #[test]
    fn disabled_cgroup_controller_is_left_out() {
        let v1 = "cgroup_v1 #subsys_name\thierarchy\tnum_cgroups\tenabled\n\
                  cgroup_v1 cpu\t1\t14\t1\ncgroup_v1 memory\t0\t1\t0\n";
        for (text, expected) in [
            ("cgroup_v2 controllers: cpuset cpu io pids\n", Some("cpuset cpu io pids")),
            ("cgroup_v2 controllers: \n", Some("")),
            (v1, Some("cpu")),
            ("", None),
        ] {
            let controllers = parse(text, &[], &[]).cgroup_controllers;
            assert_eq!(controllers.map(|names| names.join(" ")).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn stub_of_systemd_resolved_counts_only_while_that_is_off() {
        for (state, expected) in [("active", "10.0.0.2"), ("inactive", "127.0.0.53")] {
            let text = format!(
                "resolved {state}\nresolv_conf nameserver 127.0.0.53\n\
                 resolved_conf nameserver\t10.0.0.2 # from DHCP\n"
            );
            let expected: std::net::IpAddr = expected.parse().unwrap();
            assert_eq!(parse(&text, &[], &[]).resolver.servers, [expected]);
        }
    }

    #[test]
    fn host_reports_only_what_was_asked() {
        let text = "cpus 1\nmemory_kib 2048000\npackage_manager dnf\nselinux 1\n\
                    missing_module br_netfilter\nmissing_module run this\ncontainerd_pid 7\n\
                    containerd_config [plugins.cri.containerd.runtimes.runc]\n\
                    containerd_config runtime_type = ''\n\
                    containerd_config [plugins.cri.cni]\n\
                    containerd_config bin_dir = '/usr/lib/cni'\n";
        let found = parse(text, &[], &["overlay", "br_netfilter"].map(str::to_owned));
        assert_eq!((found.cpus, found.memory_mib), (Some(1), Some(2000)));
        assert_eq!(found.package_manager, Some(PackageManager::Dnf));
        assert_eq!(found.missing_modules, ["br_netfilter"]);
        assert!(found.is_selinux_enforcing);
        let containerd = found.containerd.unwrap();
        assert_eq!(containerd.cni_bin_dirs, ["/usr/lib/cni"]);
        assert!(containerd.lacks_runtime_type);
        assert_eq!(parse("", &[], &[]), Inventory::default());
    }
}
