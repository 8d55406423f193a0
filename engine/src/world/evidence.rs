//! What a host reports about a service that does not work: its runs, its connections and the
//! firewalls in their way.

use std::net::IpAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// What identifies the process of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessOf {
    /// It locks the file at this absolute path, as etcd does its database.
    Lock(String),
    /// It runs the executable with this file name.
    Executable(String),
}

/// The current and the last run of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Runs {
    /// The `ActiveState` of the service's unit, or of the kubelet's for a static pod.
    pub unit_state: String,
    /// The process, if there is one.
    pub process: Option<RunningProcess>,
    /// The warnings and errors that the current run has logged in the last two minutes.
    pub log: Vec<String>,
    /// The last run that has ended, if the host still has a record of it.
    pub last: Option<EndedRun>,
    /// True if it has ended repeatedly in the last ten minutes.
    pub is_looping: bool,
    /// The line in which the kubelet has last complained about the pod, except for a back-off.
    pub kubelet_line: Option<String>,
    /// The open files of the process, if it is close to its limit.
    pub open_files: Option<OpenFiles>,
}

/// What a process uses its file descriptors for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenFiles {
    /// The most that it may have open.
    pub limit: u32,
    /// The number of its TCP connections with each remote address, the largest first.
    pub connections: Vec<(u32, IpAddr)>,
}

/// A process that has not exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunningProcess {
    /// The time since it started.
    pub age: Duration,
    /// What keeps it from being scheduled, if anything does.
    pub stall: Option<Stall>,
}

/// Why the kernel does not run a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// A signal or a debugger has stopped it.
    Suspended,
    /// Its cgroup is frozen.
    Frozen,
    /// A thread has been in uninterruptible sleep for a second, which is a wait for I/O.
    Blocked,
}

/// A run that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedRun {
    /// How it ended.
    pub ending: Ending,
    /// The time since it ended.
    pub ago: Duration,
    /// Its last warnings and errors, oldest first.
    pub log: Vec<String>,
}

/// How a run has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// It exited without an error, or was stopped by systemd or a reboot.
    Clean,
    /// It exited with this status, which is not 0.
    Status(u32),
    /// The signal with this number ended it.
    Signal(u32),
    /// The kernel's OOM killer ended it.
    OutOfMemory,
    /// The kubelet stopped the container, although it keeps the pod.
    StoppedByKubelet,
    /// This command of the unit failed, such as `ExecStartPre`.
    CommandFailed(String),
    /// The unit failed with this `Result`, such as `timeout` (systemd.exec(5)).
    UnitFailed(String),
}

/// The outcome of opening a TCP connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Connection {
    /// The connection was established.
    Open,
    /// Nothing listens on the port, or a firewall rejects the connection.
    Refused,
    /// The connection failed for another reason, such as `Connection timed out`.
    Failed(String),
    /// The host could not make the attempt.
    Unknown,
}

/// A firewall that can block connections to or from a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Firewall {
    /// firewalld is running.
    Firewalld,
    /// ufw is enabled.
    Ufw,
    /// A built-in chain of iptables drops or rejects packets.
    Iptables {
        /// `iptables` or `ip6tables`
        tool: String,
        /// `INPUT` or `OUTPUT`
        chain: String,
    },
    /// An input or output chain of nftables drops or rejects packets.
    Nftables {
        /// `inet`
        family: String,
        /// `filter`
        table: String,
        /// `input`
        chain: String,
    },
}
