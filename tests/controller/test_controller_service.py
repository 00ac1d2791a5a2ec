"""The controller's shell on a real quorum in virtual time: commands in, replies when they are committed."""

import asyncio
import random
from collections.abc import Callable
from uuid import UUID

import pytest

from chaos.quorum.invariants import QuorumInvariants
from chaos.quorum.node import QuorumContext, SimulatedNode
from chaos.simulation.disk import DiskConditions
from chaos.simulation.network import NetworkConditions, SimulatedNetwork
from chaos.simulation.virtual_time import EventQueue
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.controller import pipeline
from kraft.server.controller import service as service_module
from kraft.server.controller.endpoints import ControllerEndpoints
from kraft.server.controller.service import ControllerService
from kraft.server.quorum.config import QuorumConfig
from kraft.server.quorum.driver import QuorumDriver
from logstore.invariants import ViolatedInvariantError
from metadata.controller import controller
from metadata.controller.commands.all_commands import (
    AllocateProducerIds,
    AlterConfigOp,
    AlterConfigsResource,
    BrokerHeartbeat,
    ConfigAlteration,
    CreateTopics,
    CreateTopicsReply,
    EmptyReply,
    IncrementalAlterConfigs,
    NewTopic,
    RegisterBroker,
    RegisterBrokerReply,
    Reply,
)
from metadata.controller.decision import ControllerConfig, Decision
from metadata.levels import BROKER_FEATURES
from metadata.log import CommittedBatch, Leadership
from metadata.records import ConfigResourceType, Endpoint, PeerEndpoint, ProducerIdsRecord
from metadata.serde import MAX_RECORD_BYTES

CLUSTER = "a-cluster"


class VirtualClock:
    """`kraft.process.clock.Clock` on the simulation's queue."""

    def __init__(self, queue: EventQueue) -> None:
        self._queue = queue

    def monotonic(self) -> float:
        return self._queue.time()

    def wall_ms(self) -> int:
        return round(self._queue.time() * 1000)


class Unwatched(QuorumInvariants):
    def after_event(self, node_id: int, driver: QuorumDriver) -> None:
        """Skip the check: these tests use their own records."""


class ControllerNode(SimulatedNode):
    """A voter whose state machine is the controller's service."""

    def __init__(self, context: QuorumContext, config: QuorumConfig, clock: VirtualClock) -> None:
        super().__init__(context, config, DiskConditions())
        static = {"min.insync.replicas": str(config.node_id)}
        rng = random.Random(config.node_id)
        self.service = ControllerService(
            ControllerConfig(CLUSTER, static=static), clock, rng, self.newest_driver, dict, lambda: None
        )

    def newest_driver(self) -> QuorumDriver:
        """The driver, also after its crash."""
        self._newest: QuorumDriver = self.driver or self._newest
        return self._newest

    @property
    def origin(self) -> str | None:
        return self.service.origin

    def origin_of(self, first_record: bytes) -> str:
        return self.service.origin_of(first_record)

    def on_committed(self, batch: CommittedBatch) -> None:
        self.service.on_committed(batch)

    def load_snapshot(self, snapshot: bytes, next_offset: int) -> Callable[[], None]:
        return self.service.load_snapshot(snapshot, next_offset)

    def on_leadership(self, leadership: Leadership) -> None:
        self.service.on_leadership(leadership)

    def take_snapshot(self) -> Callable[[], bytes]:
        return self.service.take_snapshot()


def endpoints_of(node: ControllerNode) -> ControllerEndpoints:
    """Endpoints of a quorum that was never recovered, and that nobody describes."""
    endpoints = ControllerEndpoints(
        node.service, lambda: pytest.fail("described"), int, lambda _: None, lambda _: None
    )
    node.service.observe(endpoints.state_changed)
    return endpoints


