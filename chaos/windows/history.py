"""A history of the layer `cluster` on disks with Windows' rules. A client also tries awkward names."""

from typing import Final

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import SimulatedClient
from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory, ClusterResult, outcome_of
from chaos.simulation.scenario import RANDOM, Scenario
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient

NAMER: Final = 53
ALLOWED: Final = ("Invoices", "con")
REFUSED: Final = ("invoices", "CON", "con.events", "NUL.x")


class _Namer(SimulatedClient):
    """Creates topics. `accepted` lists the names that the cluster should have refused."""

    accepted: tuple[str, ...] = ()

    async def work(self, cluster: ClusterClient) -> None:
        for name in (*ALLOWED, *REFUSED):
            try:
                await Admin(cluster).create_topic(name, partitions=1, replication_factor=1)
            except KafkaError as error:
                if name in ALLOWED or error.code is not ErrorCode.INVALID_TOPIC_EXCEPTION:
                    raise
            else:
                self.accepted += (name,) if name in REFUSED else ()
        for name in ALLOWED:  # the checks of the history expect no further topics
            await Admin(cluster).delete_topic(name)


class WindowsHistory(ClusterHistory):
    """Runs one plan."""

    has_windows_rules = True

    def _create_topics(self) -> None:
        super()._create_topics()
        namer = _Namer(self._context, NAMER)
        namer.start()
        self._await("the topics with awkward names are not created", 30.0, lambda: namer.done)
        if namer.accepted:
            raise ViolationError(f"the cluster has created {', '.join(namer.accepted)}")


def run_history(seed: int, scenario: Scenario = RANDOM) -> ClusterResult:
    """Run one history."""
    return outcome_of(WindowsHistory(Plan(seed, scenario=scenario)))
