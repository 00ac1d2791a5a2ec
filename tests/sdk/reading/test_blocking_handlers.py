"""Heartbeats, timeouts and cancellation do not depend on a handler that never awaits."""

import asyncio
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

import kraft
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.membership import GroupOptions, Joining, Member
from kraft.client.group_consumer import GroupConsumer
from kraft.launch.local_cluster import plan_cluster
from tests.forked_nodes import forked_cluster
from tests.sdk.reading.steps import Numbers, serve, share, stored, take
from tests.waiting import PATIENCE

SHORT_SESSIONS = {
    "group.initial.rebalance.delay.ms": "0",
    "group.min.session.timeout.ms": "2000",
    "group.consumer.min.session.timeout.ms": "2000",
    "group.consumer.session.timeout.ms": "2000",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "100",
}


INTERRUPTED = """
import asyncio, signal, sys, time, kraft

async def main(servers, name):
    async with kraft.connect(servers) as k, k.topic(name, value=int).read(group=name) as records:
        async for record in records:
            print(record.value, end="")
            if record.value == 3:
                signal.raise_signal(signal.SIGINT)
                time.sleep(0.02)  # the handler's work, which outlasts a turn

signal.signal(signal.SIGINT, signal.default_int_handler)
try:
    asyncio.run(main(*sys.argv[1:]))
except KeyboardInterrupt:
    print(" interrupted")
"""


@pytest.mark.cluster
async def test_ctrl_c_reaches_a_handler_without_await(numbers: Numbers, bootstrap: str) -> None:
    command = [sys.executable, "-W", "error", "-c", INTERRUPTED, bootstrap, numbers.name]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert (ended.stdout, ended.stderr) == ("0123 interrupted\n", "")
    assert await stored(numbers) == 4


@pytest.mark.cluster
async def test_blocking_handler_gets_no_records_during_a_classic_join(numbers: Numbers) -> None:
    await numbers.send_many(range(10), partition=1)
    first, slow, new = (numbers.read(group=numbers.name, group_protocol="classic") for _ in range(3))
    async with first:
        membership = first._feed.consumer._membership
        async with slow, new:
            await share(first, slow)
            await serve(first, slow, until=lambda: isinstance(membership.standing, Member))
            assert await take(first, 3) == [0, 1, 2]
            assert membership.was_blocked.wait(PATIENCE)  # blocks the event loop
            await serve(new, first, until=lambda: isinstance(membership.standing, Joining))
            assert await first.poll(0.05) == []
        assert sorted(await take(first, 17)) == sorted([*range(3, 10), *range(10)])


async def outlast_a_session(bootstrap: str) -> None:
    """Return when the coordinator has expired a member that joins after this call."""
    options = GroupOptions("witness", session_timeout=2.5, heartbeat_interval=0.1)
    async with ClusterClient(bootstrap) as cluster, asyncio.timeout(PATIENCE):
        for _ in range(2):
            member = GroupConsumer(cluster, ["numbers"], options)
            while not member.assignment:
                await member.poll(0.05)
            await member.close(leave=False)


@pytest.mark.cluster
@pytest.mark.long
async def test_blocked_event_loop_keeps_its_sessions(tmp_path: Path) -> None:
    async with forked_cluster(plan_cluster(1, 1, tmp_path), SHORT_SESSIONS) as cluster:
        await cluster.start()
        async with kraft.connect(cluster.plan.bootstrap) as k:
            topic = k.topic("numbers", value=int)
            await topic.create(partitions=1)
            await topic.send_many(range(2))
            readers: Any = [
                topic.read(group="consumer"),  # only the broker knows of the short session
                topic.read(
                    group="classic",
                    group_protocol="classic",
                    session_timeout_ms=2000,
                    heartbeat_interval_ms=100,
                ),
            ]
            async with readers[0], readers[1]:
                assert [await take(each, 1) for each in readers] == [[0], [0]]
                with ThreadPoolExecutor() as pool:
                    pool.submit(asyncio.run, outlast_a_session(cluster.plan.bootstrap)).result()
                for reader in readers:
                    await reader.commit()
                    assert await take(reader, 1) == [1]