class Quorum:
    """Three controllers; `until` lets virtual time pass, and the loop's own callbacks with it."""

    def __init__(self, **settings: int) -> None:
        rng = random.Random(7)
        self.queue = EventQueue()
        self.network = SimulatedNetwork(self.queue, rng, NetworkConditions())
        context = QuorumContext(self.queue, self.network, Unwatched(), rng)
        clock = VirtualClock(self.queue)
        self.nodes = [
            ControllerNode(context, QuorumConfig(node_id=voter, voters=(1, 2, 3), **settings), clock)
            for voter in (1, 2, 3)
        ]
        for node in self.nodes:
            node.start()

    async def run_callbacks(self) -> None:
        """Run the due callbacks, including proposals."""
        loop = asyncio.get_running_loop()
        passed = loop.create_future()
        loop.call_soon(loop.call_soon, passed.set_result, None)
        await passed

    async def until(self, holds: Callable[[], bool], bound: float = 10.0) -> None:
        end = self.queue.time() + bound
        await self.run_callbacks()
        while not holds():
            assert self.queue.step(end), f"not within {bound} virtual seconds"
            await self.run_callbacks()

    async def active(self) -> ControllerNode:
        await self.until(lambda: any(node.service.active for node in self.nodes))
        return next(node for node in self.nodes if node.service.active)

    async def reply_of(self, future: asyncio.Future[Reply]) -> Reply:
        await self.until(future.done)
        return future.result()

    def isolate(self, node: ControllerNode) -> None:
        for other in self.nodes:
            if other is not node:
                self.network.disconnect(node.node_id, other.node_id)
                self.network.disconnect(other.node_id, node.node_id)


def registration(broker_id: int = 1) -> RegisterBroker:
    return RegisterBroker(
        broker_id,
        UUID(int=broker_id),
        CLUSTER,
        (Endpoint("PLAINTEXT", "localhost", 9092),),
        PeerEndpoint("localhost", 9093),
        features=BROKER_FEATURES,
    )


async def with_broker(**settings: int) -> tuple[Quorum, ControllerNode]:
    """A quorum with one broker that may lead."""
    quorum = Quorum(**settings)
    node = await quorum.active()
    registered = await quorum.reply_of(node.service.execute(registration()))
    assert isinstance(registered, RegisterBrokerReply)
    offset = node.service.image.offset
    await quorum.reply_of(node.service.execute(BrokerHeartbeat(1, registered.broker_epoch, offset)))
    assert node.service.image.is_active(1)
    return quorum, node


def create(name: str) -> CreateTopics:
    return CreateTopics((NewTopic(name, 1, 1),))


def result_of(reply: Reply) -> ErrorCode:
    assert isinstance(reply, CreateTopicsReply)
    return reply.topics[0].error_code


async def test_the_second_command_sees_the_first_before_it_is_committed() -> None:
    quorum, node = await with_broker()
    first = node.service.execute(create("orders"))
    second = node.service.execute(create("orders"))
    assert "orders" not in node.service.image.topics
    assert result_of(await quorum.reply_of(first)) is ErrorCode.NONE
    assert result_of(await quorum.reply_of(second)) is ErrorCode.TOPIC_ALREADY_EXISTS


async def test_commands_of_one_turn_share_one_proposal() -> None:
    quorum, node = await with_broker()
    before = node.service.image.next_offset
    futures = [node.service.execute(create(f"topic-{number}")) for number in range(200)]
    for future in futures:
        assert result_of(await quorum.reply_of(future)) is ErrorCode.NONE
    batches = node.service.batches_from(before)
    assert batches is not None
    assert [batch.first_offset for batch in batches] == [before]
    assert len(batches[0].records) == 400


async def test_a_decision_of_many_records_is_split_from_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipeline, "MAX_RECORDS_PER_PROPOSAL", 6)
    quorum, node = await with_broker()
    before = node.service.image.next_offset
    large = CreateTopics(tuple(NewTopic(f"large-{number}", 1, 1) for number in range(5)))
    futures = [node.service.execute(large), node.service.execute(create("small"))]
    for future in futures:
        assert result_of(await quorum.reply_of(future)) is ErrorCode.NONE
    batches = node.service.batches_from(before)
    assert batches is not None
    assert [len(batch.records) for batch in batches] == [6, 2]


async def test_nothing_is_answered_before_a_majority_has_it() -> None:
    quorum, node = await with_broker()
    quorum.isolate(node)
    lost = node.service.execute(create("lost"))
    await quorum.until(lambda: not node.service.active)
    await quorum.until(lost.done)
    with pytest.raises(KafkaError) as refused:
        lost.result()
    assert refused.value.code is ErrorCode.NOT_CONTROLLER
    assert "lost" not in node.service.image.topics


