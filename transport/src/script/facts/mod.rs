//! Parses host facts from the output of the script.

mod kubelet_unit;
mod preflight;

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::value::{Type, Value};

use super::decode;
use super::formats::containerd::Config;
use crate::binary_cache::BinaryCache;

/// containerd's configuration file. Its content is used only if containerd does not report its own.
const CONTAINERD: &str = "/etc/containerd/config.toml";

/// Returns the command that timed out, if any. Its facts are unknown.
pub fn timed_out_command<'a>(lines: &[&'a str]) -> Option<&'a str> {
    lines.iter().find_map(|line| line.strip_prefix("late "))
}

/// The facts as one object.
pub fn value(lines: &[&str], host: &str, binaries: &BinaryCache) -> Value {
    let files = lines.first().and_then(|line| decode(line)).unwrap_or_default();
    let mut files = files_of(&String::from_utf8_lossy(&files));
    let dump = lines.iter().find_map(|line| decode(line.strip_prefix("containerd ")?));
    let dump = dump.filter(|dump| !dump.is_empty());
    files.extend(dump.map(|dump| (CONTAINERD.to_owned(), String::from_utf8_lossy(&dump).into())));
    let is_config_rejected = lines.contains(&"rejected containerd");
    let file = |path: &str| files.get(path).map_or("", String::as_str);
    let values_of = |key: &str| {
        let values = lines.iter().filter_map(|line| line.split_once(' '));
        values.filter(|(k, _)| *k == key).map(|(_, value)| value).collect::<Vec<_>>()
    };
    let first = |key: &str| values_of(key).first().copied().unwrap_or_default().to_owned();
    let version_of = |program: &str| {
        let line = first(program);
        let (identity, printed) = line.split_once(' ').unwrap_or((&line, ""));
        binaries.resolve(host, program, identity, version(printed))
    };
    let is_installed = |path: &String| !values_of(&format!("kubelet:{path}")).is_empty();
    let kubelet = kubelet_unit::programs(&files).into_iter().rfind(is_installed);
    let kubelet = kubelet.unwrap_or_else(|| first("kubelet_on_path"));
    let sockets = decode(&first("listeners")).unwrap_or_default();
    let sockets = String::from_utf8_lossy(&sockets);
    let cgroup: i64 = first("cgroup").parse().unwrap_or(1);
    let clock_ms = first("clock").parse().ok().map(|ns: i64| ns / 1_000_000);
    let has_runtime = !values_of("runtime").is_empty() || !values_of("socket").is_empty();
    Value::object([
        ("hostname", text(file("/proc/sys/kernel/hostname").trim())),
        ("machine_id", text(file("/etc/machine-id").trim())),
        ("addresses", addresses(file("/proc/net/fib_trie"), file("/proc/net/if_inet6"))),
        ("os", os(file("/etc/os-release"))),
        ("arch", text(arch(&first("arch")))),
        ("init", Value::string(if values_of("init").is_empty() { "none" } else { "systemd" })),
        ("cgroup_version", cgroup.into()),
        ("container_runtime", runtime(&values_of("socket"), &files, cgroup, is_config_rejected)),
        ("has_container_runtime", Value::Bool(has_runtime)),
        ("containerd_version", text(&version_of("containerd_version"))),
        ("kubeadm_version", text(&version_of("kubeadm"))),
        ("kubelet_version", text(&version_of(&format!("kubelet:{kubelet}")))),
        ("kubelet_path", text(&kubelet)),
        ("etcd_version", text(&version_of("etcd"))),
        ("swap", Value::Bool(swap(file("/proc/swaps")))),
        ("read_only_usr", Value::Bool(first("usr") == "ro")),
        ("readiness", preflight::value(&files, values_of, &sockets)),
        ("clock_ms", clock_ms.map_or(Value::Null(Type::Number), Value::from)),
    ])
}

fn text(text: &str) -> Value {
    if text.is_empty() { Value::Null(Type::String) } else { Value::string(text) }
}

