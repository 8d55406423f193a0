//! The expiry of the certificates of members and API servers.

use std::collections::BTreeSet;

use quorate_engine::observe::join_all;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look};

use super::diagnosis::{DAY, age};
use super::problem::Problem;
use super::view::View;
use crate::attrs;
use crate::etcd::topology::exchange::in_one_round_trip;
use crate::etcd::topology::observation::Expiry;

/// The expiry warning threshold. `apply` renews certificates long before this.
const DAYS_LEFT: i64 = 14;
const RENEW: &str = "Run `quorate apply` to renew it. Schedule a weekly apply to automate renewal.";

/// Reads the API servers' `pki_certificate` objects from their hosts, where kubeadm may have
/// renewed them. The expiry is `None` if the certificate cannot be read.
pub(super) async fn of_api_servers(look: &dyn Look, all: &[Value]) -> Vec<(Host, Option<Expiry>)> {
    let own = all.iter().filter(|of| attrs::text(of, "profile") == Some("apiserver-etcd-client"));
    let read = async |object| {
        let (host, path) = (attrs::host(object).ok()?, attrs::text(object, "cert_path")?);
        let expiry = in_one_round_trip(look, &host, |ask| Expiry::read(path, ask)).await;
        Some((host, expiry.ok().flatten()))
    };
    join_all(own.map(read)).await.into_iter().flatten().collect()
}

pub(super) fn expiring(view: &View<'_>) -> Vec<Problem> {
    let problem = |Expiry { path, not_after }: &Expiry, owner: &str| {
        let left = age(Some(not_after - view.now).filter(|of| (0..DAYS_LEFT * DAY).contains(of))?);
        let detail = format!("{path} of {owner} expires in {left}. Connections will then fail.");
        Some(Problem::new("Certificate expires soon", detail, RENEW))
    };
    let members = view.each_host(|own| {
        problem(own.certificates.iter().min_by_key(|of| of.not_after)?, &own.member.name)
    });
    let api_servers =
        view.api_servers.iter().filter_map(|(host, of)| problem(of.as_ref()?, &host.name));
    members.into_iter().chain(api_servers).collect()
}

pub(super) fn expired(view: &View<'_>) -> Vec<Problem> {
    let all = view.api_servers.iter().filter_map(|(host, expiry)| Some((host, expiry.as_ref()?)));
    let all = all.filter(|(_, expiry)| expiry.not_after < view.now);
    let details = all.map(|(host, Expiry { path, .. })| format!("{path} of {host} has expired."));
    details.map(|detail| Problem::new("API server certificate expired", detail, RENEW)).collect()
}

/// Reports the control plane nodes whose keys or etcd client certificate could not be read.
pub(super) fn not_checked(view: &View<'_>) -> Vec<Problem> {
    let hosts = view.api_servers.iter().filter(|of| of.1.is_none()).map(|of| of.0.clone());
    let hosts = hosts.chain(view.control_planes.iter().flat_map(|of| of.unread()));
    let problem = |host| {
        let detail = format!("Cannot read the keys or the etcd client certificate of {host}.");
        let help = "Run `quorate plan`, which reports an unreachable host or a missing file.";
        Problem::new("Control plane node not checked", detail, help)
    };
    BTreeSet::from_iter(hosts.map(|host| host.name)).into_iter().map(problem).collect()
}
