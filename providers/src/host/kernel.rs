//! `host_kernel`: kernel modules, parameters and swap, applied immediately and on every boot.
//!
//! ```hcl
//! resource "host_kernel" "kubernetes" {
//!   host    = data.host.infra0
//!   modules = ["overlay", "br_netfilter"]
//!   sysctls = { "net.ipv4.ip_forward" = "1" }
//!   swap    = false
//! }
//! ```
//!
//! `sysctl` and `systemd-modules-load` can report success without changing anything, so the
//! settings are verified in `/proc`. Destroy removes the files; the live settings stay until
//! reboot.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_engine::provider::schema::Schema;
use quorate_engine::provider::{
    DestroyRequest, PlanRequest, Planned, Refusal, Resource, Seen, WaitStatus,
};
use quorate_engine::value::Value;
use quorate_engine::world::{Ask, Content, Op, Query, Reply, Step, WantContent};
use serde::{Deserialize, Serialize};

use super::facts::Facts;
use super::files::{self, WantedFile, plan_files};
use super::{place, steps};
use crate::attrs::host::ManagedHost;
use crate::attrs::typed::{Given, Names, attributes};
use crate::rules::no_lines;
use crate::{attrs, import_id};

const SWAPS: &str = "/proc/swaps";
const MODULES: &str = "/proc/modules";
/// The systemd target that activates the swap areas in fstab.
const SWAP_TARGET: &str = "swap.target";
/// The timeout of one command. `swapoff` has to read swapped pages back into memory.
const LIMIT: Duration = Duration::from_secs(120);

attributes! {
    /// The settings of a kernel.
    struct Kernel {
        /// The host, a `data.host`.
        required host: ManagedHost,
        /// The name of the files in `/etc/modules-load.d` and `/etc/sysctl.d`, without `.conf`.
        optional name: String [replaces()] = "quorate",
        /// The kernel modules to load, immediately and on every boot.
        optional modules: Vec<String> [unordered()] = [],
        /// The kernel parameters by name, such as `net.ipv4.ip_forward`.
        optional sysctls: BTreeMap<String, String> [validated_by(no_lines)] = [],
        /// If false, swap is turned off.
        optional swap: bool = true,
        /// The configured modules that appear in /proc/modules.
        computed visible: Given<Option<Vec<String>>> [bookkeeping()],
    }
}

/// The resource type `host_kernel`.
#[derive(Debug)]
pub struct HostKernel;

static SCHEMA: LazyLock<Schema> = LazyLock::new(|| {
    let attrs = [Kernel::schema(), files::file_attrs()].concat();
    Schema::new("host_kernel", 0, "Kernel modules, kernel parameters and swap of a host.", attrs)
});

impl Resource for HostKernel {
    fn schema(&self) -> &Schema {
        &SCHEMA
    }

    fn check(&self, config: &Value) -> Vec<Refusal> {
        let usual = |c: char| c.is_ascii_alphanumeric() || "_-./".contains(c);
        let odd = |name: &String| {
            name.is_empty()
                || name.starts_with(['-', '.', '/'])
                || name.contains("..")
                || !name.chars().all(usual)
        };
        let refusal = |(attr, name): (&'static str, String)| {
            attrs::invalid(attr, format!("`{name}` is not a valid name."))
        };
        let known = Kernel::of(config);
        let module = known.modules().into_iter().flatten().find(odd);
        let sysctl = known.sysctls().into_iter().flat_map(BTreeMap::into_keys).find(odd);
        let found = [
            module.map(|name| (Names::<Kernel>::modules, name)),
            sysctl.map(|name| (Names::<Kernel>::sysctls, name)),
            known.name().filter(odd).map(|name| (Names::<Kernel>::name, name)),
        ];
        found.into_iter().flatten().map(refusal).collect()
    }

    fn import(&self, id: &str, config: &Value) -> Result<Value, Refusal> {
        let [modules, sysctls] = Kernel::read(config)?.paths();
        import_id::confirm(id, config, "name", &sysctls)?;
        Ok(files::unread(config, [&*modules, &*sysctls]))
    }

    fn recover(&self, config: &Value) -> Result<Option<Value>, Refusal> {
        let [_modules, sysctls] = Kernel::read(config)?.paths();
        self.import(&sysctls, config).map(Some)
    }

    fn look(&self, attrs: &Value) -> Vec<Ask> {
        let Ok(kernel) = Kernel::recorded(attrs) else { return Vec::new() };
        let files = kernel.paths().map(|path| files::ask(&kernel.host, attrs, &path));
        let now = if kernel.host.is_dir() { Vec::new() } else { kernel.asks() };
        files.into_iter().chain(now).collect()
    }

