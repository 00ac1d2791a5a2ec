"""First uses wait for what is about to exist, and settings lengthen or shorten the waits of clients."""

import asyncio
from collections.abc import Callable
from contextlib import AsyncExitStack, closing
from pathlib import Path

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.records import build_batch
from kraft.launch.local_cluster import HOST, plan_cluster
from tests.node.protocol.conftest import Wire
from tests.node.shares.share_members import Member, Queue
from tests.own_nodes import OwnNodes
from tests.waiting import eventually


async def run_check(folder: Path, settings: dict[str, str], check: Callable[[Wire, Wire], None]) -> None:
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 1, folder), stack, folder, settings)
        await nodes.start(nodes.plan.nodes)
        address = HOST, nodes.plan.nodes[0].kafka_port
        await asyncio.to_thread(check, *(stack.enter_context(closing(Wire(address))) for _ in range(2)))


def use_everything(wire: Wire) -> list[int]:
    (topic,) = wire.call(ApiKey.METADATA, 12, topics=[{"name": "orders"}]).topics
    found = [wire.call(ApiKey.FIND_COORDINATOR, 4, key_type=it, coordinator_keys=["shop"]) for it in (0, 1)]
    producer = wire.call(ApiKey.INIT_PRODUCER_ID, 4, transactional_id=None, transaction_timeout_ms=1000)
    return [topic.error_code, *(each.coordinators[0].error_code for each in found), producer.error_code]


def check_short_waits(wire: Wire, _other: Wire) -> None:
    assert use_everything(wire) == [ErrorCode.NONE] * 4


def check_kafkas_waits(wire: Wire, other: Wire) -> None:
    assert use_everything(wire) == [
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ]
    eventually(lambda: use_everything(wire) == [ErrorCode.NONE] * 4)
    poll = wire.send_fetch([("orders", 0, 0)], max_wait_ms=600_000)
    wire.request(ApiKey.API_VERSIONS, 1)
    for _ in range(20):  # gives the broker time to read both requests
        other.call(ApiKey.API_VERSIONS, 1)
    other.produce("orders", build_batch([(0, None, b"x")]))
    assert wire.fetched(poll).results[0].records.size > 0


async def test_first_uses_succeed(tmp_path: Path) -> None:
    await run_check(tmp_path, {"auto.create.topics.describe.enable": "true"}, check_short_waits)


async def test_without_short_waits_first_uses_fail_and_polls_last(tmp_path: Path) -> None:
    await run_check(tmp_path, {"short.waits.enable": "false"}, check_kafkas_waits)


def check_idle_limit(wire: Wire, other: Wire) -> None:
    use_everything(wire)
    assert wire.fetch_one("orders", 0, max_wait_ms=600_000).error_code == ErrorCode.NONE
    for offset, options in enumerate(({"version": 10}, {"min_bytes": 2})):
        poll = wire.send_fetch([("orders", 0, offset)], max_wait_ms=600_000, **options)
        for _ in range(5):  # each lasts as long as the limit
            other.fetch_one("orders", offset, max_wait_ms=600_000)
        other.produce("orders", build_batch([(0, None, b"x")]))
        assert wire.fetched(poll, options.get("version", 12)).results[0].records.size > 0


async def test_the_idle_limit_spares_old_versions_and_fetches_that_collect_bytes(tmp_path: Path) -> None:
    await run_check(tmp_path, {"fetch.max.idle.ms": "10"}, check_idle_limit)


def check_idle_share_fetch(wire: Wire, _other: Wire) -> None:
    member = Member(wire, Queue(wire).start_at(0))
    for _ in range(3):  # a fetch that waits its whole time outlasts the wire's timeout
        assert member.call(ApiKey.SHARE_FETCH, max_wait_ms=600_000).error_code == ErrorCode.NONE


async def test_the_idle_limit_ends_a_share_fetch(tmp_path: Path) -> None:
    await run_check(tmp_path, {"fetch.max.idle.ms": "10"}, check_idle_share_fetch)


def produce_to_new_topics(wires: dict[int, Wire]) -> None:
    first = next(iter(wires.values()))
    for number in range(10):
        name = f"orders-{number}"
        if number % 2:
            asked = {"name": name, "num_partitions": 1, "replication_factor": 1}
            first.call(ApiKey.CREATE_TOPICS, 7, topics=[asked], timeout_ms=60_000)
        (topic,) = first.call(ApiKey.METADATA, 12, topics=[{"name": name}]).topics
        leader = wires[topic.partitions[0].leader_id]
        assert leader.produce(name, build_batch([(0, None, b"x")])).error_code == ErrorCode.NONE


async def test_every_broker_serves_a_new_topic_at_once(tmp_path: Path) -> None:
    settings = {"auto.create.topics.describe.enable": "true", "create.topics.propagation.wait.ms": "10000"}
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 3, tmp_path), stack, tmp_path, settings)
        await nodes.start(nodes.plan.nodes)
        wires = {
            node.node_id: stack.enter_context(closing(Wire((HOST, node.kafka_port))))
            for node in nodes.plan.nodes
            if node.kafka_port is not None
        }
        await asyncio.to_thread(produce_to_new_topics, wires)
