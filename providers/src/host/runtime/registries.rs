//! The mirrors, CAs and credentials of registries, as files that containerd reads for each pull.
//! (containerd: "Registry Configuration")
//!
//! The credentials are a header in `hosts.toml`, which containerd sends to the registry and to its
//! token server. The section `registry.configs` of its configuration is deprecated, and would need
//! a restart. The kubelet's `config.json` covers neither a mirror nor the sandbox image.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::Uri;

use super::layout::{CA_FILE, HOSTS_DIR, HOSTS_FILE, Texts};
use crate::attrs::typed::{Given, record};
use crate::rules::{is_subdomain, no_private_key};
use crate::tls::Certificate;

record! {
    /// The settings of a registry.
    pub(super) struct Registry {
        mirrors: Option<Vec<String>>,
        ca_certificate_pem: Option<String>,
        username: Given<Option<String>>,
        password: Given<Option<String>>,
    }
}

/// Registries, by the host and the port with which the names of their images begin.
pub(super) type Registries = BTreeMap<String, Registry>;

impl Registry {
    pub fn mirrors(&self) -> &[String] {
        self.mirrors.as_deref().unwrap_or_default()
    }

    fn is_empty(&self) -> bool {
        self.mirrors().is_empty() && self.ca_certificate_pem.is_none() && !self.has_credentials()
    }

    /// An unknown password counts as set.
    fn has_credentials(&self) -> bool {
        self.password.known != Some(None)
    }

    /// Returns the value of the header `Authorization`, if the credentials are known.
    fn authorization(&self) -> Option<String> {
        let username = self.username.known.as_ref()?.as_ref()?;
        let password = self.password.known.as_ref()?.as_ref()?;
        Some(format!("Basic {}", STANDARD.encode(format!("{username}:{password}"))))
    }
}

/// Returns the name of a registry's directory. containerd prefers it to one with a colon.
fn directory(name: &str) -> String {
    match name.rsplit_once(':') {
        Some((host, port)) => format!("{host}_{port}_"),
        None => name.to_owned(),
    }
}

pub(super) fn hosts_path(name: &str) -> String {
    format!("{HOSTS_DIR}/{}/{HOSTS_FILE}", directory(name))
}

pub(super) fn files(registries: &Registries) -> Texts {
    let mut files = Texts::new();
    for (name, registry) in registries {
        if let Some(pem) = &registry.ca_certificate_pem {
            files.insert(format!("{HOSTS_DIR}/{}/{CA_FILE}", directory(name)), Some(pem.clone()));
        }
        files.insert(hosts_path(name), hosts_file(name, registry, registries));
    }
    files
}

/// Returns the paths of the files that have a password.
pub(super) fn paths_with_credentials(registries: &Registries) -> Vec<String> {
    let is_protected = |mirror: &String| {
        entry_of(mirror, registries).is_some_and(|(_, entry)| entry.has_credentials())
    };
    let with_credentials = registries.iter().filter(|(_, registry)| {
        registry.has_credentials() || registry.mirrors().iter().any(is_protected)
    });
    with_credentials.map(|(name, _)| hosts_path(name)).collect()
}

/// Returns `None` if a password in the file is unknown.
fn hosts_file(name: &str, registry: &Registry, registries: &Registries) -> Option<String> {
    let mut text = "# Managed by Quorate, from the input `registries`.\n".to_owned();
    text += &access(name, registry, "header")?;
    for mirror in registry.mirrors() {
        let table = format!("host.\"{mirror}\"");
        text += &format!("\n[{table}]\ncapabilities = [\"pull\", \"resolve\"]\n");
        // containerd would append another `/v2`.
        if mirror.parse::<Uri>().is_ok_and(|url| url.path().starts_with("/v2/")) {
            text += "override_path = true\n";
        }
        if let Some((name, entry)) = entry_of(mirror, registries) {
            text += &access(name, entry, &format!("{table}.header"))?;
        }
    }
    Some(text)
}

