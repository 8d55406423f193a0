"""An operation on a Kubernetes cluster."""
import contextlib

import changes
import lab
from advice import REFUSED, Advice, Advisor
from kubernetes import inspection, kubectl, operations
from kubernetes.cluster import KubernetesCluster
from quorate import Run
from trial import Trial


class KubernetesAdvisor(Advisor):
    """Also knows the two rules of the Kubernetes pages that have no `next` step."""

    def _without_advice(self, run: Run, plan: Run) -> Advice:
        if plan.status != REFUSED:
            return super()._without_advice(run, plan)
        # An upgrade that a node has finished cannot be reverted, nor can the removal of a CA.
        now, attempted = self._cluster.configuration, self._attempted
        if (now.release, now.generations) != (attempted.release, attempted.generations):
            self._cluster.configuration = self._attempted.copy()
            return Advice("go forward", ["apply"])
        # An upgrade and a join each need an apply without other changes.
        if not self._intent.must_fail and self._postpone_later_change():
            return Advice("one change at a time", ["apply"])
        return super()._without_advice(run, plan)


class KubernetesTrial(Trial):
    """Judges the cluster as its users see it."""

    advisor = KubernetesAdvisor
    second_changes_with_a_host_off = [operations.setting, changes.flag, changes.sans]
    second_changes = [*second_changes_with_a_host_off, operations.worker, operations.user]
    operations = operations.OPERATIONS

    _cluster: KubernetesCluster

    def _remaining_work(self) -> list[str] | None:
        next_command = super()._remaining_work()
        if next_command or self._record.operation != "reboot":
            return next_command
        if any(run.command == "reboot" and run.succeeded for run in self._runs):
            return None
        # docs/restart-and-reboot.md: only another reboot ends the drain of an unfinished one.
        names = self._cluster.configuration.machines.keys() & self._intent.arguments
        return ["reboot", *sorted(names)] if names else None

    def _last_run_promised_empty_plan(self) -> bool:
        # docs/upgrade-kubernetes.md: repairs come first, and the next apply continues the upgrade.
        if self._record.operation == "upgrade" and self._record.faults:
            return False
        # docs/reference/members.md: a restore rolls back kubeadm's ConfigMaps.
        if self._runs[-1].command == "restore" and self._restores_other_configuration():
            return False
        if self._runs[-1].command == "state":
            return self._runs[-1].succeeded
        return super()._last_run_promised_empty_plan()

    def _restores_other_configuration(self) -> bool:
        snapshot = self._intent.restores
        return snapshot is not None and snapshot.configuration != self._cluster.configuration

    def _judge_cluster(self) -> None:
        if self._cluster.configuration.generations != self._previous.generations:
            self._cluster.save_kubeconfig()
        if self._restores_other_configuration():
            self._delete_restored_nodes()
        for anomaly in inspection.anomalies(self._cluster):
            self._anomaly(anomaly.kind, anomaly.detail)

    def _delete_restored_nodes(self) -> None:
        """Deletes the nodes that have left since the snapshot, as the documentation asks."""
        restored = self._intent.restores.configuration.machines
        for name in restored.keys() - self._cluster.configuration.machines.keys():
            # The judge reports a node that remains.
            with contextlib.suppress(OSError):
                kubectl.run("delete", "node", name)

    def _tidy_up(self) -> None:
        self._dead_host = None
        for host in set(lab.HOSTS) - set(self._cluster.configuration.machines.values()):
            host.power_off()
        super()._tidy_up()
