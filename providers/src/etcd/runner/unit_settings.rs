//! The operator's own lines in a member's unit: environment variables, limits and scheduling.

use quorate_engine::value::Value;
use regex::Regex;

const BYTES: &str = r"[0-9]+(\.[0-9]+)?[KMGT]?|([0-9]{1,2}|100)%|infinity";
const WEIGHT: &str = "[1-9][0-9]{0,3}|10000";
const CPUS: &str = "[0-9]+([-, ]+[0-9]+)*";
const LIMIT: &str = "([0-9]+[KMGT]?|infinity)(:([0-9]+[KMGT]?|infinity))?";

/// The accepted directives and their syntax, from systemd.exec(5) and systemd.resource-control(5).
/// systemd ignores an invalid value.
pub const DIRECTIVES: [(&str, &str); 19] = [
    ("AllowedCPUs", CPUS),
    ("CPUAffinity", CPUS),
    ("CPUQuota", "[1-9][0-9]*%"),
    ("CPUSchedulingPolicy", "other|batch|idle|fifo|rr"),
    ("CPUSchedulingPriority", "[0-9]{1,2}"),
    ("CPUWeight", WEIGHT),
    ("IOSchedulingClass", "realtime|best-effort|idle|[1-3]"),
    ("IOSchedulingPriority", "[0-7]"),
    ("IOWeight", WEIGHT),
    ("LimitMEMLOCK", LIMIT),
    ("LimitNOFILE", "([0-9]+|infinity)(:([0-9]+|infinity))?"),
    ("MemoryHigh", BYTES),
    ("MemoryLow", BYTES),
    ("MemoryMax", BYTES),
    ("MemoryMin", BYTES),
    ("MemorySwapMax", BYTES),
    ("Nice", "-?1?[0-9]|-20"),
    ("OOMScoreAdjust", "-?([0-9]{1,3}|1000)"),
    ("TasksMax", "[1-9][0-9]*|([1-9][0-9]?|100)%|infinity"),
];

fn matches(pattern: &str, text: &str) -> bool {
    Regex::new(&format!("^({pattern})$")).is_ok_and(|regex| regex.is_match(text))
}

/// Validates `unit_settings`.
pub fn no_directives(value: &Value) -> Option<String> {
    value.entries()?.iter().find_map(|(name, value)| {
        let Some((_, pattern)) = DIRECTIVES.iter().find(|(known, _)| **known == **name) else {
            return Some(format!(
                "`{name}` is not one of {}",
                DIRECTIVES.map(|(directive, _)| directive).join(", ")
            ));
        };
        let text = value.as_str().filter(|text| !matches(pattern, text))?;
        Some(format!("`{text}` is not a valid {name}, which must match {pattern}"))
    })
}

/// Validates `extra_envs`.
pub fn no_environment(value: &Value) -> Option<String> {
    let mut names = value.entries()?.keys();
    if let Some(name) = names.clone().find(|name| name.starts_with("ETCD_")) {
        return Some(format!("`{name}` is an etcd flag, which belongs in `extra_args`"));
    }
    let odd = names.find(|name| !matches("[A-Za-z_][A-Za-z0-9_]*", name));
    odd.map(|name| format!("`{name}` is not a valid name")).or(crate::rules::no_lines(value))
}

/// Returns the line that sets a variable. systemd expands specifiers and C escapes in it.
pub(super) fn environment_line((name, value): (&String, &String)) -> String {
    let value = value.replace('\\', r"\\").replace('"', "\\\"").replace('%', "%%");
    format!("Environment=\"{name}={value}\"\n")
}