async def test_a_deposed_controller_drops_what_it_had_decided() -> None:
    quorum, node = await with_broker()
    quorum.isolate(node)
    node.service.execute(create("contested"))
    others = [other for other in quorum.nodes if other is not node]
    await quorum.until(lambda: any(other.service.active for other in others))
    successor = next(other for other in others if other.service.active)
    heartbeat = BrokerHeartbeat(1, successor.service.image.brokers[1].epoch, successor.service.image.offset)
    await quorum.reply_of(successor.service.execute(heartbeat))
    assert result_of(await quorum.reply_of(successor.service.execute(create("contested")))) is ErrorCode.NONE
    quorum.network.heal_all()
    await quorum.until(lambda: node.service.image.next_offset == successor.service.image.next_offset)
    assert node.service.image == successor.service.image
    assert len(node.service.image.topics) == 1


async def test_the_first_active_controller_settles_the_minimum_of_replicas() -> None:
    quorum = Quorum()
    node = await quorum.active()
    settled = {"min.insync.replicas": str(node.node_id)}
    await quorum.reply_of(node.service.execute(registration()))
    assert node.service.image.configs.cluster_defaults == settled
    assert node.service.image.brokers[1].epoch == 3, (
        "behind the id of the metadata, the level and the minimum"
    )
    quorum.isolate(node)
    others = [other for other in quorum.nodes if other is not node]
    await quorum.until(lambda: any(other.service.active for other in others))
    successor = next(other for other in others if other.service.active)
    await quorum.reply_of(successor.service.execute(registration(2)))
    assert successor.service.image.configs.cluster_defaults == settled
    assert successor.service.image.brokers[2].epoch == 4


async def test_a_standby_names_the_active_controller() -> None:
    quorum, node = await with_broker()
    standby = next(other for other in quorum.nodes if other is not node)
    await quorum.until(lambda: standby.service.leadership.leader_id == node.node_id)
    future = standby.service.execute(create("orders"))
    with pytest.raises(KafkaError) as refused:
        await future
    assert (refused.value.code, refused.value.message) == (ErrorCode.NOT_CONTROLLER, str(node.node_id))


async def test_a_reply_that_changes_nothing_waits_for_what_it_rests_on() -> None:
    quorum, node = await with_broker()
    created = node.service.execute(create("orders"))
    await quorum.run_callbacks()
    again = node.service.execute(create("orders"))
    await quorum.run_callbacks()
    assert not created.done()
    assert not again.done()
    assert result_of(await quorum.reply_of(again)) is ErrorCode.TOPIC_ALREADY_EXISTS
    assert created.done()


async def test_all_replies_that_wait_for_the_same_commit_leave_with_it() -> None:
    quorum, node = await with_broker()
    created = node.service.execute(create("orders"))
    again = []
    for _ in range(3):
        await quorum.run_callbacks()
        again.append(node.service.execute(create("orders")))
    await quorum.run_callbacks()
    await quorum.reply_of(created)
    await quorum.run_callbacks()
    assert [future.done() for future in again] == [True, True, True]


async def test_a_refused_command_is_answered_at_once_and_changes_nothing() -> None:
    _, node = await with_broker()
    before = node.service.image
    future = node.service.execute(BrokerHeartbeat(1, 0, 0))
    assert future.done()
    with pytest.raises(KafkaError) as refused:
        future.result()
    assert refused.value.code is ErrorCode.STALE_BROKER_EPOCH
    assert node.service.image is before


async def test_commands_beyond_the_limit_are_refused() -> None:
    quorum, node = await with_broker()
    futures = [
        node.service.execute(create(f"topic-{number}")) for number in range(service_module.MAX_IN_FLIGHT + 1)
    ]
    with pytest.raises(KafkaError) as refused:
        futures[-1].result()
    assert refused.value.code is ErrorCode.THROTTLING_QUOTA_EXCEEDED
    for future in futures[:-1]:
        await quorum.until(future.done)
    assert len(node.service.image.topics) == service_module.MAX_IN_FLIGHT
    assert result_of(await quorum.reply_of(node.service.execute(create("one-more")))) is ErrorCode.NONE


def plugin_keys(count: int, size: int) -> IncrementalAlterConfigs:
    """Set keys of `size` characters on one resource, so that the change cannot be cut into steps."""
    keys = tuple(
        ConfigAlteration(f"plugin.{number}", AlterConfigOp.SET, "x" * size) for number in range(count)
    )
    return IncrementalAlterConfigs((AlterConfigsResource(ConfigResourceType.BROKER, "", keys),))


def registration_with_rack(size: int) -> RegisterBroker:
    endpoints = (Endpoint("PLAINTEXT", "localhost", 9092),)
    peer = PeerEndpoint("localhost", 9093)
    return RegisterBroker(77, UUID(int=77), CLUSTER, endpoints, peer, "x" * size, features=BROKER_FEATURES)