/// Splits the concatenated output of `head -v` into files.
fn files_of(text: &str) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    let mut current: Option<(String, String)> = None;
    for line in text.lines() {
        let title = line.strip_prefix("==> ").and_then(|line| line.strip_suffix(" <=="));
        match (title, &mut current) {
            (Some(path), current) => files.extend(current.replace((path.into(), String::new()))),
            (None, Some((_, content))) => {
                content.push_str(line);
                content.push('\n');
            }
            (None, None) => {}
        }
    }
    files.extend(current);
    files
}

/// The host's own addresses: IPv4 from the kernel's table of local routes, IPv6 of global scope.
fn addresses(fib_trie: &str, if_inet6: &str) -> Value {
    let mut local_routes = BTreeSet::new();
    let mut last = None;
    for line in fib_trie.lines() {
        if let Some((_, address)) = line.split_once("|-- ") {
            last = address.trim().parse::<std::net::Ipv4Addr>().ok();
        } else if line.contains("/32 host LOCAL") {
            local_routes.extend(last.filter(|address| !address.is_loopback()));
        }
    }
    let inet6 = if_inet6.lines().filter_map(|line| {
        let mut parts = line.split_whitespace();
        let address = u128::from_str_radix(parts.next()?, 16).ok()?;
        let is_global = parts.nth(2)? == "00";
        is_global.then(|| std::net::Ipv6Addr::from(address).to_string())
    });
    let inet4 = local_routes.iter().map(ToString::to_string);
    let sorted6: BTreeSet<_> = inet6.collect();
    Value::list(Type::String, inet4.chain(sorted6).map(Value::from))
}

fn os(os_release: &str) -> Value {
    let get = |key: &str| {
        let lines = os_release.lines().filter_map(|line| line.split_once('='));
        let found = lines.filter(|(k, _)| *k == key).map(|(_, value)| value).next();
        text(found.unwrap_or_default().trim_matches(['"', '\'']))
    };
    Value::object([("id", get("ID")), ("version", get("VERSION_ID")), ("name", get("PRETTY_NAME"))])
}

/// True if /proc/swaps has a line below its header.
fn swap(swaps: &str) -> bool {
    swaps.lines().filter(|line| !line.is_empty()).count() > 1
}

/// Returns the architecture as Go and Kubernetes name it.
fn arch(machine: &str) -> &str {
    match machine {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "armv7l" => "arm",
        other => other,
    }
}

/// Extracts the version from `Kubernetes v1.20.2`, `etcd Version: 3.4.23` or
/// `containerd PACKAGE v2.1.0 REVISION`.
fn version(line: &str) -> &str {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words[..] {
        ["containerd", _, version, ..] | [.., version] => version.trim_start_matches('v'),
        [] => "",
    }
}

/// The container runtime that kubelet would find, with its cgroup driver. `is_config_rejected`
/// means that containerd would not start with its configuration.
fn runtime(
    sockets: &[&str],
    files: &BTreeMap<String, String>,
    cgroup: i64,
    is_config_rejected: bool,
) -> Value {
    let file = |path: &str| files.get(path).map_or("", String::as_str);
    let object = |[name, socket, driver]: [&str; 3], cri: Value| {
        let texts =
            [("name", text(name)), ("socket", text(socket)), ("cgroup_driver", text(driver))];
        Value::object(texts.into_iter().chain([("cri", cri)]))
    };
    let known = sockets.first().copied().unwrap_or_default();
    let containerd = Config::parse(file(CONTAINERD));
    let (name, driver) = match known {
        "/run/containerd/containerd.sock" => {
            ("containerd", containerd.as_ref().map_or("", Config::cgroup_driver))
        }
        "/run/crio/crio.sock" => ("cri-o", crio(files)),
        "/run/cri-dockerd.sock" | "/run/docker.sock" => {
            ("docker", docker(file("/etc/docker/daemon.json"), cgroup))
        }
        _ => return object([""; 3], Value::Null(Type::Bool)),
    };
    let cri = name != "containerd" || containerd.as_ref().is_none_or(Config::has_cri);
    // No pod was ever started with such a file, so its defaults say nothing about the host.
    let is_unusable = !cri || (name == "containerd" && is_config_rejected);
    object([name, known, if is_unusable { "" } else { driver }], cri.into())
}

