//! Backend settings, from the `backend` block, `init -backend-config` and the environment.

use std::collections::BTreeMap;
use std::fmt;

use super::NoAccessKey;

/// The default state file.
pub const STATE: &str = "quorate.state.json";

/// The kind of a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A file.
    Local,
    /// A server that implements Terraform's HTTP backend protocol.
    Http,
    /// An S3-compatible object store.
    S3,
}

/// A setting that a kind of backend accepts.
struct SettingSpec {
    name: &'static str,
    /// The environment variables that can set it, in order of precedence.
    variables: &'static [&'static str],
    /// Returns true if the value is a secret, which Quorate never writes to a file.
    is_secret: fn(&str) -> bool,
}

/// True if a value is inline PEM rather than a file path.
pub(super) fn is_pem(value: &str) -> bool {
    value.contains("-----BEGIN ")
}

const fn plain(name: &'static str, variables: &'static [&'static str]) -> SettingSpec {
    SettingSpec { name, variables, is_secret: |_| false }
}

const fn secret(name: &'static str, variables: &'static [&'static str]) -> SettingSpec {
    SettingSpec { name, variables, is_secret: |_| true }
}

const LOCAL: &[SettingSpec] = &[plain("path", &[])];

const HTTP: &[SettingSpec] = &[
    plain("address", &["QUORATE_HTTP_ADDRESS"]),
    plain("update_method", &["QUORATE_HTTP_UPDATE_METHOD"]),
    plain("lock_address", &["QUORATE_HTTP_LOCK_ADDRESS"]),
    plain("lock_method", &["QUORATE_HTTP_LOCK_METHOD"]),
    plain("unlock_address", &["QUORATE_HTTP_UNLOCK_ADDRESS"]),
    plain("unlock_method", &["QUORATE_HTTP_UNLOCK_METHOD"]),
    plain("retry_max", &["QUORATE_HTTP_RETRY_MAX"]),
    plain("retry_wait_min", &["QUORATE_HTTP_RETRY_WAIT_MIN"]),
    plain("retry_wait_max", &["QUORATE_HTTP_RETRY_WAIT_MAX"]),
    plain("client_ca_certificate_pem", &["QUORATE_HTTP_CLIENT_CA_CERTIFICATE_PEM"]),
    plain("client_certificate_pem", &["QUORATE_HTTP_CLIENT_CERTIFICATE_PEM"]),
    SettingSpec {
        name: "client_private_key_pem",
        variables: &["QUORATE_HTTP_CLIENT_PRIVATE_KEY_PEM"],
        is_secret: is_pem,
    },
    secret("username", &["QUORATE_HTTP_USERNAME"]),
    secret("password", &["QUORATE_HTTP_PASSWORD"]),
];

const S3: &[SettingSpec] = &[
    plain("bucket", &[]),
    plain("key", &[]),
    plain("region", &["AWS_REGION", "AWS_DEFAULT_REGION"]),
    plain("endpoint", &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]),
    plain("use_path_style", &[]),
    plain("retry_max", &[]),
    secret("access_key", &["AWS_ACCESS_KEY_ID"]),
    secret("secret_key", &["AWS_SECRET_ACCESS_KEY"]),
    secret("token", &["AWS_SESSION_TOKEN"]),
];

/// An error in the backend settings. Displays as a clause to embed in a sentence.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// There is no such kind of backend.
    #[error("there is no backend {0:?}; use \"local\", \"http\" or \"s3\"")]
    Kind(String),
    /// Backends of this kind have no such setting.
    #[error("the backend {kind:?} has no setting {name:?}")]
    Name {
        /// The kind of backend.
        kind: &'static str,
        /// The name of the setting.
        name: String,
    },
    /// This binary supports only local state.
    #[error("this binary supports only local state: rebuild it with the `remote-state` feature")]
    NotBuilt,
    /// No source has an access key for the bucket.
    #[error(transparent)]
    NoAccessKey(#[from] NoAccessKey),
    /// Required settings are missing.
    #[error("{} missing", settings(.0))]
    Missing(Vec<&'static str>),
    /// A value is invalid.
    #[error("the setting {name:?} {reason}")]
    Value {
        /// The name of the setting.
        name: &'static str,
        /// The reason, as a predicate such as "is not a whole number".
        reason: String,
    },
}

/// Returns an error for an invalid value. `reason` follows the name of the setting.
pub(super) fn invalid_setting(name: &'static str, reason: String) -> SettingError {
    SettingError::Value { name, reason }
}

fn settings(missing: &[&str]) -> String {
    let names: Vec<String> = missing.iter().map(|name| format!("{name:?}")).collect();
    match &names[..] {
        [one] => format!("the setting {one} is"),
        several => format!("the settings {} are", several.join(", ")),
    }
}

impl Kind {
    /// Looks up a backend kind by its name in the configuration.
    ///
    /// # Errors
    /// Fails if there is none.
    pub fn named(name: &str) -> Result<Kind, SettingError> {
        let kinds = [Kind::Local, Kind::Http, Kind::S3];
        let found = kinds.into_iter().find(|kind| kind.name() == name);
        found.ok_or_else(|| SettingError::Kind(name.to_owned()))
    }

    /// Returns the name as it is written in a configuration.
    pub fn name(self) -> &'static str {
        match self {
            Kind::Local => "local",
            Kind::Http => "http",
            Kind::S3 => "s3",
        }
    }

    /// Returns the names of the settings that this kind of backend accepts.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        self.known().iter().map(|known| known.name)
    }

    fn setting(self, name: &str) -> Option<&'static SettingSpec> {
        self.known().iter().find(|known| known.name == name)
    }

    fn known(self) -> &'static [SettingSpec] {
        match self {
            Kind::Local => LOCAL,
            Kind::Http => HTTP,
            Kind::S3 => S3,
        }
    }
}