@pytest.mark.parametrize(
    ("settings", "command"),
    [
        ({}, plugin_keys(40, 32_000)),
        ({"max_entry_bytes": 3 * MAX_RECORD_BYTES}, registration_with_rack(1_100_000)),
    ],
    ids=["more than a batch", "more than a record"],
)
async def test_what_is_too_large_for_the_log_is_refused_and_nothing_else_is_lost(
    settings: dict[str, int], command: IncrementalAlterConfigs | RegisterBroker
) -> None:
    quorum, node = await with_broker(**settings)
    before = node.service.image
    in_flight = node.service.execute(create("orders"))
    refused = node.service.execute(command)
    assert result_of(await quorum.reply_of(in_flight)) is ErrorCode.NONE
    await quorum.until(refused.done)
    with pytest.raises(KafkaError) as refusal:
        refused.result()
    assert refusal.value.code is ErrorCode.POLICY_VIOLATION
    assert "too many partitions or configs" in refusal.value.message
    assert node.service.image.configs == before.configs
    assert node.service.image.brokers == before.brokers
    assert result_of(await quorum.reply_of(node.service.execute(create("invoices")))) is ErrorCode.NONE


async def test_commands_of_one_turn_that_do_not_fit_together_are_proposed_apart() -> None:
    quorum, node = await with_broker()
    term = node.service.leadership.term
    futures = [node.service.execute(plugin_keys(20, size)) for size in (32_000, 31_000, 30_000)]
    for future in futures:
        await quorum.reply_of(future)
    assert node.service.active
    assert node.service.leadership.term == term


async def test_batches_bring_an_image_up_to_date_and_only_whole_ones() -> None:
    quorum, node = await with_broker()
    image = node.service.image
    await quorum.reply_of(node.service.execute(create("orders")))
    assert node.service.batches_from(node.service.image.next_offset) == []
    assert node.service.batches_from(node.service.image.next_offset + 1) is None
    batches = node.service.batches_from(image.next_offset)
    assert batches is not None
    assert sum(len(batch.records) for batch in batches) == node.service.image.next_offset - image.next_offset


async def test_a_controller_keeps_so_many_bytes_of_batches_for_brokers_and_no_more(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(service_module, "MAX_RECENT_BYTES", 500)
    quorum, node = await with_broker()
    before = node.service.image.next_offset
    for number in range(4):
        topics = CreateTopics((NewTopic(f"topic-{number}", 60, 1),))
        assert result_of(await quorum.reply_of(node.service.execute(topics))) is ErrorCode.NONE
    assert node.service.batches_from(before) is None
    kept = node.service.batches_from(node.service.image.next_offset - 1)
    assert kept is not None
    assert len(kept) == 1


async def test_the_last_batch_is_kept_however_large_it_is(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service_module, "MAX_RECENT_BYTES", 1)
    quorum, node = await with_broker()
    before = node.service.image.next_offset
    await quorum.reply_of(node.service.execute(create("orders")))
    assert node.service.batches_from(before) is not None


async def test_a_restarted_controller_does_not_log_old_changes(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    quorum, active = await with_broker()
    standby = next(node for node in quorum.nodes if node is not active)
    standby.crash(power_lost=False)
    standby.service = ControllerService(
        ControllerConfig(CLUSTER),
        VirtualClock(quorum.queue),
        random.Random(1),
        standby.newest_driver,
        dict,
        lambda: None,
    )
    standby.start()
    await quorum.until(lambda: standby.service.image.is_active(1))
    assert caplog.messages.count("broker.is") == 2, "registered, then unfenced"


async def test_records_that_violate_an_invariant_are_never_proposed(monkeypatch: pytest.MonkeyPatch) -> None:
    quorum = Quorum()
    service = (await quorum.active()).service
    registered = await quorum.reply_of(service.execute(registration()))
    assert isinstance(registered, RegisterBrokerReply)
    allocation = AllocateProducerIds(1, registered.broker_epoch)
    await quorum.reply_of(service.execute(allocation))
    before = service.image
    backwards = Decision([ProducerIdsRecord(1, registered.broker_epoch, 0)], EmptyReply())
    monkeypatch.setattr(controller, "allocate_producer_ids", lambda *_: backwards)
    with pytest.raises(ViolatedInvariantError, match="a producer id is given out once"):
        await quorum.reply_of(service.execute(allocation))
    await quorum.reply_of(service.execute(registration(2)))
    assert service.image.next_producer_id == before.next_producer_id > 0
