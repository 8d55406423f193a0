//! Checks for invalid etcd flag values, and for paths that are not mounted into the pod.

use std::net::SocketAddr;

use quorate_engine::suggest::nearest;
use quorate_transport::path::below;

use super::Setting;
use super::flag_table::Kind;
use crate::etcd::spec::flags::EtcdMember;
use crate::kube_formats::duration::parse_duration;
use crate::lint::Finding;

/// The values that Go's `strconv.ParseBool` accepts.
const BOOLS: [&str; 12] =
    ["1", "t", "T", "TRUE", "true", "True", "0", "f", "F", "FALSE", "false", "False"];
/// The log outputs that are not files (etcd: server/embed/config_logging.go).
const STREAMS: [&str; 5] = ["", "default", "stdout", "stderr", "systemd/journal"];

/// Reports a value that would make etcd exit, or a path outside the pod's volumes.
pub(super) fn check(member: &EtcdMember, kind: &Kind, setting: &Setting) -> Option<Finding> {
    let value = setting.value.as_str();
    let Some(expected) = expected_if_invalid(kind, value) else {
        return unmounted(member, kind, setting);
    };
    let detail = format!("{setting} is `{value}`, but etcd expects {expected}.");
    let finding = Finding::error("Invalid flag value", detail);
    if *kind == Kind::Bytes
        && let Some(bytes) = in_bytes(value)
    {
        return Some(finding.help(format!("Use {bytes}.")));
    }
    Some(finding.help("etcd would exit at startup and the member would stay down."))
}

/// Describes the expected values if `value` is invalid.
fn expected_if_invalid(kind: &Kind, value: &str) -> Option<String> {
    let is_int = || value.parse::<i64>().is_ok();
    let wrong = |valid: bool, expected: &str| (!valid).then(|| expected.to_owned());
    match kind {
        Kind::Action => {
            Some("this flag only as a request to print information and exit".to_owned())
        }
        Kind::Bool => wrong(BOOLS.contains(&value), "`true` or `false`"),
        Kind::Bytes => wrong(is_int(), "a number of bytes, without a unit"),
        Kind::Int => wrong(is_int(), "an integer, without a unit"),
        Kind::Uint => wrong(value.parse::<u64>().is_ok(), "a non-negative integer, without a unit"),
        Kind::Duration => wrong(parse_duration(value).is_some(), "a duration such as `5s`"),
        Kind::Retention => wrong(
            is_int() || parse_duration(value).is_some(),
            "an integer or a duration such as `5m`",
        ),
        Kind::Gates(known) => value.split(',').find_map(|gate| wrong_gate(known, gate)),
        Kind::OneOf(words) => {
            // In the table, `jwt,*` means `jwt` followed by comma-separated options.
            let is_match = |word: &&str| match word.strip_suffix('*') {
                Some(start) => value.starts_with(start),
                None => *word == value,
            };
            wrong(words.iter().any(is_match), &format!("one of `{}`", words.join("`, `")))
        }
        Kind::Listen => wrong(
            each(value, is_listen_url),
            "URLs of the form `https://ip:port`, separated by commas",
        ),
        Kind::Urls => wrong(
            each(value, |url| authority(url).is_some_and(has_port)),
            "URLs of the form `https://host:port`, separated by commas",
        ),
        Kind::List | Kind::Logs | Kind::Path | Kind::Text => None,
    }
}

fn wrong_gate(known: &[&'static str], gate: &str) -> Option<String> {
    let (name, state) = gate.split_once('=').unwrap_or((gate, ""));
    let is_known = known.contains(&name);
    if is_known && BOOLS.contains(&state) {
        return None;
    }
    let example =
        if is_known { name } else { nearest(name, known).unwrap_or("InitialCorruptCheck") };
    Some(format!("feature gates that this release supports, such as `{example}=true`"))
}

fn each(urls: &str, valid: impl Fn(&str) -> bool) -> bool {
    urls.is_empty() || urls.split(',').all(|url| valid(url.trim()))
}

/// etcd: `checkBindURLs` in server/embed/config.go.
fn is_listen_url(url: &str) -> bool {
    authority(url).is_some_and(|authority| {
        authority.parse::<SocketAddr>().is_ok()
            || authority.strip_prefix("localhost:").is_some_and(|port| port.parse::<u16>().is_ok())
    })
}

/// etcd: `NewURLs` in client/pkg/types/urls.go.
fn authority(url: &str) -> Option<&str> {
    url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))
}

