"""A client that creates objects throughout a run, and one that watches them."""
import base64
import itertools
import threading
import time
from collections.abc import Callable

import etcd
from kubernetes import kubectl
from workload import Workload

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
SECRETS = "/api/v1/namespaces/default/secrets"
PAUSE = 1
# The others are ConfigMaps, because a key rotation has to rewrite every Secret.
WRITES_PER_SECRET = 20
WATCH_SECONDS = 15
# Only a restore moves the revision further than this between two writes.
MAX_REVISIONS_BETWEEN_WRITES = 1_000_000


def data_of(name: str) -> dict[str, str]:
    """Returns the content of the ConfigMap or Secret with this name."""
    return {"name": base64.b64encode(name.encode()).decode()}


class Informer:
    """The cache of a controller. Like client-go, it lists again only if its watch has expired."""

    def __init__(self):
        # The resource version of each object, by name.
        self.versions: dict[str, str] = {}
        # Where the watch continues. None if a list is needed.
        self.position: str | None = None

    def load(self, collection: dict) -> None:
        metadata = [item["metadata"] for item in collection["items"]]
        self.versions = {item["name"]: item["resourceVersion"] for item in metadata}
        self.position = collection["metadata"]["resourceVersion"]

    def handle(self, event: dict) -> None:
        if event["type"] == "ERROR":
            if event["object"]["code"] == 410:
                self.position = None
            return
        metadata = event["object"]["metadata"]
        self.position = metadata["resourceVersion"]
        if event["type"] == "DELETED":
            self.versions.pop(metadata["name"], None)
        else:
            self.versions[metadata["name"]] = metadata["resourceVersion"]

    def stale_names(self, collection: dict) -> list[str]:
        """Returns the objects on which the cache and a list disagree."""
        truth = Informer()
        truth.load(collection)
        return sorted({name for name, _ in truth.versions.items() ^ self.versions.copy().items()})


class ApiClients(Workload):
    """The writer and the watcher, which use the control plane endpoint."""

    def __init__(self, serving_id: Callable[[], str | None], max_seconds: float):
        self._serving_id = serving_id
        self._max_seconds = max_seconds
        self._proxy = kubectl.Proxy(max_seconds)
        self._informer = Informer()
        self._writing = threading.Lock()
        super().__init__([self._write, self._watch], max_seconds)

    def stop(self) -> None:
        self._proxy.stop()
        super().stop()

    def reconnect(self) -> None:
        """Reads the kubeconfig again."""
        with self._writing:
            self._proxy.stop()
            self._proxy = kubectl.Proxy(self._max_seconds)

    def stale_names(self) -> list[str]:
        """Returns the ConfigMaps about which the watcher is wrong."""
        with self._writing:
            return self._informer.stale_names(kubectl.get(CONFIG_MAPS))

    def _write(self) -> None:
        previous = None
        # A write that failed may still take effect, so no name is tried twice.
        for number in itertools.count():
            self._stopped.wait(PAUSE)
            if self._is_over():
                return
            name = f"write-{number}"
            started = time.monotonic()
            revision = self._create(CONFIG_MAPS if number % WRITES_PER_SECRET else SECRETS, name)
            if revision is None:
                continue
            previous = etcd.Header(self._cluster_id(revision, previous), revision)
            self._record(name, None, started, previous)

    def _create(self, collection: str, name: str) -> int | None:
        """Returns the revision of the new object, if it was acknowledged."""
        body = {"metadata": {"name": name}, "data": data_of(name)}
        try:
            with self._writing:
                (created,) = self._proxy.request("POST", collection, timeout=5, body=body)
        except (OSError, ValueError):
            return None
        return int(created["metadata"]["resourceVersion"])

    def _cluster_id(self, revision: int, previous: etcd.Header | None) -> str:
        """Returns the etcd cluster that has acknowledged a write, which the API does not tell."""
        if previous and 0 < revision - previous.revision < MAX_REVISIONS_BETWEEN_WRITES:
            return previous.cluster_id
        while not self._is_over():
            cluster_id = self._serving_id()
            if cluster_id:
                return cluster_id
            self._stopped.wait(PAUSE)
        return "unknown"

    def _watch(self) -> None:
        informer = self._informer
        while not self._is_over():
            try:
                if informer.position is None:
                    informer.load(kubectl.get(CONFIG_MAPS))
                path = f"{CONFIG_MAPS}?watch=1&timeoutSeconds={WATCH_SECONDS}"
                path += f"&resourceVersion={informer.position}"
                for event in self._proxy.request("GET", path, timeout=WATCH_SECONDS + 5):
                    informer.handle(event)
            except OSError:
                pass
            self._stopped.wait(PAUSE)
