"""The cluster on which documented command lines run, and the preparation for each `# needs …`."""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from cli.contexts.store import ClusterContext, editing_contexts
from kafkawire.apis import ApiKey
from kafkawire.frequent.metadata_client import MetadataRequest, MetadataResponse
from kafkawire.private.mirrors import MirrorSettings, MirrorSource
from kafkawire.protocol.cluster.update_features import UpdateFeaturesRequest, UpdateFeaturesResponse
from kraft.admin.operations.cluster.quorum import describe_quorum
from kraft.admin.operations.cluster.voters import add_voter
from kraft.admin.operations.configs.changes import apply_config_change, plan_config_change
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.mirrors.calls import wait_until_listed
from kraft.admin.operations.mirrors.changes import put_mirror
from kraft.admin.operations.requests import ask_brokers, ask_controller
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.credentials.certificates import Validity, make_authority
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, ClusterPlan, NodePlan, plan_cluster
from kraft.sdk.schemas.api import StoredSchema
from tests.admin.commands.clients.scenes import fill_topic, join_classic, open_transaction
from tests.admin.queues.scenes import fail_one_task, schedule
from tests.admin.records.registry import SubjectRegistry, avro_record, serving_registry
from tests.admin.records.stored import fill_with_dead_letters
from tests.admin.support import settled
from tests.bucket.admin.scenes import turn_on
from tests.joining.nodes import Machine
from tests.own_nodes import OwnNodes
from tests.sdk.servers.apache import BROKER_SETTINGS
from tests.sdk.servers.apache_cluster import KAFKAS_DURABILITY, STEADY_SETTINGS
from tests.waiting import PATIENCE, until

_SETTINGS = (
    BROKER_SETTINGS
    | {key: value for key, value in STEADY_SETTINGS.items() if key not in KAFKAS_DURABILITY}
    | {"offsets.topic.replication.factor": "2", "transaction.state.log.replication.factor": "2"}
    | {"http.api.enable": "true"}
)
_SECOND_ID = {"cluster.id": "c2Vjb25kLWNsdXN0ZXItMQ"}


