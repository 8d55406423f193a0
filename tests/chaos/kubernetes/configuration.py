"""The operator's edits of the main.hcl that `quorate init` has written."""
import json
import re
from dataclasses import dataclass, field

import lab
from configuration import Configuration
from lab import Host

OLD_RELEASE = lab.ENVIRONMENT.get("LAB_PREVIOUS_KUBERNETES", "1.33.4")
NEW_RELEASE = lab.ENVIRONMENT.get("LAB_KUBERNETES", "1.34.3")
# No image comes from it, so no node connects to it.
REGISTRY = "registry.lab.test"
WORKER_NAMES = ["w1", "w2"]
# Each component's local in hardening.hcl.
COMPONENTS = {
    "kube-apiserver": "local.api_server",
    "kube-controller-manager": "local.controller_manager",
    "kube-scheduler": "local.scheduler",
}


@dataclass
class KubernetesConfiguration(Configuration):
    """What main.hcl says. Each member is also a control plane node."""

    version: str = "3.6.17"
    flags: dict[str, str] = field(default_factory=dict)
    release: str = OLD_RELEASE
    workers: dict[str, Host] = field(default_factory=dict)
    encryption_keys: list[str] = field(default_factory=lambda: ["key1"])
    # These two are in addition to the settings in hardening.hcl.
    component_flags: dict[str, dict[str, str]] = field(
        default_factory=lambda: {component: {} for component in COMPONENTS}
    )
    kubelet: dict = field(default_factory=dict)
    # The names that are in the pool while they are workers, and what the pool gives them.
    pooled: set[str] = field(default_factory=lambda: set(WORKER_NAMES))
    pool_labels: dict[str, str] = field(default_factory=lambda: {"tier": "web"})
    pool_kubelet: dict = field(default_factory=dict)
    users: dict[str, str] = field(default_factory=lambda: {"ada": "cluster-admin"})
    # The `certificate_authorities` of Kubernetes.
    generations: list[str] = field(default_factory=lambda: ["kubernetes-ca"])
    registry_password: str | None = None
    # A setting of containerd, in a drop-in.
    max_concurrent_downloads: int | None = None

    @property
    def machines(self) -> dict[str, Host]:
        return self.members | self.workers

    @property
    def pool(self) -> dict[str, Host]:
        return {name: host for name, host in self.workers.items() if name in self.pooled}

    @property
    def is_rotating(self) -> bool:
        return len(self.generations) > 1

    def edit(self, text: str) -> str:
        """Returns the `text` of the first main.hcl with these settings."""
        text = set_attributes(text, "locals", machines=_addresses(self.members))
        text = set_attributes(
            text,
            'module "etcd"',
            etcd_version=self.version,
            extra_args=self.flags,
            certificate_authorities=self.authorities,
            sans=self.sans,
        )
        text = set_attributes(text, 'module "preparation"', **self._runtime_inputs())
        unpooled = {name: host for name, host in self.workers.items() if name not in self.pooled}
        pool = {
            "workers": _addresses(self.pool),
            "labels": self.pool_labels,
            "kubelet_configuration": self.pool_kubelet,
            "max_unavailable": len(WORKER_NAMES),
        }
        text = set_attributes(
            text,
            'module "kubernetes"',
            kubernetes_version=self.release,
            workers=_addresses(unpooled),
            pools={"web": pool},
            encryption_keys=self.encryption_keys,
            users=self.users,
            certificate_authorities=self.generations,
        )
        for component, local in COMPONENTS.items():
            flags = f"merge({local}.extraArgs, {json.dumps(self.component_flags[component])})"
            text = text.replace(local, f"merge({local}, {{ extraArgs = {flags} }})")
        return text.replace("local.kubelet", f"merge(local.kubelet, {json.dumps(self.kubelet)})")

    def _runtime_inputs(self) -> dict:
        inputs = {}
        if self.registry_password:
            login = {"username": "nodes", "password": self.registry_password}
            inputs["registries"] = {REGISTRY: login}
        if self.max_concurrent_downloads:
            table = '[plugins."io.containerd.transfer.v1.local"]'
            setting = f"max_concurrent_downloads = {self.max_concurrent_downloads}"
            inputs["runtime_drop_ins"] = {"downloads": f"version = 3\n{table}\n{setting}\n"}
        return inputs


def set_attributes(text: str, block: str, **values) -> str:
    """Sets attributes of a block. Any that exists must be on one line."""
    header = f"{block} {{\n"
    before, rest = text.split(header)
    body, after = rest.split("\n}\n", maxsplit=1)
    body += "\n"
    for name, value in values.items():
        body = re.sub(rf"^  {name} +=.*\n", "", body, flags=re.MULTILINE)
        body = f"  {name} = {json.dumps(value)}\n{body}"
    return f"{before}{header}{body}}}\n{after}"


def _addresses(hosts: dict[str, Host]) -> dict[str, str]:
    return {name: hosts[name].address for name in sorted(hosts)}