    fn seen(&self, attrs: &Value, replies: &[Reply]) -> Seen {
        let Ok(kernel) = Kernel::recorded(attrs) else { return Seen::Absent };
        let paths = kernel.paths();
        let Some(seen) = files::seen(attrs, paths.iter().map(String::as_str), replies) else {
            return Seen::Absent;
        };
        Seen::Present(match replies.get(paths.len()..) {
            Some(now) if !kernel.host.is_dir() => {
                kernel.live_settings(now).described(&kernel, &seen)
            }
            _ => seen,
        })
    }

    fn plan(&self, request: &PlanRequest<'_>) -> Result<Planned, Refusal> {
        let wanted = Kernel::read(request.proposed)?;
        // After an interrupted run, the recorded settings may not be in effect.
        let prior = match request.prior {
            Some(prior) if !request.in_flight => Some(Kernel::recorded(prior)?),
            _ => None,
        };
        let written = plan_files(request, &wanted.host, &wanted.files())?;
        let after = written.described(request.proposed);
        let facts = Facts::about(request.config);
        let set = if wanted.host.is_dir() {
            Vec::new()
        } else {
            wanted.set(prior.as_ref(), facts.as_ref())
        };
        let visible = match prior {
            _ if !set.is_empty() => Given::later(),
            Some(_) => wanted.visible,
            None => Given::from(Some(Vec::new())),
        };
        let after = attrs::with(&after, [Kernel::visible(visible)]);
        let replace = place::moved(request.prior, &after);
        Ok(Planned { replace, ..Planned::new(after, [written.steps, set].concat()) })
    }

    fn destroy(&self, request: &DestroyRequest<'_>) -> Vec<Step> {
        let Ok(kernel) = Kernel::recorded(request.prior) else { return Vec::new() };
        let mut steps = kernel.paths().map(|path| files::remove(&kernel.host, &path)).to_vec();
        steps.extend(files::remove_created_dirs(request.prior, &kernel.host));
        if !kernel.swap && !kernel.host.is_dir() {
            steps.push(steps::run(&kernel.host, &["systemctl", "unmask", SWAP_TARGET], LIMIT));
        }
        steps
    }

    fn finish(&self, after: Value, steps: &[Step], replies: &[Vec<Reply>]) -> Value {
        let after = files::finish(after, replies);
        match (Kernel::read(&after), steps::awaited(KernelHasSettings, steps, replies)) {
            (Ok(kernel), Some(last)) => {
                attrs::with(&after, [Kernel::visible(Some(kernel.live_settings(last).modules))])
            }
            _ => after,
        }
    }
}

/// The wait until the running kernel has the settings of its object.
#[derive(Serialize, Deserialize)]
pub(crate) struct KernelHasSettings;

/// Evaluates [`KernelHasSettings`].
pub(crate) fn wait_status(after: &Value, replies: &[Reply]) -> WaitStatus {
    let Ok(kernel) = Kernel::read(after) else { return WaitStatus::unevaluated() };
    let now = kernel.live_settings(replies);
    let is_other = |(name, value): &(&String, &String)| now.sysctls.get(*name) != Some(*value);
    match kernel.sysctls.iter().find(is_other) {
        Some((name, value)) => {
            let found = now.sysctls.get(name).map_or("missing", String::as_str);
            let why = format!("{name} is {found:.100} instead of {value}: the kernel rejected it");
            WaitStatus::Pending(why)
        }
        None if now.swaps && !kernel.swap => WaitStatus::Pending("swap is still on".to_owned()),
        None => WaitStatus::Met,
    }
}

impl Kernel {
    /// Reads an object from the state. Ignores settings that are sealed, so destroy still works.
    fn recorded(object: &Value) -> Result<Kernel, Refusal> {
        let settings = [Names::<Kernel>::modules, Names::<Kernel>::sysctls];
        Kernel::read(&attrs::known_part(object, &settings))
    }

    fn paths(&self) -> [String; 2] {
        ["modules-load", "sysctl"].map(|kind| format!("/etc/{kind}.d/{}.conf", self.name))
    }

    fn files(&self) -> [WantedFile; 2] {
        let [modules, sysctls] = self.paths();
        let file = |path, text: String| {
            WantedFile::new(path, 0o644, Content::Plain(text.into_bytes().into()))
        };
        let settings = self.sysctls.iter().map(|(name, value)| format!("{name} = {value}\n"));
        [
            file(modules, self.modules.iter().map(|name| format!("{name}\n")).collect()),
            file(sysctls, settings.collect()),
        ]
    }

