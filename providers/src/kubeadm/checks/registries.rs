//! Tries whether a new node reaches the registries of its images, in the way that its runtime will:
//! directly, or through a proxy, which may allow one registry and refuse another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hyper::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use quorate_engine::diag::Diagnostic;
use quorate_engine::provider::host_checks::Proposed;
use quorate_engine::world::{
    Connection, Content, Host, Look, PROXY_FILE, ProxyVariables, Query, Reply, join_all,
};

use super::machine::{self, Machine};

const HTTP_PORT: u16 = 80;
const HTTPS_PORT: u16 = 443;
const LOGIN_REQUIRED: u16 = 407;

/// The proxy settings of a runtime.
pub struct RuntimeProxy {
    matcher: Matcher,
    /// The entries of `no_proxy`.
    exceptions: Vec<String>,
    /// True if the runtime has a login that its host has not disclosed.
    is_login_withheld: bool,
}

impl RuntimeProxy {
    fn new(url: &str, no_proxy: &str, is_login_withheld: bool) -> RuntimeProxy {
        // Go, in which the runtimes are written, reads `*.example.org` like `.example.org`.
        let no_proxy = no_proxy.replace("*.", ".");
        RuntimeProxy {
            matcher: Matcher::builder().https(url).no(&no_proxy).build_lossy(),
            exceptions: no_proxy.split(',').map(str::to_owned).collect(),
            is_login_withheld,
        }
    }

    /// Returns the proxy of an environment that a host has reported.
    pub fn of(variables: &ProxyVariables) -> Option<RuntimeProxy> {
        let no_proxy = variables.values.get("no_proxy").map_or("", String::as_str);
        Some(RuntimeProxy::new(variables.for_https()?, no_proxy, variables.has_login))
    }

    /// Returns the proxy through which the runtime of a machine pulls after a plan.
    pub fn planned(objects: &[Proposed<'_>], machine: &Machine) -> Option<RuntimeProxy> {
        if !machine::has_managed_runtime(objects, &machine.host) {
            return RuntimeProxy::of(&machine.inventory.containerd.as_ref()?.proxy);
        }
        let is_proxy_file = |object: &&Proposed<'_>| {
            crate::attrs::text(object.after, "path") == Some(PROXY_FILE)
                && Host::of_object(object.after).as_ref() == Some(&machine.host)
        };
        let content = objects.iter().find(is_proxy_file)?.after.attr("content")?.bare().as_str()?;
        let variable = |name: &str| content.lines().find_map(|line| line.strip_prefix(name));
        let no_proxy = variable("no_proxy=").unwrap_or_default();
        Some(RuntimeProxy::new(variable("https_proxy=")?, no_proxy, false))
    }

    /// Returns `None` if the runtime connects to a registry directly.
    fn route_to(&self, registry: &Socket) -> Option<Intercept> {
        let authority = registry.authority();
        // Unlike Go, the matcher knows no entry with a port.
        if self.exceptions.contains(&authority) {
            return None;
        }
        self.matcher.intercept(&format!("https://{authority}").parse().ok()?)
    }
}

/// A host, as it is written in a URL, and a port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Socket {
    host: String,
    port: u16,
}

impl Socket {
    /// Returns that of a repository such as `registry:5000/kubernetes`.
    fn of_repository(repository: &str) -> Option<Socket> {
        Socket::of_url(&format!("https://{repository}").parse().ok()?)
    }

    fn of_url(url: &Uri) -> Option<Socket> {
        let default_port = if url.scheme_str() == Some("https") { HTTPS_PORT } else { HTTP_PORT };
        Some(Socket { host: url.host()?.to_owned(), port: url.port_u16().unwrap_or(default_port) })
    }

    fn authority(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    fn destination(&self) -> (String, u16) {
        (self.host.trim_matches(['[', ']']).to_owned(), self.port)
    }
}

/// A machine that pulls images.
pub struct Puller<'a> {
    /// What it reports.
    pub machine: &'a Machine,
    /// Where the images of Kubernetes are, such as `registry.k8s.io`.
    pub repository: &'a str,
    /// The registries of the manifests, such as `ghcr.io`.
    pub other_registries: &'a BTreeSet<String>,
    /// The proxy of its runtime.
    pub proxy: Option<RuntimeProxy>,
    /// The URLs of the declared mirrors, by registry.
    pub mirrors: BTreeMap<String, Vec<String>>,
}

