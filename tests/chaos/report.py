"""The results of a run: its log, a record of each operation, and the summary."""
import dataclasses
import itertools
import json
import time
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class Anomaly:
    """A check that failed. README.md lists the kinds."""

    kind: str
    detail: str


@dataclass
class Record:
    """What happened in one operation."""

    number: int
    operation: str
    # Only those that fired.
    faults: list[str] = field(default_factory=list)
    # The names of their transcripts.
    commands: list[str] = field(default_factory=list)
    reaction: str | None = None
    advice: list[str] = field(default_factory=list)
    # The commands that were needed after all faults had healed.
    recovery_commands: int = 0
    # The longest time without a write during the first command, if no fault disturbed it.
    write_gap_seconds: float | None = None
    acknowledged_writes: int = 0
    discarded_writes: int = 0
    lost_writes: int = 0
    anomalies: list[Anomaly] = field(default_factory=list)


class Report:
    """Writes the results to a new directory as they come, so that they survive a crash."""

    def __init__(self, directory: Path):
        self.directory = directory
        self.records: list[Record] = []
        self._transcript_numbers = itertools.count(1)
        (directory / "commands").mkdir(parents=True)

    def log(self, message: str) -> None:
        line = f"{time.strftime('%H:%M:%S')} {message}"
        print(line, flush=True)
        self._append("log", line)

    def new_transcript(self, command: str) -> Path:
        return self.directory / "commands" / f"{next(self._transcript_numbers):04}-{command}"

    def add(self, record: Record) -> None:
        self.records.append(record)
        self._append("operations.jsonl", json.dumps(dataclasses.asdict(record)))

    def has_anomalies(self) -> bool:
        return any(record.anomalies for record in self.records)

    def print_summary(self) -> None:
        records = self.records
        gaps = [
            f"{record.operation} {record.write_gap_seconds} s"
            for record in records
            if record.write_gap_seconds is not None
        ]
        anomalies = [
            f"\n  operation {record.number} ({record.operation}): {anomaly.kind}: {anomaly.detail}"
            for record in records
            for anomaly in record.anomalies
        ]
        lines = [
            "\n== Summary",
            f"Operations: {_tally(record.operation for record in records)}",
            f"Faults: {_tally(fault for record in records for fault in record.faults)}",
            f"Reactions: {_tally(record.reaction for record in records if record.reaction)}",
            f"Advice: {_tally(kind for record in records for kind in record.advice)}",
            f"Commands: {sum(len(record.commands) for record in records)}, and at most "
            f"{max((record.recovery_commands for record in records), default=0)} for one recovery",
            f"Longest gaps between writes without a fault: {', '.join(gaps) or 'not measured'}",
            f"Writes: {sum(record.acknowledged_writes for record in records)} acknowledged, "
            f"{sum(record.discarded_writes for record in records)} discarded by restores, "
            f"{sum(record.lost_writes for record in records)} lost",
            f"Anomalies: {len(anomalies)}{''.join(anomalies)}",
        ]
        summary = "\n".join(lines)
        print(summary, flush=True)
        self._append("log", summary)

    def _append(self, file_name: str, line: str) -> None:
        with (self.directory / file_name).open("a") as file:
            file.write(line + "\n")


def _tally(names: Iterable[str]) -> str:
    """Returns a text such as "3 (kill 2, power 1)"."""
    counts = Counter(names)
    if not counts:
        return "0"
    details = ", ".join(f"{name} {count}" for name, count in counts.most_common())
    return f"{counts.total()} ({details})"
