//! Shows how far long work has got, with its rate and the time left.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use quorate_engine::world::activity::{Activity, Amount};
use quorate_providers::units::size;

use super::progress::{REPORT_INTERVAL, row};
use super::stderr;
use crate::wording::text::{clean, seconds};

/// The number of columns of a progress bar.
const BAR_WIDTH: usize = 10;

/// Describes measurements. Rates are averages since the first measurement of an attempt.
#[derive(Default)]
pub struct Meter(Option<(Activity, Instant)>);

impl Meter {
    /// Returns a text such as `uploading /a: 10 MB of 50 MB, 2 MB/s, 20s left`. With a bar, the
    /// figures come first, because a terminal cuts off long rows.
    pub fn describe(&mut self, activity: &Activity, now: Instant, has_bar: bool) -> String {
        let Activity { what, attempt, amount } = activity;
        self.0.take_if(|(first, _)| (&first.what, &first.attempt) != (what, attempt));
        let (first, since) = self.0.get_or_insert_with(|| (activity.clone(), now));
        let (done, total, before) = match (*amount, first.amount) {
            (Amount::Bytes { done, total }, Amount::Bytes { done: before, .. }) => {
                (done, total.map(|total| total.max(done)), before)
            }
            (Amount::Backlog { entries }, _) => return format!("{what}: {entries} entries behind"),
            _ => return what.clone(),
        };
        let millis = now.saturating_duration_since(*since).as_millis() as u64;
        let rate = done.saturating_sub(before).saturating_mul(1000).checked_div(millis);
        let rate = rate.filter(|rate| *rate > 0);
        let mut figures = size(done);
        if let Some(total) = total {
            figures += &format!(" of {}", size(total));
        }
        if let Some(rate) = rate {
            figures += &format!(", {}/s", size(rate));
            if let Some(total) = total {
                figures +=
                    &format!(", {} left", seconds(Duration::from_secs((total - done) / rate)));
            }
        }
        if has_bar && let Some(total) = total {
            let bar = "=".repeat((done as f64 / total as f64 * BAR_WIDTH as f64) as usize);
            return format!("[{bar:BAR_WIDTH$}] {figures}: {what}");
        }
        format!("{what}: {figures}")
    }
}

/// Shows one activity on standard error until it is dropped: as a row that is updated in place on
/// a terminal, and otherwise as periodic lines.
#[derive(Default)]
pub struct Ticker {
    meter: Meter,
    /// The row, and the time of the last line.
    shown: Option<(ProgressBar, Instant)>,
}

impl Ticker {
    /// Shows the latest measurement.
    pub fn show(&mut self, activity: Activity) {
        let now = Instant::now();
        let (row, printed) = self.shown.get_or_insert_with(|| (row(), now));
        let text = format!("    {}", clean(&self.meter.describe(&activity, now, !row.is_hidden())));
        if !row.is_hidden() {
            row.set_message(text);
        } else if now.saturating_duration_since(*printed) >= REPORT_INTERVAL {
            *printed = now;
            stderr::print_line(text);
        }
    }
}

/// Returns a function that shows measurements until it is dropped.
pub fn ticker() -> impl FnMut(Activity) {
    let mut ticker = Ticker::default();
    move |activity| ticker.show(activity)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_and_time_left_start_again_with_each_attempt() {
        let mut meter = Meter::default();
        let start = Instant::now();
        let mut at = |seconds, attempt: &str, megabytes: u64, has_bar| {
            let activity = Activity::transfer("copying", megabytes * 1_000_000, Some(200_000_000));
            let activity = Activity { attempt: attempt.to_owned(), ..activity };
            meter.describe(&activity, start + Duration::from_secs(seconds), has_bar)
        };
        assert_eq!(at(0, "a", 20, false), "copying: 20 MB of 200 MB");
        assert_eq!(at(2, "a", 40, false), "copying: 40 MB of 200 MB, 10 MB/s, 16s left");
        assert_eq!(
            at(4, "a", 100, true),
            "[=====     ] 100 MB of 200 MB, 20 MB/s, 5s left: copying"
        );
        assert_eq!(at(5, "b", 10, false), "copying: 10 MB of 200 MB");
        // The total of a snapshot is an estimate.
        assert_eq!(at(9, "b", 210, false), "copying: 210 MB of 210 MB, 50 MB/s, 0s left");
    }
}
