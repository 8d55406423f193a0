//! The validity of certificates: how long a new one lasts, and when too little of it is left.

use quorate_engine::clocks::difference;
use quorate_engine::diag::Diagnostic;
use quorate_engine::resource::Refusal;
use quorate_engine::value::Value;
use quorate_engine::world::Host;
use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};

use super::Description;
use crate::attrs::typed::attributes;
use crate::host::facts::Facts;
use crate::tls::{BACKDATE, CertificateFormat, LEAF_LIFETIME};

/// A certificate is renewed when less than this part of its validity is left, in percent.
const RENEW_BELOW_PERCENT: i32 = 30;

/// Clocks may differ by this much before a certificate counts as not valid yet. kubeadm dates its
/// certificates back by as much for the same reason.
const CLOCK_SKEW: Duration = BACKDATE;

attributes! {
    /// The time that a certificate lasts.
    pub(super) struct Lifetime {
        /// The lifetime of a new certificate in hours.
        optional validity_hours: i64 = LEAF_LIFETIME.whole_hours(),
        /// The certificate is renewed when fewer hours than this are left. By default 30 % of its
        /// lifetime.
        optional renew_before_hours: Option<i64> = None,
    }
}

/// The time that a new certificate lasts, be it a CA's or another one.
pub(super) fn lifetime(object: &Value) -> Result<Duration, Refusal> {
    match Lifetime::of(object).validity_hours() {
        // A thousand years: beyond the calendar's end the certificate could not be written.
        Some(hours @ 1..=8_766_000) => Ok(Duration::hours(hours)),
        _ => {
            let detail = "`validity_hours` must be a whole number of hours, 1 or more.";
            let diagnostic = Diagnostic::error("The lifetime is not valid", detail);
            Err(Refusal::of("validity_hours", diagnostic))
        }
    }
}

/// Refuses a new certificate that its host would take for invalid, because one of the two clocks is
/// wrong. What runs there would be let in by nobody. The engine refuses such a plan as a whole, but
/// after `-refresh=false` the clock of the host is known only when the certificate is made.
pub(super) fn check_clock(
    config: &Value,
    host: &Host,
    format: CertificateFormat,
    lifetime: Duration,
) -> Result<(), Refusal> {
    let offset = Facts::about(config).and_then(|facts| facts.clock_offset_ms).unwrap_or_default();
    let offset = Duration::milliseconds(offset);
    // The old format is valid as long as its CA has been.
    let is_old_enough = offset >= -CLOCK_SKEW || format == CertificateFormat::Classic;
    if is_old_enough && offset < lifetime {
        return Ok(());
    }
    let difference = difference(offset.whole_minutes());
    let detail = format!(
        "The clock of {host} is {difference}, so that a new certificate would be invalid there. Nothing has \
         been touched."
    );
    let help = "Set the wrong clock right, best with NTP, and plan again.";
    Err(Diagnostic::error("A clock is wrong", detail).help(help).into())
}

/// A window as long as the lifetime would renew the certificate with every apply.
pub(super) fn check_window(object: &Value) -> Result<(), Refusal> {
    let known = Lifetime::of(object);
    let given = known.renew_before_hours().zip(known.validity_hours());
    let wrong = given.filter(|(window, lifetime)| !(0..*lifetime).contains(window));
    let Some((window, lifetime)) = wrong else { return Ok(()) };
    let detail = format!(
        "`renew_before_hours` is {window}, and the certificate lasts {lifetime} hours: it would be \
         renewed with every apply."
    );
    let diagnostic = Diagnostic::error("The renewal window is not valid", detail);
    let help =
        "Make it shorter than `validity_hours`, or leave it out to renew when 30 % are left.";
    Err(Refusal::of("renew_before_hours", diagnostic.help(help)))
}

/// Says why a certificate is issued again because of its dates, if it is.
pub(super) fn outdated(prior: &Value, wanted: &Value, now: i64) -> Option<String> {
    let validity = Validity::of(prior, now)?;
    if validity.is_in_the_future() {
        let begin = Description::of(prior).not_before()?;
        return Some(format!("issued again: it is not valid before {begin}"));
    }
    let hours = Lifetime::of(wanted).renew_before_hours();
    let rule = match hours {
        _ if !validity.is_short(hours.map(Duration::hours)) => return None,
        _ if validity.left.is_negative() => String::new(),
        Some(hours) => format!(", less than the {hours} hours of renew_before_hours"),
        None => format!(", less than {RENEW_BELOW_PERCENT} %"),
    };
    Some(format!("renewed: {}{rule}", validity.words()))
}