/// Returns the lines with the CA and the credentials of a server.
fn access(name: &str, registry: &Registry, header_table: &str) -> Option<String> {
    let mut text = String::new();
    if registry.ca_certificate_pem.is_some() {
        // The path is relative, so that a trial can use the files from another directory.
        text += &format!("ca = \"../{}/{CA_FILE}\"\n", directory(name));
    }
    if registry.has_credentials() {
        text += &format!("[{header_table}]\nAuthorization = \"{}\"\n", registry.authorization()?);
    }
    Some(text)
}

/// Returns the entry that has the CA and the credentials of a mirror. Those of the mirrored
/// registry are never sent to it.
fn entry_of<'r>(mirror: &str, registries: &'r Registries) -> Option<(&'r String, &'r Registry)> {
    registries.get_key_value(mirror.parse::<Uri>().ok()?.authority()?.as_str())
}

/// Says what is wrong with each invalid registry.
pub(super) fn problems(registries: &Registries) -> Vec<String> {
    let describe = |(name, registry): (&String, &Registry)| {
        let problem = problem_of_name(name)
            .or_else(|| problem_of_credentials(registry))
            .or_else(|| registry.is_empty().then(|| "it has no settings".to_owned()))
            .or_else(|| problem_of_ca(registry.ca_certificate_pem.as_deref()?))
            .or_else(|| {
                registry.mirrors().iter().find_map(|url| problem_of_mirror(url, registries))
            })
            .or_else(|| repeated_mirror(registry.mirrors()))?;
        Some(format!("The registry {name:?} is invalid: {problem}."))
    };
    registries.iter().filter_map(describe).collect()
}

fn problem_of_name(name: &str) -> Option<String> {
    let (host, port) = name.split_once(':').map_or((name, None), |(host, port)| (host, Some(port)));
    let is_port = |port: &str| !port.starts_with('+') && port.parse::<u16>().is_ok();
    // In the name of an image, any other first part is a repository on Docker Hub.
    let is_domain = host.contains('.') || host == "localhost" || port.is_some();
    if !is_subdomain(host) || !port.is_none_or(is_port) || !is_domain {
        let rule = "its name must be the host, and any port, with which its images begin, such as \
                    \"registry.example.org:5000\"";
        return Some(rule.to_owned());
    }
    (name == "index.docker.io").then(|| "containerd calls Docker Hub \"docker.io\"".to_owned())
}

fn problem_of_credentials(registry: &Registry) -> Option<String> {
    let has_username = registry.username.known != Some(None);
    if has_username != registry.has_credentials() {
        return Some("set both `username` and `password`, or neither".to_owned());
    }
    let username = registry.username.known.as_ref()?.as_ref()?;
    if username.is_empty() || username.contains(':') {
        return Some("`username` must not be empty, or contain a colon".to_owned());
    }
    // CI systems pass an empty text for a secret that does not exist.
    let password = registry.password.known.as_ref()?.as_ref()?;
    password.is_empty().then(|| "`password` is empty".to_owned())
}

fn problem_of_ca(pem: &str) -> Option<String> {
    if let Some(problem) = no_private_key(&pem.into()) {
        return Some(format!("`ca_certificate_pem` cannot be used, because {problem}"));
    }
    let has_certificates = Certificate::bundle(pem).is_ok_and(|bundle| !bundle.is_empty());
    let rule = "`ca_certificate_pem` must be PEM certificates, such as file(\"ca.crt\")";
    (!has_certificates).then(|| rule.to_owned())
}

fn problem_of_mirror(mirror: &str, registries: &Registries) -> Option<String> {
    // The URL has a password, so the message must not repeat it.
    if mirror.contains('@') {
        let rule = "a mirror has credentials in its URL. Give its host an entry of its own, with \
                    `username` and `password`";
        return Some(rule.to_owned());
    }
    let is_usual = |byte: u8| byte.is_ascii_alphanumeric() || b"._:/-[]".contains(&byte);
    let url = mirror.parse::<Uri>().ok().filter(|_| mirror.bytes().all(is_usual));
    let has_credentials =
        entry_of(mirror, registries).is_some_and(|(_, entry)| entry.has_credentials());
    match url.as_ref().and_then(Uri::scheme_str) {
        Some("http") if has_credentials => {
            Some(format!("its mirror {mirror} would get a password without TLS. Use https"))
        }
        Some("http" | "https") => None,
        _ => Some(format!("its mirror {mirror:?} is no URL such as \"https://mirror.example\"")),
    }
}

