//! Parses the output of `inventory.sh`.

use quorate_engine::world::{Inventory, PackageManager, ProxyVariables, RunningContainerd};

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
