//! Resolves the settings of an S3 backend to the URL of its bucket.

use reqwest::Url;

use crate::backend::AwsEnvironment;
use crate::backend::backend_settings::{SettingError, Settings, invalid_setting};

/// The settings that say where a bucket is.
pub(in crate::backend) struct Address<'s> {
    bucket: &'s str,
    region: &'s str,
    endpoint: Option<&'s str>,
    use_path_style: Option<bool>,
}

/// A place where Quorate 0.1.0 kept the state, although the settings name another.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::backend) struct FormerBucket {
    pub url: String,
    /// The environment variable that took precedence over the settings, if that was the cause.
    pub variable: Option<&'static str>,
}

impl<'s> Address<'s> {
    pub fn of(settings: &'s Settings) -> Result<Address<'s>, SettingError> {
        let [bucket, region] = settings.required(["bucket", "region"])?;
        let use_path_style = settings.boolean("use_path_style")?;
        // Both become part of the host name, where other characters could name another server.
        // In a path, Ceph's `tenant:bucket` is valid.
        let in_bucket = if use_path_style == Some(true) { "-._:" } else { "-._" };
        for (name, text, allowed) in [("bucket", bucket, in_bucket), ("region", region, "-._")] {
            if let Some(odd) =
                text.chars().find(|c| !c.is_ascii_alphanumeric() && !allowed.contains(*c))
            {
                return Err(invalid_setting(name, format!("must not contain {odd:?}")));
            }
        }
        Ok(Address { bucket, region, endpoint: settings.text("endpoint"), use_path_style })
    }

    /// Returns the URL to which the key of an object is appended.
    pub fn bucket_url(&self) -> Result<String, SettingError> {
        let Address { bucket, region, .. } = self;
        let Some(endpoint) = self.endpoint else {
            return Ok(match self.use_path_style {
                Some(true) => format!("https://s3.{region}.amazonaws.com/{bucket}"),
                _ => format!("https://{bucket}.s3.{region}.amazonaws.com"),
            });
        };
        let Some(url) = parsed(endpoint) else {
            let reason = format!("is {endpoint:?}, which is not a URL like https://s3.example.org");
            return Err(invalid_setting("endpoint", reason));
        };
        if self.use_path_style == Some(true) {
            return Ok(self.path_style(endpoint));
        }
        if self.is_named_by(&url) {
            return Ok(endpoint.to_owned());
        }
        // An IP address has no subdomains, so the AWS SDKs use the path there too.
        if self.use_path_style == Some(false) && url.domain().is_some() {
            let without_slash = endpoint.trim_end_matches('/');
            return Ok(without_slash.replacen("://", &format!("://{bucket}."), 1));
        }
        Ok(self.path_style(endpoint))
    }

    /// Returns where Quorate 0.1.0 looked for the objects, if that differs. It left the bucket out
    /// of an endpoint unless `use_path_style` was true, and let variables choose the endpoint.
    pub fn former_bucket(&self, environment: AwsEnvironment<'_>) -> Option<FormerBucket> {
        let from_variable = |name| Some(((environment.variable)(name)?, Some(name)));
        let (endpoint, variable) = from_variable("AWS_ENDPOINT_URL_S3")
            .or_else(|| Some((self.endpoint?.to_owned(), None)))
            .or_else(|| from_variable("AWS_ENDPOINT"))?;
        parsed(&endpoint)?;
        let variable = if self.endpoint == Some(endpoint.as_str()) { None } else { variable };
        let url =
            if self.use_path_style == Some(true) { self.path_style(&endpoint) } else { endpoint };
        (url != self.bucket_url().ok()?).then_some(FormerBucket { url, variable })
    }

    fn path_style(&self, endpoint: &str) -> String {
        format!("{}/{}", endpoint.trim_end_matches('/'), self.bucket)
    }

    /// True if the host name starts with the bucket, or the path ends with it.
    fn is_named_by(&self, endpoint: &Url) -> bool {
        let labels = format!("{}.", endpoint.domain().unwrap_or_default());
        let last_segment = endpoint.path().trim_end_matches('/').rsplit('/').next();
        labels.starts_with(&format!("{}.", self.bucket.to_ascii_lowercase()))
            || last_segment == Some(self.bucket)
    }
}

/// Parses an endpoint. `Url` would escape a space, but the client uses the text as it is.
fn parsed(endpoint: &str) -> Option<Url> {
    endpoint.parse::<hyper::Uri>().ok()?;
    let has_scheme = endpoint.starts_with("https://") || endpoint.starts_with("http://");
    if has_scheme { endpoint.parse().ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(endpoint: Option<&str>, use_path_style: Option<bool>) -> Address<'_> {
        Address { bucket: "team", region: "eu-west-1", endpoint, use_path_style }
    }

    #[test]
    fn every_url_names_the_bucket_and_a_changed_one_has_a_former_url() {
        let environment = AwsEnvironment { variable: &|_| None, is_confined: false };
        for (endpoint, use_path_style, url, has_changed) in [
            (None, None, "https://team.s3.eu-west-1.amazonaws.com", false),
            (None, Some(true), "https://s3.eu-west-1.amazonaws.com/team", false),
            (Some("https://s3.test"), None, "https://s3.test/team", true),
            (Some("https://s3.test/"), Some(true), "https://s3.test/team", false),
            (Some("https://s3.test:9000"), Some(false), "https://team.s3.test:9000", true),
            (Some("http://127.0.0.1:9000"), Some(false), "http://127.0.0.1:9000/team", true),
            (Some("https://team.s3.test"), None, "https://team.s3.test", false),
            (Some("https://team.s3.test"), Some(false), "https://team.s3.test", false),
            (Some("https://team.s3.test"), Some(true), "https://team.s3.test/team", false),
            (Some("https://teams.test"), None, "https://teams.test/team", true),
            (Some("https://s3.test/team"), None, "https://s3.test/team", false),
        ] {
            let address = address(endpoint, use_path_style);
            assert_eq!(address.bucket_url().unwrap(), url);
            let former = address.former_bucket(environment).map(|former| former.url);
            assert_eq!(former.as_deref(), if has_changed { endpoint } else { None }, "{url}");
        }
    }

    #[test]
    fn endpoint_must_be_a_url() {
        for endpoint in ["s3.test", "s3.test:9000", "ftp://s3.test", "https://s3.test/a b", ""] {
            assert!(address(Some(endpoint), None).bucket_url().is_err(), "{endpoint}");
        }
    }
}
