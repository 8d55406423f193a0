//! Notices that a component which should be starting has exited.

use quorate_engine::provider::WaitStatus;
use quorate_engine::world::Reply;

use crate::kubeadm::commands::node;
use crate::kubelet::failure_log;

/// The length at which a log line is shortened.
const MAX_MESSAGE_LEN: usize = 300;

/// Fails a pending wait once the component has exited with an error. Waiting for the timeout would
/// leave it down for minutes, and a rollback is safe even if the next start would have worked. A
/// second exit cannot be required, because the kubelet keeps only the log of the last run.
pub(crate) fn unless_crashing(status: WaitStatus, process: &Reply, log: &[Reply]) -> WaitStatus {
    let WaitStatus::Pending(_) = status else { return status };
    // The error is that of an earlier run.
    if node::runs(process) {
        return status;
    }
    let [Reply::Log { pod, .. }] = log else { return status };
    let Some(error) = pod.iter().rev().find_map(|line| exit_error(line)) else { return status };
    let shown: String = error.chars().take(MAX_MESSAGE_LEN).collect();
    WaitStatus::Failed(format!("it exited with: {shown}"))
}

/// Returns the error with which a component exits, from a line of its container's log.
fn exit_error(line: &str) -> Option<&str> {
    // The container runtime writes the time, the stream and a tag first.
    let message = line.splitn(4, ' ').nth(3)?;
    // The previous process may still hold the port.
    if message.contains("address already in use") {
        return None;
    }
    failure_log::quotes::exit_error(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_exit_with_an_error_fails_a_wait() {
        let flag = "Error: unknown flag: --x";
        let policy = r#"E1231 04:00:01.1       1 run.go:72] "command failed" err="no policy""#;
        let port = r#"E1231 04:00:01.1 1 run.go:72] "command failed" err="address already in use""#;
        let noise = "E1231 04:00:01.1       1 controller.go:97] Error removing old endpoints";
        let pending = || WaitStatus::Pending(String::new());
        let failed = |error: &str| WaitStatus::Failed(format!("it exited with: {error}"));
        for (message, pids, expected) in [
            (flag, vec![], failed("unknown flag: --x")),
            (policy, vec![], failed("\"no policy\"")),
            (policy, vec![7], pending()),
            (port, vec![], pending()),
            (noise, vec![], pending()),
        ] {
            let pod = vec![format!("2026-01-01T00:00:00Z stderr F {message}")];
            let log = [Reply::Log { unit: Vec::new(), pod }];
            assert_eq!(unless_crashing(pending(), &Reply::Processes(pids), &log), expected);
        }
    }
}
