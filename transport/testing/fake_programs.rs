//! Simulates systemd on fake hosts, and the few commands whose effects resource types read back.

use quorate_engine::value::Value;
use quorate_engine::world::{Op, Reply, UnitReply, UnitVerb};

use super::{FakeFile, StepError, World};

const CONTAINERD: &str = "containerd.service";
const PACKAGED_BINARY: &str = "/usr/bin/etcd";

/// The directory of the units that no package has installed, such as Quorate's for the kubelet.
const LOCAL_UNITS: &str = "/usr/local/lib/systemd/system/";

impl World {
    /// Simulates `systemctl daemon-reload`. A unit in `/etc/systemd/system` exists as long as its
    /// file does. Without an `[Install]` section, it is static (`systemctl(1)`, `is-enabled`).
    pub(super) fn reload(&mut self) {
        let local_units = self.files.keys().filter_map(|path| path.strip_prefix(LOCAL_UNITS));
        for name in local_units.filter(|name| !name.contains('/')) {
            self.units.entry(name.to_owned()).or_default();
        }
        for (name, unit) in &mut self.units {
            let local = format!("{LOCAL_UNITS}{name}");
            let path = if self.files.contains_key(&local) {
                local
            } else {
                format!("/etc/systemd/system/{name}")
            };
            match unit {
                None if self.files.contains_key(&path) => {
                    let text = String::from_utf8_lossy(&self.files[&path].content);
                    let is_installable = text.lines().any(|line| line == "[Install]");
                    *unit = Some(UnitReply {
                        active: "inactive".to_owned(),
                        enabled: if is_installable { "disabled" } else { "static" }.to_owned(),
                        needs_reload: false,
                        files: vec![path],
                        overrides: Vec::new(),
                    });
                }
                Some(known) if known.files == [&*path] && !self.files.contains_key(&path) => {
                    *unit = None;
                }
                known => known.iter_mut().for_each(|known| known.needs_reload = false),
            }
        }
    }

    fn set_fact(&mut self, name: &str, value: Value) {
        let Some(mut facts) = self.facts.as_ref().and_then(Value::entries).cloned() else { return };
        facts.insert(name.into(), value);
        self.facts = Some(Value::object(facts));
    }

    /// Simulates the few commands whose effects resource types read back.
    pub(super) fn run(&mut self, words: &[&str]) {
        let mut set = |path: &str, text: &str| {
            let owner = || "root".to_owned();
            let content = text.as_bytes().to_vec();
            self.put(path, FakeFile { mode: 0o644, owner: owner(), group: owner(), content });
        };
        match words {
            ["setpriv", _, _, _, words @ ..] => self.run(words),
            ["systemctl", "restart", job] => {
                *self.starts.entry((*job).to_owned()).or_default() += 1
            }
            ["modprobe", "-a", "--", modules @ ..] => {
                let lines: String =
                    modules.iter().map(|name| format!("{name} 1 0 - Live\n")).collect();
                set("/proc/modules", &lines);
            }
            ["sysctl", "-qw", "--", settings @ ..] => {
                for (name, value) in settings.iter().filter_map(|one| one.split_once('=')) {
                    set(&format!("/proc/sys/{}", name.replace('.', "/")), &format!("{value}\n"));
                }
            }
            ["kubeadm", verb @ ("init" | "join"), "--config", config, ..] => {
                self.kubeadm(verb, config)
            }
            ["sh", "-c", script, name] if script.contains("useradd") => {
                self.users.insert((*name).to_owned());
            }
            ["sh", "-c", _, "back-up", path, backup] => {
                let private = (0o700, "root".into(), "root".into());
                if self.directories.insert((*backup).to_owned(), private).is_none() {
                    self.copy(path, &format!("{backup}/file"));
                }
            }
            ["sh", "-c", _, "restore", path, backup] => {
                if !self.directories.contains_key(*backup) {
                    return;
                }
                self.files.remove(*path);
                self.copy(&format!("{backup}/file"), path);
                self.touched(path);
            }
            ["cp", "--preserve", .., from, to] | ["ln", "-sfn", from, to] => {
                drop(self.copy(from, to))
            }
            ["mv", from, to] => {
                self.copy(from, to);
                self.files.remove(*from);
            }
            ["rm", "-rf", dir] => {
                let is_inside = |path: &String| crate::path::below(path, dir).is_some();
                self.files.retain(|path, _| !is_inside(path));
                self.directories.retain(|path, _| !is_inside(path));
            }
            [_, "snapshot", "restore", .., "--help"] => {}
            [_, "snapshot", "restore", file, flags @ ..] => self.restore_snapshot(file, flags),
            ["install", _, "--", from, to] => drop(self.copy(from, to)),
            ["cp", "--archive", .., from, to] => {
                let below = self.files.iter().filter_map(|(path, file)| {
                    Some((path.strip_prefix(&format!("{from}/"))?.to_owned(), file.clone()))
                });
                for (name, file) in Vec::from_iter(below) {
                    self.put(&format!("{to}/{name}"), file);
                }
            }
            ["mv", "--no-target-directory", from, to] => self.rename(from, to),
            ["swapoff", "-a"] => set("/proc/swaps", "Filename Type Size Used Priority\n"),
            _ => {}
        }
    }

