//! Gets the access key of an AWS profile.
//!
//! A key in the files is read directly. Single sign-on, roles and credential helpers are left to
//! the AWS CLI, which has the user's sessions. The files are described in
//! <https://docs.aws.amazon.com/sdkref/latest/guide/file-format.html>.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use object_store::aws::{AwsCredential, AwsCredentialProvider};
use object_store::{CredentialProvider, StaticCredentialProvider};
use serde::Deserialize;

use crate::backend::{AwsEnvironment, NoAccessKey};

/// The settings with which a profile uses a temporary key, even if it has a permanent one too.
const SESSIONS: [&str; 4] = ["role_arn", "sso_session", "sso_start_url", "login_session"];

/// How long an exported key is used. The AWS CLI renews a key that has under 10 minutes left.
const REUSE_TIME: Duration = Duration::from_secs(5 * 60);

/// The last exported key. A process has one profile but many clients, and the CLI starts slowly.
static EXPORTED: Mutex<Option<(SystemTime, Arc<AwsCredential>)>> = Mutex::new(None);

type Profile = BTreeMap<String, String>;

/// Returns the provider of the selected profile, or `None` if that says nothing about credentials.
pub(super) fn provider(
    environment: AwsEnvironment<'_>,
) -> Result<Option<AwsCredentialProvider>, NoAccessKey> {
    let selected = (environment.variable)("AWS_PROFILE");
    let name = selected.as_deref().unwrap_or("default");
    let Some(mut profile) = read(environment, name)? else {
        if selected.is_none() {
            return Ok(None);
        }
        return Err(NoAccessKey(format!("AWS_PROFILE is {name:?}, but there is no such profile.")));
    };
    let has_session = SESSIONS.iter().any(|setting| profile.contains_key(*setting));
    if !has_session && let Some(key_id) = profile.remove("aws_access_key_id") {
        let Some(secret_key) = profile.remove("aws_secret_access_key") else {
            return Err(NoAccessKey(format!("The key of the AWS profile {name:?} has no secret.")));
        };
        let key = AwsCredential { key_id, secret_key, token: profile.remove("aws_session_token") };
        return Ok(Some(Arc::new(StaticCredentialProvider::new(key))));
    }
    if !has_session && !profile.contains_key("credential_process") {
        return Ok(None);
    }
    exported(name)?;
    Ok(Some(Arc::new(AwsCli { profile: name.to_owned() })))
}

/// Merges a profile's settings from both files. Returns `None` if neither has the profile.
fn read(environment: AwsEnvironment<'_>, name: &str) -> Result<Option<Profile>, NoAccessKey> {
    let home = (environment.variable)("HOME");
    let mut profile: Option<Profile> = None;
    for (variable, file) in
        [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
    {
        let default = home.as_ref().map(|home| format!("{home}/.aws/{file}"));
        let Some(path) = (environment.variable)(variable).or(default) else { continue };
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(NoAccessKey(format!("Reading {path} failed: {error}."))),
        };
        if let Some(settings) = section(&String::from_utf8_lossy(&text), name) {
            profile.get_or_insert_default().extend(settings);
        }
    }
    Ok(profile)
}

/// Returns the settings below `[NAME]` or `[profile NAME]`.
fn section(text: &str, name: &str) -> Option<Profile> {
    let mut profile: Option<Profile> = None;
    let mut is_inside = false;
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((title, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = title.trim().trim_start_matches("profile ").trim() == name;
            if is_inside {
                profile.get_or_insert_default();
            }
        } else if is_inside && let Some((setting, value)) = line.split_once('=') {
            let settings = profile.get_or_insert_default();
            settings.insert(setting.trim().to_ascii_lowercase(), value.trim().to_owned());
        }
    }
    profile
}

/// Asks the AWS CLI again during a run, because a rollout can outlast a temporary key.
#[derive(Debug)]
struct AwsCli {
    profile: String,
}

#[async_trait::async_trait]
impl CredentialProvider for AwsCli {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let profile = self.profile.clone();
        let key = tokio::task::spawn_blocking(move || exported(&profile)).await?;
        key.map_err(|error| object_store::Error::Generic { store: "S3", source: error.into() })
    }
}

fn exported(profile: &str) -> Result<Arc<AwsCredential>, NoAccessKey> {
    let mut last = EXPORTED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((time, key)) = &*last
        && time.elapsed().is_ok_and(|age| age < REUSE_TIME)
    {
        return Ok(key.clone());
    }
    let key = Arc::new(export(profile).map_err(|reason| {
        NoAccessKey(format!(
            "The AWS profile {profile:?} needs version 2 of the AWS CLI, and \"aws configure \
             export-credentials\" failed: {}.",
            reason.trim().trim_end_matches('.')
        ))
    })?);
    *last = Some((SystemTime::now(), key.clone()));
    Ok(key)
}

/// See <https://docs.aws.amazon.com/cli/latest/reference/configure/export-credentials.html>.
fn export(profile: &str) -> Result<AwsCredential, String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Exported {
        access_key_id: String,
        secret_access_key: String,
        session_token: Option<String>,
    }
    let mut command = Command::new("aws");
    command.args(["configure", "export-credentials", "--format=process"]);
    let output = command.arg(format!("--profile={profile}")).output();
    let output = output.map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    // The parser's own message could quote the secret.
    let Exported { access_key_id, secret_access_key, session_token } =
        serde_json::from_slice(&output.stdout).map_err(|_| "it printed no key")?;
    Ok(AwsCredential { key_id: access_key_id, secret_key: secret_access_key, token: session_token })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_settings_of_the_named_profile_are_read() {
        let text = "[default]\nkey = a\n\n[profile ops] # comment\r\n; key = b\nKey=c=\r\n\
                    [empty]\n[sso-session ops]\nkey = d\n";
        let key = |name| section(text, name).map(|profile| profile.get("key").cloned());
        assert_eq!(key("default"), Some(Some("a".to_owned())));
        assert_eq!(key("ops"), Some(Some("c=".to_owned())));
        assert_eq!(key("empty"), Some(None));
        assert_eq!(key("absent"), None);
    }
}
