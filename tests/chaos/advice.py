"""Decides what an operator would run next, from what Quorate says.

It uses the commands and options that Quorate prints, and the `next` steps of `plan -json`, but no
sentence of a message. Like a careful operator, it looks at a host before it gives up its data.
"""
import re
import shlex
from dataclasses import dataclass

import lab
from cluster import Cluster
from configuration import Configuration, closest_version
from operations import Intent
from quorate import Run
from runners import has_data

# The command with which an incomplete run ends, on a line of its own.
RESUME_COMMAND = re.compile(r"^  quorate (.+)\s*\Z", re.MULTILINE)
EXCLUDE_OPTION = re.compile(r"-exclude-survivor=(m\d(?:,m\d)*)")
REPLACE_OPTION = re.compile(r"-replace='?module\.etcd\.etcd_\w+\.member\[\"(m\d)\"\]")
RESTORE_OF_A_SNAPSHOT = re.compile(r"quorate restore (?:SNAPSHOT|FILE)")
REFUSED = 1


@dataclass(frozen=True)
class Advice:
    """The next command, and the kind of advice that led to it."""

    kind: str
    arguments: list[str]


class Advisor:
    """Follows the advice during one operation, which may edit the configuration or wipe a host."""

    def __init__(self, cluster: Cluster, intent: Intent):
        self._cluster = cluster
        self._intent = intent
        # The configuration of the operation's first command.
        self._attempted = cluster.configuration.copy()
        # What the operator wants once the first change is finished.
        self._postponed: Configuration | None = None

    def after(self, run: Run) -> Advice:
        """Returns what to do about a command that has failed, or has found something to do."""
        advice = self._from_output(run)
        if advice:
            return advice
        plan = self._cluster.run(["plan", "-json", "-detailed-exitcode"])
        for step in _next_steps(plan):
            advice = self._follow(step, run)
            if advice:
                return advice
        return self._without_advice(run, plan)

    def resume_postponed_change(self) -> Advice | None:
        """Puts back the change that had to wait, if there is one."""
        if self._postponed is None:
            return None
        self._cluster.configuration = self._postponed
        self._postponed = None
        return Advice("postponed change", ["apply"])

    def _from_output(self, run: Run) -> Advice | None:
        members = self._cluster.configuration.members

        # A survivor is given up only if it has no data. Any other cause has healed by now.
        excluded = _excluded_survivors(" ".join(run.arguments))
        suggested = _excluded_survivors(run.output) - excluded
        empty = self._without_data(suggested)
        if empty:
            return _restore_without(excluded | empty)

        if run.command == "restore" and run.status == REFUSED:
            # docs/backup-and-restore.md: "a restore changes no setting".
            if self._postpone_later_change():
                return Advice("revert", run.arguments)
            if self._intent.restores and RESTORE_OF_A_SNAPSHOT.search(run.output):
                return Advice("restore_snapshot", self._intent.arguments)

        resume = RESUME_COMMAND.search(run.output)
        # The resume command of a rebuild repeats its -replace, which is no new advice.
        messages = run.output[: resume.start()] if resume else run.output
        for name in REPLACE_OPTION.findall(messages):
            if name in members and not self._cluster.client.is_healthy(members[name]):
                address = self._cluster.runner.member_address(name)
                return Advice("replace", ["apply", f"-replace={address}"])

        if resume:
            return Advice("resume", shlex.split(resume[1]))
        return None

    def _follow(self, step: dict, failed: Run) -> Advice | None:
        """Follows a `next` step (engine/src/diag.rs). Returns None if it does not apply here."""
        configuration = self._cluster.configuration
        kind = step["step"]
        match kind:
            case "restore":
                # The operator remembers the survivors that were given up, if they are still empty.
                excluded = self._without_data(_excluded_survivors(" ".join(failed.arguments)))
                return _restore_without(excluded) if excluded else Advice(kind, ["restore"])
            case "restore_snapshot" if self._intent.restores:
                return Advice(kind, self._intent.arguments)
            case "exclude_survivors":
                return _restore_without(set(step["names"]))
            case "replace":
                options = [f"-replace={address}" for address in step["members"]]
                return Advice(kind, ["apply", *options])
            case "renew":
                return Advice(kind, ["apply", "-renew-only"])
            case "finish_change" | "revert":
                if not self._postpone_later_change():
                    return None
            case "wipe":
                (host,) = [host for host in lab.HOSTS if host.address == step["host"]]
                self._cluster.reinstall([host])
            case "apply_first" if step["argument"] == "certificate_authorities":
                configuration.authorities = step["value"]
            case "intermediate_version":
                configuration.version = closest_version(step["version"])
            case "keep_version":
                configuration.version = closest_version(step["minor"])
            case "apply_all":
                pass
            case _:
                return None
        return Advice(kind, ["apply"])

    def _without_advice(self, run: Run, plan: Run) -> Advice:
        """Returns the next command if Quorate has named none, as after SIGKILL."""
        if run.command == "apply":
            return Advice("repeat", run.arguments)
        if run.command in ("plan", "status"):
            return Advice("apply", ["apply"])

        if run.command == "restore":
            # docs/backup-and-restore.md, "Resume an interrupted restore": a restore that has
            # switched must not be repeated, because that would discard the writes since.
            serving_id = self._cluster.serving_id()
            if serving_id is not None and serving_id != self._cluster.id:
                return Advice("apply", ["apply"])
            # Without a snapshot, there is nothing to restore while the cluster has quorum.
            if serving_id is not None and self._intent.restores is None:
                return Advice("apply", ["apply"])
            return Advice("repeat", run.arguments)

        # The other commands need a cluster that has no pending repair.
        # Without quorum, a plan exits with status 3 even if it has that repair.
        has_changes = any(event["type"] == "change" for event in plan.events())
        if plan.status == 2 or has_changes:
            return Advice("apply", ["apply"])
        return Advice("repeat", run.arguments)

    def _without_data(self, names: set[str]) -> set[str]:
        members = self._cluster.configuration.members
        return {name for name in names if name in members and not has_data(members[name])}

    def _postpone_later_change(self) -> bool:
        """Returns to the operation's own change. Returns false if nothing was changed since."""
        if self._cluster.configuration == self._attempted:
            return False
        self._postponed = self._cluster.configuration
        self._cluster.configuration = self._attempted.copy()
        return True


def _next_steps(plan: Run) -> list[dict]:
    diagnostics = [event["diagnostic"] for event in plan.events() if event["type"] == "diagnostic"]
    errors = [diagnostic for diagnostic in diagnostics if diagnostic["severity"] == "error"]
    return [error["next"] for error in errors if "next" in error]


def _excluded_survivors(text: str) -> set[str]:
    return {name for names in EXCLUDE_OPTION.findall(text) for name in names.split(",")}


def _restore_without(names: set[str]) -> Advice:
    return Advice("exclude_survivors", ["restore", f"-exclude-survivor={','.join(sorted(names))}"])