    /// Returns the revision of a simulated snapshot, which is its whole content, or of the database
    /// in a data directory.
    pub fn snapshot_revision(&self, path: &str) -> u64 {
        let text = self.text(&path.replace("/member/snap/db", "/member/revision"));
        text.and_then(|text| text.parse().ok()).unwrap_or_default()
    }

    /// Simulates `etcdutl snapshot restore`.
    fn restore_snapshot(&mut self, file: &str, flags: &[&str]) {
        let flag =
            |name: &str| flags.iter().find_map(|of| of.strip_prefix(name)).unwrap_or_default();
        let (token, all) = (flag("--initial-cluster-token="), flag("--initial-cluster="));
        let revision = self.snapshot_revision(file) + flag("--bump-revision=").parse().unwrap_or(0);
        let id = format!("restored {token} {all}");
        for (name, text) in
            [("wal/0.wal", String::new()), ("id", id), ("revision", revision.to_string())]
        {
            let (owner, group) = ("root".to_owned(), "root".to_owned());
            let file = FakeFile { mode: 0o644, owner, group, content: text.into_bytes() };
            self.put(&format!("{}/member/{name}", flag("--data-dir=")), file);
        }
    }

    /// Simulates `kubeadm init` and `kubeadm join`, which keep existing files.
    fn kubeadm(&mut self, verb: &str, config: &str) {
        let is_worker =
            verb == "join" && !self.text(config).unwrap_or_default().contains("controlPlane:");
        let keys =
            ["ca.crt", "ca.key", "front-proxy-ca.crt", "front-proxy-ca.key", "sa.key", "sa.pub"];
        let mut files = vec![("kubelet.conf".to_owned(), String::new())];
        let own = format!("{:?}", self.facts.as_ref().and_then(|facts| facts.attr("machine_id")));
        files.extend(keys.map(|name| (format!("pki/{name}"), format!("{name} of {own}"))));
        if verb == "init" {
            self.put_kubernetes_ca();
        }
        let urls = self
            .text(config)
            .unwrap_or_default()
            .split_whitespace()
            .filter(|of| of.ends_with(":2379"));
        let urls = (verb == "init").then(|| Vec::from_iter(urls).join(","));
        let manifest =
            format!("--etcd-servers={}\n", urls.as_deref().unwrap_or("https://10.0.0.6:2379"));
        files.push(("manifests/kube-apiserver.yaml".to_owned(), manifest));
        for (name, text) in files.into_iter().take(if is_worker { 1 } else { usize::MAX }) {
            let (path, owner) = (format!("/etc/kubernetes/{name}"), || "root".to_owned());
            let content = self.text(&path).unwrap_or(&text).into();
            self.put(&path, FakeFile { mode: 0o600, owner: owner(), group: owner(), content });
        }
    }

