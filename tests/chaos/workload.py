"""Clients that write unique keys throughout a run, and remember every acknowledgment."""
import functools
import itertools
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

import etcd
from lab import HOSTS, Host

KEY_PREFIX = "w/"
# Each writer's pauses, in seconds. Three members get about 20 writes a second.
PAUSE = 0.15
PAUSE_AFTER_FAILURE = 0.7


@dataclass(frozen=True)
class Write:
    """A write that a member acknowledged. Times are those of time.monotonic()."""

    key: str
    # None if it went through a load balancer.
    host: Host | None
    started: float
    acknowledged: float
    cluster_id: str
    revision: int


class Workload:
    """Clients that run in threads, and the writes that they have recorded."""

    def __init__(self, clients: list[Callable[[], None]], max_seconds: float):
        """Starts the clients. They end after `max_seconds` unless they are stopped earlier."""
        self._deadline = time.monotonic() + max_seconds
        self._stopped = threading.Event()
        self._lock = threading.Lock()
        self._writes: list[Write] = []
        self._threads = [threading.Thread(target=client, daemon=True) for client in clients]
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join()

    def writes(self) -> list[Write]:
        """Returns the writes so far, in the order of their acknowledgments."""
        with self._lock:
            return list(self._writes)

    def longest_gap(self, start: float, end: float) -> float:
        """Returns the longest time without an acknowledgment in a period, in seconds."""
        times = [write.acknowledged for write in self.writes() if start < write.acknowledged < end]
        return max(later - earlier for earlier, later in itertools.pairwise([start, *times, end]))

    def _is_over(self) -> bool:
        return self._stopped.is_set() or time.monotonic() >= self._deadline

    def _record(self, key: str, host: Host | None, started: float, header: etcd.Header) -> None:
        # Reading the clock under the lock keeps the list sorted.
        with self._lock:
            now = time.monotonic()
            self._writes.append(Write(key, host, started, now, header.cluster_id, header.revision))


class EtcdWriters(Workload):
    """One writer for each host of the lab.

    Hosts without a member have a writer too, because a removed member or an old cluster that
    still accepts writes is the worst thing that can happen.
    """

    def __init__(self, client: etcd.Client, max_seconds: float):
        self._client = client
        super().__init__([functools.partial(self._write_to, host) for host in HOSTS], max_seconds)

    def _write_to(self, host: Host) -> None:
        # A write that failed may still take effect, so no key is tried twice.
        keys = (f"{KEY_PREFIX}{host}.{number}" for number in itertools.count())
        while not self._is_over():
            try:
                with self._client.connect(host, timeout=3) as channel:
                    while not self._is_over():
                        key = next(keys)
                        started = time.monotonic()
                        header = etcd.put(channel, key)
                        self._record(key, host, started, header)
                        self._stopped.wait(PAUSE)
            except OSError:
                self._stopped.wait(PAUSE_AFTER_FAILURE)
