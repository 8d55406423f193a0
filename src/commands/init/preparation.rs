//! The inputs of `host-preparation` that `init` writes: the runtime and the proxy.

use quorate_engine::diag::Diagnostic;
use quorate_engine::world::ProxyVariables;
use quorate_providers::downloads::{ConfiguredVersion, Product};
use quorate_providers::kubeadm::checks::machine::Machine;

use super::configuration::{CONFIGURATION, literal};
use super::kubernetes::lock;
use crate::process::context::Context;

/// What the machines decide about their preparation.
pub struct Preparation {
    /// False if every machine has its own runtime. Nothing then has to be downloaded.
    installs_runtime: bool,
    mirror: Option<String>,
    /// The proxy of the first machine that has one.
    proxy: Option<ProxyVariables>,
}

impl Preparation {
    pub fn of(machines: &[Machine], mirror: Option<String>) -> Preparation {
        let all_have_runtime =
            !machines.is_empty() && machines.iter().all(|machine| machine.facts.has_runtime());
        let mut proxies = machines.iter().map(|machine| &machine.inventory.proxy);
        let proxy = proxies.find(|proxy| proxy.values.keys().any(|name| name != "no_proxy"));
        let installs_runtime = mirror.is_some() || !all_have_runtime;
        Preparation { installs_runtime, mirror, proxy: proxy.cloned() }
    }

    fn products(&self) -> &'static [Product] {
        if self.installs_runtime { &Product::RUNTIME } else { &[] }
    }

    /// Returns the lines of the module. `internal` are the addresses and the subnets of the
    /// cluster, to which a CNI plugin connects with containerd's variables.
    pub fn inputs(&self, internal: &[String]) -> Vec<String> {
        let version = |product: &Product| {
            format!("{} = {:?}", product.version_input(), product.default_version())
        };
        let mut lines: Vec<String> = self.products().iter().map(version).collect();
        lines.extend(self.mirror.iter().map(|it| format!("runtime_mirror = {}", literal(it))));
        if let Some(proxy) = &self.proxy {
            let mut values = proxy.values.clone();
            let found = values.remove("no_proxy").unwrap_or_default();
            let mut direct = vec!["localhost", "127.0.0.1"];
            for entry in found.split(',').chain(internal.iter().map(String::as_str)) {
                if !entry.is_empty() && !direct.contains(&entry) {
                    direct.push(entry);
                }
            }
            values.insert("no_proxy".to_owned(), direct.join(","));
            lines.push("proxy = {".to_owned());
            lines.extend(values.iter().map(|(name, value)| format!("{name} = {}", literal(value))));
            lines.push("}".to_owned());
        }
        lines
    }

    /// Adds the releases of the runtime to the lock file.
    pub fn lock_releases(&self, context: &Context) -> Result<(), Diagnostic> {
        let help = "Check the network and HTTPS_PROXY, or pass -runtime-mirror with a URL or \
                    directory in the layout of github.com: see docs/software.md#use-a-mirror.";
        for &product in self.products() {
            let mirror = self.mirror.as_deref();
            let version = ConfiguredVersion::new(product, product.default_version(), mirror)?;
            lock(context, &version, help)?;
        }
        Ok(())
    }

    /// Returns what `init` says about its choices.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        if !self.installs_runtime {
            notes.push("The machines keep the container runtime that they have.".to_owned());
        }
        if self.proxy.is_some() {
            notes.push(format!("The machines use a proxy, which is now in {CONFIGURATION}."));
        }
        notes
    }

    /// Warns that the proxy needs a login, which must not be in a repository.
    pub fn warning(&self) -> Option<Diagnostic> {
        self.proxy.as_ref().filter(|proxy| proxy.has_login)?;
        let detail = format!("The proxy of the machines has a login. {CONFIGURATION} omits it.");
        let help = "Add it to `proxy` from a sensitive variable: see docs/software.md, \
                    \"Work behind a proxy\".";
        Some(Diagnostic::warning("Proxy needs a password", detail).help(help))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxy_is_bypassed_inside_the_cluster() {
        let values = [("https_proxy".to_owned(), "http://proxy:3128".to_owned())].into();
        let proxy = Some(ProxyVariables { values, has_login: true });
        let preparation = Preparation { installs_runtime: false, mirror: None, proxy };
        assert_eq!(
            preparation.inputs(&["10.96.0.0/12".to_owned()]).join(" "),
            r#"proxy = { https_proxy = "http://proxy:3128" no_proxy = "localhost,127.0.0.1,10.96.0.0/12" }"#
        );
        assert!(preparation.warning().is_some());
    }
}
