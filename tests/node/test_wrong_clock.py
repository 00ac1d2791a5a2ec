"""A node that starts with a wrong clock waits, or deletes nothing by that clock."""

import asyncio
import logging
import os
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import pytest

from kafkawire.apis import ApiKey
from kafkawire.produce import ProducePartition, ProduceRequest
from kafkawire.records import build_batch
from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST, plan_cluster
from kraft.server.config import Address, build_config
from kraft.server.config.sources import from_assignments
from kraft.server.node import Node
from kraft.server.system.expiry_clock import ExpiryClock
from kraft.server.transport import clock_check
from kraft.server.transport.clock_check import DAY_MS, SETTLING, ClockCheck, contradicting_lead
from kraft.server.transport.server.server import NodeServer
from tests import background
from tests.node.test_producer_expiry import producers
from tests.own_nodes import OwnNodes, ShiftedClock
from tests.waiting import PATIENCE, until

YEAR = 365 * DAY_MS


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    monkeypatch.setattr(clock_check, "ANSWER_TIMEOUT", 60)
    monkeypatch.setattr(clock_check, "RETRY_INTERVAL", 0.01)
    monkeypatch.setattr(clock_check, "JUMP_INTERVAL", 0.01)
    caplog.set_level(logging.INFO, "kraft")


@pytest.fixture
async def others() -> AsyncIterator[list[Address]]:
    """Two nodes that run with the true date, and a node that is off."""
    async with AsyncExitStack() as stack:
        servers = [NodeServer(each, "c", b"0" * 32) for each in range(2)]
        for each in servers:
            stack.push_async_callback(each.close)
        ports = [*[await each.start(HOST, 0) for each in servers], reserve_port()]
        yield [Address(HOST, each) for each in ports]


def logged(caplog: pytest.LogCaptureFixture, event: str) -> list[dict[str, object]]:
    return [each.kraft_fields for each in caplog.records if each.getMessage() == event]


@pytest.mark.parametrize(
    ("leads", "by_half", "by_most"),
    [
        ([], None, None),
        ([YEAR], YEAR, None),
        ([YEAR, 0], None, None),
        ([YEAR, -YEAR], None, None),
        ([DAY_MS, DAY_MS], None, None),
        ([YEAR, YEAR, 0], YEAR, None),
        ([YEAR, YEAR + 1], YEAR, YEAR),
        ([-YEAR, -YEAR, -YEAR, 0], -YEAR, -YEAR),
    ],
)
def test_the_own_clock_has_one_vote(leads: list[int], by_half: int | None, by_most: int | None) -> None:
    assert [contradicting_lead(leads, by_majority=each) for each in (False, True)] == [by_half, by_most]


@pytest.mark.parametrize(("lead", "text"), [(YEAR, "365 days ahead of"), (-YEAR, "365 days behind")])
async def test_an_outvoted_node_waits_with_one_line_until_the_correction(
    others: list[Address], lead: int, text: str, caplog: pytest.LogCaptureFixture
) -> None:
    clock = ShiftedClock(lead)
    check = ClockCheck(others, ShiftedClock().wall_ms(), clock)
    waiting = asyncio.create_task(check.wait_while_outvoted())
    await until(lambda: logged(caplog, "node.waits_for_clock"))
    assert not waiting.done()
    clock.wall_ahead_ms = 0
    await waiting
    assert [text in str(each["reason"]) for each in logged(caplog, "node.waits_for_clock")] == [True]
    assert not check.expiry.is_held


