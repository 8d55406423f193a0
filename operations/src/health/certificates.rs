//! The expiry of the certificates of members, API servers and clients, and of their CAs.

use std::ops::RangeInclusive;

use quorate_engine::advice::{Help, Quorate, help};
use quorate_engine::provider::IssuedCertificate;
use quorate_engine::value::Value;
use quorate_engine::world::{Host, Look, join_all};
use quorate_providers::advice::REPAIR_GUIDE;
use quorate_providers::attrs;
use quorate_providers::etcd::topology::exchange::in_one_round_trip;
use quorate_providers::etcd::topology::observation::Expiry;
use quorate_providers::pki::{Ca, RenewalWindow, ca_expiry};
use time::Duration;

use super::diagnosis::{DAY, age};
use super::problem::Problem;
use super::view::View;

/// No certificate is reported earlier than this, however long its lifetime is.
const DAYS_LEFT: i64 = 14;
/// No CA is reported earlier than this. Its rotation involves every machine and every client.
pub(super) const DAYS_LEFT_OF_CA: i64 = 365;

fn renew_help() -> Help {
    help!("Run `{}` to renew it, and schedule that.", Quorate::Apply)
}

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

/// Returns the time until an expiry, if that is within the next [`DAYS_LEFT`].
fn time_left(not_after: i64, now: i64) -> Option<Duration> {
    let left = not_after - now;
    (0..DAYS_LEFT * DAY).contains(&left).then(|| Duration::seconds(left))
}

/// Returns the window by which a plan renews a certificate on a host, or `None` if it lasts as long
/// as its CA.
fn renewal_window(view: &View<'_>, host: &Host, expiry: &Expiry) -> Option<RenewalWindow> {
    let lifetime = Duration::seconds(expiry.not_after - expiry.not_before);
    let object = view.certificates.iter().find(|object| {
        attrs::text(object, "cert_path") == Some(&expiry.path)
            && Host::of_object(object).as_ref() == Some(host)
    });
    let Some(object) = object else {
        // A member's CA file, which `cas_expiring` reports with the advice that fits.
        if view.authorities.iter().any(|ca| ca_expiry::end(ca) == Some(expiry.not_after)) {
            return None;
        }
        return Some(RenewalWindow::of_lifetime(lifetime));
    };
    let issuer = object.attr("ca").and_then(|ca| Ca::of(ca).certificate_pem());
    let ca = view.authorities.iter().find(|ca| Ca::of(ca).certificate_pem() == issuer);
    let ca = ca.unwrap_or(&Value::NULL);
    if ca_expiry::is_capped_by(ca, expiry.not_after) {
        return None;
    }
    Some(RenewalWindow::of_object(object, ca, lifetime))
}

/// Only a finding makes an operator renew a client's certificate, so it comes when that is due.
fn is_client_due(validity: &RangeInclusive<i64>, now: i64) -> bool {
    let window = RenewalWindow::of_lifetime(Duration::seconds(validity.end() - validity.start()));
    time_left(*validity.end(), now).is_some_and(|left| window.is_due(left))
}

fn is_overdue(view: &View<'_>, host: &Host, expiry: &Expiry) -> bool {
    let Some(left) = time_left(expiry.not_after, view.now) else { return false };
    renewal_window(view, host, expiry).is_some_and(|window| window.is_overdue(left))
}

/// Returns true after a validity period, for as long again as it has lasted.
///
/// Without that limit, a certificate that was issued for one afternoon would be reported until it
/// is revoked, which restarts the members.
fn has_expired_recently(validity: &RangeInclusive<i64>, now: i64) -> bool {
    let lifetime = validity.end() - validity.start();
    (1..=lifetime).contains(&(now - validity.end()))
}

pub(super) fn expiring(view: &View<'_>) -> Vec<Problem> {
    let problem = |host: &Host, expiry: &Expiry, owner: &str| {
        if !is_overdue(view, host, expiry) {
            return None;
        }
        let Expiry { path, not_after, .. } = expiry;
        let left = age(not_after - view.now);
        let detail = format!("{path} of {owner} expires in {left}. Connections will then fail.");
        let by_hand = format!("Renew it as {REPAIR_GUIDE} describes.");
        Some(Problem::new("Certificate expires soon", detail, renew_help()).without_state(by_hand))
    };
    let mut problems = view.each_host(|observed| {
        let earliest = observed.certificates.iter().min_by_key(|expiry| expiry.not_after)?;
        problem(&observed.member.host, earliest, &observed.member.name)
    });
    for (host, expiry) in &view.api_servers {
        if let Ok(expiry) = expiry {
            problems.extend(problem(host, expiry, &host.name));
        }
    }
    problems
}

pub(super) fn cas_expiring(view: &View<'_>) -> Vec<Problem> {
    let ends_soon =
        |ca: &&Value| ca_expiry::end(ca).is_some_and(|end| end - view.now < DAYS_LEFT_OF_CA * DAY);
    let cas = view.authorities.iter().filter(ends_soon);
    cas.flat_map(|ca| ca_expiry::warnings(ca, view.now)).map(Problem::from).collect()
}

pub(super) fn clients_expiring(view: &View<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for certificate in view.clients {
        let IssuedCertificate { name, serial, not_after, .. } = certificate;
        let Some(validity) = certificate.validity() else { continue };
        let (summary, event) = if has_expired_recently(&validity, view.now) {
            (
                "Client certificate has expired",
                format!("expired on {not_after}. New connections fail"),
            )
        } else if is_client_due(&validity, view.now) {
            let event = format!("expires on {not_after}. Its connections will then fail");
            ("Client certificate expires soon", event)
        } else {
            continue;
        };
        let detail = format!("The certificate of the client {name} {event}.");
        let help = help!(
            "No apply renews it. Run `{}` with the options that it was issued with and a new \
             -out=DIR, and install the result. If the client no longer exists, add {serial:?} to \
             revoked_serials.",
            Quorate::CertIssue.with(name.to_string())
        );
        problems.push(Problem::new(summary, detail, help));
    }
    problems
}

pub(super) fn expired(view: &View<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    for (host, expiry) in &view.api_servers {
        if let Ok(Expiry { path, not_after, .. }) = expiry
            && *not_after < view.now
        {
            let detail = format!("{path} of {host} has expired.");
            problems.push(Problem::new("API server certificate expired", detail, renew_help()));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threshold_follows_the_lifetime_up_to_14_days() {
        let host = Host { name: "a".into(), connection: "{}".into() };
        for (lifetime_days, is_client, first_hours_left) in [
            (365, false, 14 * 24),
            (30, false, 108),
            (5, false, 18),
            (365, true, 14 * 24),
            (5, true, 36),
        ] {
            let end = lifetime_days * DAY;
            let expiry = Expiry { path: String::new(), not_before: 0, not_after: end };
            let is_reported = |left: i64| {
                let view = View { now: end - left, ..View::default() };
                if is_client {
                    is_client_due(&(0..=end), view.now)
                } else {
                    is_overdue(&view, &host, &expiry)
                }
            };
            let first = first_hours_left * 3600;
            let reported = [first, first - 1, 0, -1].map(is_reported);
            assert_eq!(reported, [false, true, true, false], "{lifetime_days}, {is_client}");
        }
    }

    #[test]
    fn expired_certificate_is_reported_for_as_long_as_it_was_valid() {
        let is_reported = |now| has_expired_recently(&(0..=DAY), now);
        let reported = [DAY, DAY + 1, 2 * DAY, 2 * DAY + 1].map(is_reported);
        assert_eq!(reported, [false, true, true, false]);
    }
}
