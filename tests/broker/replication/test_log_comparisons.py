"""A follower compares its logs with the current leader's, and truncates them before it acknowledges."""

import asyncio
from collections.abc import Callable
from itertools import count, pairwise
from types import SimpleNamespace
from typing import Any

import cbor2

from kafkawire.records import build_batch
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.disks.disk_waits import DiskWaits
from kraft.server.broker.replication.fetch_server import FetchServer
from kraft.server.broker.replication.fetch_streams import FetchSettings
from kraft.server.broker.replication.fetcher_manager import CHECKSUMS, ReplicaFetcherManager
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import apply_in_turns
from tests.replication.conftest import WALL_MS, Bench, Broker

LEADER = 1
FOLLOWER = 2


async def exchange(bench: Bench, before_fetch: Callable[[], object] = lambda: None) -> None:
    """Run one comparison and one fetch of the follower, without a socket or a backoff."""
    clock: Any = SimpleNamespace(monotonic=count().__next__)  # every step uses up its turn
    failures: list[BaseException] = []
    server: Any = FetchServer(bench.brokers[LEADER].replicas, clock, 1, failures.append, lambda _: None)

    async def call(method: str, value: object, **_: object) -> SimpleNamespace:
        assert method == CHECKSUMS
        result = await server.checksums(None, cbor2.loads(cbor2.dumps(value)))
        return SimpleNamespace(value=cbor2.loads(cbor2.dumps(result.value)))

    peer: Any = SimpleNamespace(call=call)
    controller = ControllerClient({}, clock.monotonic)
    controller.broker_epoch = bench.brokers[FOLLOWER].epoch
    disks = DiskWaits()
    manager = ReplicaFetcherManager(
        controller, lambda _: peer, clock, FetchSettings(), failures.append, disks
    )
    bench.lose_connection(FOLLOWER, LEADER)
    fetcher = bench.brokers[FOLLOWER].replicas.fetchers[LEADER]
    request = bench.next_fetch(FOLLOWER, LEADER)
    if fetcher.uncompared:
        request = await manager._compared(fetcher, peer, request)
    before_fetch()
    served = bench.serve(LEADER, request)
    assert served.reply is not None
    steps = fetcher.apply_steps(served.reply, memoryview(served.content), bench.now)
    await apply_in_turns(steps, clock, WorkClass.REPLICATION)
    assert not failures


def with_a_diverged_log() -> Bench:
    """The follower restarts with a batch of epoch 0 that the leader never wrote."""
    bench = Bench()
    bench.create((LEADER, FOLLOWER))
    bench.partition(FOLLOWER).log.append_as_leader(build_batch([(WALL_MS, None, b"other")]), 0, WALL_MS)
    bench.restart(FOLLOWER)
    bench.apply_metadata()
    return bench


async def assert_joins_only_with_the_leaders_log(bench: Bench) -> None:
    for _ in range(6):
        bench.alter(LEADER)
        if FOLLOWER not in bench.state().isr:
            await exchange(bench)
    assert FOLLOWER in bench.state().isr
    logs = [bench.partition(number).log for number in (LEADER, FOLLOWER)]
    assert len({bytes(log.read(0, 1 << 20, up_to=log.end_offset).bytes()) for log in logs}) == 1


async def test_the_leader_opens_its_log_between_comparison_and_fetch() -> None:
    bench = with_a_diverged_log()
    bench.produce(LEADER)
    bench.restart(LEADER, clean=True)
    bench.apply_metadata()
    started = bench.brokers[LEADER]
    started.host.storage.kill()
    bench.brokers[LEADER] = Broker(LEADER, started.host, started.epoch)
    await exchange(bench, bench.apply_metadata)
    await assert_joins_only_with_the_leaders_log(bench)


async def test_the_leader_appends_between_comparison_and_fetch() -> None:
    bench = with_a_diverged_log()
    await exchange(bench, lambda: bench.produce(LEADER))
    await assert_joins_only_with_the_leaders_log(bench)


async def test_the_followers_reused_epoch_has_no_records() -> None:
    bench = with_a_diverged_log()
    bench.restart(LEADER, clean=True)
    bench.apply_metadata()
    bench.partition(FOLLOWER).log.assign_epoch(bench.state().leader_epoch)
    bench.produce(LEADER)
    await assert_joins_only_with_the_leaders_log(bench)


async def test_a_former_leader_does_not_make_the_follower_truncate() -> None:
    bench = with_a_diverged_log()
    bench.produce(LEADER)
    bench.fence(LEADER)
    bench.apply_metadata(LEADER)
    await exchange(bench)
    assert bench.log_of(FOLLOWER) == [(0, 0)]


async def test_a_leader_of_an_older_epoch_does_not_make_the_follower_truncate() -> None:
    bench = with_a_diverged_log()
    bench.produce(LEADER)
    bench.fence(LEADER)
    bench.unfence(LEADER)
    bench.apply_metadata(FOLLOWER)
    await exchange(bench)
    assert bench.log_of(FOLLOWER) == [(0, 0)]


async def test_the_event_loop_serves_others_between_truncations() -> None:
    """Each truncation syncs a file, and a former leader may have hundreds of diverged logs."""
    partitions = 5
    bench = Bench()
    bench.create(*[(FOLLOWER, LEADER)] * partitions)
    for index in range(partitions):
        bench.produce(FOLLOWER, index=index)
    bench.fence(FOLLOWER)
    bench.apply_metadata()
    fetching = asyncio.create_task(exchange(bench))
    seen = [0]
    while not fetching.done():
        await asyncio.sleep(0)
        seen.append(len(bench.brokers[FOLLOWER].truncated))
    await fetching
    assert seen[-1] == partitions
    assert max(after - before for before, after in pairwise(seen)) == 1