/// The settings of one backend. `Debug` prints only names, because some values are secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Settings {
    kind: Kind,
    values: BTreeMap<&'static str, String>,
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Settings").field(&self.kind).field(&self.values.keys()).finish()
    }
}

#[cfg_attr(
    not(feature = "remote-state"),
    expect(dead_code, reason = "only remote backends read all of it")
)]
impl Settings {
    /// Returns the empty settings of a kind.
    pub fn new(kind: Kind) -> Settings {
        Settings { kind, values: BTreeMap::new() }
    }

    /// The kind of the backend.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// Sets one setting, which replaces an earlier value.
    ///
    /// # Errors
    /// Fails if backends of this kind have no such setting.
    pub fn set(&mut self, name: &str, value: impl Into<String>) -> Result<(), SettingError> {
        let unknown = || SettingError::Name { kind: self.kind.name(), name: name.to_owned() };
        let known = self.kind.setting(name).ok_or_else(unknown)?;
        self.values.insert(known.name, value.into());
        Ok(())
    }

    /// If the value is a secret, returns the environment variables that can supply the setting.
    pub fn is_secret(kind: Kind, name: &str, value: &str) -> Option<&'static [&'static str]> {
        let known = kind.setting(name)?;
        (known.is_secret)(value).then_some(known.variables)
    }

    /// Fills in unset settings from the environment.
    #[must_use]
    pub fn completed(mut self, environment: impl Fn(&str) -> Option<String>) -> Settings {
        for known in self.kind.known() {
            let variable = || known.variables.iter().find_map(|variable| environment(variable));
            if !self.values.contains_key(known.name)
                && let Some(value) = variable()
            {
                self.values.insert(known.name, value);
            }
        }
        self
    }

    /// Returns all settings except secrets.
    pub fn plain(&self) -> BTreeMap<&str, &str> {
        let public =
            |(name, value): &(&str, &str)| Self::is_secret(self.kind, name, value).is_none();
        let settings = self.values.iter().map(|(name, value)| (*name, value.as_str()));
        settings.filter(public).collect()
    }

    /// Returns the local files that these settings name.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        let state = (self.kind == Kind::Local).then(|| self.text("path").unwrap_or(STATE));
        let pem = self.values.iter().filter(|(name, text)| name.ends_with("_pem") && !is_pem(text));
        state.into_iter().chain(pem.map(|(_, path)| path.as_str()))
    }

    /// Returns the URLs that these settings send requests to, and with them the credentials.
    pub fn urls(&self) -> impl Iterator<Item = &str> {
        let names = ["address", "lock_address", "unlock_address", "endpoint"];
        names.into_iter().filter_map(|name| self.text(name))
    }

    /// Returns a setting.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Returns the values of required settings, or an error that lists the missing ones.
    pub(super) fn required<const N: usize>(
        &self,
        names: [&'static str; N],
    ) -> Result<[&str; N], SettingError> {
        let texts = names.map(|name| self.text(name).unwrap_or_default());
        let missing = names.into_iter().zip(texts).filter(|(_, text)| text.is_empty());
        let missing: Vec<_> = missing.map(|(name, _)| name).collect();
        if missing.is_empty() { Ok(texts) } else { Err(SettingError::Missing(missing)) }
    }

    /// Returns PEM data, given either inline or as a file path.
    pub(super) fn pem(&self, name: &'static str) -> Result<Option<Vec<u8>>, SettingError> {
        let Some(text) = self.text(name) else { return Ok(None) };
        if is_pem(text) {
            return Ok(Some(text.as_bytes().to_vec()));
        }
        // The value is not shown, because it may be a private key in another form, such as Base64.
        let unreadable = |error: &dyn std::fmt::Display| {
            let reason = "is not inline PEM, and reading it as a file failed";
            invalid_setting(name, format!("{reason}: {error}"))
        };
        let bytes = std::fs::read(text).map_err(|error| unreadable(&error))?;
        let pem = quorate_engine::text::decode(&bytes).map_err(|error| unreadable(&error))?;
        Ok(Some(pem.as_bytes().to_vec()))
    }

    /// Returns a setting as a number, if it is set.
    pub(super) fn number(&self, name: &'static str) -> Result<Option<u64>, SettingError> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let not_whole =
            |_| invalid_setting(name, format!("is {text:?}, which is not a whole number"));
        text.parse().map(Some).map_err(not_whole)
    }

    /// Returns a setting as a boolean, if it is set.
    pub(super) fn boolean(&self, name: &'static str) -> Result<Option<bool>, SettingError> {
        match self.text(name) {
            None => Ok(None),
            Some("true") => Ok(Some(true)),
            Some("false") => Ok(Some(false)),
            Some(text) => {
                Err(invalid_setting(name, format!("is {text:?}, which is neither true nor false")))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_omitted_from_plain_settings_and_debug_output() {
        let mut settings = Settings::new(Kind::Http);
        settings.set("address", "https://x/state").unwrap();
        settings.set("password", "hunter2").unwrap();
        assert_eq!(settings.plain(), [("address", "https://x/state")].into());
        assert!(!format!("{settings:?}").contains("hunter2"));
        assert_eq!(settings.text("password"), Some("hunter2"));
        assert_eq!(
            Settings::is_secret(Kind::Http, "password", "x"),
            Some(&["QUORATE_HTTP_PASSWORD"][..])
        );
        let key =
            |value| Settings::is_secret(Kind::Http, "client_private_key_pem", value).is_some();
        assert!(key("-----BEGIN PRIVATE KEY-----\n"));
        assert!(!key("/etc/quorate/client.key"));
    }

    #[test]
    fn environment_fills_in_unset_settings() {
        let mut settings = Settings::new(Kind::S3);
        settings.set("region", "eu-west-1").unwrap();
        let settings = settings.completed(|name| Some(format!("from {name}")));
        assert_eq!(settings.text("region"), Some("eu-west-1"));
        assert_eq!(settings.text("secret_key"), Some("from AWS_SECRET_ACCESS_KEY"));
    }

    #[test]
    fn unknown_names_are_refused() {
        let refused = Settings::new(Kind::Local).set("adress", "x").unwrap_err();
        assert_eq!(refused.to_string(), "the backend \"local\" has no setting \"adress\"");
        assert!(
            Kind::named("gcs").unwrap_err().to_string().contains("there is no backend \"gcs\"")
        );
    }
}
