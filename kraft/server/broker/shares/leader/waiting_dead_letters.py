"""Finds the records that await dead letters, also in share partitions that no leader has loaded.

Each broker asks all share coordinators before each round of retention. So followers spare those records too,
and a new leader resumes the letters of a queue that has no workers.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kraft.process.events import Events
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.disks.durability import SparedRecords
from kraft.server.broker.shares.leader.dead_letter_rights import DeadLetterRights
from kraft.server.broker.shares.leader.manager import leader_of

_TOPIC_NAME: Final = "errors.deadletterqueue.topic.name"
_EVENTS: Final = Events("shares")


async def resume_letters(context: BrokerContext) -> SparedRecords:
    """Load the led share partitions that have waiting letters. Returns what retention must spare."""
    if not any(each.get(_TOPIC_NAME) for each in context.metadata.image.configs.by_resource.values()):
        return SparedRecords({})
    waiting, is_complete = await context.share_states().waiting_letters()
    if not is_complete:
        _EVENTS.warning("share.dead_letters.unknown")
    offsets: dict[TopicIdPartition, int] = {}
    for share, offset in waiting.items():
        key = share.topic_id.bytes, share.partition
        if (replica := context.replicas.by_key(key)) is None:
            continue
        holds = DeadLetterRights(context, share.group_id).may_hold(replica.topic)
        with suppress(KafkaError):  # another broker leads the partition
            holds &= not leader_of(context).resume(share.group_id, key).letters_give_way
        if holds:
            offsets[key] = min(offset, offsets.get(key, offset))
    return SparedRecords(offsets, is_complete)
