"""Producers that outrun the cleaner wait for it, and nobody else does."""

import asyncio
import math

import pytest
from msgspec.structs import replace

from kafkawire.records import build_batch
from kraft.server.broker.disks import cleaner_waits
from kraft.server.broker.disks.cleaner_waits import BURST_BYTES, READS_PER_BYTE, CleanerWaits
from kraft.server.broker.disks.disk_waits import LARGEST_SHARE
from kraft.server.broker.network.flow_control import Pause
from tests.background import running
from tests.broker.disks.test_log_cleaner import CONFIG, SETTINGS, Broker
from tests.produce_requests import CLOCK, OwnHandler, RecordingConnection, led_partition

KEY = b"t", 0
MIB = 1 << 20


def after_burst(waits: CleanerWaits) -> CleanerWaits:
    waits.watch({KEY})
    waits.note_read(0)
    assert waits.charge("burst", "t", KEY, BURST_BYTES) is None
    return waits


async def test_saturating_producers_share_the_pace_of_the_cleaner() -> None:
    waits = after_burst(CleanerWaits())
    sent = dict.fromkeys("abc", 0)
    pauses: dict[str, asyncio.Future[None] | None] = {}
    for _ in range(30 * READS_PER_BYTE + 1):
        waits.note_read(MIB)
        for producer in sent:
            while (pause := pauses.get(producer)) is None or pause.done():
                pauses[producer] = waits.charge(producer, "t", KEY, MIB)
                sent[producer] += 1
    assert set(sent.values()) <= {10, 11}
    assert waits.charge("light", "t", KEY, 1000) is None
    assert waits.charge("other", "u", (b"u", 0), BURST_BYTES) is None
    waits.watch(set())
    assert all(pause and pause.done() for pause in pauses.values())
    after_burst(waits)


@pytest.mark.parametrize("reads", [False, True])
async def test_waits_expire_and_a_blocked_cleaner_causes_no_more(
    reads: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cleaner_waits, "LONGEST_WAIT", 0)
    waits = after_burst(CleanerWaits())
    wait = waits.charge("a", "t", KEY, MIB)
    assert wait is not None
    if reads:
        waits.note_read(100)
    await wait
    assert waits.is_active is reads


@pytest.mark.parametrize("rate", [math.inf, 1e8])
async def test_only_a_cleaner_at_full_speed_slows_producers_and_only_of_due_logs(rate: float) -> None:
    broker = Broker(replace(SETTINGS, bytes_per_second=rate))
    waits = broker.directories.cleaner_waits
    broker.host("first")
    broker.host("second")
    broker.host("young", config=replace(CONFIG, min_compaction_lag_ms=1000))
    broker.host("plain", config=replace(CONFIG, cleanup_policy="delete"))
    slowed: list[str] = []
    broker.synced = lambda: slowed.extend(
        each.topic
        for each in broker.hosted
        if waits.is_active and waits.charge(each, each.topic, each.key, 2 * BURST_BYTES)
    )
    async with running(broker.cleaner.run()):
        await broker.cleaned()
        await broker.cleaned()
    assert slowed == (["second"] if rate == math.inf else [])
    assert not waits.is_active


class PausedConnection(RecordingConnection):
    is_paused = False

    def pause(self, _reason: object = None) -> None:
        self.is_paused |= _reason is Pause.SLOW_CLEANER

    def resume(self, _reason: object = None) -> None:
        self.is_paused &= _reason is not Pause.SLOW_CLEANER


async def test_a_slowed_producer_gets_its_response_and_then_pauses() -> None:
    handler = OwnHandler(led_partition("t", isr=(1,), cleanup_policy="compact"))
    waits = after_burst(handler.cleaner_waits)
    connection = PausedConnection()
    batch = build_batch([(CLOCK.wall_ms(), b"key", bytes(LARGEST_SHARE // 8))])
    paused = []
    for _ in range(8):
        (result,) = await handler.send(("t", batch), connection=connection).results()
        assert not result.error_code
        paused.append(connection.is_paused)
    assert paused == [False] * 7 + [True]
    waits.note_read(MIB)
    await asyncio.sleep(0)
    assert not connection.is_paused
