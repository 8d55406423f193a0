"""Tests that the judge of Kubernetes notices what it should."""
import unittest

from kubernetes.configuration import OLD_RELEASE, KubernetesConfiguration
from kubernetes.inspection import CONTROL_PLANE_LABEL, judge_nodes
from kubernetes.workload import Informer
from lab import Host


def node(ready="True", label=CONTROL_PLANE_LABEL, release=OLD_RELEASE, **spec) -> dict:
    status = {
        "conditions": [{"type": "Ready", "status": ready}],
        "nodeInfo": {"kubeletVersion": f"v{release}"},
        "capacity": {"pods": "110"},
    }
    return {"metadata": {"labels": {label: ""}}, "spec": spec, "status": status}


def item(name: str, version: str) -> dict:
    return {"metadata": {"name": name, "resourceVersion": version}}


def collection(**versions: str) -> dict:
    items = [item(name, version) for name, version in versions.items()]
    return {"metadata": {"resourceVersion": max(versions.values())}, "items": items}


class JudgeTest(unittest.TestCase):
    def test_each_fault_of_a_node_is_named(self):
        configuration = KubernetesConfiguration(members={"m1": Host(1)})
        for nodes, expected in [
            ({"m1": node()}, []),
            ({"m2": node()}, ["m2 is still registered", "m1 is not registered"]),
            ({"m1": node(ready="Unknown")}, ["m1 is not ready"]),
            ({"m1": node(unschedulable=True)}, ["m1 is cordoned"]),
            ({"m1": node(taints=[{"key": "a"}])}, ["m1 has the taint a"]),
            ({"m1": node(label="other")}, ["m1 has the wrong role"]),
            ({"m1": node(release="1.0.0")}, ["m1 runs kubelet v1.0.0"]),
        ]:
            self.assertEqual(list(judge_nodes(nodes, configuration)), expected)

    def test_worker_has_the_label_and_the_settings_of_its_pool(self):
        configuration = KubernetesConfiguration(
            members={}, workers={"w1": Host(4)}, pool_kubelet={"maxPods": 30}
        )
        nodes = {"w1": node(label="other")}
        faults = ["w1 has maxPods = 110", "w1 has the tier None"]
        self.assertEqual(list(judge_nodes(nodes, configuration)), faults)
        configuration.pooled.remove("w1")
        self.assertEqual(list(judge_nodes(nodes, configuration)), [])

    def test_watcher_stays_stale_after_a_restore_until_its_watch_expires(self):
        informer = Informer()
        informer.load(collection(old="1"))
        informer.handle({"type": "ADDED", "object": item("discarded", "2")})
        self.assertEqual(informer.stale_names(collection(old="1", discarded="2")), [])

        restored = collection(old="1", new="2")
        self.assertEqual(informer.stale_names(restored), ["discarded", "new"])
        informer.handle({"type": "ERROR", "object": {"code": 504}})
        self.assertEqual(informer.position, "2")
        informer.handle({"type": "ERROR", "object": {"code": 410}})
        self.assertIsNone(informer.position)
