//! Parses host facts that could interfere with a new etcd member or the kubelet that runs it.
//!
//! These facts must not change from one apply to the next, or an output that shows them would too.
//! Ports on which kubelet and its pods listen are therefore omitted.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use quorate_engine::value::{Type, Value};

/// The first ephemeral port.
const EPHEMERAL: u16 = 32768;
/// The cap on reported free space. Larger values would change from run to run.
const ENOUGH_MIB: i64 = 8192;
/// Free space is rounded down to a multiple of this.
const STEP_MIB: i64 = 64;

/// Builds the facts from the files that were read, the keyed output lines, and the output of `ss`.
pub fn value<'a>(
    files: &BTreeMap<String, String>,
    values_of: impl Fn(&str) -> Vec<&'a str>,
    sockets: &str,
) -> Value {
    let existing = values_of("there");
    let texts = |paths: Vec<&str>| Value::list(Type::String, paths.into_iter().map(Value::from));
    let free = values_of("free").first().and_then(|line| free_mib(line));
    let listeners: BTreeMap<String, Value> =
        sockets.lines().filter_map(|line| listener(files, line)).collect();
    let listener_type = Type::object([("process", Type::String), ("unit", Type::String)]);
    Value::object([
        ("kubernetes_node", existing.contains(&"/etc/kubernetes/kubelet.conf").into()),
        ("kubernetes_files", texts(existing.clone())),
        ("manifests", texts(odd_manifests(&existing))),
        ("kubelet_drop_ins", texts(drop_ins(files))),
        ("listeners", Value::map(listener_type, listeners)),
        ("free_mib", free.map_or(Value::Null(Type::Number), Value::from)),
    ])
}

/// Returns manifests with unusual extensions. kubelet loads them as pods regardless.
fn odd_manifests<'a>(existing: &[&'a str]) -> Vec<&'a str> {
    let odd = |path: &&&str| {
        let usual = [".yaml", ".yml", ".json"].iter().any(|end| path.ends_with(end));
        path.starts_with("/etc/kubernetes/manifests/") && !path.ends_with('*') && !usual
    };
    existing.iter().filter(odd).copied().collect()
}

/// Returns the third-party drop-ins that set kubelet's command line.
fn drop_ins(files: &BTreeMap<String, String>) -> Vec<&str> {
    let drop_ins = files.iter().filter(|(path, _)| path.contains("/kubelet.service.d/"));
    drop_ins
        .filter(|(_, text)| !super::kubelet_unit::foreign_commands(text).is_empty())
        .map(|(path, _)| path.as_str())
        .collect()
}

/// Reads the free space from the last line of `df -Pk`.
fn free_mib(line: &str) -> Option<i64> {
    let kib: i64 = line.split_whitespace().nth(3)?.parse().ok()?;
    Some((kib / 1024 / STEP_MIB * STEP_MIB).min(ENOUGH_MIB))
}

/// Parses the address and the process from a line of `ss` (which requires iproute2), such as `0 128
/// 127.0.0.1:22 0.0.0.0:* users:(("sshd",pid=73,fd=3))`.
fn listener(files: &BTreeMap<String, String>, line: &str) -> Option<(String, Value)> {
    let (socket, process) = line.split_once(r#" users:((""#)?;
    let address = address(socket.split_whitespace().nth_back(1)?)?;
    let (name, rest) = process.split_once(r#"",pid="#)?;
    let pid = rest.split(',').next()?;
    let is_known = address.port() < EPHEMERAL;
    is_known.then_some((address.to_string(), process_and_unit(files, name, pid)?))
}

/// Returns the name of a process and its service, or `None` for kubelet, its pods, and etcd members
/// in the slice of an `etcd_service`.
fn process_and_unit(files: &BTreeMap<String, String>, name: &str, pid: &str) -> Option<Value> {
    let groups = files.get(&format!("/proc/{pid}/cgroup"))?;
    if name == "kubelet" || groups.contains("kubepods") || groups.contains("/etcd.slice/") {
        return None;
    }
    let unit = groups.split(['/', '\n']).rfind(|part| part.ends_with(".service"));
    Some(Value::object([("process", name.into()), ("unit", super::text(unit.unwrap_or_default()))]))
}

/// Reads an address as `127.0.0.53%lo:53`, `[::1]:22` or, for all addresses, `*:22`.
fn address(text: &str) -> Option<SocketAddr> {
    let (ip, port) = text.rsplit_once(':')?;
    let ip = ip.split('%').next()?.trim_matches(['[', ']']);
    let ip: IpAddr = if ip == "*" { Ipv6Addr::UNSPECIFIED.into() } else { ip.parse().ok()? };
    Some(SocketAddr::new(ip.to_canonical(), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(all: &[(&str, &str)]) -> BTreeMap<String, String> {
        all.iter().map(|(path, text)| ((*path).to_owned(), (*text).to_owned())).collect()
    }

    #[test]
    fn listeners_exclude_kubelet_pods() {
        let files = files(&[
            ("/proc/7/cgroup", "1:name=systemd:/system.slice/other.service\n0::/\n"),
            ("/proc/8/cgroup", "0::/kubepods/besteffort/pod1/2\n"),
        ]);
        let lines = [
            r#"0 5    127.0.0.1:2375  0.0.0.0:* users:(("socat",pid=7,fd=5),("sh",pid=6,fd=5))"#,
            r#"0 4096 10.77.0.11:2379 0.0.0.0:* users:(("etcd",pid=8,fd=8))"#,
            r#"0 4096 127.0.0.1:65535 0.0.0.0:* users:(("socat",pid=7,fd=6))"#,
            "0 64 0.0.0.0:2049 0.0.0.0:*",
        ];
        let found: Vec<_> = lines.iter().filter_map(|line| listener(&files, line)).collect();
        let socat = Value::object([("process", "socat".into()), ("unit", "other.service".into())]);
        assert_eq!(found, [("127.0.0.1:2375".to_owned(), socat)]);
    }

    #[test]
    fn addresses_are_read_as_ss_writes_them() {
        for (text, expected) in [
            ("10.77.0.11:2379", "10.77.0.11:2379"),
            ("127.0.0.53%lo:53", "127.0.0.53:53"),
            ("*:10250", "[::]:10250"),
            ("[::]:22", "[::]:22"),
            ("[::ffff:127.0.0.1]:22", "127.0.0.1:22"),
        ] {
            assert_eq!(address(text).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn backup_of_a_manifest_is_odd() {
        let manifests =
            ["/etc/kubernetes/manifests/etcd.yaml", "/etc/kubernetes/manifests/etcd.yaml.bak"];
        assert_eq!(odd_manifests(&manifests), manifests[1..]);
    }

    #[test]
    fn free_space_is_rounded_and_capped() {
        assert_eq!(free_mib("/dev/sda1 100000 1 300000 1% /"), Some(256));
        assert_eq!(free_mib("overlay 999999999 1 99999999 1% /"), Some(ENOUGH_MIB));
        assert_eq!(free_mib(""), None);
    }
}
