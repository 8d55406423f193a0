//! The files that follow from `registries` and `drop_ins`, and how they differ on a host.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::digest::sha256_hex;
use quorate_engine::provider::Refusal;
use quorate_engine::value::Value;
use quorate_engine::world::{FileReply, Reply};

use super::Runtime;
use super::layout::{CA_FILE, DROP_INS_DIR, HOSTS_DIR, HOSTS_FILE, Texts, drop_in_path};
use super::registries::{self, Registries};
use crate::attrs;
use crate::attrs::typed::{self, Given, Names};

/// Any of the files may have a password.
pub(super) const MODE: u32 = 0o600;

/// TOML documents, by name.
pub(super) type DropIns = BTreeMap<String, Given<String>>;

/// What a `container_runtime` declares besides its releases.
#[derive(Default)]
pub(super) struct Settings {
    pub registries: Registries,
    drop_ins: DropIns,
}

impl Settings {
    /// Fails if more than a secret is unknown, which must not pass for having no settings.
    pub fn read(object: &Value) -> Result<Settings, Refusal> {
        Ok(Settings {
            registries: typed::read(object, Names::<Runtime>::registries, [Registries::new()])?,
            drop_ins: typed::read(object, Names::<Runtime>::drop_ins, [DropIns::new()])?,
        })
    }

    /// Returns the settings of a stored object, or none if they cannot be read.
    pub fn of(object: &Value) -> Settings {
        Settings::read(object).unwrap_or_default()
    }

    pub fn files(&self) -> Texts {
        let mut files = registries::files(&self.registries);
        for (name, text) in &self.drop_ins {
            files.insert(drop_in_path(name), text.known.clone());
        }
        files
    }

    /// Returns the paths of the declared files that differ on a host, and of those that Quorate has
    /// written although they are not declared. `replies` are for the index, and then for the
    /// [`Settings::files`].
    ///
    /// No digest is returned, because the state would then allow guessing a password.
    pub fn drifted(&self, replies: &[Reply]) -> Vec<String> {
        let Some((index, of_files)) = replies.split_first() else { return Vec::new() };
        let files = self.files();
        let listed = listed_in(index);
        let mut drifted = Vec::new();
        for ((path, text), reply) in files.iter().zip(of_files) {
            let is_intact = matches!(reply, Reply::File(file) if is_like(file, text.as_deref()));
            if !is_intact || !listed.contains(path) {
                drifted.push(path.clone());
            }
        }
        drifted.extend(listed.into_iter().filter(|path| !files.contains_key(path)));
        drifted
    }
}

fn is_like(file: &FileReply, text: Option<&str>) -> bool {
    let has_text = text.is_none_or(|text| sha256_hex(text.as_bytes()) == file.sha256);
    has_text && file.mode == MODE && file.owner.matches("root")
}

/// Reads the index. A plan deletes what it lists, so a host can name only files of these settings.
fn listed_in(index: &Reply) -> BTreeSet<String> {
    let Reply::File(FileReply { content: Some(content), .. }) = index else {
        return BTreeSet::new();
    };
    let text = String::from_utf8_lossy(content);
    let paths = text.lines().filter(|path| is_drop_in(path) || is_of_registry(path));
    paths.map(str::to_owned).collect()
}

pub(super) fn is_drop_in(path: &str) -> bool {
    let name = path.strip_prefix(DROP_INS_DIR).and_then(|rest| rest.strip_prefix("/quorate-"));
    name.and_then(|name| name.strip_suffix(".toml")).is_some_and(is_name)
}

fn is_of_registry(path: &str) -> bool {
    let Some(rest) = path.strip_prefix(HOSTS_DIR) else { return false };
    let parts: Vec<&str> = rest.split('/').collect();
    matches!(parts[..], ["", directory, HOSTS_FILE | CA_FILE] if is_name(directory))
}

fn is_name(name: &str) -> bool {
    let is_usual = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    name.starts_with(|first: char| first.is_ascii_alphanumeric()) && name.bytes().all(is_usual)
}

/// Checks the settings in a configuration, as far as they are known.
pub(super) fn check(config: &Value) -> Vec<Refusal> {
    let settings = Settings::of(config);
    let mut refusals = Vec::from_iter(hidden_structure(config));
    for problem in registries::problems(&settings.registries) {
        refusals.push(attrs::invalid(Names::<Runtime>::registries, problem));
    }
    let drop_ins = config.attr(Names::<Runtime>::drop_ins);
    if drop_ins.is_some_and(|drop_ins| drop_ins.parts().any(Value::is_null)) {
        let detail = "A drop-in is null. Give it a text, or leave it out.".to_owned();
        refusals.push(attrs::invalid(Names::<Runtime>::drop_ins, detail));
    }
    for (name, text) in &settings.drop_ins {
        if let Some(problem) = problem_of_drop_in(name, text) {
            let detail = format!("The drop-in {name:?} is invalid: {problem}.");
            refusals.push(attrs::invalid(Names::<Runtime>::drop_ins, detail));
        }
    }
    refusals
}

/// Refuses a sensitive value that decides which files there are. Steps name those files, and the
/// state must know them without the age identity.
fn hidden_structure(config: &Value) -> Option<Refusal> {
    let refuse = |attr, rule: &str| {
        let mut refusal = attrs::invalid(attr, format!("{rule}, but not the whole value."));
        let help = "Pass each secret in a sensitive variable of its own.";
        refusal.diagnostic = refusal.diagnostic.help(help);
        refusal
    };
    if config.attr(Names::<Runtime>::drop_ins).is_some_and(Value::is_sensitive) {
        return Some(refuse(Names::<Runtime>::drop_ins, "The text of a drop-in may be sensitive"));
    }
    let registries = config.attr(Names::<Runtime>::registries)?;
    let is_hidden = |registry: &Value| {
        let mut public = ["mirrors", "ca_certificate_pem"].into_iter();
        registry.is_sensitive()
            || public.any(|name| registry.attr(name).is_some_and(Value::has_sensitive))
    };
    let rule = "The `username` and the `password` of a registry may be sensitive";
    (registries.is_sensitive() || registries.parts().any(is_hidden))
        .then(|| refuse(Names::<Runtime>::registries, rule))
}

fn problem_of_drop_in(name: &str, text: &Given<String>) -> Option<String> {
    if !is_name(name) {
        return Some("its name may have only letters, digits, `.`, `_` and `-`".to_owned());
    }
    let document = text.known.as_deref()?;
    if document.trim().is_empty() {
        return Some("it is empty".to_owned());
    }
    let error = document.parse::<toml::Table>().err()?;
    let start = error.span().map_or(0, |span| span.start);
    let line = 1 + document.bytes().take(start).filter(|byte| *byte == b'\n').count();
    // The parser's message may quote the text.
    let why = if text.is_secret() { String::new() } else { format!(" ({})", error.message()) };
    Some(format!("line {line} is not TOML{why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::file_reply;

    #[test]
    fn index_names_only_files_of_these_settings() {
        let own =
            ["/etc/containerd/certs.d/ghcr.io/ca.crt", "/etc/containerd/conf.d/quorate-a.toml"];
        let others = [
            "/etc/passwd",
            "/etc/containerd/conf.d/99-nvidia.toml",
            "/etc/containerd/conf.d/quorate-a/../../config.toml",
            "/etc/containerd/certs.d/../ca.crt",
            "/etc/containerd/certs.d/ghcr.io/client.key",
        ];
        let index = [&own[..], &others].concat().join("\n");
        assert_eq!(Settings::default().drifted(&[file_reply(index.as_bytes(), MODE)]), own);
    }
}
