"""Proves that no other broker has changed the registry, before a read is answered.

A coordinator learns late that a successor was elected. Likewise, a broker learns late that the registry's
topic was created. Either would answer "not found" for a schema that exists, and that would fail a consumer,
since deserializers do not ask twice. So the broker asks other brokers for the topic's newest leader epoch.
"""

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
    brokers = (broker.broker_id for broker in image.brokers.values() if not broker.fenced)
    asked = brokers if allows(image, Level.SCHEMAS) else ()  # below that level, no registry can exist
    await _call_roll(base, asked, UNUSED, lambda silent: not silent)


async def confirm_leadership(base: BrokerBase) -> None:
    """Raise KafkaError unless it is certain that no successor has committed a record.

    A replica is silent until it has answered that it knows no newer epoch. A successor must be an eligible
    replica, and commits only with the minimum of in-sync replicas, all of which know its epoch. For example,
    with three replicas and a minimum of two, one answer is enough: the silent replica cannot commit alone.
    """
    replica = base.replicas.get(SCHEMAS, 0)
    topic = base.replicas.topics.get(SCHEMAS)
    if replica is None or topic is None or not isinstance(replica.role, LeaderRole):
        raise KafkaError(ErrorCode.NOT_COORDINATOR)
    (partition,) = topic.partitions
    eligible = {*replica.role.maximal, *partition.elr}
    min_isr = min(replica.settings.min_insync_replicas, len(partition.replicas))

    def are_harmless(silent: set[int]) -> bool:
        could_lead = not silent.isdisjoint(eligible)
        could_commit = len(silent) >= min_isr
        return not (could_lead and could_commit)

    await _call_roll(base, partition.replicas, replica.role.epoch, are_harmless)


async def _call_roll(
    base: BrokerBase, brokers: Iterable[int], epoch: int, is_harmless: Callable[[set[int]], bool]
) -> None:
    """Ask all brokers at once. Return as soon as the brokers that have not confirmed `epoch` are harmless."""
    if known_epoch(base) != epoch:
        raise KafkaError(ErrorCode.NOT_COORDINATOR)
    silent = set(brokers) - {base.identity.node_id}
    if is_harmless(silent):
        return
    answers: asyncio.Queue[tuple[int, int | None]] = asyncio.Queue()

    async def ask(broker_id: int) -> None:
        answers.put_nowait((broker_id, await _epoch_of(base, broker_id)))

    calls = [asyncio.create_task(ask(broker_id)) for broker_id in sorted(silent)]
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
    except PeerError, KafkaError:
        return None
    return known
