//! Certificate lifetimes and renewal windows.

use quorate_engine::diag::Diagnostic;
use quorate_engine::observed::clock_skew::describe_offset;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};

use super::renewal_window::{RENEW_BELOW_PERCENT, RenewalWindow};
use super::{Description, ca_expiry};
use crate::attrs::typed::attributes;
use crate::host::facts::Facts;
use crate::rules::no_hours;
use crate::tls::{BACKDATE, LEAF_LIFETIME};

/// The clock skew that is tolerated before a certificate counts as not yet valid. kubeadm backdates
/// its certificates by the same amount.
const CLOCK_SKEW: Duration = BACKDATE;

attributes! {
    /// The lifetime and renewal window of a certificate.
    pub(super) struct Lifetime {
        /// The lifetime of a new certificate in hours.
        optional validity_hours: i64 [validated_by(no_hours)] = LEAF_LIFETIME.whole_hours(),
        /// The certificate is renewed when it expires in fewer than this many hours. Defaults to 30
        /// % of its lifetime.
        optional renew_before_hours: Option<i64> [validated_by(no_hours)] = None,
    }
}

/// Returns the configured lifetime of a CA or leaf certificate.
pub(super) fn lifetime(object: &Value) -> Result<Duration, Refusal> {
    match Lifetime::of(object).validity_hours() {
        // At most 1000 years, so that the expiry date can be encoded.
        Some(hours @ 1..=8_766_000) => Ok(Duration::hours(hours)),
        _ => {
            let detail = "`validity_hours` must be a whole number of hours, 1 or more.";
            let diagnostic = Diagnostic::error("Invalid certificate lifetime", detail);
            Err(Refusal::of("validity_hours", diagnostic))
        }
    }
}

/// Refuses to issue a certificate that clock skew would make invalid on its host, locking out the
/// process that uses it. The engine rejects such plans too, but a host's clock may be
/// known only when the certificate is issued.
pub(super) fn check_clock(config: &Value, host: &Host, lifetime: Duration) -> Result<(), Refusal> {
    let offset = Facts::about(config).and_then(|facts| facts.clock_offset_ms).unwrap_or_default();
    let offset = Duration::milliseconds(offset);
    if offset >= -CLOCK_SKEW && offset < lifetime {
        return Ok(());
    }
    let difference = describe_offset(offset.whole_minutes());
    let detail = format!(
        "The clock of {host} is {difference}, so a new certificate would be invalid there. \
         Nothing was changed."
    );
    let help = "Synchronize the clocks, preferably with NTP, and plan again.";
    Err(Diagnostic::error("Clock skew detected", detail).help(help).into())
}

/// Rejects a renewal window that covers the whole lifetime, which would renew on every apply.
pub(super) fn check_window(object: &Value) -> Result<(), Refusal> {
    let known = Lifetime::of(object);
    let Some(window) = known.renew_before_hours() else { return Ok(()) };
    let Some(lifetime) = known.validity_hours() else { return Ok(()) };
    if (0..lifetime).contains(&window) {
        return Ok(());
    }
    let detail = format!(
        "`renew_before_hours` is {window}, but the certificate is valid for {lifetime} hours, so \
         it would be renewed on every apply."
    );
    let diagnostic = Diagnostic::error("Invalid renewal window", detail);
    let help = "Set it below that lifetime, or omit it to renew when 30 % of the lifetime is left.";
    Err(Refusal::of("renew_before_hours", diagnostic.help(help)))
}

/// Like [`check_window`], for a certificate that a signer has just issued with `left` to run.
pub(super) fn check_signed_window(object: &Value, left: Duration) -> Result<(), Refusal> {
    let Some(window) = Lifetime::of(object).renew_before_hours() else { return Ok(()) };
    if left > Duration::hours(window) {
        return Ok(());
    }
    let detail = format!(
        "`renew_before_hours` is {window}, but the signer has shortened the certificate to {} \
         hours, so it would be renewed on every apply.",
        left.saturating_add(Duration::minutes(30)).whole_hours()
    );
    let diagnostic = Diagnostic::error("Invalid renewal window", detail);
    let help = "Set it below that lifetime, omit it to renew when 30 % of the lifetime is left, or \
                raise the signer's limit.";
    Err(Refusal::of("renew_before_hours", diagnostic.help(help)))
}

/// Returns the reason to reissue a certificate because of its validity period, if any.
pub(super) fn outdated(prior: &Value, wanted: &Value, ca: &Value, now: i64) -> Option<String> {
    let validity = Validity::of(prior, now)?;
    if validity.is_not_yet_valid() {
        let begin = Description::of(prior).not_before()?;
        return Some(format!("reissued: not valid before {begin}"));
    }
    if !RenewalWindow::of_object(wanted, ca, validity.total).is_due(validity.left) {
        return None;
    }
    if is_capped(prior, ca) {
        return None;
    }
    let rule = match Lifetime::of(wanted).renew_before_hours() {
        _ if validity.left.is_negative() => String::new(),
        Some(hours) => format!(", less than the {hours} hours of renew_before_hours"),
        None if validity.is_due() => format!(", less than {RENEW_BELOW_PERCENT}% of its lifetime"),
        None => format!(", less than {RENEW_BELOW_PERCENT}% of validity_hours"),
    };
    Some(format!("renewed: {}{rule}", validity.describe()))
}

