"""The README's cluster, with its load balancer and the lab's workload."""
import time

import lab
from cluster import Cluster, SetupError
from kubernetes import kubectl
from kubernetes.configuration import OLD_RELEASE, KubernetesConfiguration, set_attributes
from kubernetes.workload import CONFIG_MAPS, SECRETS, ApiClients, data_of
from lab import Host
from quorate import Workspace
from runners import Systemd
from workload import Write

# The seconds that an operator gives a node to start after its host is back.
START_SECONDS = 45


class KubernetesCluster(Cluster):
    """Three machines that are members and nodes, and at times workers. Other hosts are off."""

    configuration: KubernetesConfiguration
    workload: ApiClients

    def __init__(self, workspace: Workspace):
        super().__init__(Systemd(), workspace, KubernetesConfiguration())
        # The etcd cluster in which all Secrets were last written with a declared key.
        self.id_at_last_rewrite: str | None = None
        self._first_main_hcl = ""
        self._balanced = self.configuration.hosts

    def create(self, max_seconds: float) -> None:
        lab.run_script("machines", "up", 0, OLD_RELEASE, timeout=7200)
        self.reinstall(self.configuration.hosts)
        self.workspace.clear()
        self._init()
        self.run_or_fail(["apply"])
        lab.run_script("workload", "deploy", self.configuration.hosts[0], timeout=900)
        self._remember_id()
        self.id_at_last_rewrite = self.id
        self.workload = ApiClients(self.serving_id, max_seconds)

    def save_kubeconfig(self) -> None:
        """Gives the clients new credentials, as users do after each step of a rotation."""
        lab.run_script("workload", "login", self.configuration.hosts[0])
        self.workload.reconnect()

    def reinstall(self, hosts: list[Host]) -> None:
        super().reinstall(hosts)
        for host in hosts:
            lab.control("unprepare", host)

    def unhealthy(self, patience: float = 0) -> list[Host]:
        """Returns the hosts whose member or API server is not ready in time."""
        without_api = _without_api(self.configuration.hosts, patience)
        return sorted({*super().unhealthy(patience), *without_api})

    def wait_for(self, host: Host) -> None:
        if host.path("/etc/kubernetes/manifests/kube-apiserver.yaml").exists():
            _without_api([host], START_SECONDS)

    def missing(self, writes: list[Write]) -> list[Write] | None:
        try:
            stored = kubectl.objects(CONFIG_MAPS) | kubectl.objects(SECRETS)
        except OSError:
            return None
        intact = {name for name, item in stored.items() if item.get("data") == data_of(name)}
        return [write for write in writes if write.key not in intact]

    def _init(self) -> None:
        arguments = [
            "init",
            f"-control-plane-endpoint={lab.OPERATOR_ADDRESS}:6443",
            f"-etcd-mirror={lab.artifact('mirror')}",
            f"-kubernetes-mirror={lab.DIRECTORY}/machines/mirror",
            f"-runtime-mirror={lab.DIRECTORY}/machines/mirror",
            f"-kubernetes-version={OLD_RELEASE}",
        ]
        for name, host in self.configuration.members.items():
            machine = f"{name}=root@{host.address}"
            arguments += [machine, "-node", machine]
        run = self.workspace.run(arguments)
        if not run.succeeded:
            raise SetupError(f"{run.name} ended with status {run.status}")
        text = (self.workspace.directory / "main.hcl").read_text()
        timeout = self.runner.wait_timeout
        self._first_main_hcl = set_attributes(text, 'module "etcd"', wait_timeout=timeout)

    def _configure(self) -> None:
        text = self.configuration.edit(self._first_main_hcl)
        (self.workspace.directory / "main.hcl").write_text(text)
        if self._balanced != self.configuration.hosts:
            self._balanced = self.configuration.hosts
            lab.run_script("machines", "balance", *self._balanced)


def _without_api(hosts: list[Host], patience: float) -> list[Host]:
    deadline = time.monotonic() + patience
    while True:
        hosts = [host for host in hosts if not kubectl.is_ready(host)]
        if not hosts or time.monotonic() >= deadline:
            return hosts
        time.sleep(1)