    /// Returns the steps that apply the changed settings and verify them.
    fn set(&self, before: Option<&Kernel>, facts: Option<&Facts>) -> Vec<Step> {
        let run = |words: &[&str]| steps::run(&self.host, words, LIMIT);
        let run_with = |words: [&str; 3], more: &[String]| {
            steps::run(&self.host, &[&words.map(str::to_owned)[..], more].concat(), LIMIT)
        };
        let mut steps = Vec::new();
        if !self.modules.is_empty() && before.is_none_or(|b| b.modules != self.modules) {
            if facts.is_some_and(Facts::has_package_of_extra_modules) {
                let install = Op::InstallKernelModules { modules: self.modules.clone() };
                steps.push(Step::on(&self.host, install));
            }
            steps.push(run_with(["modprobe", "-a", "--"], &self.modules));
        }
        if !self.sysctls.is_empty() && before.is_none_or(|b| b.sysctls != self.sysctls) {
            let settings = self.sysctls.iter().map(|(name, value)| format!("{name}={value}"));
            steps.push(run_with(["sysctl", "-qw", "--"], &settings.collect::<Vec<_>>()));
        }
        match (before.is_none_or(|before| before.swap), self.swap) {
            (true, false) => {
                steps.extend([run(&["systemctl", "mask", SWAP_TARGET]), run(&["swapoff", "-a"])]);
            }
            (false, true) => steps.push(run(&["systemctl", "unmask", SWAP_TARGET])),
            _ => {}
        }
        if !steps.is_empty() {
            let what = "the kernel settings are in effect";
            let limit = Duration::from_secs(10);
            steps.push(steps::wait(&self.host, KernelHasSettings, what, self.asks(), limit));
        }
        steps
    }

    fn asks(&self) -> Vec<Ask> {
        let ask = |path| steps::ask(&self.host, Query::File { path, content: WantContent::Always });
        let sysctls =
            self.sysctls.keys().map(|name| format!("/proc/sys/{}", name.replace('.', "/")));
        [MODULES.to_owned(), SWAPS.to_owned()].into_iter().chain(sysctls).map(ask).collect()
    }

    /// Parses the replies to [`Kernel::asks`].
    fn live_settings(&self, replies: &[Reply]) -> LiveSettings {
        let texts: Vec<Option<String>> = replies.iter().map(text).collect();
        let file = |index: usize| texts.get(index).cloned().flatten().unwrap_or_default();
        let listed = file(0).replace('-', "_");
        let is_listed = |name: &&String| {
            let name = format!("{} ", name.replace('-', "_"));
            listed.lines().any(|line| line.starts_with(&name))
        };
        // Multi-value parameters are separated by tabs.
        let plain = |text: &String| text.split_whitespace().collect::<Vec<_>>().join(" ");
        let sysctls = self.sysctls.keys().zip(texts.iter().skip(2));
        LiveSettings {
            modules: self.modules.iter().filter(is_listed).cloned().collect(),
            sysctls: sysctls.filter_map(|(n, v)| Some((n.clone(), plain(v.as_ref()?)))).collect(),
            swaps: file(1).lines().count() > 1,
        }
    }
}

/// The settings of the running kernel.
struct LiveSettings {
    /// The configured modules that /proc/modules lists. Built-in modules are not listed.
    modules: Vec<String>,
    sysctls: BTreeMap<String, String>,
    swaps: bool,
}

impl LiveSettings {
    /// Returns the refreshed object. A module counts as unloaded only if it was listed before.
    fn described(self, known: &Kernel, object: &Value) -> Value {
        let visible = known.visible.known.clone().flatten().unwrap_or_else(|| self.modules.clone());
        let gone = |name: &&String| visible.contains(name) && !self.modules.contains(name);
        let modules: Vec<String> =
            known.modules.iter().filter(|name| !gone(name)).cloned().collect();
        // `swap = true` allows swap, but does not require it.
        let swap = Kernel::swap(self.swaps || known.swap);
        let modules = Kernel::modules(modules);
        let sysctls = Kernel::sysctls(self.sysctls);
        attrs::with(object, [Kernel::visible(Some(visible)), modules, sysctls, swap])
    }
}