fn has_port(authority: &str) -> bool {
    let parts = authority.rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

/// The number of bytes that `8G`, `8GiB` or `8 GB` most likely means.
fn in_bytes(text: &str) -> Option<u64> {
    let end = text.find(|c: char| !c.is_ascii_digit())?;
    let unit = text[end..].trim().to_ascii_lowercase();
    let power = ["k", "m", "g", "t"].iter().position(|prefix| unit.starts_with(prefix))?;
    let factor = 1024_u64.checked_pow(u32::try_from(power).ok()? + 1)?;
    text[..end].parse::<u64>().ok()?.checked_mul(factor)
}

/// Reports a path outside the pod's volumes. Host files are not visible there, and anything etcd
/// writes there is lost when the pod restarts.
fn unmounted(member: &EtcdMember, kind: &Kind, setting: &Setting) -> Option<Finding> {
    if member.tls.is_some() {
        return None;
    }
    let mounts = [member.data_dir.clone(), format!("{}/etcd", member.certificates_dir)];
    let is_mounted = |path: &str| {
        let is_inside = !path.split('/').any(|part| part == "..");
        is_inside && mounts.iter().any(|mount| below(path, mount).is_some())
    };
    let path = paths(kind, &setting.value).into_iter().find(|path| !is_mounted(path))?;
    let detail = format!(
        "{setting} refers to `{path}`, but the etcd pod mounts only {} and {} from the host.",
        mounts[0], mounts[1]
    );
    let help = "Use a path under one of these directories. Elsewhere, etcd cannot see host files, \
                and anything it writes is lost when the container restarts.";
    Some(Finding::error("Path is outside the etcd pod's volumes", detail).help(help))
}

fn paths<'a>(kind: &Kind, value: &'a str) -> Vec<&'a str> {
    let parts = value.split(',').map(str::trim);
    match kind {
        Kind::Path if !value.is_empty() => vec![value],
        Kind::Logs => parts
            .filter(|output| !STREAMS.contains(output) && !output.starts_with("/dev/std"))
            .collect(),
        // The keys of `--auth-token=jwt,pub-key=…,priv-key=…`.
        Kind::OneOf(_) => parts
            .filter_map(|part| part.strip_prefix("pub-key=").or(part.strip_prefix("priv-key=")))
            .collect(),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Source;
    use super::super::flag_table::flag;
    use super::*;

    fn summary(name: &str, value: &str) -> Option<&'static str> {
        let member =
            EtcdMember::new("1.34".parse().unwrap(), "infra0", "10.0.0.6".parse().unwrap());
        let setting =
            Setting { name: name.to_owned(), value: value.to_owned(), source: Source::Flag };
        let kind = &flag(None, name).unwrap().kind;
        check(&member, kind, &setting).map(|finding| finding.summary)
    }

    #[test]
    fn rejects_invalid_values_and_unmounted_paths() {
        const INVALID: Option<&str> = Some("Invalid flag value");
        const OUTSIDE: Option<&str> = Some("Path is outside the etcd pod's volumes");
        for (name, value, expected) in [
            ("version", "true", INVALID),
            ("pre-vote", "false", None),
            ("pre-vote", "yes", INVALID),
            ("quota-backend-bytes", "8589934592", None),
            ("quota-backend-bytes", "-1", None),
            ("quota-backend-bytes", "8G", INVALID),
            ("quota-backend-bytes", "", INVALID),
            ("snapshot-count", "-1", INVALID),
            ("heartbeat-interval", "100ms", INVALID),
            ("warning-apply-duration", "100ms", None),
            ("warning-apply-duration", "100", INVALID),
            ("auto-compaction-retention", "8", None),
            ("auto-compaction-retention", "8h", None),
            ("auto-compaction-retention", "x", INVALID),
            ("auto-compaction-mode", "x", INVALID),
            ("auth-token", "jwt,pub-key=/var/lib/etcd/k.pub,sign-method=RS256", None),
            ("auth-token", "jwt,pub-key=/etc/k.pub,sign-method=RS256", OUTSIDE),
            ("auth-token", "jwt", INVALID),
            ("feature-gates", "InitialCorruptCheck=true,LeaseCheckpoint=false", None),
            ("feature-gates", "InitialCorruptCheck", INVALID),
            ("feature-gates", "NoSuchGate=true", INVALID),
            ("listen-metrics-urls", "http://127.0.0.1:2381,http://[::]:2381", None),
            ("listen-metrics-urls", "http://localhost:2381", None),
            ("listen-metrics-urls", "127.0.0.1:2381", INVALID),
            ("listen-metrics-urls", "http://infra0:2381", INVALID),
            ("listen-metrics-urls", "http://127.0.0.1:2381/", INVALID),
            ("advertise-client-urls", "https://infra0:2379", None),
            ("advertise-client-urls", "https://infra0", INVALID),
            ("wal-dir", "", None),
            ("wal-dir", "/var/lib/etcd/wal", None),
            ("wal-dir", "/var/lib/etcd-wal", OUTSIDE),
            ("wal-dir", "/var/lib/etcd/../wal", OUTSIDE),
            ("wal-dir", "wal", OUTSIDE),
            ("peer-cert-file", "/etc/kubernetes/pki/etcd/peer.crt", None),
            ("peer-cert-file", "/etc/ssl/peer.crt", OUTSIDE),
            ("log-outputs", "stderr,/var/lib/etcd/etcd.log", None),
            ("log-outputs", "stderr,/var/log/etcd/etcd.log", OUTSIDE),
        ] {
            assert_eq!(summary(name, value), expected, "{name}={value}");
        }
    }

    #[test]
    fn parses_sizes_with_units() {
        for (text, bytes) in [
            ("8G", Some(8 << 30)),
            ("8 GiB", Some(8 << 30)),
            ("512mb", Some(512 << 20)),
            ("8", None),
            ("G", None),
            ("99999999999T", None),
        ] {
            assert_eq!(in_bytes(text), bytes, "{text}");
        }
    }
}
