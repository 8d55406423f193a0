"""The operator's edits of the main.hcl that `quorate init` has written."""
import json
import re
from dataclasses import dataclass, field

import lab
from configuration import Configuration
from lab import Host

OLD_RELEASE = lab.ENVIRONMENT.get("LAB_PREVIOUS_KUBERNETES", "1.33.4")
NEW_RELEASE = lab.ENVIRONMENT.get("LAB_KUBERNETES", "1.34.3")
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

    @property
    def machines(self) -> dict[str, Host]:
        return self.members | self.workers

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
        text = set_attributes(
            text,
            'module "kubernetes"',
            kubernetes_version=self.release,
            workers=_addresses(self.workers),
            encryption_keys=self.encryption_keys,
        )
        for component, local in COMPONENTS.items():
            flags = f"merge({local}.extraArgs, {json.dumps(self.component_flags[component])})"
            text = text.replace(local, f"merge({local}, {{ extraArgs = {flags} }})")
        return text.replace("local.kubelet", f"merge(local.kubelet, {json.dumps(self.kubelet)})")


def set_attributes(text: str, block: str, **values) -> str:
    """Sets attributes of a block. Any that exists must be on one line, and in no other block."""
    header = f"{block} {{\n"
    for name, value in values.items():
        text = re.sub(rf"^  {name} +=.*\n", "", text, flags=re.MULTILINE)
        before, after = text.split(header)
        text = f"{before}{header}  {name} = {json.dumps(value)}\n{after}"
    return text


def _addresses(hosts: dict[str, Host]) -> dict[str, str]:
    return {name: hosts[name].address for name in sorted(hosts)}