fn is_capped(certificate: &Value, ca: &Value) -> bool {
    let since_epoch = Validity::of(certificate, 0);
    since_epoch.is_some_and(|validity| ca_expiry::is_capped_by(ca, validity.left.whole_seconds()))
}

/// Returns an object's `not_before` as a Unix timestamp.
pub(super) fn begin(object: &Value) -> Option<i64> {
    let text = Description::of(object).not_before()?;
    Some(OffsetDateTime::parse(&text, &Rfc3339).ok()?.unix_timestamp())
}

/// Returns a note on when a changed lifetime takes effect. The current certificate is kept.
pub(super) fn lifetime_note(prior: &Value, wanted: &Value, ca: &Value) -> Option<String> {
    let hours = Lifetime::of(wanted).validity_hours()?;
    if hours == Lifetime::of(prior).validity_hours()? {
        return None;
    }
    let until_then = if is_capped(prior, ca) {
        "lasts as long as its CA".to_owned()
    } else {
        let validity = Validity::of(prior, 0)?;
        let RenewalWindow(window) = RenewalWindow::of_object(wanted, ca, validity.total);
        let renewed = OffsetDateTime::UNIX_EPOCH.checked_add(validity.left - window)?.date();
        format!("is due for renewal on {renewed}")
    };
    Some(format!(
        "the next certificate will be valid for {hours} hours: this one {until_then}; to renew it \
         now, pass this object's address to -replace"
    ))
}

/// Returns the lifetimes of a certificate and of its successor in days, if that has less than half.
pub fn shortened_lifetime(before: &Value, after: &Value) -> Option<(i64, i64)> {
    let previous = Validity::of(before, 0)?.total;
    let next = Lifetime::of(after).validity_hours()?;
    (next < previous.whole_hours() / 2).then(|| (previous.whole_days(), next / 24))
}

/// The validity period of a certificate and how much of it is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Validity {
    pub total: Duration,
    pub left: Duration,
}

impl Validity {
    /// Reads the period from an object's `not_before` and `not_after`.
    pub fn of(object: &Value, now: i64) -> Option<Self> {
        let time = |text: Option<String>| OffsetDateTime::parse(&text?, &Rfc3339).ok();
        let known = Description::of(object);
        let begin = time(known.not_before())?;
        let end = time(known.not_after())?;
        let left = Duration::seconds(end.unix_timestamp().saturating_sub(now));
        Some(Self { total: end - begin, left })
    }

    /// True if the certificate is due to be replaced by one with the same lifetime.
    pub fn is_due(self) -> bool {
        RenewalWindow::of_lifetime(self.total).is_due(self.left)
    }

    /// True if `not_before` is in the future by more than the tolerated clock skew.
    fn is_not_yet_valid(self) -> bool {
        self.left > self.total.saturating_add(CLOCK_SKEW)
    }

    /// Formats as `expires in 20 days` or `expired 3 days ago`.
    pub fn describe(self) -> String {
        if self.left.is_negative() {
            return format!("expired {} ago", days(-self.left));
        }
        format!("expires in {}", days(self.left))
    }
}

/// Formats a span in hours below two days, otherwise in days. Rounds to the nearest day, so that a
/// newly issued certificate shows its full lifetime.
fn days(span: Duration) -> String {
    match (span.whole_days(), span.whole_hours()) {
        (0, 1) => "1 hour".to_owned(),
        (0, hours) => format!("{hours} hours"),
        (1, 24) => "1 day".to_owned(),
        (1, hours) => format!("{hours} hours"),
        _ => format!("{} days", span.saturating_add(Duration::hours(12)).whole_days()),
    }
}

/// Formats a time as RFC 3339.
pub(super) fn rfc3339(time: OffsetDateTime) -> String {
    time.format(&Rfc3339).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_is_due_below_30_percent_of_lifetime() {
        let object = Value::object([
            ("not_before", "2026-01-01T00:00:00Z".into()),
            ("not_after", "2027-01-01T00:00:00Z".into()),
        ]);
        let begin = 1_767_225_600;
        let day = 86_400;
        for (days, short, expected) in [
            (0, false, "expires in 365 days"),
            (255, false, "expires in 110 days"),
            (256, true, "expires in 109 days"),
            (345, true, "expires in 20 days"),
            (364, true, "expires in 1 day"),
            (368, true, "expired 3 days ago"),
        ] {
            let validity = Validity::of(&object, begin + days * day).unwrap();
            assert_eq!(validity.is_due(), short, "{days}");
            assert_eq!(validity.describe(), expected);
        }
        let at = |moment| Validity::of(&object, moment).unwrap();
        assert_eq!(at(begin + 1).describe(), "expires in 365 days");
        assert_eq!(at(begin + 364 * day - 7200).describe(), "expires in 26 hours");
        assert!(RenewalWindow(Duration::days(366)).is_due(at(begin).left));
        assert_eq!(Validity::of(&Value::object::<&str>([]), 0), None);
        for (early, expected) in [(0, false), (300, false), (301, true), (day, true)] {
            assert_eq!(at(begin - early).is_not_yet_valid(), expected, "{early}");
        }
    }
}
