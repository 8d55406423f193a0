"""The kubeadm releases and the inputs on which Quorate is compared with them."""
import json
from dataclasses import dataclass

# Oldest first. providers/src/etcd/spec/manifest/tests.rs reads the golden manifests of each
# release, and providers/tests/x509/golden.rs reads the certificate table of the last.
RELEASES = ["1.29.4", "1.31.4", "1.33.4", "1.34.3"]
# The members in kubeadm's external etcd guide.
GUIDE = {"infra0": "10.0.0.6", "infra1": "10.0.0.7", "infra2": "10.0.0.8"}
# Flags that override kubeadm's, or that YAML must quote.
ODD_ARGUMENTS = {
    "auto-compaction-retention": "",
    "cipher-suites": "A,B",
    "log-level": "info",
    "name": "other",
    "quota-backend-bytes": "8589934592",
    "s": " lead",
    "u": "back\\slash",
    "v": "tab\there",
    "w": 'it\'s "q"',
    "x": "a: b",
    "y": "a #b",
    "z": "tail:",
}


@dataclass(frozen=True)
class Case:
    """Inputs of the etcd-static-pod module. The files of the member infra0 are compared."""

    name: str
    inputs: dict
    # Whether to compare the certificates as well as the manifest.
    certificates: bool = False
    # The differences that must occur, as the test prints them. Each needs a comment that says why.
    exceptions: tuple = ()
    # The case runs on release 1.`since_minor` and later.
    since_minor: int = 0

    def all_inputs(self):
        """Adds defaults that keep the test fast: one member and ECDSA keys."""
        return {"members": {"infra0": "10.0.0.6"}, "key_algorithm": "ECDSA-P256", **self.inputs}

    def config(self, version):
        """Returns the kubeadm configuration that describes infra0 as the inputs do."""
        inputs, cluster = self.all_inputs(), {}
        if "certificates_dir" in inputs:
            cluster["certificatesDir"] = inputs["certificates_dir"]
        if has_v1beta4(version):
            cluster["encryptionAlgorithm"] = inputs["key_algorithm"]
        elif inputs["key_algorithm"] == "ECDSA-P256":
            cluster["featureGates"] = {"PublicKeysECDSA": True}
        etcd = local_etcd(version, "infra0", inputs)
        return config(version, "infra0", etcd, inputs["members"], **cluster)


CASES = [
    Case("guide", {"members": GUIDE}),
    Case("rsa", {"key_algorithm": "RSA-2048"}, certificates=True),
    Case("ecdsa", {"key_algorithm": "ECDSA-P256"}, certificates=True),
    Case("loopback", {"listen_on_loopback": True}),
    Case("ipv6", {"members": {"infra0": "fd00::6", "infra1": "fd00::7"}}, certificates=True),
    Case(
        "extra-args",
        {
            "extra_args": {
                "election-timeout": "2500",
                "heartbeat-interval": "250",
                "quota-backend-bytes": "8589934592",
                "snapshot-count": "5000",
            }
        },
    ),
    Case("metrics", {"metrics_urls": ["https://10.0.0.6:2382", "http://127.0.0.1:2381"]}),
    Case("metrics-on-all-addresses", {"metrics_urls": ["http://0.0.0.0:2381"]}),
    Case(
        "directories", {"certificates_dir": "/srv/pki", "data_dir": "/srv/etcd"}, certificates=True
    ),
    Case(
        "sans",
        {"sans": ["etcd0.example.org", "*.etcd.example.org", "10.0.0.100"]},
        certificates=True,
    ),
    Case("etcd-3.5-image", {"image": "registry.example.org:5000/k8s/etcd:3.5.21-0"}),
    Case("etcd-3.6-image", {"image": "registry.example.org/etcd:3.6.5-0"}),
    Case("one-extra-env", {"extra_envs": {"GOMAXPROCS": "4"}}, since_minor=31),
    # kubeadm 1.31.4 writes the variables in random order.
    Case("sorted-extra-envs", {"extra_envs": {"GOMAXPROCS": "4", "A": "b"}}, since_minor=33),
    Case(
        "ports",
        {"client_port": 12379, "peer_port": 12380, "metrics_port": 12381},
        # kubeadm always writes port 2379 into this annotation, although etcd does not listen there.
        exceptions=(
            "etcd.yaml: -    kubeadm.kubernetes.io/etcd.advertise-client-urls: "
            "https://10.0.0.6:2379",
            "etcd.yaml: +    kubeadm.kubernetes.io/etcd.advertise-client-urls: "
            "https://10.0.0.6:12379",
        ),
    ),
]


