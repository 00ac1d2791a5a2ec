"""Decides for which partitions the brokers' notes are from one moment.

Every effect of a record passes through the high watermark: acks=all, reads, and the replies of coordinators.
So the high watermarks of one moment are a state that a power loss could have left.

1. Each other broker holds its high watermarks, and notes them with its metadata offset.
2. The backup coordinator waits for the highest of these offsets, and takes its own notes and its image.
3. The brokers release. Only the notes of a broker that has held until then are from the moment of step 2.
4. A later image from the quorum shows whether a broker without a hold could have led a partition.
"""

from collections.abc import Collection, Mapping
from enum import Enum
from typing import NamedTuple

import msgspec

from kafkawire.aliases import TopicIdPartition
from kafkawire.steps import Steps
from metadata.controller.settings.tiering import is_left_out
from metadata.delta import MetadataDelta
from metadata.image import MetadataImage, PartitionImage, TopicImage
from replication.backups.partition_snapshots import PartitionSnapshot
from replication.leader import LeaderRole
from replication.replicas import Replicas


class Obstacle(Enum):
    """The reason why a partition is behind. `{}` stands for the leader."""

    LEADERLESS = "no replica can lead"
    SILENT = "broker {} does not take part"
    NOT_HELD = "broker {} has answered too slowly for a common moment"
    NEW_LEADER = "the leadership is changing"
    UNCOMMITTED = "broker {} waits for in-sync replicas"
    RESTORING = "the topic is being restored"
    NOT_UPLOADED = "broker {} has not finished the upload"


class Notes(msgspec.Struct):
    """The partitions that one broker leads or should lead. New partitions without a log are left out."""

    partitions: dict[TopicIdPartition, PartitionSnapshot] = msgspec.field(default_factory=dict, name="cuts")
    """Nodes of all releases know this field by its first name."""
    obstacles: dict[TopicIdPartition, Obstacle] = {}


class SnapshotPoint(NamedTuple):
    """The metadata of one moment, the offsets for each leader to upload, and the partitions that miss it."""

    image: MetadataImage
    by_leader: dict[int, dict[TopicIdPartition, PartitionSnapshot]]
    behind: dict[TopicIdPartition, Obstacle]
    left_out_ends: Mapping[TopicIdPartition, int] = {}
    """The known end offsets of the partitions with `backup.enable=false`, which are never behind."""


class Moment:
    """A broker's replicas at one instant. The constructor does little, since producers wait for it."""

    def __init__(self, replicas: Replicas) -> None:
        self.image = replicas.image
        self._local_id = replicas.local_id
        self._unopened = replicas.keys_without_log()
        self._led = {
            replica.key: (role.epoch, role.start_offset, replica.log.start_offset, replica.high_watermark)
            for replica in replicas
            if isinstance(role := replica.role, LeaderRole)
        }

    def notes(self) -> Steps[Notes]:
        """The notes of that instant, in steps."""
        notes = Notes()
        for topic, index, partition in self.image.topics.partitions_of(self._local_id):
            yield
            if partition.leader != self._local_id:
                continue
            if (key := (topic.topic_id.bytes, index)) in self._led:
                epoch, epoch_start, start, high_watermark = self._led[key]
                if high_watermark >= epoch_start:
                    notes.partitions[key] = PartitionSnapshot(epoch, start, high_watermark)
                else:  # an earlier leader may have committed more
                    notes.obstacles[key] = Obstacle.UNCOMMITTED
            elif key not in self._unopened:
                notes.obstacles[key] = Obstacle.NEW_LEADER
        return notes


def judge(image: MetadataImage, notes: Mapping[int, Notes], held: Collection[int]) -> Steps[SnapshotPoint]:
    """The snapshot point that these notes give.

    The notes of the brokers in `held` are from the moment of `image`. The other brokers' partitions are
    uploaded too, but count as behind.
    """
    left_out_ends: dict[TopicIdPartition, int] = {}
    snapshot = SnapshotPoint(image, {}, {}, left_out_ends)
    for topic, index, partition in image.topics.partitions():
        key = (topic.topic_id.bytes, index)
        leader = partition.leader
        found = _find(topic, key, partition, notes.get(leader))
        if is_left_out(image.configs.topic(topic.name)):
            if isinstance(found, PartitionSnapshot):
                left_out_ends[key] = found.end_offset
            yield
            continue
        if isinstance(found, PartitionSnapshot):
            snapshot.by_leader.setdefault(leader, {})[key] = found
        if isinstance(found, Obstacle):
            snapshot.behind[key] = found
        elif leader not in held:
            snapshot.behind[key] = Obstacle.NOT_HELD
        yield
    return snapshot


def _find(
    topic: TopicImage, key: TopicIdPartition, partition: PartitionImage, notes: Notes | None
) -> PartitionSnapshot | Obstacle | None:
    """None stands for a partition whose first leader has yet to create the log."""
    if not partition.has_leader:
        return Obstacle.LEADERLESS
    if notes is None:
        return Obstacle.SILENT
    if (found := notes.partitions.get(key)) is not None:
        return found if found.leader_epoch == partition.leader_epoch else Obstacle.NEW_LEADER
    if topic.awaits_log(key[1]):
        return Obstacle.RESTORING
    is_new_partition = partition.partition_epoch == 0
    return notes.obstacles.get(key, None if is_new_partition else Obstacle.NEW_LEADER)


def is_confirmed(image: MetadataImage, later: MetadataImage, held: Collection[int]) -> bool:
    """Whether only brokers with a hold can have become leaders between the two images.

    The coordinator's `image` may be stale. Suppose that it shows broker 2 as a leader, while broker 3 has
    been elected, and commits records without a hold. Broker 2's offsets are then not those of the moment.
    The images show only the last of several elections, so any replica may have led in between.
    """
    delta = MetadataDelta(image, later)
    restarted = {
        broker_id for broker_id, (old, new) in delta.brokers.items() if old and new and old.epoch != new.epoch
    }
    held_throughout = set(held) - restarted
    for change in delta.partitions:
        old = change.old
        new = change.new
        elections = new.partition_epoch + 1 if old is None else new.leader_epoch - old.leader_epoch
        if elections and new.has_leader and new.leader not in held_throughout:
            return False
        if elections > 1 and not held_throughout.issuperset(new.replicas + (old or new).replicas):
            return False
    return True
