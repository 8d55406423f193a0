//! The expiry of the certificates of members and API servers.

use quorate_engine::observe::join_all;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look};

use super::diagnosis::{DAY, age};
use super::problem::Problem;
use super::view::View;
use crate::attrs;
use crate::etcd::topology::observation::{Expiry, in_one_round_trip};

/// The expiry warning threshold. `apply` renews certificates long before this.
const DAYS_LEFT: i64 = 14;

/// Reads the API servers' `pki_certificate` objects from their hosts, where kubeadm may have
/// renewed them. Omits those that cannot be read.
pub(super) async fn of_api_servers(look: &dyn Look, objects: &[Value]) -> Vec<(Host, Expiry)> {
    let own =
        objects.iter().filter(|of| attrs::text(of, "profile") == Some("apiserver-etcd-client"));
    let read = async |object| {
        let (host, path) = (attrs::host(object).ok()?, attrs::text(object, "cert_path")?);
        let expiry = in_one_round_trip(look, &host, |ask| Expiry::read(path, ask)).await.ok()??;
        Some((host, expiry))
    };
    join_all(own.map(read)).await.into_iter().flatten().collect()
}

/// The table of members shows their expired certificates, but not those of other hosts.
pub(super) fn expiring(view: &View<'_>) -> Vec<Problem> {
    let members = view.each_host(|own| {
        let first = own.certificates.iter().min_by_key(|of| of.not_after)?;
        problem(first, &own.member.name, view.now).filter(|_| first.not_after >= view.now)
    });
    let external = view.api_servers.iter().filter(|(host, expiry)| {
        !view
            .observations
            .iter()
            .any(|of| of.member.host == *host && of.certificates.contains(expiry))
    });
    let external = external.filter_map(|(host, expiry)| problem(expiry, &host.name, view.now));
    members.into_iter().chain(external).collect()
}

fn problem(Expiry { path, not_after }: &Expiry, owner: &str, now: i64) -> Option<Problem> {
    let (summary, when) = match Some(not_after - now).filter(|left| *left < DAYS_LEFT * DAY)? {
        ..0 => ("Certificate has expired", "has expired. New connections fail".to_owned()),
        left => (
            "Certificate expires soon",
            format!("expires in {}. Connections will then fail", age(left)),
        ),
    };
    let help = "Run `quorate apply` to renew it. Schedule a weekly apply to automate renewal.";
    Some(Problem::new(summary, format!("{path} of {owner} {when}."), help))
}
