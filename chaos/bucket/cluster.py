"""One simulated cluster with a bucket. A test can script the cluster in virtual time:

cluster = scripted_cluster({"backup.interval.ms": "500"})
cluster.do(lambda client: Admin(client).create_topic("orders", partitions=1, replication_factor=3))
cluster.world.stores.faults.append(StoreFault(Trouble.AWAY, node_id=2))
cluster.machines[1].crash(power_lost=True)
cluster.world.until("no restore point comes", lambda: cluster.image.bucket.restore_point)
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from functools import partial

from chaos.bucket.objects import catalog_in
from chaos.bucket.world import LATENCY, World
from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.clients.clients import ClientContext, Recorder, SimulatedClient
from chaos.cluster.conditions import ClusterShape
from chaos.cluster.machines.nodes import Machine, NodeProcess, Site
from chaos.cluster.plan import TOPIC, Plan
from chaos.cluster.simulation import COPIES, FIRST_CONTROLLER
from chaos.cluster.watched import WatchedCluster
from chaos.simulation.disk import DiskConditions
from kraft.client.cluster import ClusterClient
from metadata.configs.bucket_keys import BACKUP_INTERVAL, STORE_URL
from replication.backups.catalog import Catalog

IDS = 10
"""The distance between the node ids of two clusters, which also name the machines on their common network."""
SHAPE = ClusterShape(
    controllers=1,
    brokers=3,
    partitions=2,
    min_isr=2,
    flush=False,
    roll=1.0,
    lag=3.0,
    latency=LATENCY,
    producers=1,
    readers=1,
    members=1,
    copiers=1,
    index_interval=300,
)
SETTINGS = {
    BACKUP_INTERVAL: "1000",
    "log.retention.check.interval.ms": "1000",
    "coordinator.checkpoint.interval.records": "10",
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}


class _Job[T](SimulatedClient):
    result: T

    def __init__(self, cluster: BucketCluster, job: Callable[[ClusterClient], Awaitable[T]]) -> None:
        super().__init__(cluster.context, next(cluster.world.client_numbers))
        self._job = job

    async def work(self, cluster: ClusterClient) -> None:
        self.result = await self._job(cluster)


class BucketCluster(WatchedCluster):
    """The first cluster of a world has the brokers from 1 on, and the second those from 11 on.

    Each cluster has its own `url`. An empty value in `settings` leaves a key out.
    """

    def __init__(self, world: World, shape: ClusterShape, settings: Mapping[str, str]) -> None:
        number = next(world.cluster_numbers)
        simulator = world.simulator
        self.world = world
        self.shape = shape
        self.url = settings.get(STORE_URL) or f"s3://logs/shop-{number}"
        self.store = world.stores[self.url]
        self.brokers = tuple(number * IDS + 1 + index for index in range(shape.brokers))
        super().__init__(simulator.checks)
        settings = {**shape.settings(), **SETTINGS, STORE_URL: self.url, **settings}
        self.site = Site(
            simulator,
            world.streams,
            world.plan.chance,
            tuple(number * IDS + FIRST_CONTROLLER + index for index in range(shape.controllers)),
            {key: value for key, value in settings.items() if value},
            shape.quorum(),
            lambda process, error: simulator.checks.append(partial(self._failed, process, error)),
            self._started,
            cluster_id=f"simulated-cluster-{number}",
            open_store=world.stores.open,
        )
        nodes = (*self.site.controllers, *self.brokers)
        self.machines = {node_id: Machine(self.site, node_id, DiskConditions()) for node_id in nodes}
        common = simulator, world.streams, Recorder(simulator), world.plan.chance
        self.context = ClientContext(*common, self.brokers, TOPIC, COPIES, shape.partitions)

    def _failed(self, process: NodeProcess, error: BaseException) -> None:
        raise ViolationError(f"node {process.node_id} failed: {error!r}") from error

    @property
    def catalog(self) -> Catalog | None:
        """The newest committed catalog."""
        name = self.image.bucket.catalog
        return catalog_in(self.store.objects, name) if name else None

    def start(self) -> None:
        """Start all machines, and wait until the brokers serve."""
        for machine in self.machines.values():
            machine.start()
        self.world.until("the cluster does not come up", self.serves)

    def begin[T](self, job: Callable[[ClusterClient], Awaitable[T]]) -> _Job[T]:
        """Start a job in a client's process, which runs while the world does."""
        client = _Job(self, job)
        self.world.start(client)
        return client

    def do[T](self, job: Callable[[ClusterClient], Awaitable[T]], timeout: float = 60.0) -> T:
        """Run a job in a client's process, for at most `timeout` virtual seconds. Raises as the job does."""
        client = self.begin(job)
        self.world.until("a client's job does not finish", lambda: client.done, timeout)
        return client.result


def scripted_cluster(
    settings: Mapping[str, str] | None = None, *, brokers: int = 3, world: World | None = None
) -> BucketCluster:
    """A running cluster without faults. Use a forked process, which takes the nodes' garbage with it."""
    shape = replace(SHAPE, brokers=brokers, min_isr=min(2, brokers))
    cluster = BucketCluster(world or World(Plan(0)), shape, settings or {})
    cluster.start()
    return cluster
