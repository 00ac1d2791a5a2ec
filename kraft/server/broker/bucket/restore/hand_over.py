"""Gives away the leadership of a restored partition whose log does not fit on this broker.

The followers would otherwise wait with their finished logs, and no reassignment could end.
"""

import asyncio
import contextlib
from typing import Final
from uuid import UUID

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import KafkaError
from kraft.server.broker.base import BrokerBase
from metadata.controller.bucket.restores import successors
from metadata.controller.commands.restore_commands import HandOverUnbuilt

TIMEOUT: Final = 5.0
PAUSE: Final = 0.5


async def hand_over(base: BrokerBase, key: TopicIdPartition) -> None:
    """Ask the controller for another leader, until the partition epoch has changed.

    The command makes every running replica in sync, which is safe only while the leader has no records. So
    the caller must not build its log while the command can still take effect. A new epoch voids the command.
    """
    replicas = base.replicas
    led = replicas.topics.partition(*key)
    if led is None or led.leader != replicas.local_id or not successors(replicas.image, led):
        return
    command = HandOverUnbuilt(UUID(bytes=key[0]), key[1], led.partition_epoch)
    while (now := replicas.topics.partition(*key)) and now.partition_epoch == led.partition_epoch:
        with contextlib.suppress(KafkaError):
            await base.controller.call(command, TIMEOUT)
        await asyncio.sleep(PAUSE)
