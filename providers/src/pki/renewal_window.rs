//! The one rule for when a certificate is renewed, and when a check reports that it was not.
//!
//! The window is a share of the lifetime that the *next* certificate will have. Going by the
//! current one would let a certificate that someone has issued for two days expire between two
//! weekly runs. A fixed window would renew one that is meant to be short on every run.

use quorate_engine::value::Value;
use time::Duration;

use super::Ca;
use super::validity::{self, Lifetime};

/// By default, a certificate is renewed when less than this percentage of a lifetime is left.
pub(super) const RENEW_BELOW_PERCENT: i32 = 30;

/// The time before its expiry during which a certificate is due for renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RenewalWindow(pub(super) Duration);

impl RenewalWindow {
    /// Returns the default window of a certificate whose successor will have this lifetime.
    pub fn of_lifetime(lifetime: Duration) -> RenewalWindow {
        RenewalWindow(lifetime / 100_i32 * RENEW_BELOW_PERCENT)
    }

    /// Returns the window of a `pki_certificate` that the `pki_ca` object `ca` issues.
    pub fn of_object(object: &Value, ca: &Value, current_lifetime: Duration) -> RenewalWindow {
        if let Some(hours) = Lifetime::of(object).renew_before_hours() {
            return RenewalWindow(Duration::seconds(hours.saturating_mul(3600)));
        }
        // Whoever else has the key decides the lifetime, and may shorten the configured one.
        let is_signed_elsewhere =
            Ca::of(ca).sign_command().is_some() || Ca::of(ca).sealed_key().is_none();
        if is_signed_elsewhere {
            return RenewalWindow::of_lifetime(current_lifetime);
        }
        RenewalWindow::of_lifetime(validity::lifetime(object).unwrap_or(current_lifetime))
    }

    /// Returns true if a certificate with this much time `left` is to be renewed.
    pub fn is_due(self, left: Duration) -> bool {
        left < self.0
    }

    /// Returns true once half of the window has passed. Only then may a check advise an apply. Any
    /// earlier, it would report a short certificate although its scheduled renewal works.
    pub fn is_overdue(self, left: Duration) -> bool {
        left < self.0 / 2_i32
    }
}
