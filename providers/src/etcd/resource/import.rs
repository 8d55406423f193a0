//! Imports a running member, deriving its attributes from its etcd flags.

use std::net::IpAddr;

use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;

use crate::etcd::runner::stacked::is_stacked;
use crate::etcd::runner::systemd::Certificates;
use crate::etcd::runner::{Flags, Runner, RunnerKind, systemd};
use crate::etcd::spec::flags::host_of;
use crate::etcd::spec::member::{self, Inputs, Lifecycle};
use crate::etcd::spec::network::{Network, port_of};
use crate::etcd::topology::probe;
use crate::kube_formats::pod::TRUSTED_CAS_ANNOTATION;
use crate::{attrs, import_id};

/// The error for a data directory without a manifest or settings file that identifies the member.
pub(crate) fn unidentified() -> Refusal {
    import_id::refused(
        "The host has etcd data, but no manifest or settings file identifies the member.",
        "Restore the member's manifest or settings file, then import again.",
    )
}

/// Returns the object as its process flags describe it. If the configuration describes a different
/// member, planning fails so that the running member is not lost. `--initial-cluster` is ignored:
/// etcd reads it only on a member's first start, and the membership may have changed since.
pub(crate) fn from_flags(seen: &Value, flags: &Flags) -> Result<Value, Refusal> {
    let flag = |name: &str| flags.get(name).map(String::as_str);
    let text = |name: &str| flag(name).map(str::to_owned);
    let (client_url, peer_url) =
        (text("advertise-client-urls"), text("initial-advertise-peer-urls"));
    // Ports are optional, so record them only if they differ from the configuration.
    let configured = member::ports(seen)?;
    let other_port = |url: &Option<String>, configured: u16| {
        port_of(first(url)?).filter(|port| *port != configured).map(i64::from)
    };
    // Query the member with the certificates it currently uses.
    let recorded_files = Certificates::of(seen);
    let certificates = [
        recorded_files
            .peer_cert_file()
            .map(|_| Certificates::peer_cert_file(text("peer-cert-file"))),
        recorded_files.peer_key_file().map(|_| Certificates::peer_key_file(text("peer-key-file"))),
        recorded_files
            .peer_ca_file()
            .map(|_| Certificates::peer_ca_file(text("peer-trusted-ca-file"))),
        text("trusted-ca-file").map(Certificates::ca_file),
        text("cert-file").map(Certificates::cert_file),
        text("key-file").map(Certificates::key_file),
        flag("trusted-ca-file")
            .and_then(|file| file.strip_suffix("/etcd/ca.crt"))
            .map(|dir| Inputs::certificates_dir(dir.to_owned())),
    ];
    // The paths of a stacked member are those of its future unit.
    let is_recorded = |name: &str| seen.attr(name).is_some() && !is_stacked(seen);
    let certificates = certificates.into_iter().flatten().filter(|(name, _)| is_recorded(name));
    let found = &first(&peer_url).map_or(seen.clone(), |url| with_peer_host(seen, host_of(url)));
    let described = [
        text("name").map(Inputs::name),
        text("data-dir").map(Inputs::data_dir),
        other_port(&client_url, configured.client).map(Inputs::client_port),
        other_port(&peer_url, configured.peer).map(Inputs::peer_port),
        // The cluster-wide checks need the URLs before this object is planned.
        client_url.or_else(|| probe::client_url(found)).map(Lifecycle::client_url),
        peer_url.map(Lifecycle::peer_url),
        Some(Lifecycle::health_url(flag("listen-metrics-urls").and_then(member::health_url_from))),
    ];
    Ok(attrs::with(found, described.into_iter().flatten().chain(certificates)))
}

/// Returns the marker of [`member::restarted_for`] in the files of an observed member.
pub(crate) fn restart_marker(runner: &dyn Runner, seen: &Value) -> Option<String> {
    let files = runner.startup_files(seen).ok()?;
    let mut texts = files.iter().filter_map(|file| attrs::text(seen, file.attr));
    match runner.kind() {
        RunnerKind::Systemd => texts.find_map(systemd::restart_marker),
        RunnerKind::Kubelet => {
            let pod: serde_json::Value = quorate_engine::yaml::read(texts.next()?).ok()?;
            pod["metadata"]["annotations"][TRUSTED_CAS_ANNOTATION].as_str().map(str::to_owned)
        }
    }
}

/// Records the host in a member's peer URL, if the configuration has another one.
fn with_peer_host(seen: &Value, host: &str) -> Value {
    let (address, network) = member::network(seen).ok().unzip();
    let network = network.unwrap_or_default();
    let host = host.to_owned();
    let changes = match host.parse::<IpAddr>() {
        _ if address.is_some_and(|address| network.peer_host(address) == host) => vec![],
        Err(_) => vec![Inputs::peer_dns_name(host)],
        Ok(_) if network == Network::default() => vec![Inputs::address(host)],
        Ok(_) => vec![Inputs::peer_address(host), Inputs::peer_dns_name(None)],
    };
    attrs::with(seen, changes)
}

fn first(urls: &Option<String>) -> Option<&str> {
    urls.as_deref()?.split(',').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_derived_from_flags() {
        let flags = [
            ("name", "infra1"),
            ("data-dir", "/data"),
            ("initial-advertise-peer-urls", "https://[fd00::7]:2380"),
            ("advertise-client-urls", "https://[fd00::7]:2379"),
            ("listen-metrics-urls", "http://127.0.0.1:2381"),
        ];
        let flags = flags.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let seen = Value::object([("name", "other".into())]);
        let found = from_flags(&seen, &flags).unwrap();
        let text = |name| attrs::text(&found, name);
        assert_eq!((text("name"), text("data_dir")), (Some("infra1"), Some("/data")));
        assert_eq!(text("address"), Some("fd00::7"));
        assert_eq!(text("client_url"), Some("https://[fd00::7]:2379"));
        assert!(found.attr("peer_port").is_none());
        let other = attrs::with(&seen, [("peer_port", 12380.into())]);
        assert_eq!(from_flags(&other, &flags).unwrap().attr("peer_port"), Some(&2380.into()));
        assert_eq!(text("health_url"), Some("http://127.0.0.1:2381/health"));
    }
}
