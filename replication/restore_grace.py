"""Keeps restored records for a while, although their retention time may have passed.

For example, a topic with a retention of one day is restored from a backup of last week. Without this grace
period, retention would delete all of its records before anybody could read them.

Only expiry by age waits. The wait is at most `retention.ms`, so a topic under steady load at most doubles.
"""

from logstore.config import LogConfig
from metadata.image import MetadataImage
from replication.partition import LocalReplica


def grace_ms(config: LogConfig) -> int:
    """The length of the grace period; negative if records never expire by age."""
    return min(config.retention_ms, config.restore_grace_ms) if config.deletes else -1


def has_grace(image: MetadataImage, replica: LocalReplica, now_ms: int) -> bool:
    """Whether no record of the replica may expire by age."""
    topic = image.topics.find(replica.key[0])
    return topic is not None and topic.is_newly_restored(now_ms, grace_ms(replica.log.config))
