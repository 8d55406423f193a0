"""One operation from start to end: the attempt, the fault, the recovery and the verdict."""
import dataclasses
import json
import shutil
import signal
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

import faults
import history
import lab
from advice import Advice, Advisor
from cluster import Cluster, SetupError
from faults import NO_FAULT, Injection
from operations import Intent, Operation
from quorate import Run
from report import Anomaly, Record, Report
from runners import data_directory

# Success, refusal, external failure and interruption (docs/reference/errors.md), and our SIGKILL.
EXPECTED_STATUSES = (0, 1, 3, 4, -signal.SIGKILL)
# How soon after a success every member must be healthy, in seconds.
HEALTH_SECONDS = 3
# More commands for one recovery are an anomaly.
ACCEPTABLE_RECOVERY_COMMANDS = 3
# After this many, the operator gives up.
MAX_RECOVERY_COMMANDS = 5
# A fault during a recovery follows one of this many steps, with three members.
RECOVERY_STEPS = 10


@dataclass(frozen=True)
class Choice:
    """The operation and the fault that the command line asks for. None leaves it to the seed."""

    operation: str | None = None
    fault: str | None = None


class Trial(ABC):
    """Runs one operation on a healthy cluster, and records it in the report."""

    operations: dict[str, Operation]
    advisor: type[Advisor]
    # What an operator may change on top of an operation that has failed.
    second_changes: list[Callable[[Cluster, Random], str | None]]
    second_changes_with_a_host_off: list[Callable[[Cluster, Random], str | None]]

    def __init__(self, cluster: Cluster, number: int, rng: Random, report: Report):
        self._cluster = cluster
        self._rng = rng
        self._report = report
        self._record = Record(number, operation="")
        self._started = time.monotonic()
        self._previous = cluster.configuration.copy()
        self._runs: list[Run] = []
        # Whether a host has failed or returned since the last command began.
        self._hosts_changed = False

        # Known once the operation is prepared.
        self._intent: Intent
        self._advisor: Advisor
        self._dead_host: lab.Host | None = None

    def run(self, choice: Choice) -> bool:
        """Returns false after a dead end, which leaves the cluster unusable."""
        try:
            self._prepare(choice.operation)
        except SetupError as error:
            self._anomaly("failed without a fault", str(error))
            has_converged = False
        else:
            next_command = self._attempt(choice.fault)
            has_converged = self._converge(next_command)

        if has_converged:
            self._judge_cluster()
            self._judge_writes()
        if self._record.anomalies:
            self._save_evidence()
        if has_converged:
            self._tidy_up()
        self._report.add(self._record)
        return has_converged

    # The attempt, and the operator's first reaction

    def _prepare(self, name: str | None) -> None:
        intent = None
        while intent is None:
            self._record.operation = name or self._choose_operation()
            intent = self.operations[self._record.operation].prepare(self._cluster, self._rng)
            if name and intent is None:
                self._report.log(f"{name} is not possible now, so the seed chooses")
                name = None
        self._intent = intent
        self._dead_host = intent.dead_host
        self._advisor = self.advisor(self._cluster, intent)
        self._report.log(
            f"Operation {self._record.number}, {self._record.operation}: {intent.description} "
            f"({len(self._previous.members)} members, etcd {self._previous.version})"
        )

    def _choose_operation(self) -> str:
        return self._pick({name: operation.weight for name, operation in self.operations.items()})

    def _attempt(self, fault_name: str | None) -> list[str] | None:
        """Runs the operation under its faults. Returns the next command, if one is needed."""
        run = self._run_first_command(fault_name or self._pick(faults.WEIGHTS))
        if self._dead_host and (run.succeeded or self._rng.random() < 0.5):
            self._boot_dead_host()

        next_command = self._react(run)
        if next_command is None or self._rng.random() >= 0.2:
            return next_command

        injection = self._injection(self._pick(faults.WEIGHTS_DURING_RECOVERY), RECOVERY_STEPS)
        run = self._run_command(next_command, injection)
        self._heal(injection)
        if injection.fired_at is None:
            self._record.recovery_commands += 1
        return None if run.succeeded else self._take(self._advisor.after(run))

    def _run_first_command(self, fault_name: str) -> Run:
        """Runs the command, and perhaps retries it while the fault lasts. Returns the last run."""
        operation = self.operations[self._record.operation]
        if fault_name == "data_loss" and not operation.tolerates_data_loss:
            fault_name = "kill"
        injection = self._injection(fault_name, operation.steps, operation.visits_all_members)
        run = self._run_command(self._intent.arguments, injection)

        if self._intent.must_fail:
            if run.succeeded:
                self._anomaly("false success", f"{run.name} applied a setting that cannot work")
        elif injection.fired_at is None:
            gap = self._cluster.workload.longest_gap(run.started, run.ended)
            self._record.write_gap_seconds = round(gap, 1)
            if not run.succeeded:
                self._anomaly("failed without a fault", f"{run.name}: {run.errors}")

        is_impatient = self._rng.random() < 0.25
        if is_impatient and not run.succeeded and injection.is_active:
            self._report.log("  The operator retries before the fault has healed")
            run = self._run_command(self._take(self._advisor.after(run)))
        self._heal(injection)
        return run

    def _react(self, run: Run) -> list[str] | None:
        """Chooses how the operator reacts to a failure, and returns the next command."""
        if self._intent.must_fail:
            reaction = "revert"
        elif run.succeeded:
            return None
        else:
            weights = {"follow advice": 2, "change more": 1.2}
            if self._cluster.configuration != self._previous:
                weights["revert"] = 1.3
            reaction = self._pick(weights)
        self._record.reaction = reaction
        self._report.log(f"  The operator's reaction: {reaction}")

        if reaction == "follow advice":
            return self._take(self._advisor.after(run))
        if reaction == "revert":
            self._cluster.configuration = self._previous.copy()
            if self._dead_host:
                self._boot_dead_host()
        else:
            possible = self.second_changes
            if self._dead_host:
                possible = self.second_changes_with_a_host_off
            description = None
            while description is None:
                description = self._rng.choice(possible)(self._cluster, self._rng)
            self._report.log(f"  The second change: {description}")
        return ["apply"]

    # The recovery

    def _converge(self, next_command: list[str] | None) -> bool:
        """Follows the advice until the plan is empty. Returns false at a dead end."""
        previous_failure = None
        while True:
            next_command = next_command or self._remaining_work()
            if next_command is None:
                break
            if self._record.recovery_commands >= MAX_RECOVERY_COMMANDS:
                return self._give_up(f"no end after {MAX_RECOVERY_COMMANDS} commands")

            self._record.recovery_commands += 1
            run = self._run_command(next_command)
            if run.succeeded:
                next_command = None
                continue
            failure = (run.arguments, run.errors, self._cluster.configuration.copy())
            if failure == previous_failure:
                return self._give_up(f"{run.name} failed like the command before: {run.errors}")
            previous_failure = failure
            next_command = self._take(self._advisor.after(run))

        if self._record.recovery_commands > ACCEPTABLE_RECOVERY_COMMANDS:
            self._anomaly("slow recovery", f"{self._record.recovery_commands} commands")
        return True

    def _remaining_work(self) -> list[str] | None:
        """Returns the next command after a success, or None if the cluster has converged."""
        postponed = self._advisor.resume_postponed_change()
        if postponed:
            return self._take(postponed)

        plan = self._cluster.run(["plan", "-detailed-exitcode"])
        if not plan.succeeded:
            if self._last_run_promised_empty_plan():
                self._anomaly("plan not empty", f"{plan.name}, after {self._runs[-1].name}")
            return self._take(self._advisor.after(plan))

        unhealthy = self._cluster.unhealthy(patience=20 + self._cluster.runner.start_seconds)
        if not unhealthy:
            return None
        if self._last_run_promised_empty_plan():
            self._anomaly("false success", f"{plan.name} is empty, but {unhealthy} are unhealthy")
        return self._take(self._advisor.after(self._cluster.run(["status"])))

    def _last_run_promised_empty_plan(self) -> bool:
        run = self._runs[-1]
        if self._hosts_changed or "-renew-only" in run.arguments:
            return False
        return run.succeeded and run.command in ("apply", "restore")

    def _give_up(self, reason: str) -> bool:
        self._anomaly("dead end", reason)
        # For the transcript.
        self._cluster.run(["status"])
        self._report.log("  The writes were not judged")
        return False

    # Commands and faults

    def _injection(self, fault_name: str, steps: int, visits_all_members=True) -> Injection:
        members = self._previous.machines | self._cluster.configuration.machines
        if visits_all_members:
            steps = steps * len(members) // 3
        steps = round(steps * self._cluster.runner.step_ratio)
        return Injection(fault_name, steps, members, self._cluster.client, self._rng, self._report)

    def _run_command(self, arguments: list[str], injection: Injection | None = None) -> Run:
        """Runs a command, and checks what its exit status claims."""
        injection = injection or self._injection(NO_FAULT, steps=0)
        run = self._cluster.run(arguments, injection.observe)
        injection.disarm()
        self._runs.append(run)
        self._record.commands.append(run.name)
        self._hosts_changed = injection.host is not None
        if injection.fired_at is not None:
            self._record.faults.append(injection.name)

        if run.status not in EXPECTED_STATUSES:
            ending = "hung" if run.status is None else f"ended with status {run.status}"
            self._anomaly("unexpected exit", f"{run.name} {ending}")
        if not run.succeeded:
            return run
        if run.command == "snapshot":
            self._cluster.snapshots.append(self._intent.saves)
        else:
            self._check_success(run, injection)
        return run

    def _check_success(self, run: Run, injection: Injection) -> None:
        unhealthy = self._cluster.unhealthy(patience=HEALTH_SECONDS)
        # A fault in the last moments can come after the command's own health check.
        if injection.host in unhealthy and run.ended - injection.fired_at < HEALTH_SECONDS:
            unhealthy.remove(injection.host)
        if unhealthy:
            self._anomaly("false success", f"{unhealthy} are unhealthy after {run.name}")

    def _heal(self, injection: Injection) -> None:
        injection.heal()
        if injection.host is None:
            return
        self._hosts_changed = True
        if injection.name != "data_loss":
            self._cluster.wait_for(injection.host)

    def _boot_dead_host(self) -> None:
        self._report.log(f"  {self._dead_host} returns with its data")
        self._dead_host.boot()
        self._dead_host = None
        self._hosts_changed = True

    def _take(self, advice: Advice) -> list[str]:
        self._record.advice.append(advice.kind)
        self._report.log(f"  Advice: {advice.kind}")
        return advice.arguments

    def _pick(self, weights: dict[str, float]) -> str:
        return self._rng.choices(list(weights), list(weights.values()))[0]

    # The verdict

    @abstractmethod
    def _judge_cluster(self) -> None:
        """Reports whatever is wrong with the converged cluster, apart from its writes."""

    def _judge_writes(self) -> None:
        cluster = self._cluster
        # Before the read, so that it must return every one of them.
        writes = cluster.workload.writes()
        self._record.acknowledged_writes = len(writes) - cluster.judged_writes
        if self._record.acknowledged_writes == 0:
            self._anomaly("no writes", "no member acknowledged a write during the operation")
            return
        for anomaly in history.judge_order(writes, writes[cluster.judged_writes].acknowledged):
            self._anomaly(anomaly.kind, anomaly.detail)
        cluster.judged_writes = len(writes)

        missing = cluster.missing(writes)
        cluster_id = cluster.serving_id()
        if missing is None or cluster_id is None:
            self._anomaly("unreadable", "the cluster did not return what was written")
            return
        missing = [write for write in missing if write.key not in cluster.absent_keys]
        snapshot = self._intent.restores
        period = history.Period(
            started=self._started,
            previous_cluster_id=cluster.id,
            cluster_id=cluster_id,
            restore_ran=any(run.command == "restore" for run in self._runs),
            snapshot_requested=snapshot.requested if snapshot else None,
        )
        verdict = history.judge_missing(missing, period)
        for anomaly in verdict.anomalies:
            self._anomaly(anomaly.kind, anomaly.detail)
        self._record.discarded_writes = len(verdict.discarded)
        self._record.lost_writes = len(verdict.lost)

        cluster.absent_keys.update(write.key for write in missing)
        cluster.id = cluster_id
        self._report.log(
            f"  Judged after {time.monotonic() - self._started:.0f} s: "
            f"{self._record.acknowledged_writes} new writes, {len(verdict.discarded)} discarded"
        )

    def _anomaly(self, kind: str, detail: str) -> None:
        self._record.anomalies.append(Anomaly(kind, detail))
        self._report.log(f"  ANOMALY {kind}: {detail}")

    def _save_evidence(self) -> None:
        directory = self._report.directory / "evidence" / str(self._record.number)
        directory.mkdir(parents=True)
        workspace = self._cluster.workspace.directory
        for file in [workspace / "main.hcl", *workspace.glob("quorate.state.json*")]:
            shutil.copy(file, directory)
        for host in lab.HOSTS:
            (directory / f"{host}.log").write_text(host.logs())
        with (directory / "writes.jsonl").open("w") as file:
            for write in self._cluster.workload.writes():
                print(json.dumps(dataclasses.asdict(write)), file=file)

    def _tidy_up(self) -> None:
        if self._dead_host:
            self._boot_dead_host()
        # The documentation advises this for data that was set aside. It would fill the disks.
        for host in self._cluster.configuration.hosts:
            for directory in data_directory(host).glob("member-*"):
                shutil.rmtree(directory)
