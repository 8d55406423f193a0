"""An operation on a cluster without Kubernetes."""
import changes
import inspection
import lab
from advice import Advisor
from operations import OPERATIONS
from trial import Trial


class EtcdTrial(Trial):
    """Judges the members by their configuration."""

    operations = OPERATIONS
    advisor = Advisor
    second_changes = changes.ALL
    second_changes_with_a_host_off = changes.WITH_A_HOST_OFF

    def _choose_operation(self) -> str:
        # Five members are slower, and leave no host for a replacement.
        if len(self._previous.members) == len(lab.HOSTS) and self._rng.random() < 0.6:
            return "scale"
        return super()._choose_operation()

    def _judge_cluster(self) -> None:
        configuration = self._cluster.configuration
        snapshot_hosts = configuration.hosts
        if configuration.snapshot_job == self._previous.snapshot_job:
            snapshot_hosts = [self._rng.choice(configuration.hosts)]
        for difference in inspection.differences(self._cluster, snapshot_hosts):
            self._anomaly("differs from the configuration", difference)
