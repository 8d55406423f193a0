//! A member's Prometheus metrics, counted since process start or since an earlier scrape.

use std::collections::BTreeMap;

use quorate_engine::world::Reply;

/// One scrape of a member's metrics, keyed by name and labels as exposed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metrics(BTreeMap<String, f64>);

/// The period that counters cover: since an earlier scrape, or since process start.
#[derive(Clone, Copy, Debug)]
pub struct Period<'m> {
    /// The latest scrape.
    pub now: &'m Metrics,
    /// The earlier scrape, or `None` for the start of the process.
    pub before: Option<&'m Metrics>,
}

/// A histogram of durations in which each bucket bound is twice the previous one.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histogram {
    /// Upper bounds in seconds, each with its cumulative count.
    buckets: Vec<(f64, f64)>,
}

impl Metrics {
    /// Parses a metrics response. Returns `None` if the request failed.
    pub fn read(reply: Option<&Reply>) -> Option<Metrics> {
        let Some(Reply::Http { status: 200, body }) = reply else { return None };
        let text = String::from_utf8_lossy(body);
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let metric = |line: &str| {
            let (key, value) = line.rsplit_once(' ')?;
            Some((key.to_owned(), value.parse().ok()?))
        };
        Some(Metrics(lines.filter_map(metric).collect()))
    }

    /// Returns the value of a metric without labels.
    pub fn value(&self, name: &str) -> Option<f64> {
        self.0.get(name).copied()
    }

    /// Returns the process start as Unix time. All counters were 0 then.
    fn started(&self) -> Option<f64> {
        self.value("process_start_time_seconds")
    }
}

/// The value of a label in `To="a",le="0.1"}`.
fn labeled<'l>(labels: &'l str, label: &str) -> Option<&'l str> {
    let mut pairs = labels.trim_end_matches('}').split(',');
    pairs.find_map(|pair| pair.strip_prefix(label)?.strip_prefix("=\"")?.strip_suffix('"'))
}

impl Period<'_> {
    /// Returns the length of the period in seconds, up to the Unix time `now`. Returns `None` if
    /// there is no earlier scrape and the process does not report its start time.
    pub fn seconds(&self, now: f64, interval: f64) -> Option<f64> {
        match self.earlier() {
            Some(_) => Some(interval),
            None => Some((now - self.now.started()?).max(0.0)),
        }
    }

    /// Returns the earlier scrape, unless the process has restarted since.
    fn earlier(&self) -> Option<&Metrics> {
        self.before.filter(|before| before.started() == self.now.started())
    }

    /// Returns the increase of a counter.
    pub fn count(&self, key: &str) -> f64 {
        let before = self.earlier().and_then(|before| before.value(key));
        self.now.value(key).unwrap_or(0.0) - before.unwrap_or(0.0)
    }

    /// Returns a histogram metric, optionally filtered by a label.
    pub fn histogram(&self, metric: &str, label: Option<(&str, &str)>) -> Histogram {
        let prefix = format!("{metric}_bucket{{");
        let Metrics(series) = self.now;
        let mut buckets: Vec<(f64, f64)> = Vec::new();
        // The keys are sorted, so those with the prefix are adjacent.
        for (key, _) in series.range(prefix.clone()..) {
            let Some(labels) = key.strip_prefix(&prefix) else { break };
            if let Some((label, wanted)) = label
                && labeled(labels, label) != Some(wanted)
            {
                continue;
            }
            if let Some(bound) = labeled(labels, "le").and_then(|bound| bound.parse().ok()) {
                buckets.push((bound, self.count(key)));
            }
        }
        buckets.sort_by(|(bound, _), (other_bound, _)| bound.total_cmp(other_bound));
        Histogram { buckets }
    }
}

impl Histogram {
    /// Returns the number of observations.
    pub fn total(&self) -> f64 {
        self.buckets.last().map_or(0.0, |(_, count)| *count)
    }

    /// Returns the highest bound, in seconds, exceeded by at least this fraction of observations.
    pub fn exceeded_by(&self, fraction: f64) -> f64 {
        let total = self.total();
        let exceeded = |(_, count): &&(f64, f64)| total > 0.0 && total - count >= fraction * total;
        self.buckets.iter().filter(exceeded).map(|(bound, _)| *bound).fold(0.0, f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metrics(started: u32, counts: [u32; 4]) -> Metrics {
        let [a, b, c, all] = counts;
        let text = format!(
            "# HELP x y\nprocess_start_time_seconds {started}e+00\nx_total {all}\n\
             x_bucket{{To=\"a\",le=\"0.008\"}} {a}\nx_bucket{{To=\"a\",le=\"0.016\"}} {b}\n\
             x_bucket{{To=\"a\",le=\"0.032\"}} {c}\nx_bucket{{To=\"a\",le=\"+Inf\"}} {all}\n\
             x_bucket{{To=\"b\",le=\"+Inf\"}} 1\nx_count{{To=\"a\"}} {all}\n"
        );
        Metrics::read(Some(&Reply::Http { status: 200, body: text.into_bytes().into() })).unwrap()
    }

    #[test]
    fn period_starts_at_process_start_or_earlier_scrape() {
        let before = metrics(7, [90, 97, 100, 100]);
        let now = metrics(7, [90, 97, 199, 200]);
        let whole = Period { now: &now, before: None };
        let last = Period { now: &now, before: Some(&before) };
        assert_eq!((whole.count("x_total"), last.count("x_total")), (200.0, 100.0));
        assert_eq!((whole.seconds(107.0, 3.0), last.seconds(107.0, 3.0)), (Some(100.0), Some(3.0)));
        let times = |period: &Period<'_>| period.histogram("x", Some(("To", "a")));
        assert_eq!((times(&whole).total(), times(&last).total()), (200.0, 100.0));
        assert_eq!(
            (times(&whole).exceeded_by(0.01), times(&last).exceeded_by(0.01)),
            (0.016, 0.032)
        );
        assert_eq!(times(&whole).exceeded_by(0.9), 0.0);
        // The process has restarted, which resets its counters.
        let again = metrics(8, [1, 1, 1, 1]);
        let period = Period { now: &again, before: Some(&now) };
        assert_eq!((period.count("x_total"), period.seconds(10.0, 3.0)), (1.0, Some(2.0)));
        assert_eq!(Histogram::default().exceeded_by(0.5), 0.0);
    }
}
