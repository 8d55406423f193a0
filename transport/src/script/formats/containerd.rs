//! Parses containerd's configuration (containerd: `docs/cri/config.md`).

use toml::Value as Toml;

/// The names of the CRI plugins, from the newest format to the oldest.
const CRI_PLUGINS: [&str; 4] = [
    "io.containerd.cri.v1.runtime",
    "io.containerd.cri.v1.images",
    "io.containerd.grpc.v1.cri",
    "cri",
];

/// A configuration. It can have the passwords of registries, so this has no `Debug`.
pub struct Config(Toml);

impl Config {
    pub fn parse(text: &str) -> Option<Config> {
        toml::from_str(text).ok().map(Config)
    }

    /// Returns the version of the format.
    pub fn version(&self) -> Option<i64> {
        self.0.get("version")?.as_integer()
    }

    /// Returns true if the CRI plugin is enabled. Docker's packages disable it.
    pub fn has_cri(&self) -> bool {
        let disabled = self.0.get("disabled_plugins").and_then(Toml::as_array);
        let mut names = disabled.into_iter().flatten().filter_map(Toml::as_str);
        !names.any(|name| CRI_PLUGINS.contains(&name))
    }

    /// Returns the cgroup driver of the default runtime.
    pub fn cgroup_driver(&self) -> &'static str {
        let settings =
            [self.of_runtime(&["options", "SystemdCgroup"]), self.of_cri(&["systemd_cgroup"])];
        if settings.contains(&Some(&Toml::Boolean(true))) { "systemd" } else { "cgroupfs" }
    }

    /// Returns true if the default runtime is runc, and has no paths of its own.
    pub fn runs_runc_from_path(&self) -> bool {
        self.default_runtime() == "runc"
            && text(self.of_runtime(&["options", "BinaryName"])).is_none()
            && text(self.of_runtime(&["runtime_path"])).is_none()
    }

    /// Returns true if the default runtime has no type. In containerd 1, a table for its options
    /// replaces all of its defaults.
    pub fn lacks_runtime_type(&self) -> bool {
        self.of_runtime(&["runtime_type"]).and_then(Toml::as_str) == Some("")
    }

    pub fn sandbox_image(&self) -> Option<&str> {
        text(self.of_cri(&["pinned_images", "sandbox"])).or(text(self.of_cri(&["sandbox_image"])))
    }

    /// Returns the directories of the CNI plugins. containerd 2.1 has added `bin_dirs`.
    pub fn cni_bin_dirs(&self) -> Vec<String> {
        if let Some(directory) = text(self.of_cri(&["cni", "bin_dir"])) {
            return vec![directory.to_owned()];
        }
        let list = self.of_cri(&["cni", "bin_dirs"]).and_then(Toml::as_array);
        list.into_iter().flatten().filter_map(Toml::as_str).map(str::to_owned).collect()
    }

    /// Returns the first directory with the settings of registries.
    pub fn hosts_dir(&self) -> Option<&str> {
        text(self.of_cri(&["registry", "config_path"]))?.split(':').next()
    }

    fn default_runtime(&self) -> &str {
        text(self.of_cri(&["containerd", "default_runtime_name"])).unwrap_or("runc")
    }

    fn of_runtime(&self, keys: &[&str]) -> Option<&Toml> {
        self.of_cri(&[&["containerd", "runtimes", self.default_runtime()], keys].concat())
    }

    fn of_cri(&self, keys: &[&str]) -> Option<&Toml> {
        let plugins = self.0.get("plugins")?;
        let mut tables = CRI_PLUGINS.iter().filter_map(|name| plugins.get(name));
        tables.find_map(|table| keys.iter().try_fold(table, |table, key| table.get(key)))
    }
}

fn text(value: Option<&Toml>) -> Option<&str> {
    value?.as_str().filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cgroup_driver_is_that_of_the_default_runtime() {
        let both = "runtimes.runc.options.SystemdCgroup = true\n\
                    runtimes.kata.options.SystemdCgroup = false";
        for plugin in ["cri", "'io.containerd.grpc.v1.cri'", "\"io.containerd.cri.v1.runtime\""] {
            for (lines, expected) in [
                (both, "systemd"),
                (&format!("default_runtime_name = 'kata'\n{both}"), "cgroupfs"),
                ("runtimes.runc.options = { SystemdCgroup=true } # false", "systemd"),
                ("# runtimes.runc.options.SystemdCgroup = true", "cgroupfs"),
            ] {
                let config = Config::parse(&format!("[plugins.{plugin}.containerd]\n{lines}"));
                assert_eq!(config.unwrap().cgroup_driver(), expected, "{plugin}: {lines}");
            }
        }
    }

    #[test]
    fn cri_is_enabled_unless_it_is_listed() {
        for (text, expected) in [
            ("# disabled_plugins = ['cri']\ndisabled_plugins = []\n[plugins.'cri']", true),
            ("disabled_plugins = [ # 'cri'\n 'not-cri']", true),
            ("disabled_plugins = [\n  \"io.containerd.grpc.v1.cri\"\n]", false),
        ] {
            assert_eq!(Config::parse(text).unwrap().has_cri(), expected, "{text}");
        }
    }

    #[test]
    fn deep_nesting_does_not_overflow_the_stack() {
        for text in [format!("a = {}", "[\n".repeat(100_000)), "a.".repeat(100_000) + "a = 1"] {
            assert!(Config::parse(&text).is_none());
        }
    }
}
