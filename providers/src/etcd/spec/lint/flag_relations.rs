//! Checks for conflicting etcd settings, and for settings that etcd accepts but that are unsafe.

use super::{Setting, Source, flag_table, value};
use crate::lint::Finding;

/// A flag, a predicate for its unsafe values, and their effect.
type Harm = (&'static str, fn(&str) -> bool, &'static str);

/// Each entry was tested: a member starts with it and reports itself healthy.
const HARMFUL: [Harm; 10] = [
    ("advertise-client-urls", |urls| urls.is_empty(), "Clients cannot discover the members."),
    ("bcrypt-cost", |cost| outside(cost, 4, 31), "etcd ignores it and uses 10."),
    ("max-learners", |count| count == "0", "Members cannot be added safely."),
    ("max-snapshots", |count| count == "0", "Old snapshots are never removed."),
    ("max-wals", |count| count == "0", "Old WAL files are never removed and fill the disk."),
    ("metrics", |kind| !["basic", "extensive"].contains(&kind), "etcd treats it as `basic`."),
    (
        "quota-backend-bytes",
        |bytes| outside(bytes, 0, 8 << 30),
        "With no quota, or one above 8 GiB, the database can grow until a member cannot start in \
         time.",
    ),
    ("snapshot-count", |count| count == "0", "etcd ignores it and uses its default."),
    ("strict-reconfig-check", is_off, "etcd allows member removals that lose quorum."),
    ("unsafe-no-fsync", is_on, "A power failure can lose acknowledged writes."),
];

/// Finds settings that etcd accepts but that are unsafe.
pub(super) fn harmful(settings: &[Setting]) -> Vec<Finding> {
    let harm = |(name, is_harmful, effect): &Harm| {
        let given = value(settings, name).filter(|value| is_harmful(value))?;
        let detail = format!("--{name} is `{given}`. {effect}");
        Some(Finding::warning("Unsafe etcd setting", detail))
    };
    HARMFUL.iter().filter_map(harm).collect()
}

/// Finds settings that are valid individually but together make etcd exit.
///
/// etcd: `Config.Validate` in server/embed/config.go.
pub(super) fn conflicts(settings: &[Setting]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut require = |valid: bool, detail: String| {
        if !valid {
            let help = "etcd would exit at startup and the member would stay down.";
            findings.push(Finding::error("Conflicting etcd settings", detail).help(help));
        }
    };
    let text = |name| value(settings, name).unwrap_or_default();
    let number = |name, default| text(name).parse::<u64>().unwrap_or(default);
    let heartbeat = number("heartbeat-interval", 100);
    let election = number("election-timeout", 1000);
    require(heartbeat > 0, "--heartbeat-interval must be greater than 0 ms.".to_owned());
    require(
        heartbeat.checked_mul(5).is_some_and(|min| min <= election),
        format!(
            "--election-timeout is {election} ms, but must be at least five times \
             --heartbeat-interval ({heartbeat} ms)."
        ),
    );
    require(election <= 50_000, format!("--election-timeout is {election} ms; the limit is 50 s."));
    for name in ["discovery", "discovery-endpoints", "discovery-srv"] {
        let detail = format!("--{name} and --initial-cluster are mutually exclusive.");
        require(text(name).is_empty(), detail);
    }
    require(
        text("peer-cert-allowed-cn").is_empty() || text("peer-cert-allowed-hostname").is_empty(),
        "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive."
            .to_owned(),
    );
    require(
        text("tls-min-version") != "TLS1.3" || text("cipher-suites").is_empty(),
        "--cipher-suites cannot be set when --tls-min-version is TLS1.3.".to_owned(),
    );
    require(
        is_off(text("enable-log-rotation")) || text("log-outputs").starts_with('/'),
        "--enable-log-rotation requires a single file in --log-outputs.".to_owned(),
    );
    let gates = text("feature-gates");
    require(
        !gates.contains("LeaseCheckpointPersist=true") || gates.contains("LeaseCheckpoint=true"),
        "The LeaseCheckpointPersist feature gate requires LeaseCheckpoint.".to_owned(),
    );
    findings.extend(given_twice(settings));
    findings
}

