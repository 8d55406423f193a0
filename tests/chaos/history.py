"""Judges the acknowledged writes. These functions are pure, and test_history.py tests them."""
import bisect
from dataclasses import dataclass

from report import Anomaly
from workload import Write

# A member that survives the loss of a majority may lag behind the writes that they acknowledged.
SURVIVOR_LAG_SECONDS = 5


@dataclass(frozen=True)
class Period:
    """What the judge knows about an operation."""

    started: float
    previous_cluster_id: str
    cluster_id: str
    # Whether `quorate restore` ran at all.
    restore_ran: bool
    # When the restored snapshot was requested. None for a restore from survivors.
    snapshot_requested: float | None


@dataclass(frozen=True)
class Verdict:
    """The missing writes, divided into those that a restore explains and the others."""

    discarded: list[Write]
    lost: list[Write]
    anomalies: list[Anomaly]


def judge_missing(missing: list[Write], period: Period) -> Verdict:
    """Judges the writes that the cluster no longer has with their revision."""
    discarded = [write for write in missing if _may_discard(write, period)]
    lost = [write for write in missing if not _may_discard(write, period)]
    anomalies = []

    if period.cluster_id != period.previous_cluster_id and not period.restore_ran:
        detail = f"from {period.previous_cluster_id} to {period.cluster_id}, without a restore"
        anomalies.append(Anomaly("cluster ID changed", detail))
    if lost:
        anomalies.append(Anomaly("lost writes", f"{len(lost)}, such as {lost[0]}"))

    # Neither the previous nor the final cluster acknowledged these, so there was one in between.
    intermediate = [
        write
        for write in discarded
        if write.acknowledged > period.started and write.cluster_id != period.previous_cluster_id
    ]
    if intermediate:
        detail = f"{len(intermediate)} writes to the first restored cluster are gone"
        anomalies.append(Anomaly("restored twice", detail))
    return Verdict(discarded, lost, anomalies)


def _may_discard(write: Write, period: Period) -> bool:
    if not period.restore_ran:
        return False
    # The restore failed or was abandoned, so it excuses nothing.
    if period.cluster_id == period.previous_cluster_id:
        return False
    # The restored cluster itself acknowledged it.
    if write.cluster_id == period.cluster_id:
        return False
    if period.snapshot_requested is not None:
        return write.acknowledged > period.snapshot_requested
    return write.acknowledged > period.started - SURVIVOR_LAG_SECONDS


def judge_order(writes: list[Write], since: float) -> list[Anomaly]:
    """Checks that a write has a higher revision than all that were acknowledged before it began.

    This finds a revision that went backwards, and an old cluster that serves beside a restored
    one. `writes` is in the order of acknowledgment, and only those after `since` are judged.
    """
    times = [write.acknowledged for write in writes]
    # For each write, the one with the highest revision up to and including it.
    highest: list[Write] = []
    for write in writes:
        if highest and highest[-1].revision >= write.revision:
            highest.append(highest[-1])
        else:
            highest.append(write)

    violations = []
    for write in writes[bisect.bisect_left(times, since) :]:
        earlier_count = bisect.bisect_left(times, write.started)
        if earlier_count == 0:
            continue
        earlier = highest[earlier_count - 1]
        if earlier.revision >= write.revision:
            violations.append((earlier, write))
    if not violations:
        return []

    kind = "revision went back"
    if any(earlier.cluster_id != later.cluster_id for earlier, later in violations):
        kind = "two clusters"
    earlier, later = violations[0]
    return [Anomaly(kind, f"{len(violations)} writes, such as {later} after {earlier}")]