async def test_a_waiting_node_writes_nothing_and_can_be_stopped(
    others: list[Address], tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    voters = ",".join(f"{node_id}@{each}" for node_id, each in enumerate(others))
    keys = (
        f"node.id=9 process.roles=broker log.dirs={tmp_path} cluster.secret={'0' * 32} "
        f"listeners=PLAINTEXT://{HOST}:0 node.listener={HOST}:0 controller.quorum.voters={voters}"
    )
    node = Node(build_config(from_assignments(keys.split())), print, ShiftedClock(YEAR))
    running = asyncio.create_task(node.run())
    await until(lambda: logged(caplog, "node.waits_for_clock"))
    node.stop()
    await running
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize("running", [1, 2])
async def test_a_node_that_its_disk_vouches_for_starts_and_expires_by_the_earlier_date(
    others: list[Address], running: int, caplog: pytest.LogCaptureFixture
) -> None:
    clock = ShiftedClock(YEAR)
    check = ClockCheck(others[:running], clock.wall_ms(), clock)
    await check.wait_while_outvoted()
    clock.ahead = SETTLING
    checking = asyncio.create_task(check.run())
    await until(lambda: check.expiry.is_held)
    assert check.expiry.now_ms() <= ShiftedClock().wall_ms()
    clock.wall_ahead_ms = 0
    await checking
    assert not check.expiry.is_held
    assert len(logged(caplog, "node.clock_disputed")) == 1


@pytest.mark.parametrize("jump", [YEAR, DAY_MS // 2])
async def test_a_jump_counts_only_once_it_has_lasted_and_the_other_nodes_agree(
    others: list[Address], jump: int, caplog: pytest.LogCaptureFixture
) -> None:
    clock = ShiftedClock()
    members = others[:1]
    looks = []
    check = ClockCheck((), None, clock)

    def lead_ms() -> int:
        return check.expiry.now_ms() - ShiftedClock().wall_ms()

    clock.wall_ahead_ms = jump
    assert check.expiry.is_held
    assert lead_ms() < jump // 2
    async with background.running(check.follow_jumps(lambda: looks.append(None) or members)):
        await until(lambda: logged(caplog, "node.clock_ahead"))
        assert not looks
        clock.ahead += SETTLING
        await until(lambda: len(looks) > 1)
        assert lead_ms() < jump // 2
        assert check.expiry.is_held == (jump > DAY_MS)
        members = []
        await until(lambda: lead_ms() > jump // 2)
    assert not check.expiry.is_held
    assert len(logged(caplog, "node.clock_ahead")) == 1


@pytest.mark.parametrize("witness", ["never answers", "falls silent", "falls silent after the start"])
async def test_silence_ends_no_doubt(witness: str, monkeypatch: pytest.MonkeyPatch) -> None:
    server = NodeServer(0, "c", b"0" * 32)
    at_start = witness.endswith("start")
    members = [Address(HOST, await server.start(HOST, reserve_port()))]
    clock = ShiftedClock(YEAR * at_start)
    questions = []
    date_ms = clock_check._date_ms
    monkeypatch.setattr(clock_check, "_date_ms", lambda *asked: questions.append(None) or date_ms(*asked))
    check = ClockCheck(members, None, clock)
    clock.wall_ahead_ms = YEAR

    async def holds_for_some_rounds() -> bool:
        questions.clear()

        def is_decided() -> bool:
            clock.ahead += SETTLING * (not questions)
            return len(questions) > 2 or not check.expiry.is_held

        await until(is_decided)
        return check.expiry.is_held

    if witness == "never answers":
        await server.close()
    async with background.running(check.run() if at_start else check.follow_jumps(lambda: members)):
        await until(lambda: check.expiry.is_held)
        assert await holds_for_some_rounds()
        await server.close()
        assert await holds_for_some_rounds()
        clock.wall_ahead_ms = 0
        await until(lambda: not check.expiry.is_held)


async def test_a_node_that_starts_hours_ahead_expires_by_the_date_of_the_others(
    others: list[Address],
) -> None:
    clock = ShiftedClock(DAY_MS // 2)
    check = ClockCheck(others, clock.wall_ms(), clock)
    await check.wait_while_outvoted()
    await check.run()
    assert check.expiry.now_ms() < ShiftedClock(DAY_MS // 4).wall_ms()
    assert not check.expiry.is_held


def test_a_jump_is_measured_from_the_earliest_date_and_ends_with_the_correction() -> None:
    clock = ShiftedClock(YEAR)
    expiry = ExpiryClock(clock)
    held = []
    for clock.wall_ahead_ms in (0, YEAR, 0):
        held.append(expiry.is_held)
    assert held == [False, True, False]


async def test_a_single_node_deletes_nothing_until_its_clock_has_had_time(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    often = {f"{each}.check.interval.ms": "10" for each in ("log.retention", "producer.id.expiration")}
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path).start(plan.nodes)
        client = await stack.enter_async_context(ClusterClient(plan.bootstrap))
        for topic, age in (("t", 0), ("old", 8 * DAY_MS)):
            await Admin(client).create_topic(topic, partitions=1)
            await client.leader(topic, 0)
            record = (ShiftedClock().wall_ms() - age, None, b"v")
            batch = build_batch([record], producer_id=5, producer_epoch=0, base_sequence=0)
            request = ProduceRequest(None, 1, 5000, [ProducePartition(topic, 0, memoryview(batch))])
            send = partial(client.call, 1, ApiKey.PRODUCE, request, PATIENCE)
            await until(send, lambda response: not response.results[0].error_code)

    def retained() -> list[object]:
        return [each["topic"] for each in logged(caplog, "log.retained")]

    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan, stack, tmp_path, often, wall_ahead_ms=2 * YEAR)
        await nodes.start(plan.nodes)
        client = await stack.enter_async_context(ClusterClient(plan.bootstrap))
        await until(retained)
        await client.leader("t", 0)
        assert await producers(client)
        assert retained() == ["old"]
        nodes.disks[1].clock.ahead += SETTLING
        await until(lambda: "t" in retained())
        nodes.disks[1].clock.wall_ahead_ms += YEAR
        await until(lambda: logged(caplog, "node.clock_ahead"))