/// Warns about machines that cannot reach a registry. It is no error, because the runtime may have
/// a mirror, or get the images in another way.
pub async fn check(look: &dyn Look, pullers: &[Puller<'_>]) -> Option<Diagnostic> {
    let results = join_all(pullers.iter().map(|puller| puller.failures(look))).await;
    let rows: BTreeSet<String> = results.into_iter().flatten().collect();
    if rows.is_empty() {
        return None;
    }
    let rows: String = rows.iter().map(|row| format!("\n  - {row}")).collect();
    let detail = format!("The apply fails unless these machines get their images otherwise:{rows}");
    let help = "Behind a proxy, set `proxy` in the module `host-preparation`, and have the proxy \
                allow these registries. To pull from a mirror instead, declare it in \
                `registries`: see docs/registries.md. Ignore this if your own runtime has a mirror.";
    Some(Diagnostic::warning("Registry is unreachable", detail).help(help))
}

impl Puller<'_> {
    async fn failures(&self, look: &dyn Look) -> Vec<String> {
        let containerd = self.machine.inventory.containerd.iter();
        let mut images = containerd.flat_map(|found| &found.kube_proxy_images);
        // Whoever preloads those of Kubernetes does so with the others too.
        if images.any(|image| image.starts_with(self.repository)) {
            return Vec::new();
        }
        let names = self.other_registries.iter().map(String::as_str).chain([self.repository]);
        let mut direct = Vec::new();
        let mut proxied = Vec::new();
        for registry in BTreeSet::from_iter(names.flat_map(|name| self.servers_of(name))) {
            match self.proxy.as_ref().and_then(|proxy| proxy.route_to(&registry)) {
                Some(route) => proxied.push((registry, route)),
                None => direct.push(registry),
            }
        }
        let mut failures = Vec::from_iter(self.direct_failure(look, &direct).await);
        failures.extend(self.proxy_failures(look, &proxied).await);
        failures
    }

    /// Returns the mirrors of a repository, or else its registry.
    fn servers_of(&self, repository: &str) -> Vec<Socket> {
        let registry = repository.split_once('/').map_or(repository, |(registry, _)| registry);
        match self.mirrors.get(registry).map(Vec::as_slice) {
            None | Some([]) => Vec::from_iter(Socket::of_repository(repository)),
            Some(urls) => {
                urls.iter().filter_map(|url| Socket::of_url(&url.parse().ok()?)).collect()
            }
        }
    }

    /// Returns those of the `sockets` to which the machine cannot connect.
    async fn unreachable<'s>(&self, look: &dyn Look, sockets: &'s [Socket]) -> Vec<&'s Socket> {
        if sockets.is_empty() {
            return Vec::new();
        }
        let to = sockets.iter().map(Socket::destination).collect();
        let replies = look.ask(&self.machine.host, vec![Query::Connections { to }]).await;
        let Ok([Reply::Connections(attempts)]) = replies.as_deref() else { return Vec::new() };
        let failed = sockets.iter().zip(attempts).filter(|(_, found)| **found != Connection::Open);
        failed.map(|(socket, _)| socket).collect()
    }

    async fn direct_failure(&self, look: &dyn Look, registries: &[Socket]) -> Option<String> {
        let failed = self.unreachable(look, registries).await;
        if failed.is_empty() {
            return None;
        }
        let Machine { host, inventory, .. } = self.machine;
        let names: Vec<&str> = failed.iter().map(|registry| registry.host.as_str()).collect();
        let mut row = format!("{host} cannot connect to {}", names.join(" or "));
        if self.proxy.is_none() && inventory.proxy.for_https().is_some() {
            row += ". Its logins have a proxy, but its runtime none";
        }
        Some(row)
    }

    /// The rows do not name the proxy, because its URL may be sensitive.
    async fn proxy_failures(&self, look: &dyn Look, routes: &[(Socket, Intercept)]) -> Vec<String> {
        let host = &self.machine.host;
        // All registries have the same proxy.
        let Some((_, route)) = routes.first() else { return Vec::new() };
        let Some(proxy) = Socket::of_url(route.uri()) else { return Vec::new() };
        if !self.unreachable(look, std::slice::from_ref(&proxy)).await.is_empty() {
            return vec![format!("{host} cannot connect to its proxy")];
        }
        // A host may have no tool that speaks TLS or SOCKS.
        if route.uri().scheme_str() != Some("http") {
            return Vec::new();
        }
        let login = route.basic_auth().map(|header| header.as_bytes().to_vec());
        let authorization = login.map(|login| Content::Secret(Arc::new(login.into())));
        let tunnel = |(registry, _): &(Socket, Intercept)| Query::Tunnel {
            proxy: proxy.destination(),
            authorization: authorization.clone(),
            to: registry.authority(),
        };
        let replies = look.ask(host, routes.iter().map(tunnel).collect()).await.unwrap_or_default();
        let is_login_withheld = self.proxy.as_ref().is_some_and(|proxy| proxy.is_login_withheld);
        let mut rows = Vec::new();
        for ((registry, _), reply) in routes.iter().zip(replies) {
            let Reply::Http { status, .. } = reply else { continue };
            match status {
                200..300 => {}
                LOGIN_REQUIRED if is_login_withheld => {}
                LOGIN_REQUIRED => rows.push(format!("the proxy of {host} requires another login")),
                _ => rows.push(format!(
                    "the proxy of {host} refuses {} with status {status}",
                    registry.host
                )),
            }
        }
        rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_is_reached_as_the_runtime_would() {
        let no_proxy = "localhost,*.corp.example,10.0.0.0/8,registry:5000";
        let proxy = RuntimeProxy::new("http://ada:a%2Fb@proxy:3128/", no_proxy, false);
        for (repository, host, port, is_proxied) in [
            ("ghcr.io", "ghcr.io", 443, true),
            ("registry:5000/kubernetes", "registry", 5000, false),
            ("images.corp.example/kubernetes", "images.corp.example", 443, false),
            ("10.0.0.9:5000", "10.0.0.9", 5000, false),
            ("[fd00::1]/kubernetes", "fd00::1", 443, true),
        ] {
            let registry = Socket::of_repository(repository).unwrap();
            assert_eq!(registry.destination(), (host.to_owned(), port));
            assert_eq!(proxy.route_to(&registry).is_some(), is_proxied, "{repository}");
        }
        let route = proxy.route_to(&Socket::of_repository("ghcr.io").unwrap()).unwrap();
        assert_eq!(Socket::of_url(route.uri()).unwrap().authority(), "proxy:3128");
        // That is `ada:a/b`.
        assert_eq!(route.basic_auth().unwrap(), "Basic YWRhOmEvYg==");
    }
}
