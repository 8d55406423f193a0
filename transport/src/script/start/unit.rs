//! What keeps systemd from starting a unit.

use super::Inspection;
use crate::script::formats::unit_file;
use crate::script::formats::unit_properties::{Command, Properties};

const PROPERTIES: &str = "LoadState,ActiveState,SubState,UnitFileState,NeedDaemonReload,\
    FragmentPath,DropInPaths,MainPID,User,ExecStart,ExecStartPre,EnvironmentFiles,Requires,\
    Requisite,BindsTo,WantedBy,RequiredBy,BoundBy,TriggeredBy,RootDirectory,RootImage";
/// The programs that are known to start nothing if they are asked for their version.
const FAMILIAR_PROGRAMS: [&str; 3] = ["etcd", "kubelet", "containerd"];

/// A unit as systemd has loaded it.
pub(super) struct Unit<'h> {
    host: &'h Inspection,
    name: &'h str,
    pub properties: Properties<'h>,
}

impl<'h> Unit<'h> {
    pub fn of(host: &'h Inspection, name: &'h str) -> Option<Unit<'h>> {
        let shown = host.output(&["systemctl", "show", "-p", PROPERTIES, "--", name])?;
        Some(Unit { host, name, properties: Properties(shown) })
    }

    /// Returns the directory of the main process in `/proc`.
    pub fn process(&self) -> Option<String> {
        let pid: u32 = self.properties.get("MainPID").parse().ok()?;
        (pid != 0).then(|| format!("/proc/{pid}"))
    }

    /// Returns the main command, if its executable is a path on the host.
    pub fn command(&self) -> Option<Command<'h>> {
        if self.has_own_root() {
            return None;
        }
        self.properties.commands("ExecStart").next().filter(|command| command.path.starts_with('/'))
    }

    fn has_own_root(&self) -> bool {
        self.properties.words(&["RootDirectory", "RootImage"]).next().is_some()
    }

    fn needs_reload(&self) -> bool {
        self.properties.get("NeedDaemonReload") == "yes"
    }

    /// Returns true if the main process runs another file than the one at `program`.
    pub fn is_replaced(&self, program: &str) -> bool {
        let Some(process) = self.process() else { return false };
        self.host.denies(&["test", &format!("{process}/exe"), "-ef", program])
    }

    pub fn cannot_load(&self) -> Option<String> {
        let Unit { host, name, properties } = self;
        let local_file = format!("/etc/systemd/system/{name}");
        let state = properties.get("LoadState");
        if state == "masked" || host.confirms(&["test", &local_file, "-ef", "/dev/null"]) {
            return Some(format!("{name} is masked"));
        }
        match state {
            "bad-setting" | "error" => return Some(format!("systemd cannot load {name}")),
            "loaded" | "not-found" => {}
            _ => return None,
        }
        // A unit that neither exists nor runs is not what started the process.
        self.process()?;
        let packaged_file = format!("/usr/lib/systemd/system/{name}");
        let files = [properties.get("FragmentPath"), &local_file, &packaged_file];
        if files.map(|path| host.lacks(path)) == [true; 3] {
            return Some(format!("the unit file of {name} is missing"));
        }
        // What systemd has loaded says nothing about the files that it will load next.
        if !self.needs_reload() {
            return None;
        }
        let verify =
            ["with_stderr", "limited", "systemd-analyze", "verify", "--man=no", "--", name];
        let (1, printed) = host.run(&verify)? else { return None };
        let error = printed.lines().rfind(|line| is_fatal_for(name, line))?;
        Some(format!("{name} has changed since systemd loaded it, and is invalid ({error})"))
    }

    pub fn lacks_dependency(&self) -> Option<String> {
        let Unit { host, name, properties } = self;
        let required = properties.words(&["Requires", "Requisite", "BindsTo"]);
        for service in required.filter(|unit| unit.ends_with(".service")) {
            match Unit::of(host, service).map(|unit| unit.properties.get("LoadState")) {
                Some("masked") => {
                    return Some(format!("{name} requires {service}, which is masked"));
                }
                Some("not-found") => {
                    return Some(format!("{name} requires {service}, which does not exist"));
                }
                _ => {}
            }
        }
        if self.has_own_root() {
            return None;
        }
        let programs = self.programs_before_start()?;
        let mut paths = programs.iter().filter(|program| program.starts_with('/'));
        let missing = paths.find(|path| host.denies(&["test", "-x", path]))?;
        Some(format!("{name} first runs {missing}, which is missing or not executable"))
    }

    /// Returns the programs of `ExecStartPre` that must succeed, also from unloaded drop-ins.
    fn programs_before_start(&self) -> Option<Vec<String>> {
        let loaded = self.properties.commands("ExecStartPre").filter(|command| !command.may_fail);
        let mut programs: Vec<String> = loaded.map(|command| command.path.to_owned()).collect();
        if !self.needs_reload() {
            return Some(programs);
        }
        let listed =
            self.host.output(&["list", &format!("/etc/systemd/system/{}.d", self.name)])?;
        let drop_ins = listed.lines().filter(|path| path.ends_with(".conf"));
        for text in drop_ins.filter_map(|path| self.host.file(path)) {
            for line in unit_file::values(text, "Service", "ExecStartPre") {
                // An empty assignment resets the list (systemd.service(5)).
                if line.is_empty() {
                    programs.clear();
                }
                let program = unit_file::program(&line).filter(|program| !program.may_fail);
                programs.extend(program.map(|program| program.path));
            }
        }
        Some(programs)
    }

    pub fn lacks_user(&self) -> Option<String> {
        const NO_SUCH_KEY: u8 = 2;
        let user = self.properties.get("User");
        // Neither root nor a numeric ID needs an account.
        if user.chars().all(|c| c.is_ascii_digit()) {
            return None;
        }
        let (status, _) = self.host.run(&["getent", "passwd", "--", user])?;
        (status == NO_SUCH_KEY)
            .then(|| format!("{} runs as {user}, and there is no such user", self.name))
    }

    pub fn cannot_execute(&self) -> Option<String> {
        let Unit { host, name, .. } = self;
        let command = self.command()?;
        let program = command.path;
        if host.lacks(program) {
            return Some(format!("{name} runs {program}, which is missing"));
        }
        let process = self.process().unwrap_or_default();
        if host.denies(&["as_process", &process, "test", "-x", program]) {
            return Some(format!("{name} runs {program}, which its user cannot execute"));
        }
        if !FAMILIAR_PROGRAMS.contains(&command.file_name()) || !self.is_replaced(program) {
            return None;
        }
        let (status, printed) =
            host.run(&["with_stderr", "run_trusted", &process, program, "--version"])?;
        // An empty file runs as a script that succeeds.
        if status == 0 && !printed.is_empty() {
            return None;
        }
        let error = printed.lines().next().unwrap_or_default();
        Some(format!("{program} has been replaced, and `{program} --version` fails ({error})"))
    }

    pub fn lacks_environment_file(&self) -> Option<String> {
        let files = self.properties.environment_files();
        let mut required = files.filter(|file| !file.is_optional && !file.is_pattern());
        let missing = required.find(|file| self.host.lacks(file.path))?;
        Some(format!("{} reads {}, which is missing", self.name, missing.path))
    }

    pub fn disabled(&self) -> Option<String> {
        if !matches!(self.properties.get("UnitFileState"), "disabled" | "enabled-runtime") {
            return None;
        }
        // It still starts at boot if another unit pulls it in, as docker does with containerd.
        let mut dependents =
            self.properties.words(&["WantedBy", "RequiredBy", "BoundBy", "TriggeredBy"]);
        let starts_it = |unit: &str| {
            matches!(unit.rsplit_once('.'), Some((_, "service" | "socket" | "path" | "timer")))
        };
        if dependents.any(starts_it) { None } else { Some(format!("{} is disabled", self.name)) }
    }

    pub fn not_running(&self) -> Option<String> {
        let Unit { host, name, properties } = self;
        if matches!(properties.get("LoadState"), "" | "not-found") {
            return None;
        }
        if matches!(properties.get("SubState"), "auto-restart" | "auto-restart-queued") {
            return Some(format!("{name} keeps exiting"));
        }
        if matches!(properties.get("ActiveState"), "inactive" | "failed") {
            return Some(format!("{name} is not running"));
        }
        let status = host.file(&format!("{}/status", self.process()?))?;
        let state = status.lines().find_map(|line| line.strip_prefix("State:"))?;
        state.trim_start().starts_with('T').then(|| format!("the process of {name} is suspended"))
    }
}

/// Returns true for an error of `systemd-analyze verify` that prevents the start of this unit.
fn is_fatal_for(unit: &str, line: &str) -> bool {
    let errors = ["not executable", "Refusing", "Failed to create"];
    line.contains(&format!("{unit}: ")) && errors.iter().any(|error| line.contains(error))
}
