//! The environment variables of this process.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use quorate_engine::config::DiskFiles;

/// The prefix of environment variables that set input variables.
const VARIABLE_PREFIX: &str = "QUORATE_VAR_";

/// A copy of the environment. It does not implement `Debug`, because values may be secret.
#[derive(Clone, Default)]
pub struct Environment {
    variables: BTreeMap<String, OsString>,
    /// True if prompts are disabled by `-input=false`.
    pub is_unattended: bool,
}

impl FromIterator<(OsString, OsString)> for Environment {
    fn from_iter<I: IntoIterator<Item = (OsString, OsString)>>(pairs: I) -> Self {
        let known = |(name, value): (OsString, OsString)| Some((name.into_string().ok()?, value));
        Environment {
            variables: pairs.into_iter().filter_map(known).collect(),
            is_unattended: false,
        }
    }
}

impl Environment {
    /// Returns a variable if it is set and not empty.
    pub fn get(&self, name: &str) -> Option<OsString> {
        self.variables.get(name).filter(|value| !value.is_empty()).cloned()
    }

    /// Returns the directory that an untrusted configuration is confined to, if any.
    ///
    /// It is opt-in, because CA files and binaries are often stored outside the configuration.
    pub fn confinement(&self) -> Option<PathBuf> {
        self.get("QUORATE_CONFINE").map(PathBuf::from)
    }

    /// Returns the files that the configuration may read.
    pub fn files(&self) -> DiskFiles {
        DiskFiles::confined_to(self.confinement())
    }

    /// Expands a leading `~/` to the home directory.
    pub fn path(&self, text: &str) -> PathBuf {
        if let Some(below_home) = text.strip_prefix("~/")
            && let Some(home) = self.get("HOME")
        {
            return PathBuf::from(home).join(below_home);
        }
        PathBuf::from(text)
    }

    /// Returns the input variables, and the names of those that are not valid UTF-8.
    pub fn variables(&self) -> (BTreeMap<String, String>, Vec<String>) {
        let mut values = BTreeMap::new();
        let mut broken = Vec::new();
        for (name, value) in &self.variables {
            let Some(variable) = name.strip_prefix(VARIABLE_PREFIX) else { continue };
            match value.to_str() {
                Some(value) => drop(values.insert(variable.to_owned(), value.to_owned())),
                None => broken.push(name.clone()),
            }
        }
        (values, broken)
    }

    /// Returns the user's XDG configuration directory.
    pub fn config_home(&self) -> Option<PathBuf> {
        self.directory("XDG_CONFIG_HOME", ".config")
    }

    /// Returns the user's XDG cache directory.
    pub fn cache_home(&self) -> Option<PathBuf> {
        self.directory("XDG_CACHE_HOME", ".cache")
    }

    /// Returns the directory in which this computer keeps backups, outside of any repository.
    pub fn backup_dir(&self) -> Option<PathBuf> {
        Some(self.directory("XDG_DATA_HOME", ".local/share")?.join("quorate/backups"))
    }

    fn directory(&self, variable: &str, below_home: &str) -> Option<PathBuf> {
        let absolute = |name| self.get(name).map(PathBuf::from).filter(|path| path.is_absolute());
        absolute(variable).or_else(|| Some(absolute("HOME")?.join(below_home)))
    }

    /// Returns the login name, which is empty if the environment has none.
    pub fn login(&self) -> String {
        let name = ["USER", "LOGNAME"].into_iter().find_map(|variable| self.get(variable));
        name.unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns the user and host name: `ada@laptop`.
    pub fn who(&self) -> String {
        let text = |name| Some(self.get(name)?.to_string_lossy().into_owned());
        let user = ["QUORATE_ACTOR", "USER", "LOGNAME"].into_iter().find_map(text);
        let user = user.unwrap_or_else(|| "unknown".into());
        // macOS has no /etc/hostname.
        let uname =
            || String::from_utf8(Command::new("uname").arg("-n").output().ok()?.stdout).ok();
        let file = std::fs::read_to_string("/etc/hostname").ok().or_else(uname);
        let machine = text("HOSTNAME").or_else(|| Some(file?.trim().to_owned()));
        format!("{user}@{}", machine.unwrap_or_else(|| "unknown".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment(pairs: &[(&str, &str)]) -> Environment {
        pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect()
    }

    #[test]
    fn variables_come_from_the_environment() {
        let environment =
            environment(&[("QUORATE_VAR_a", "1"), ("HOME", "/h"), ("QUORATE_X", "2")]);
        let (values, broken) = environment.variables();
        assert_eq!(values, BTreeMap::from([("a".to_owned(), "1".to_owned())]));
        assert!(broken.is_empty());
    }

    #[test]
    fn config_home_follows_xdg() {
        for (pairs, expected) in [
            (&[("HOME", "/h")][..], Some("/h/.config")),
            (&[("HOME", "/h"), ("XDG_CONFIG_HOME", "/x")], Some("/x")),
            (&[("HOME", "/h"), ("XDG_CONFIG_HOME", "relative")], Some("/h/.config")),
            (&[("HOME", "/h"), ("XDG_CONFIG_HOME", "")], Some("/h/.config")),
            (&[], None),
        ] {
            assert_eq!(environment(pairs).config_home(), expected.map(PathBuf::from), "{pairs:?}");
        }
    }
}