/// Finds settings given twice: as a flag and a variable, or under their old and new names.
fn given_twice(settings: &[Setting]) -> Vec<Finding> {
    let twice = |setting: &Setting| {
        let is_flag = |other: &&Setting| {
            (other.source, setting.source) == (Source::Flag, Source::Environment)
                && other.name == setting.name
        };
        let other = settings.iter().find(is_flag).map(Setting::to_string);
        let other = other.or_else(|| successor(settings, &setting.name))?;
        let detail = format!("{setting} and {other} configure the same setting.");
        let help = format!("Remove {setting}. etcd exits if both are set.");
        Some(Finding::error("Duplicate etcd setting", detail).help(help))
    };
    settings.iter().filter_map(twice).collect()
}

/// Returns the replacement of an experimental flag if that is set too.
fn successor(settings: &[Setting], name: &str) -> Option<String> {
    let plain = name.strip_prefix("experimental-")?;
    if let Some(setting) = settings.iter().find(|setting| setting.name == plain) {
        return Some(setting.to_string());
    }
    let gate = flag_table::history(name).find_map(|flag| flag.successor)?;
    let gate = gate.strip_prefix("feature-gates=")?.strip_suffix("true")?;
    let is_given =
        value(settings, "feature-gates")?.split(',').any(|given| given.starts_with(gate));
    is_given.then(|| format!("the feature gate {}", gate.trim_end_matches('=')))
}

/// Returns true if `text` is a number outside `least..=most`.
fn outside(text: &str, min: i64, max: i64) -> bool {
    text.parse::<i64>().is_ok_and(|number| !(min..=max).contains(&number))
}

fn is_off(flag: &str) -> bool {
    ["", "0", "f", "F", "FALSE", "false", "False"].contains(&flag)
}

fn is_on(flag: &str) -> bool {
    !is_off(flag)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(words: &str) -> Vec<Setting> {
        let setting = |word: &str| {
            let (name, value) = word.split_once('=').unwrap();
            let source = if name.starts_with("ETCD_") { Source::Environment } else { Source::Flag };
            let name = name.trim_start_matches("ETCD_").to_ascii_lowercase().replace('_', "-");
            Setting { name, value: value.to_owned(), source }
        };
        words.split_whitespace().map(setting).collect()
    }

    #[test]
    fn reports_conflicting_settings() {
        for (words, count) in [
            ("heartbeat-interval=100 election-timeout=500", 0),
            ("heartbeat-interval=100 election-timeout=499", 1),
            ("heartbeat-interval=200", 0),
            ("heartbeat-interval=300", 1),
            ("election-timeout=60000", 1),
            ("heartbeat-interval=0", 1),
            ("heartbeat-interval=18446744073709551615", 1),
            ("discovery-srv=example.org", 1),
            ("tls-min-version=TLS1.3", 0),
            ("tls-min-version=TLS1.3 cipher-suites=X", 1),
            ("enable-log-rotation=true", 1),
            ("enable-log-rotation=true log-outputs=/var/lib/etcd/log", 0),
            ("feature-gates=LeaseCheckpointPersist=true", 1),
            ("feature-gates=LeaseCheckpointPersist=true,LeaseCheckpoint=true", 0),
            ("max-txn-ops=1 ETCD_MAX_TXN_OPS=1", 1),
            ("ETCD_MAX_TXN_OPS=1", 0),
            ("memory-mlock=true experimental-memory-mlock=true", 1),
            ("experimental-memory-mlock=true ETCD_MEMORY_MLOCK=true", 1),
            ("experimental-initial-corrupt-check=true feature-gates=InitialCorruptCheck=true", 1),
            ("experimental-initial-corrupt-check=true feature-gates=CompactHashCheck=true", 0),
        ] {
            assert_eq!(conflicts(&settings(words)).len(), count, "{words}");
        }
    }

    #[test]
    fn warns_about_unsafe_settings() {
        for (word, count) in [
            ("snapshot-count=0", 1),
            ("snapshot-count=10000", 0),
            ("quota-backend-bytes=-1", 1),
            ("quota-backend-bytes=8589934592", 0),
            ("quota-backend-bytes=99999999999", 1),
            ("metrics=x", 1),
            ("metrics=extensive", 0),
            ("bcrypt-cost=2", 1),
            ("max-learners=0", 1),
            ("unsafe-no-fsync=true", 1),
            ("unsafe-no-fsync=false", 0),
            ("strict-reconfig-check=true", 0),
            ("strict-reconfig-check=false", 1),
        ] {
            assert_eq!(harmful(&settings(word)).len(), count, "{word}");
        }
    }
}
