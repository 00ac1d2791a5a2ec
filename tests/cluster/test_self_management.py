"""A cluster's life under load, without an edited file or a restart."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest

from kraft.client.cluster import ClusterClient
from tests.cluster.conftest import Load, read_all
from tests.joining.nodes import Machine, ask, kraft, machines
from tests.small_disks import small_disk
from tests.waiting import PatientObserver

TOPIC = "orders"
PARTITIONS = 5
DISK_BYTES = 160 << 20


class Operator(PatientObserver):
    """Runs commands, and waits for what they show."""

    def __init__(self, client: ClusterClient, bootstrap: str) -> None:
        super().__init__(client)
        self.bootstrap = bootstrap

    async def run(self, line: str) -> None:
        await kraft(*line.split(), "-b", self.bootstrap)

    async def until_shown(self, line: str, holds: Callable[[Any], bool]) -> Any:
        words = [*line.split(), "-b", self.bootstrap]
        return await self.until(lambda: ask(*words), lambda shown: shown and holds(shown))

    async def until_at_rest(self, holders: set[int], voters: int) -> None:
        """Wait until exactly `holders` have replicas, three of each partition, and `voters` of them vote.

        A broker whose disk filled first may be empty: its replicas moved away, and do not return that day.
        """

        def rests(status: Any) -> bool:
            holding = {node["node_id"] for node in status["nodes"] if node["replicas"]}
            voting = {node["node_id"] for node in status["nodes"] if node["vote"] == "voter"}
            has_voters = len(voting) == voters and voting <= holders
            actions = " ".join(each["text"] for each in status["history"])
            relieved = {each for each in holders if f"the disks of broker {each} are nearly full" in actions}
            return status["state"] == "resting" and holding | relieved == holders and has_voters

        async def is_replicated() -> bool:
            partitions = (await self.admin.topic(TOPIC)).partitions
            is_whole = all(len(each.isr) == 3 and set(each.replicas) <= holders for each in partitions)
            return is_whole and await self.admin.min_insync_replicas([TOPIC]) == {TOPIC: 2}

        await self.until_shown("autopilot", rests)
        await self.until(is_replicated)


@contextlib.asynccontextmanager
async def loading(operator: Any) -> AsyncIterator[Load]:
    load = Load(operator, TOPIC, PARTITIONS)
    try:
        yield load
    finally:
        load._task.cancel()
        await asyncio.wait([load._task])


async def grow(operator: Operator, load: Load, nodes: list[Machine]) -> dict[int, Machine]:
    a, b, c, d, e = nodes
    by_id = {1: a}
    for pair, token_holder in (((b, c), a), ((d, e), c)):
        ids = await asyncio.gather(*(each.start("--join", token_holder.token_file) for each in pair))
        by_id |= zip(ids, pair, strict=True)
        await operator.until_at_rest(set(by_id), voters=len(by_id))
        await load.more(200)
    assert set(by_id) == {1, 2, 3, 4, 5}
    return by_id


@pytest.mark.long
async def test_one_node_grows_to_five_loses_a_machine_fills_its_disks_and_shrinks_to_three(
    tmp_path: Path,
) -> None:
    async with contextlib.AsyncExitStack() as stack:
        disks = [stack.enter_context(small_disk(tmp_path / name, DISK_BYTES)) for name in "abcde"]
        nodes = await stack.enter_async_context(machines(tmp_path, "abcde"))
        assert await nodes[0].start("--init") == 1
        bootstrap = ",".join(each.bootstrap for each in nodes)
        operator = Operator(await stack.enter_async_context(ClusterClient(bootstrap)), bootstrap)
        await operator.run("configs set --cluster autopilot.replace.after.ms=6000")
        await operator.run("configs set --cluster autopilot.stabilization.ms=1000")
        await operator.run(f"topics create {TOPIC} --partitions {PARTITIONS}")
        load = await stack.enter_async_context(loading(operator))
        await load.more(200)

        by_id = await grow(operator, load, nodes)

        await by_id.pop(1).kill()
        await operator.until_at_rest(set(by_id), voters=3)
        await load.more(200)

        for disk in disks[1:]:
            disk.fill()
        await operator.until_shown("log-dirs", lambda shown: full_brokers(shown) == set(by_id))
        assert len(await read_all(bootstrap, TOPIC, PARTITIONS)) >= 800
        for disk in disks[1:]:
            disk.unfill()
        await load.more(200)
        await operator.until_at_rest(set(by_id), voters=3)

        leaving = await operator.active_controller()
        await operator.run(f"brokers drain {leaving} --no-wait")
        await operator.until_at_rest(set(by_id) - {leaving}, voters=3)
        await by_id.pop(leaving).stop()
        await load.more(200)

        await load.stop()
        verdict = await load.verdict()
        assert verdict.held, verdict
        assert verdict.totals.read == verdict.totals.sent == verdict.totals.acknowledged
        assert [each.process is not None and each.process.running for each in by_id.values()] == [True] * 3
        assert [each.data.name for each in nodes if "Traceback" in each.log()] == []


def full_brokers(shown: Any) -> set[int]:
    return {each["broker"] for each in shown["directories"] if each["is_full"]}