class Stage:
    """Three brokers, and the servers that a line asks for. All stop with `stack`."""

    def __init__(self, directory: Path, stack: AsyncExitStack) -> None:
        roles = {1: "controller,broker", 2: "broker", 3: "broker", 4: "broker"}
        *three, self._fourth = (NodePlan(*node, reserve_port(), reserve_port()) for node in roles.items())
        self.plan = ClusterPlan(tuple(three), directory)
        self._stack = stack
        self._loop = asyncio.get_running_loop()
        self._nodes = OwnNodes(self.plan, stack, directory, _SETTINGS)
        second = directory / "second"
        self._second = OwnNodes(plan_cluster(1, 1, second), stack, second, BROKER_SETTINGS | _SECOND_ID)
        self._registry_port = reserve_port()
        self._registry: SubjectRegistry | None = None
        self._founder = Machine(directory, "founder", "PLAINTEXT")
        self._target = Target(self.plan.bootstrap, timeout=PATIENCE)
        self.addresses = {
            "localhost:9092": self.plan.bootstrap,
            "http://localhost:9093": f"http://{HOST}:{self.plan.nodes[0].node_port}",
            "localhost:9093": self.plan.bootstrap,
            "localhost:9094": self.plan.bootstrap,
            "new-host:9092": self._second.plan.bootstrap,
            **dict.fromkeys(("kafka-1:9092", "site-a:9092"), self._second.plan.bootstrap),
            "node-a:9092": self._founder.bootstrap,
            "http://localhost:8081": f"http://{HOST}:{self._registry_port}",
            "file:///tmp/bucket": (directory / "bucket").as_uri(),
            **{f"/mnt/{name}": str(directory / name) for name in ("disk1", "disk2")},
        }
        """The real address for each address that a line may name."""

    def page_addresses(self) -> dict[str, str]:
        """The address that a page shows in place of each real one, the longest first."""
        shown = {real: written for written, real in reversed(self.addresses.items())}
        for number, node in enumerate((*self.plan.nodes, self._fourth)):
            shown[f"{HOST}:{node.kafka_port}"] = f"localhost:{9092 + number}"
            shown[f"{HOST}:{node.node_port}"] = f"localhost:{19092 + number}"
        shown[str(self.plan.directory)] = "/var/lib/kraft"
        return dict(sorted(shown.items(), key=lambda each: -len(each[0])))

    def prepare(self, need: str) -> None:
        """Prepare one `# needs …`. Called from another thread."""
        asyncio.run_coroutine_threadsafe(PREPARATIONS[need](self), self._loop).result()

    async def start(self) -> None:
        await self._nodes.start(self.plan.nodes)
        for address in self.plan.bootstrap.split(","):
            await settled(address)
        await self._stack.enter_async_context(self._target)

    async def add_orders(self) -> None:
        await create_topic(self._target, "orders", partitions=3, replication_factor=2)
        orders = self._target.client.topic("orders")
        for number in range(12):
            value = json.dumps({"id": number, "status": ("paid", "failed")[number % 2], "total": 20 * number})
            await orders.send(value.encode(), key=f"order-{number}", partition=number % 3)
        await commit_offsets(self._target, "billing", {("orders", index): 1 for index in range(3)})

    async def add_dead_letters(self) -> None:
        await fill_with_dead_letters(self._target, "orders", 2)

    async def add_failed_task(self) -> None:
        await fail_one_task(self._target, "resize", "orders")

    async def add_scheduled_task(self) -> None:
        await schedule(self._target, "orders", {b"task-7": b"later"})

    async def add_member(self) -> None:
        await join_classic(self._target, "billing", "orders")

    async def add_transaction(self) -> None:
        await (await open_transaction(self._target, "checkout-1", "orders")).close()

    async def add_registry(self) -> None:
        if self._registry is None:
            self._registry = await self._stack.enter_async_context(serving_registry(self._registry_port))
            self._registry.add("orders-value", {"schema": avro_record(id="long", status=("string", "new"))})

    async def add_subject(self) -> None:
        schema = StoredSchema(avro_record(id="long", status=("string", "new")))
        await self._target.registry.register("orders-value", schema)

    async def add_own_authority(self) -> None:
        (self.plan.directory / "own.pem").write_text(make_authority("company", Validity.days(30)).pem)

    async def add_second_cluster(self) -> None:
        await self._second.start(self._second.plan.nodes)
        with editing_contexts() as stored:
            stored.put(ClusterContext("old", self.plan.bootstrap))
            stored.put(ClusterContext("new", self._second.plan.bootstrap))

    async def add_source_cluster(self) -> None:
        await self._second.start(self._second.plan.nodes)
        async with Target(self._second.plan.bootstrap, timeout=PATIENCE) as source:
            await fill_topic(source, "payments")

    async def add_mirror(self) -> None:
        await self.add_source_cluster()
        settings = MirrorSettings(("pay*",))
        source = MirrorSource(self._second.plan.bootstrap)
        await put_mirror(self._target, "old", settings, source)
        await wait_until_listed(self._target, lambda listing: bool(listing.topics), "the mirror")

    async def add_bucket(self) -> None:
        await turn_on(self._target, self.addresses["file:///tmp/bucket"])

    async def add_table(self) -> None:
        await self.add_bucket()
        enable = {"iceberg.enable": "true"}
        plan = await plan_config_change(self._target, ConfigScope.TOPIC, ["orders"], enable)
        await apply_config_change(self._target, plan)

    async def add_founded_cluster(self) -> None:
        self._stack.push_async_callback(self._founder.kill)
        await self._founder.start("--init")

    async def add_fourth_broker(self) -> None:
        await self._nodes.start([self._fourth])
        await self._wait_for_brokers(4)

    async def add_loaded_broker(self) -> None:
        await self.add_fourth_broker()
        await fill_topic(self._target, "spread", partitions=4)

    async def add_broker_with_two_disks(self) -> None:
        disks = {"log.dirs": ",".join(self.addresses[f"/mnt/{name}"] for name in ("disk1", "disk2"))}
        await OwnNodes(self.plan, self._stack, self.plan.directory, _SETTINGS | disks).start([self._fourth])
        await self._wait_for_brokers(4)
        await fill_topic(self._target, "spread", partitions=8)

    async def stop_fourth_broker(self) -> None:
        await self._nodes.stop(self._fourth)
        await self._wait_for_brokers(3)

    async def add_stopped_broker(self) -> None:
        await self.add_fourth_broker()
        await self.stop_fourth_broker()

    async def add_learner(self) -> None:
        update = UpdateFeaturesRequest.FeatureUpdateKey("kraft.version", 1)
        request = UpdateFeaturesRequest(feature_updates=[update])
        await ask_controller(self._target, ApiKey.UPDATE_FEATURES, request, UpdateFeaturesResponse)
        first = f"{HOST}:{self.plan.nodes[0].node_port}"
        keys = {"controller.quorum.voters": "", "controller.quorum.bootstrap.servers": first}
        nodes = OwnNodes(self.plan, self._stack, self.plan.directory, keys)
        await nodes.start([NodePlan(102, "controller", reserve_port(), None)])

        async def is_listed() -> bool:
            return any(each.state == "learner" for each in (await describe_quorum(self._target)).observers)

        await until(is_listed)

    async def add_second_voter(self) -> None:
        await self.add_learner()
        await add_voter(self._target, 102)

    async def _wait_for_brokers(self, count: int) -> None:
        async def all_agree() -> bool:
            requests = {node.node_id: MetadataRequest(()) for node in self.plan.nodes}
            asked = await ask_brokers(self._target, ApiKey.METADATA, requests, MetadataResponse)
            return not asked.failures and all(len(each.brokers) == count for each in asked.responses.values())

        await until(all_agree)


PREPARATIONS: dict[str, Callable[[Stage], Awaitable[None]]] = {
    "a topic of dead letters": Stage.add_dead_letters,
    "a failed task": Stage.add_failed_task,
    "a scheduled task": Stage.add_scheduled_task,
    "a member with this instance id": Stage.add_member,
    "a producer with this transactional.id": Stage.add_transaction,
    "an ongoing transaction": Stage.add_transaction,
    "a subject": Stage.add_subject,
    "a registry": Stage.add_registry,
    "your authority": Stage.add_own_authority,
    "a second cluster": Stage.add_second_cluster,
    "a cluster made by --init": Stage.add_founded_cluster,
    "a source cluster": Stage.add_source_cluster,
    "a mirror": Stage.add_mirror,
    "a table": Stage.add_table,
    "a bucket": Stage.add_bucket,
    "two contexts": Stage.add_second_cluster,
    "a fourth broker": Stage.add_loaded_broker,
    "that broker to be stopped": Stage.stop_fourth_broker,
    "a stopped broker": Stage.add_stopped_broker,
    "a learner": Stage.add_learner,
    "a second voter": Stage.add_second_voter,
    "a broker with two disks": Stage.add_broker_with_two_disks,
}


@asynccontextmanager
async def new_stage(directory: Path, *, with_orders: bool) -> AsyncIterator[Stage]:
    async with AsyncExitStack() as stack:
        stage = Stage(directory, stack)
        await stage.start()
        if with_orders:
            await stage.add_orders()
        yield stage