def minor(version):
    """Returns 34 for 1.34.3."""
    return int(version.split(".")[1])


def golden_configs(version):
    """Returns the kubeadm configuration of each golden manifest. None comes from Quorate."""
    etcd = {name: local_etcd(version, name, {"members": GUIDE}) for name in GUIDE}
    configs = {f"guide-{name}": config(version, name, etcd[name]) for name in GUIDE}
    if version == RELEASES[-1]:
        configs["minimal"] = config(version, "infra0", {})
    if version == RELEASES[0]:
        configs["ipv6"] = config(version, "infra0", {}, {"infra0": "fd00::6"})
        metrics = {"listen-metrics-urls": "https://10.0.0.6:2382,http://127.0.0.1:2381"}
        configs["metrics"] = config(version, "infra0", {"extraArgs": metrics})
        odd = local_etcd(version, "infra0", {"members": GUIDE, "extra_args": ODD_ARGUMENTS})
        configs["arguments"] = config(version, "infra0", odd)
    return configs


def has_v1beta4(version):
    return minor(version) >= 31


def url(address, port):
    return f"https://[{address}]:{port}" if ":" in address else f"https://{address}:{port}"


def named(values):
    return [{"name": name, "value": value} for name, value in values.items()]


def etcd_flags(name, inputs):
    """Returns the flags of kubeadm's external etcd guide, adjusted to the module's inputs."""
    peers = {peer: url(ip, inputs.get("peer_port", 2380)) for peer, ip in inputs["members"].items()}
    client = url(inputs["members"][name], inputs.get("client_port", 2379))
    flags = {
        "initial-cluster": ",".join(f"{peer}={at}" for peer, at in peers.items()),
        "initial-cluster-state": "new",
        "name": name,
        "listen-peer-urls": peers[name],
        "advertise-client-urls": client,
        "initial-advertise-peer-urls": peers[name],
    }
    if not inputs.get("listen_on_loopback"):
        flags["listen-client-urls"] = client
    if "metrics_port" in inputs:
        flags["listen-metrics-urls"] = f"http://127.0.0.1:{inputs['metrics_port']}"
    if "metrics_urls" in inputs:
        flags["listen-metrics-urls"] = ",".join(inputs["metrics_urls"])
    return {**flags, **inputs.get("extra_args", {})}


def local_etcd(version, name, inputs):
    """Returns a member's `etcd.local` settings."""
    sans = [inputs["members"][name], *inputs.get("sans", [])]
    flags = etcd_flags(name, inputs)
    etcd = {"serverCertSANs": sans, "peerCertSANs": sans}
    etcd["extraArgs"] = named(flags) if has_v1beta4(version) else flags
    if "extra_envs" in inputs:
        etcd["extraEnvs"] = named(inputs["extra_envs"])
    if "data_dir" in inputs:
        etcd["dataDir"] = inputs["data_dir"]
    if "image" in inputs:
        etcd["imageRepository"], etcd["imageTag"] = inputs["image"].split("/etcd:")
    return etcd


def config(version, name, etcd, members=GUIDE, **settings):
    """Returns a member's kubeadm configuration file."""
    api = "kubeadm.k8s.io/v1beta4" if has_v1beta4(version) else "kubeadm.k8s.io/v1beta3"
    init = {
        "apiVersion": api,
        "kind": "InitConfiguration",
        "nodeRegistration": {"name": name},
        "localAPIEndpoint": {"advertiseAddress": members[name]},
    }
    cluster = {
        "apiVersion": api,
        "kind": "ClusterConfiguration",
        "kubernetesVersion": f"v{version}",
        "etcd": {"local": etcd},
        **settings,
    }
    return f"---\n{json.dumps(init)}\n---\n{json.dumps(cluster)}\n"
