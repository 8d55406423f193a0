//! The settings of the kubelet's next start, from its unit, its environment and its configuration.

use serde_json::Value as Json;

use super::{Inspection, Unit};
use crate::path::parent;
use crate::script::formats::environment::Environment;
use crate::script::formats::unit_properties::Properties;

pub(super) const KUBELET: &str = "kubelet.service";

/// The kubelet of a host. Its methods return `None` for a setting that is unknown, and empty text
/// for one that is not set.
pub(super) struct Kubelet<'h> {
    pub host: &'h Inspection,
    pub unit: Unit<'h>,
    pub program: &'h str,
    /// The arguments, with the variables expanded.
    pub arguments: Vec<String>,
}

/// What the command line says about a flag.
enum Flag<'a> {
    Absent,
    Value(&'a str),
    Unknown,
}

impl<'h> Kubelet<'h> {
    pub fn of(host: &'h Inspection) -> Option<Kubelet<'h>> {
        let of_manager = host.output(&["systemctl", "show", "-p", "Environment"]);
        let of_unit = host.output(&[
            "systemctl",
            "show",
            "-p",
            "Environment,UnsetEnvironment",
            "--",
            KUBELET,
        ]);
        let unit = Unit::of(host, KUBELET)?;
        // A wrapper can pass any arguments.
        let command = unit.command().filter(|command| command.file_name() == "kubelet")?;
        // Each source overrides the earlier ones (systemd.exec(5)).
        let of_unit = Properties(of_unit?);
        let mut environment = Environment::default();
        environment.assign(Properties(of_manager?).get("Environment"))?;
        environment.assign(of_unit.get("Environment"))?;
        for text in environment_files(host, &unit) {
            environment.load(text?);
        }
        environment.unset(of_unit.get("UnsetEnvironment"));
        let arguments = environment.expand(&command.arguments)?;
        Some(Kubelet { host, unit, program: command.path, arguments })
    }

    /// Finds the last use of a flag. Returns its value after `=`, and the arguments that follow.
    fn last_use(&self, name: &str) -> Option<(Option<&str>, &[String])> {
        self.arguments.iter().enumerate().rev().find_map(|(index, argument)| {
            let mut parts = argument.strip_prefix("--")?.splitn(2, '=');
            // component-base/cli/flag: `WordSepNormalizeFunc`.
            let is_wanted = parts.next()?.replace('_', "-") == name;
            is_wanted.then(|| (parts.next(), &self.arguments[index + 1..]))
        })
    }

    fn flag(&self, name: &str) -> Flag<'_> {
        let (value, rest) = match self.last_use(name) {
            None => return Flag::Absent,
            Some((Some(value), rest)) => (value, rest),
            Some((None, [value, rest @ ..])) => (value.as_str(), rest),
            Some((None, [])) => return Flag::Unknown,
        };
        // `systemctl show` drops quotes, so a word that is no flag may be the rest of the value.
        match rest.iter().find(|argument| !argument.is_empty()) {
            Some(next) if !next.starts_with('-') => Flag::Unknown,
            _ => Flag::Value(value),
        }
    }

    /// Returns the path in a flag. A relative one is unknown.
    pub fn path_flag(&self, name: &str) -> Option<&str> {
        match self.flag(name) {
            Flag::Absent | Flag::Value("") => Some(""),
            Flag::Value(path) if path.starts_with('/') => Some(path),
            Flag::Value(_) | Flag::Unknown => None,
        }
    }

    /// Returns a field of the configuration file, which is null if it is not set.
    fn field(&self, key: &str) -> Option<Json> {
        // The files in that directory can override any field.
        if !self.path_flag("config-dir")?.is_empty() {
            return None;
        }
        let config = self.host.document(self.path_flag("config")?)?;
        (config["kind"] == "KubeletConfiguration").then(|| config[key].clone())
    }

    /// Returns the value of a flag, or else of a field of the configuration file.
    pub fn text(&self, flag: &str, key: &str) -> Option<String> {
        match self.flag(flag) {
            Flag::Value(value) => Some(value.to_owned()),
            Flag::Unknown => None,
            Flag::Absent => match self.field(key)? {
                Json::Null => Some(String::new()),
                value => value.as_str().map(str::to_owned),
            },
        }
    }

    /// Like [`Kubelet::text`], for a path. One in the configuration file is relative to that file.
    pub fn path(&self, flag: &str, key: &str) -> Option<String> {
        if self.last_use(flag).is_some() {
            return self.path_flag(flag).map(str::to_owned);
        }
        Some(relative_to(self.path_flag("config")?, &self.text(flag, key)?))
    }

    pub fn static_pod_path(&self) -> Option<String> {
        self.path("pod-manifest-path", "staticPodPath")
    }

    /// Returns a boolean setting whose default is true.
    pub fn is_on(&self, flag: &str, key: &str) -> Option<bool> {
        if let Some((value, _)) = self.last_use(flag) {
            return value.map_or(Some(true), boolean);
        }
        match self.field(key)? {
            Json::Null => Some(true),
            Json::String(text) => boolean(&text),
            value => value.as_bool(),
        }
    }
}

/// Returns the text of each environment file of a unit, if it is known. A missing file is empty.
fn environment_files<'h>(host: &'h Inspection, unit: &Unit<'_>) -> Vec<Option<&'h str>> {
    let mut texts = Vec::new();
    for file in unit.properties.environment_files() {
        let is_missing = !file.is_pattern() && host.denies(&["read_file", file.path]);
        texts.push(if is_missing { Some("") } else { host.file(file.path) });
    }
    texts
}

/// Resolves a path that is written in `file`.
pub(super) fn relative_to(file: &str, path: &str) -> String {
    if path.is_empty() || path.starts_with('/') {
        return path.to_owned();
    }
    format!("{}/{path}", parent(file))
}

/// Parses a boolean of Go's flags or of YAML 1.1. Ansible's templates write `False`.
fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "1" | "yes" | "y" | "on" => Some(true),
        "false" | "f" | "0" | "no" | "n" | "off" => Some(false),
        _ => None,
    }
}