    /// Runs a binary for [`Op::Validate`]. A file with the content `etcd 3.6.5` prints that
    /// version, one that starts with `arm64` cannot run, and any other binary passes.
    pub(super) fn validate(&self, ops: &[Op], at: usize) -> Result<(), String> {
        let Op::Validate { path, prints, .. } = &ops[at] else { return Ok(()) };
        let staged = ops[at..].iter().find_map(|op| match op {
            Op::WriteFile { path: new, content, .. } if new == path => super::bytes_of(content),
            _ => None,
        });
        let text =
            staged.as_deref().map(String::from_utf8_lossy).or(self.text(path).map(Into::into));
        let text = text.unwrap_or_default();
        let version = text.lines().next().and_then(|line| line.strip_prefix("etcd "));
        let output = version.map(|version| format!("etcd Version: {version}"));
        match output.zip(prints.as_ref()) {
            _ if text.starts_with("arm64") => Err("Exec format error".to_owned()),
            Some((output, line)) if output != *line => Err(format!("It printed: {output}")),
            _ => Ok(()),
        }
    }

    /// Installs or removes the binary of the package `etcd-server`, to match the package list.
    pub(super) fn sync_packaged_binary(&mut self) {
        self.files.remove(PACKAGED_BINARY);
        if let Some(version) = self.packages.get("etcd-server") {
            let release = version.split('-').next().unwrap_or_default();
            let (content, root) = (format!("etcd {release}").into_bytes(), || "root".to_owned());
            let binary = FakeFile { mode: 0o755, owner: root(), group: root(), content };
            self.files.insert(PACKAGED_BINARY.to_owned(), binary);
        }
    }

    /// Changes the `user:group` of a file, or of a directory and its contents.
    pub(super) fn chown(&mut self, owner: &str, path: &str) {
        let (user, group) = owner.split_once(':').unwrap_or((owner, owner));
        let below = format!("{path}/");
        let is_inside = |entry: &String| entry == path || entry.starts_with(&below);
        for (_, file) in self.files.iter_mut().filter(|(entry, _)| is_inside(entry)) {
            (file.owner, file.group) = (user.to_owned(), group.to_owned());
        }
        for (_, dir) in self.directories.iter_mut().filter(|(entry, _)| is_inside(entry)) {
            (dir.1, dir.2) = (user.to_owned(), group.to_owned());
        }
    }

    fn copy(&mut self, from: &str, to: &str) -> Option<FakeFile> {
        let file = self.files.get(from)?.clone();
        self.files.insert(to.to_owned(), file)
    }

    /// Marks the units that use a changed file as needing a reload.
    pub(super) fn touched(&mut self, path: &str) {
        for unit in self.units.values_mut().flatten() {
            unit.needs_reload |= unit.files.iter().any(|file| file == path);
        }
    }

    pub(super) fn change_unit(&mut self, name: &str, verb: UnitVerb) -> Result<Reply, StepError> {
        let Some(Some(unit)) = self.units.get_mut(name) else {
            if matches!(verb, UnitVerb::Stop | UnitVerb::Disable) {
                return Ok(Reply::Done);
            }
            return Err(StepError::Failed(format!("Unit {name} not found.")));
        };
        if verb == UnitVerb::Restart || (verb == UnitVerb::Start && unit.active != "active") {
            *self.starts.entry(name.to_owned()).or_default() += 1;
        }
        match verb {
            UnitVerb::Enable | UnitVerb::Disable if unit.enabled == "static" => {}
            UnitVerb::Enable => unit.enabled = "enabled".to_owned(),
            UnitVerb::Disable => unit.enabled = "disabled".to_owned(),
            UnitVerb::Start | UnitVerb::Restart => unit.active = "active".to_owned(),
            UnitVerb::Stop => unit.active = "inactive".to_owned(),
            UnitVerb::Reload if unit.active != "active" => {
                return Err(StepError::Failed(format!("{name} is not active, cannot reload.")));
            }
            UnitVerb::Reload => *self.reloads.entry(name.to_owned()).or_default() += 1,
        }
        let runs_containerd = name == CONTAINERD && unit.active == "active";
        if runs_containerd && self.files.contains_key("/usr/local/bin/containerd") {
            self.set_fact("has_container_runtime", true.into());
            let runtime = [("name", "containerd".into()), ("cgroup_driver", "systemd".into())];
            self.set_fact("container_runtime", Value::object(runtime));
        }
        Ok(Reply::Done)
    }
}
