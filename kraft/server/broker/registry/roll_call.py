"""Proves that no other broker has changed the registry, before a read is answered.

A coordinator learns of its successor late, and so does a broker of the registry's creation. A stale "not
found" would fail a consumer, since serializers do not ask twice. So the broker asks those that would know.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.base import BrokerBase
from kraft.server.transport.errors import PeerError
from metadata.image import EMPTY_IMAGE, SCHEMAS
from metadata.levels import Level, allows
from replication.leader import LeaderRole

EPOCH: Final = "registry.epoch"
"""The call that returns `known_epoch`."""
UNUSED: Final = -1
TIMEOUT: Final = 1.0


def known_epoch(base: BrokerBase) -> int | None:
    """The registry's newest leader epoch that this broker knows, or UNUSED. None without metadata."""
    if base.metadata.image is EMPTY_IMAGE:
        return None
    topic = base.replicas.topics.get(SCHEMAS)
    return UNUSED if topic is None else topic.partitions[0].leader_epoch


async def confirm_unused(base: BrokerBase) -> None:
    """Raise KafkaError unless all unfenced brokers agree that the registry has no topic."""
    image = base.metadata.image
    brokers = (each.broker_id for each in image.brokers.values() if not each.fenced)
    await _call_roll(base, brokers if allows(image, Level.SCHEMAS) else (), UNUSED, lambda silent: not silent)


async def confirm_leadership(base: BrokerBase) -> None:
    """Raise KafkaError if the silent replicas could have elected a successor, and committed its records."""
    replica, topic = base.replicas.get(SCHEMAS, 0), base.replicas.topics.get(SCHEMAS)
    if replica is None or topic is None or not isinstance(role := replica.role, LeaderRole):
        raise KafkaError(ErrorCode.NOT_COORDINATOR)
    (partition,) = topic.partitions
    eligible, min_isr = (
        {*role.maximal, *partition.elr},
        min(replica.settings.min_insync_replicas, len(partition.replicas)),
    )
    await _call_roll(
        base, partition.replicas, role.epoch, lambda silent: len(silent) < min_isr or not silent & eligible
    )


async def _call_roll(
    base: BrokerBase, brokers: Iterable[int], epoch: int, is_harmless: Callable[[set[int]], bool]
) -> None:
    if known_epoch(base) != epoch:
        raise KafkaError(ErrorCode.NOT_COORDINATOR)
    silent = set(brokers) - {base.identity.node_id}
    if is_harmless(silent):
        return
    answers: asyncio.Queue[tuple[int, int | None]] = asyncio.Queue()

    async def ask(broker_id: int) -> None:
        answers.put_nowait((broker_id, await _epoch_of(base, broker_id)))

    calls = [asyncio.create_task(ask(each)) for each in sorted(silent)]
    try:
        for _ in calls:
            broker_id, known = await answers.get()
            if known is not None and known <= epoch:
                silent.remove(broker_id)
                if is_harmless(silent):
                    return
    finally:
        for call in calls:
            call.cancel()
    raise KafkaError(ErrorCode.NOT_COORDINATOR, f"the brokers {sorted(silent)} may have newer schemas")


async def _epoch_of(base: BrokerBase, broker_id: int) -> int | None:
    if (peer := base.broker_links.peer(broker_id)) is None:
        return None
    try:
        known: int | None = (await peer.call(EPOCH, None, timeout=TIMEOUT)).value
    except (PeerError, KafkaError):
        return None
    return known
