"""Writes the checkpoints of a loaded shard; see `coordinator.checkpoints`."""

import asyncio
from collections.abc import Callable
from typing import Any, Final

import msgspec

from coordinator.checkpoints import CHECKPOINT_KEY, Checkpoint, encode_checkpoint
from coordinator.decision import LogRecord, size_of
from kraft.process.clock import Clock
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.coordination.host import ShardHost, room_in
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.pace import in_turns
from metadata.levels import Level, allows

RETRY_DELAY: Final = 0.2
"""Seconds between the attempts to append a checkpoint."""


class CheckpointPolicy(msgspec.Struct, frozen=True):
    """A checkpoint follows at least `interval` records, and is written only while `is_enabled()`."""

    interval: int
    is_enabled: Callable[[], bool] = lambda: True


def checkpoint_policy(configuration: BrokerConfiguration, metadata: MetadataCache) -> CheckpointPolicy | None:
    """A broker's policy; None if its configuration turns checkpoints off."""
    interval = configuration.number("coordinator.checkpoint.interval.records")
    if not interval:
        return None
    return CheckpointPolicy(interval, lambda: allows(metadata.image, Level.RECORDED_DELETIONS))


async def write_checkpoint(host: ShardHost[Any], clock: Clock) -> None:
    """Append a checkpoint of the shard's present state. The shard goes on serving requests meanwhile.

    A checkpoint that exceeds a batch is left out. Loads then begin at an earlier checkpoint.
    """
    assert host.live is not None
    checkpoint = Checkpoint(host.end_offset, host.live.offsets())
    host.live.checkpointed = host.live.written
    parts = in_turns(encode_checkpoint(checkpoint), clock, WorkClass.CONTROL)  # must keep up with the writes
    value = b"".join([part async for part in parts])
    record = LogRecord(CHECKPOINT_KEY, value)
    while host.is_loaded and size_of((record,)) <= room_in(host.partition):
        if host.append_checkpoint(record):
            return
        await asyncio.sleep(RETRY_DELAY)