/// containerd ignores the whole file if it has a table twice.
fn repeated_mirror(mirrors: &[String]) -> Option<String> {
    let (_, url) =
        mirrors.iter().enumerate().find(|(index, url)| mirrors[..*index].contains(url))?;
    Some(format!("it has the mirror {url} twice"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registry(mirrors: &[&str], login: Option<(&str, &str)>) -> Registry {
        Registry {
            mirrors: Some(mirrors.iter().map(|url| (*url).to_owned()).collect()),
            ca_certificate_pem: None,
            username: login.map(|(username, _)| username.to_owned()).into(),
            password: login.map(|(_, password)| password.to_owned()).into(),
        }
    }

    #[test]
    fn each_server_gets_only_its_own_ca_and_credentials() {
        let mirrors = ["https://cache.example:5000/v2/hub", "http://10.0.0.9"];
        let cache = Registry {
            ca_certificate_pem: Some("PEM".to_owned()),
            ..registry(&[], Some(("bob", "b")))
        };
        let registries = Registries::from([
            ("docker.io".to_owned(), registry(&mirrors, Some(("ada", "a")))),
            ("cache.example:5000".to_owned(), cache),
        ]);
        let files = files(&registries);
        let expected = r#"# Managed by Quorate, from the input `registries`.
[header]
Authorization = "Basic YWRhOmE="

[host."https://cache.example:5000/v2/hub"]
capabilities = ["pull", "resolve"]
override_path = true
ca = "../cache.example_5000_/ca.crt"
[host."https://cache.example:5000/v2/hub".header]
Authorization = "Basic Ym9iOmI="

[host."http://10.0.0.9"]
capabilities = ["pull", "resolve"]
"#;
        let text = |path: &str| files[&format!("{HOSTS_DIR}/{path}")].as_deref();
        assert_eq!(text("docker.io/hosts.toml"), Some(expected));
        assert_eq!(text("cache.example_5000_/ca.crt"), Some("PEM"));
    }

    #[test]
    fn invalid_registry_is_explained() {
        let login = Some(("ada", "hunter2"));
        let with_ca = |pem: &str| Registry {
            ca_certificate_pem: Some(pem.to_owned()),
            ..registry(&[], None)
        };
        for (name, registry, problem) in [
            ("https://r.example", registry(&[], None), "its name must be"),
            ("r.example/team", registry(&[], None), "its name must be"),
            ("..", registry(&[], None), "its name must be"),
            ("registry", registry(&[], None), "its name must be"),
            ("index.docker.io", registry(&[], None), "\"docker.io\""),
            ("r.example", Registry { password: None.into(), ..registry(&[], login) }, "set both"),
            ("r.example", registry(&[], Some(("a:b", "c"))), "a colon"),
            ("r.example", registry(&[], Some(("ada", ""))), "`password` is empty"),
            ("r.example", with_ca("/etc/ca.crt"), "must be PEM"),
            ("r.example", with_ca("-----BEGIN PRIVATE KEY-----"), "it has a private key"),
            ("r.example", registry(&["m.example"], None), "is no URL"),
            ("r.example", registry(&["https://m.example/\"]"], None), "is no URL"),
            ("r.example", registry(&["https://ada:hunter2@m.example"], None), "in its URL"),
            ("r.example", registry(&["http://r.example"], login), "without TLS"),
            ("r.example", registry(&["http://m.example", "http://m.example"], None), "twice"),
        ] {
            let found = problems(&[(name.to_owned(), registry)].into()).concat();
            assert!(found.contains(problem) && !found.contains("hunter2"), "{name}: {found}");
        }
    }
}
