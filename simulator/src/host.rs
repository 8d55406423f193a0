//! Exposes simulated members to host queries: their `/proc` files and their locked databases.

use std::sync::{Arc, Mutex};

use quorate_engine::digest::sha256_hex;
use quorate_engine::world::{FileReply, ProcessSettings, Query, Reply, UnitReply};
use quorate_operations::rolling::{BOOT_ID, BOOT_TARGET};
use quorate_transport::fake::World;

use super::files::pod;
use super::{Inner, Process, Simulation, UNITS, flags_and_version};

/// The mount table of a host with one disk.
const HOST_MOUNTS: &str = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n";

impl Clone for Simulation {
    fn clone(&self) -> Simulation {
        Simulation(Mutex::new(self.inner().clone()))
    }
}

/// Returns the host path of a member's data directory, resolving the volume mounts of a pod.
pub(super) fn data_dir(spec: &str, configured: &str) -> String {
    let mounted = pod(spec).and_then(|pod| pod.on_host(configured));
    mounted.unwrap_or_else(|| configured.to_owned())
}

impl Simulation {
    /// Returns true if any observed host holds data of a cluster that ever had quorum.
    pub fn has_data(&self) -> bool {
        let inner = self.inner();
        let had_leader = |id: &String| inner.clusters.get(id).is_some_and(|etcd| etcd.had_leader);
        inner.data.values().flatten().any(had_leader)
    }
}

impl Inner {
    /// Answers a query about the processes on a host. Returns `None` for other queries.
    pub(super) fn host_answer(&self, host: &str, world: &World, query: &Query) -> Option<Reply> {
        let own_processes = self.processes.iter().filter(|((of, _), _)| of == host);
        let pids = |is_match: &dyn Fn(&Process) -> bool| {
            let found = own_processes.clone().filter(|(_, process)| is_match(process));
            Some(Reply::Processes(found.map(|(_, process)| process.pid).collect()))
        };
        match query {
            Query::Facts if self.clocks.now != 0 => {
                let clock = ("clock_ms", (self.clocks.on(host) * 1000).into());
                Some(Reply::Value(quorate_providers::attrs::with(world.facts.as_ref()?, [clock])))
            }
            Query::Process { arguments, since: Some(_) }
                if arguments.iter().any(|word| word == "kube-apiserver") =>
            {
                self.api_servers
                    .get(host)?
                    .has_stale_cas(world)
                    .then(|| Reply::Processes(Vec::new()))
            }
            Query::Connections { to } => {
                let connect = |(address, port): &(String, u16)| {
                    self.connect_to_port(host, &format!("https://{address}:{port}"))
                };
                Some(Reply::Connections(to.iter().map(connect).collect()))
            }
            Query::Executable { name } => pids(&|_| name == "etcd"),
            Query::Readers { executable, path } => pids(&|process| {
                executable == "etcd" && process.flags.values().any(|value| value == path)
            }),
            Query::Locked { path } => {
                pids(&|process| *path == format!("{}/member/snap/db", process.data_dir))
            }
            Query::ProcessSettings { path, .. } => {
                let (_, process) = own_processes
                    .clone()
                    .find(|(_, process)| *path == format!("{}/member/snap/db", process.data_dir))?;
                let flags = process.flags.iter().map(|(name, value)| format!("--{name}={value}"));
                let arguments = flags.collect();
                Some(Reply::ProcessSettings(ProcessSettings { arguments, ..Default::default() }))
            }
            Query::Usage { path, .. } => {
                let uses = |of: &&Process| *path == format!("{}/member/snap/db", of.data_dir);
                own_processes.clone().map(|(_, of)| of).find(uses).map(|of| self.usage(of))
            }
            Query::Unit { name } if name == BOOT_TARGET => {
                let is_shutting_down = self.shutting_down.contains_key(host);
                Some(Reply::Unit(UnitReply {
                    active: if is_shutting_down { "inactive" } else { "active" }.to_owned(),
                    enabled: "static".to_owned(),
                    needs_reload: false,
                    files: Vec::new(),
                    overrides: Vec::new(),
                }))
            }
            Query::File { path, .. } if path == BOOT_ID => {
                let boots = self.boots.get(host).copied().unwrap_or_default();
                Some(reply(format!("{host}-{boots}\n").into_bytes()))
            }
            Query::File { path, .. } => {
                let (pid, name) = path.strip_prefix("/proc/")?.split_once('/')?;
                let found =
                    own_processes.clone().find(|(_, process)| process.pid.to_string() == pid);
                let text = match found {
                    Some(((_, file), process)) => process.file(name, file, world)?,
                    None if pid == "self" => HOST_MOUNTS.to_owned(),
                    // `/proc` also holds kernel settings.
                    None if pid.parse::<u32>().is_err() => return None,
                    None => return Some(Reply::Absent),
                };
                Some(reply(text.into_bytes()))
            }
            _ => None,
        }
    }
}

fn reply(content: Vec<u8>) -> Reply {
    let root = || "root".to_owned().into();
    let (sha256, content) = (sha256_hex(&content), Some(Arc::from(content)));
    Reply::File(FileReply { mode: 0o444, owner: root(), group: root(), sha256, content })
}

impl Process {
    /// Returns a file below `/proc/PID` for a process that a manifest or unit started.
    fn file(&self, name: &str, started_by: &str, world: &World) -> Option<String> {
        let text = String::from_utf8_lossy(&world.files.get(started_by)?.content).into_owned();
        let Some(unit) = started_by.strip_prefix(UNITS) else {
            let pod = pod(&self.spec)?;
            let mount = |path: &str| {
                let from = pod.on_host(path)?;
                Some(format!("9 8 8:1 {from} {path} rw - ext4 /dev/sda1 rw\n"))
            };
            return Some(match name {
                "cmdline" => pod.command().join("\0"),
                "cgroup" => "0::/kubepods/burstable/pod1/2\n".to_owned(),
                "mountinfo" => {
                    let own = [self.flag("data-dir"), "/etc/kubernetes/pki/etcd"];
                    own.into_iter().filter_map(mount).collect()
                }
                _ => String::new(),
            });
        };
        let setting = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
        Some(match name {
            "cmdline" => setting("ExecStart=")?.replace(' ', "\0"),
            "cgroup" => format!("0::/{}/{unit}\n", setting("Slice=").unwrap_or("system.slice")),
            "mountinfo" => HOST_MOUNTS.to_owned(),
            _ => {
                let (flags, _) = flags_and_version(started_by, world)?;
                let variable = |(name, value): (&String, &String)| {
                    format!("ETCD_{}={value}\0", name.replace('-', "_").to_uppercase())
                };
                flags.iter().map(variable).collect()
            }
        })
    }
}
