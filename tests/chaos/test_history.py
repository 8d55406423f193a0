"""Tests that the judge notices what it should. A real run rarely gives it the chance."""
import dataclasses
import unittest

from history import Period, judge_missing, judge_order
from lab import Host
from workload import Write

NO_RESTORE = Period(
    started=100,
    previous_cluster_id="old",
    cluster_id="old",
    restore_ran=False,
    snapshot_requested=None,
)
FROM_SURVIVORS = dataclasses.replace(NO_RESTORE, cluster_id="new", restore_ran=True)
FROM_SNAPSHOT = dataclasses.replace(FROM_SURVIVORS, snapshot_requested=50)
ABANDONED = dataclasses.replace(FROM_SNAPSHOT, cluster_id="old")


def write(acknowledged: float, cluster_id: str, revision: int = 1, took: float = 0.1) -> Write:
    return Write("key", Host(1), acknowledged - took, acknowledged, cluster_id, revision)


def kinds(anomalies) -> list[str]:
    return [anomaly.kind for anomaly in anomalies]


class JudgeTest(unittest.TestCase):
    def test_only_a_restore_excuses_missing_writes(self):
        rows = [
            (NO_RESTORE, write(110, "old"), ["lost writes"]),
            (ABANDONED, write(110, "old"), ["lost writes"]),
            (FROM_SNAPSHOT, write(40, "old"), ["lost writes"]),
            (FROM_SNAPSHOT, write(60, "old"), []),
            (FROM_SNAPSHOT, write(110, "new"), ["lost writes"]),
            (FROM_SNAPSHOT, write(110, "intermediate"), ["restored twice"]),
            (FROM_SURVIVORS, write(90, "old"), ["lost writes"]),
            (FROM_SURVIVORS, write(99, "old"), []),
        ]
        for period, missing, expected in rows:
            with self.subTest(period=period, missing=missing):
                self.assertEqual(kinds(judge_missing([missing], period).anomalies), expected)

    def test_only_a_restore_changes_the_cluster_id(self):
        period = dataclasses.replace(NO_RESTORE, cluster_id="new")
        self.assertEqual(kinds(judge_missing([], period).anomalies), ["cluster ID changed"])

    def test_revisions_rise_unless_writes_overlap(self):
        first = write(1, "new", revision=10)
        rows = [
            (write(2, "new", revision=11), []),
            (write(2, "new", revision=9, took=1.5), []),
            (write(2, "new", revision=10), ["revision went back"]),
            (write(2, "old", revision=5), ["two clusters"]),
        ]
        for second, expected in rows:
            with self.subTest(second=second):
                self.assertEqual(kinds(judge_order([first, second], since=1.5)), expected)
