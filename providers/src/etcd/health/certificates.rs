//! The expiry of the certificates of members, API servers and clients.

use quorate_engine::observe::join_all;
use quorate_engine::state::{IssuedCertificate, rfc3339};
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
/// renewed them. The error says why a certificate cannot be read.
pub(super) async fn of_api_servers(
    look: &dyn Look,
    certificates: &[Value],
) -> Vec<(Host, Result<Expiry, String>)> {
    let client_certificates = certificates
        .iter()
        .filter(|object| attrs::text(object, "profile") == Some("apiserver-etcd-client"));
    let read = async |object| {
        let host = attrs::host(object).ok()?;
        let path = attrs::text(object, "cert_path")?;
        let expiry = in_one_round_trip(look, &host, |ask| Expiry::read(path, ask)).await;
        let expiry = match expiry {
            Ok(expiry) => expiry.ok_or_else(|| format!("{path} is missing or invalid.")),
            Err(error) => Err(error.detail),
        };
        Some((host, expiry))
    };
    join_all(client_certificates.map(read)).await.into_iter().flatten().collect()
}

pub(super) fn expiring(view: &View<'_>) -> Vec<Problem> {
    let problem = |Expiry { path, not_after }: &Expiry, owner: &str| {
        let seconds_left = not_after - view.now;
        if !(0..DAYS_LEFT * DAY).contains(&seconds_left) {
            return None;
        }
        let left = age(seconds_left);
        let detail = format!("{path} of {owner} expires in {left}. Connections will then fail.");
        Some(Problem::new("Certificate expires soon", detail, RENEW))
    };
    let mut problems = view.each_host(|observed| {
        let earliest = observed.certificates.iter().min_by_key(|expiry| expiry.not_after)?;
        problem(earliest, &observed.member.name)
    });
    for (host, expiry) in &view.api_servers {
        if let Ok(expiry) = expiry {
            problems.extend(problem(expiry, &host.name));
        }
    }
    problems
}

pub(super) fn clients_expiring(view: &View<'_>) -> Vec<Problem> {
    let threshold = rfc3339(view.now + DAYS_LEFT * DAY);
    let mut problems = Vec::new();
    for IssuedCertificate { name, serial, not_after, .. } in view.clients {
        if *not_after >= threshold {
            continue;
        }
        let detail = format!(
            "The certificate of the client {name} expires on {not_after}. Its connections will \
             then fail."
        );
        let help = format!(
            "No apply renews it. Run `quorate cert issue {name}` with the options that it was \
             issued with, and install the result. If the client no longer exists, add \
             {serial:?} to revoked_serials."
        );
        problems.push(Problem::new("Client certificate expires soon", detail, help));
    }
    problems
}

pub(super) fn expired(view: &View<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (host, expiry) in &view.api_servers {
        if let Ok(Expiry { path, not_after }) = expiry
            && *not_after < view.now
        {
            let detail = format!("{path} of {host} has expired.");
            problems.push(Problem::new("API server certificate expired", detail, RENEW));
        }
    }
    problems
}
