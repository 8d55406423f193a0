//! Errors from hosts, with remediation hints.

use std::error::Error;

use quorate_engine::advice::{Help, Quorate, Scope, help};
use quorate_engine::diag::ErrorKind;
use quorate_engine::readable::quoted;
use quorate_engine::world::{FailureEffect, Op, WorldError, timeout};

use super::script::Answer;

pub use super::script::last_lines;

/// The advice for a connection or a login that timed out.
pub const TIMED_OUT: &str = "Check that the address is correct, the host is up, and sshd is \
    listening. If the login is only slow, raise ConnectTimeout and ServerAliveInterval in your \
    ssh_config, or set QUORATE_TIMEOUT_SCALE.";

/// An error about a host.
pub fn world(
    summary: &'static str,
    detail: impl Into<String>,
    help: impl Into<Help>,
) -> WorldError {
    let help = Some(help.into()).filter(|help| !help.is_empty());
    WorldError { summary, detail: detail.into(), help, effect: FailureEffect::NotDone, kind: None }
}

/// Returns the error for a command that timed out on a host.
pub(super) fn command_timed_out(host: &str, command: &str) -> WorldError {
    let detail = format!("{host}: `{command}` timed out.");
    world("Command timed out", detail, timeout::HELP)
}

/// Returns the error for a path that must not be accessed.
pub(crate) fn path_refused(host: &str, path: &str, objection: &str) -> WorldError {
    world("Path refused", format!("{host}: cannot access `{path}`: {objection}."), "")
}

/// Returns the error for a file that changed after the plan was made.
pub fn conflict(host: &str, path: &str, found: &str) -> WorldError {
    world(
        "File changed since the plan",
        format!("{host}: {path} is {found}. Quorate did not modify it."),
        "The file changed after the plan was created. Plan again and review the difference.",
    )
}

/// Returns the error for a host that another run has locked.
pub fn in_use(host: &str, other: &str) -> WorldError {
    let help = "Concurrent runs could stop two members at once. Wait for the other run to finish, \
                and try again. If that run lost its connection, its lock expires within a minute.";
    world("Host in use", format!("{host}: {other}."), help)
}

/// Returns the error for a connection that was lost during `step`, or during an unknown step.
pub fn lost(host: &str, step: Option<&Op>, answer: &Answer) -> WorldError {
    let output_tail = quoted(&last_lines(&answer.stderr));
    let why = answer.broken.as_deref().unwrap_or("the script exited early");
    let step = step.map_or_else(|| "the step".to_owned(), |step| format!("`{step}`"));
    let detail = format!("{host}: {why}. It is unknown whether {step} completed.\n{output_tail}");
    let help = "Plan again. The next plan refreshes the host and resumes from its actual state.";
    let error = world("Connection lost", detail.trim_end(), help);
    WorldError { effect: FailureEffect::Unknown, ..error }
}

/// Known reasons why a host fails to start a script: the words that its output must all contain, a
/// summary, and a remediation. The first matching row wins.
const REFUSALS: [(&[&str], &str, &str); 9] = [
    (&["expired"], "Password expired", EXPIRED),
    (&["change your password"], "Password expired", EXPIRED),
    (&["sudo:", "password"], "sudo requires a password", NOPASSWD),
    (&["sudo", "authentication is required"], "sudo requires a password", NOPASSWD),
    (
        &["sudo", "tty"],
        "sudo requires a terminal",
        "Remove `requiretty` for the user from the host's sudoers.",
    ),
    (&["sudo", "not found"], "sudo is not installed", "Log in as root, or install sudo."),
    (&["not in the sudoers"], "sudo refused", SUDOERS),
    (&["not allowed to"], "sudo refused", SUDOERS),
    (&["not found"], "Host cannot run scripts", TOOLS),
];
const EXPIRED: &str = "Log in manually once to set a new password. If you do not know the old \
                       one, run `passwd USER` as root on the host's console.";
const NOPASSWD: &str = "Give the user passwordless sudo: `USER ALL=(ALL) NOPASSWD: ALL`.";
const OTHER_USER: &str = "Connect as the user named above. In a configuration, set `user` of the \
    `data.host`, or `host_user` of the module. In a command's argument, write USER@ADDRESS.";
const SUDOERS: &str = "Allow the user to become root, or log in as root.";
const TOOLS: &str = "The SSH user needs sh and coreutils on the host.";
/// Returns the error for a script that the login shell, sudo or a missing tool kept from starting.
pub(super) fn not_started(host: &str, answer: &Answer) -> WorldError {
    let output_tail = answer.startup_output();
    let fits = |words: &[&str]| words.iter().all(|word| output_tail.contains(word));
    let known = REFUSALS.iter().find(|(words, ..)| fits(words));
    let (summary, help) = match (known, &answer.broken) {
        (Some((_, summary, help)), _) => (*summary, *help),
        (None, Some(_)) => ("Connection lost", "Try again."),
        (None, None) if output_tail.is_empty() => ("Host cannot run scripts", TOOLS),
        (None, None) => (
            "Host cannot run scripts",
            "The host closed the session. Check that `ssh` with the same user and address can run \
             `true` there.",
        ),
    };
    let why = answer.broken.as_deref().unwrap_or("the script did not start");
    let detail = if output_tail.is_empty() {
        format!("{host}: {why}.")
    } else {
        format!("{host} reported:\n{}", quoted(&output_tail))
    };
    // A cloud image refuses root, and names its own user.
    if output_tail.contains("login as the user") {
        return world("Wrong SSH user", detail, OTHER_USER).of_kind(ErrorKind::WrongUser);
    }
    world(summary, detail, help)
}