/// Says when another lifetime takes effect. The present certificate stays in use until then.
pub(super) fn taking_effect(prior: &Value, wanted: &Value) -> Option<String> {
    let [before, after] = [prior, wanted].map(|object| Lifetime::of(object).validity_hours());
    let hours = after.filter(|after| before.is_some_and(|before| before != *after))?;
    let validity = Validity::of(prior, 0)?;
    let window = validity.window(Lifetime::of(wanted).renew_before_hours().map(Duration::hours));
    let renewed = OffsetDateTime::UNIX_EPOCH.checked_add(validity.left - window)?.date();
    Some(format!(
        "the next certificate lasts {hours} hours: this one is renewed from {renewed} on, or now with -replace and its \
         address"
    ))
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
        let (begin, end) = (time(known.not_before())?, time(known.not_after())?);
        let left = Duration::seconds(end.unix_timestamp().saturating_sub(now));
        Some(Self { total: end - begin, left })
    }

    /// Tells whether less is left than the window in which a certificate is renewed.
    pub fn is_short(self, window: Option<Duration>) -> bool {
        self.left < self.window(window)
    }

    /// The window, or the part of the period that it is by default.
    fn window(self, window: Option<Duration>) -> Duration {
        let share = self.total.checked_mul(RENEW_BELOW_PERCENT);
        window.or_else(|| Some(share? / 100)).unwrap_or(self.total)
    }

    /// Tells whether the period begins later than clocks may differ.
    fn is_in_the_future(self) -> bool {
        self.left > self.total.saturating_add(CLOCK_SKEW)
    }

    /// Writes `20 days left of 365`, or how long ago the period ended.
    pub fn words(self) -> String {
        if self.left.is_negative() {
            return format!("expired {} ago", days(-self.left));
        }
        format!("{} left of {}", days(self.left), self.total.whole_days())
    }
}

/// Writes hours below two days, else the nearest day: a certificate made a second ago has all its
/// days.
fn days(span: Duration) -> String {
    match (span.whole_days(), span.whole_hours()) {
        (0, 1) => "1 hour".to_owned(),
        (0, hours) => format!("{hours} hours"),
        (1, 24) => "1 day".to_owned(),
        (1, hours) => format!("{hours} hours"),
        _ => format!("{} days", span.saturating_add(Duration::hours(12)).whole_days()),
    }
}

/// Writes a moment in whole seconds.
pub(super) fn rfc3339(time: OffsetDateTime) -> String {
    time.format(&Rfc3339).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_validity_period_runs_short() {
        let object = Value::object([
            ("not_before", "2026-01-01T00:00:00Z".into()),
            ("not_after", "2027-01-01T00:00:00Z".into()),
        ]);
        let begin = 1_767_225_600;
        let day = 86_400;
        for (days, short, words) in [
            (0, false, "365 days left of 365"),
            (255, false, "110 days left of 365"),
            (256, true, "109 days left of 365"),
            (345, true, "20 days left of 365"),
            (364, true, "1 day left of 365"),
            (368, true, "expired 3 days ago"),
        ] {
            let validity = Validity::of(&object, begin + days * day).unwrap();
            assert_eq!(validity.is_short(None), short, "{days}");
            assert_eq!(validity.words(), words);
        }
        let at = |moment| Validity::of(&object, moment).unwrap();
        assert_eq!(at(begin + 1).words(), "365 days left of 365");
        assert_eq!(at(begin + 364 * day - 7200).words(), "26 hours left of 365");
        assert!(at(begin).is_short(Some(Duration::days(366))));
        assert_eq!(Validity::of(&Value::object::<&str>([]), 0), None);
        for (early, expected) in [(0, false), (300, false), (301, true), (day, true)] {
            assert_eq!(at(begin - early).is_in_the_future(), expected, "{early}");
        }
    }
}