fn text(reply: &Reply) -> Option<String> {
    match reply {
        Reply::File(file) => Some(String::from_utf8_lossy(file.content.as_deref()?).into_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use quorate_engine::value::Type;

    use super::*;
    use crate::testing::{but, directory_host_value, file_reply, host_value, lines, plan};

    fn config() -> Value {
        Value::object([
            ("host", host_value("infra0")),
            ("modules", Value::tuple(["br_netfilter".into()])),
            ("sysctls", Value::object([("net.ipv4.ip_forward", "1".into())])),
            ("swap", false.into()),
        ])
    }

    fn kernel(modules: &str, swaps: &str, forward: &str) -> Vec<Reply> {
        [modules, swaps, forward].map(|text| file_reply(text.as_bytes(), 0o444)).to_vec()
    }

    const GOOD: [&str; 3] = ["br_netfilter 32768 0 - Live 0x0\n", "Filename Type\n", "1\n"];

    fn made(config: &Value) -> Value {
        let resource = HostKernel;
        let planned = plan(&resource, config, None).unwrap();
        let mut replies = vec![vec![Reply::Done]; planned.steps.len() - 1];
        replies.push(kernel(GOOD[0], GOOD[1], GOOD[2]));
        resource.finish(planned.after, &planned.steps, &replies)
    }

    #[test]
    fn settings_are_verified_after_apply() {
        let resource = HostKernel;
        let planned = plan(&resource, &config(), None).unwrap();
        assert_eq!(
            lines(&planned.steps),
            [
                "write /etc/modules-load.d/quorate.conf (0644 root:root)",
                "write /etc/sysctl.d/quorate.conf (0644 root:root)",
                "modprobe -a -- br_netfilter",
                "sysctl -qw -- net.ipv4.ip_forward=1",
                "systemctl mask swap.target",
                "swapoff -a",
                "wait until the kernel settings are in effect (at most 10 s)",
            ]
        );
        let awaited =
            |kernel: &[Reply]| crate::waits::status(&planned.after, &planned.steps[6], kernel);
        assert_eq!(awaited(&kernel(GOOD[0], GOOD[1], GOOD[2])), WaitStatus::Met);
        // Built-in modules are not listed.
        assert_eq!(awaited(&kernel("", GOOD[1], GOOD[2])), WaitStatus::Met);
        assert!(matches!(awaited(&kernel(GOOD[0], GOOD[1], "0\n")), WaitStatus::Pending(_)));
        assert!(matches!(
            awaited(&kernel(GOOD[0], "Filename\n/dev/sda2\n", "1")),
            WaitStatus::Pending(_)
        ));
    }

    #[test]
    fn drift_is_detected_and_repaired() {
        let resource = HostKernel;
        let made = made(&config());
        let files = |object: &Value| {
            Kernel::read(object)
                .unwrap()
                .files()
                .map(|file| file_reply(file.content.bytes().unwrap(), 0o644))
                .to_vec()
        };
        let steps = |now: Vec<Reply>| {
            let replies = [files(&made), now].concat();
            let Seen::Present(seen) = resource.seen(&made, &replies) else { panic!("absent") };
            lines(&plan(&resource, &config(), Some(&seen)).unwrap().steps)
        };
        assert_eq!(steps(kernel(GOOD[0], GOOD[1], GOOD[2])), [""; 0]);
        assert_eq!(steps(kernel("", GOOD[1], GOOD[2]))[0], "modprobe -a -- br_netfilter");
        assert_eq!(
            steps(kernel(GOOD[0], GOOD[1], "0\n"))[0],
            "sysctl -qw -- net.ipv4.ip_forward=1"
        );
        assert_eq!(steps(kernel(GOOD[0], "Filename\n/dev/sda2\n", "1\n"))[1], "swapoff -a");
        let gone = lines(&resource.destroy(&DestroyRequest::of(&made)));
        assert!(gone.contains(&"systemctl unmask swap.target".to_owned()), "{gone:?}");
        // Sensitive values are sealed in the state.
        let sealed = Value::unknown(Type::map(Type::String)).sensitive();
        let sealed = but(&made, [("sysctls", sealed)]);
        let request = DestroyRequest::of(&sealed);
        assert_eq!(lines(&resource.destroy(&request)), gone);
        assert!(!resource.look(&sealed).is_empty());
    }

    #[test]
    fn names_cannot_inject_paths_or_options() {
        let odd = |attr, value: Value| HostKernel.check(&but(&config(), [(attr, value)]))[0].attr;
        assert_eq!(odd("name", "../x".into()), Some("name"));
        assert_eq!(odd("modules", Value::tuple(["-r".into()])), Some("modules"));
        assert_eq!(odd("sysctls", Value::object([("a/../../b", "1".into())])), Some("sysctls"));
        let dir = but(&config(), [("host", directory_host_value("infra0"))]);
        assert_eq!(plan(&HostKernel, &dir, None).unwrap().steps.len(), 2);
    }
}