fn crio(files: &BTreeMap<String, String>) -> &'static str {
    let manager = |text: &str| {
        let config: toml::Value = toml::from_str(text).ok()?;
        config.get("crio")?.get("runtime")?.get("cgroup_manager")?.as_str().map(str::to_owned)
    };
    let configs = files.iter().filter(|(path, _)| path.starts_with("/etc/crio/"));
    match configs.rev().find_map(|(_, text)| manager(text)).as_deref() {
        Some("cgroupfs") => "cgroupfs",
        _ => "systemd",
    }
}

fn docker(daemon: &str, cgroup: i64) -> &'static str {
    let daemon: serde_json::Value = serde_json::from_str(daemon).unwrap_or_default();
    let options = daemon["exec-opts"].as_array().into_iter().flatten();
    let mut options = options.filter_map(|option| option.as_str()?.split_once('='));
    let driver = options.rfind(|(name, _)| name.trim() == "native.cgroupdriver");
    match (driver.map(|(_, value)| value.trim()), cgroup) {
        (Some("cgroupfs"), _) | (None, 1) => "cgroupfs",
        _ => "systemd",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_addresses_are_extracted_from_routes() {
        let trie = "Local:\n  +-- 10.77.0.0/24 2 0 2\n     |-- 10.77.0.0\n        /32 link UNICAST\n     \
                    |-- 10.77.0.11\n        /32 host LOCAL\n     |-- 127.0.0.1\n        /32 host LOCAL\n";
        let inet6 = "fe800000000000000000000000000001 02 40 20 80 eth0\n\
                     20010db8000000000000000000000001 02 40 00 80 eth0\n";
        assert_eq!(format!("{:?}", addresses(trie, inet6)), r#"["10.77.0.11", "2001:db8::1"]"#);
    }

    #[test]
    fn header_line_alone_means_no_swap() {
        assert!(!swap("Filename\tType\tSize\n\n"));
        assert!(swap("Filename\tType\tSize\n/dev/sda2 partition 1\n"));
    }

    #[test]
    fn versions_are_bare() {
        assert_eq!(version("Kubernetes v1.20.2"), "1.20.2");
        assert_eq!(version("etcd Version: 3.4.23"), "3.4.23");
        assert_eq!(version("containerd containerd.io v2.1.5 fcd43222"), "2.1.5");
        assert_eq!(version(""), "");
    }

    #[test]
    fn no_cgroup_driver_is_derived_from_an_unusable_configuration() {
        let driver = |config: &str, is_rejected| {
            let files = BTreeMap::from([(CONTAINERD.to_owned(), config.to_owned())]);
            let runtime = runtime(&["/run/containerd/containerd.sock"], &files, 2, is_rejected);
            runtime.attr("cgroup_driver").and_then(Value::as_str).map(str::to_owned)
        };
        assert_eq!(driver("version = 2\n", false).as_deref(), Some("cgroupfs"));
        assert_eq!(driver("disabled_plugins = [\"cri\"]\n", false), None);
        assert_eq!(driver("version = \n", true), None);
    }

    #[test]
    fn cgroup_drivers_are_read_where_they_are_set() {
        let config = "[crio.runtime]\ncgroup_manager = 'cgroupfs' # not systemd".to_owned();
        assert_eq!(crio(&[("/etc/crio/crio.conf".to_owned(), config)].into()), "cgroupfs");
        assert_eq!(docker(r#"{"exec-opts": ["native.cgroupdriver = systemd"]}"#, 1), "systemd");
        assert_eq!(docker("", 2), "systemd");
        assert_eq!(docker("", 1), "cgroupfs");
    }
}