/// Returns the error for a step that failed with this output.
pub(crate) fn step_failed(host: &str, step: &str, output: &str) -> WorldError {
    let (summary, help) = diagnose(output);
    let last = quoted(&last_lines(output));
    let output_tail =
        if last.is_empty() { " There was no output.".to_owned() } else { format!("\n{last}") };
    world(summary, format!("{host}: `{step}` failed.{output_tail}"), help)
}

/// Returns the error for a step that was stopped at its time limit.
pub(super) fn step_timed_out(host: &str, step: &str, output: &str) -> WorldError {
    world("Command timed out", step_failed(host, step, output).detail, timeout::HELP)
}

/// Returns the error for a step that has refused a path which another user can replace.
pub(super) fn untrusted_path(host: &str, step: &str, output: &str) -> WorldError {
    let help = "Inspect the path with `namei -l`. If you trust it, make root the owner of each \
                part, and remove write access for the group and others.";
    world("Path is not controlled by root", step_failed(host, step, output).detail, help)
}

/// Returns the error for a test pod that did not run. Its output is about the kubelet, so the
/// advice for Quorate's own commands does not fit.
pub(crate) fn test_pod_failed(host: &str, step: &str, output: &str) -> WorldError {
    let help = help!(
        "etcd could not start there either, so no member was stopped or added there. Repair the \
         host or correct the image, and run the command again. `{}` can make other changes first, \
         such as the start of a member that is down, with `-target`.",
        Quorate::Apply.scope(Scope::AsWritten)
    );
    let detail = step_failed(host, step, output).detail;
    world("Host cannot start a pod", detail, help).of_kind(ErrorKind::TestPodFailed)
}

/// Returns a summary and a remediation for common errors from tools and the kernel.
fn diagnose(output: &str) -> (&'static str, &'static str) {
    let table = [
        ("No space left on device", "Disk full", "Free up disk space and apply again."),
        (
            "Disk quota exceeded",
            "Disk full",
            "Free up space within the disk quota and apply again.",
        ),
        (
            "Read-only file system",
            "File system is read-only",
            "Some distributions mount /usr read-only; choose a path outside it. Otherwise, the \
             cause is often a disk error: check `dmesg` and `mount` on the host.",
        ),
        (
            "Permission denied",
            "Permission denied",
            "The user lacks permission. Log in as root, or set `sudo = true`.",
        ),
        (
            "Operation not permitted",
            "Permission denied",
            "The user lacks permission, or the file is immutable (check `lsattr`).",
        ),
        ("invalid user", "No such user", "Create the user on the host first."),
        ("invalid group", "No such group", "Create the group on the host first."),
        (
            "failed to pull image",
            "Step failed on a host",
            "Check that the registry has this image, and that the host can reach it.",
        ),
    ];
    let known = table.iter().find(|(text, _, _)| output.contains(text));
    known.map_or(("Step failed on a host", ""), |(_, summary, help)| (summary, help))
}

/// Formats an error and its causes, separated by colons. Some libraries also put a cause into the
/// error's own message, and it is not repeated then.
pub fn chain(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let message = error.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_errors_get_specific_summaries() {
        let full = step_failed("h1", "write /x", "head: write error: No space left on device\n");
        assert_eq!(full.summary, "Disk full");
        assert!(full.detail.starts_with("h1: `write /x` failed.\n  > head:"));
        assert_eq!(step_failed("h1", "x", "").summary, "Step failed on a host");
    }

    #[test]
    fn missing_image_is_not_taken_for_a_missing_program() {
        let (_, help) = diagnose("failed to pull image \"kube-proxy:v1.34.3\": not found");
        assert!(help.contains("registry"), "{help}");
    }

    #[test]
    fn startup_failures_show_host_output_and_matching_help() {
        let expired =
            "You are required to change your password immediately (administrator enforced).";
        let table = [
            (expired, "", "Password expired"),
            (
                "",
                "Password change required but no TTY available.\nWARNING: Your password has expired.",
                "Password expired",
            ),
            (
                "",
                "sudo: Account or password is expired, reset your password and try again",
                "Password expired",
            ),
            ("", "sudo: a password is required", "sudo requires a password"),
            (
                "Please login as the user \"debian\" rather than the user \"root\".",
                "",
                "Wrong SSH user",
            ),
            ("This account is currently not available.", "", "Host cannot run scripts"),
            ("", "sh: 1: head: not found", "Host cannot run scripts"),
        ];
        for (output, complaint, summary) in table {
            let output = output.as_bytes().to_vec().into();
            let answer = Answer { output, stderr: complaint.to_owned(), broken: None };
            let error = not_started("h1", &answer);
            assert_eq!(error.summary, summary, "{error:?}");
            assert_eq!(error.detail, format!("h1 reported:\n{}", quoted(&answer.startup_output())));
            assert_eq!(error.kind == Some(ErrorKind::WrongUser), summary == "Wrong SSH user");
            let blames_tools = error.help.is_some_and(|help| help.plain().contains("coreutils"));
            assert_eq!(blames_tools, complaint.contains("not found"));
        }
        let nothing = not_started("h1", &Answer::default());
        assert_eq!(nothing.detail, "h1: the script did not start.");
    }

    #[test]
    fn only_the_last_lines_are_shown() {
        let long: String = (0..30).map(|n| format!("line {n}\n\n")).collect();
        assert!(last_lines(&long).starts_with("line 22\n"));
    }
}
