"""Keeps each topic's part of the Metadata response, so that an unchanged topic is encoded only once.

The bytes depend on the topic's image, the state of the brokers and the version of the response, and are
reused only while all three are the same. They do not depend on the user: ACLs select among them afterwards.
"""

from typing import Final, NamedTuple

from kafkawire.encoded_topics import EncodedTopic, encode_topic
from kafkawire.errors import ErrorCode
from kafkawire.protocol.cluster.metadata import MetadataResponse
from kafkawire.steps import Steps, advance
from kafkawire.versions.admin import metadata_omits_dead_replicas, metadata_reports_missing_listener
from metadata.image import PartitionImage, TopicImage, TopicsImage

_Topic = MetadataResponse.MetadataResponseTopic
_Partition = _Topic.MetadataResponsePartition


DESCRIBED_PARTITIONS_PER_STEP: Final = 16
"""Partitions of a Metadata response."""


class BrokerStates(NamedTuple):
    """The ids of the unfenced brokers, and of those among them that a client cannot use."""

    unfenced: frozenset[int] = frozenset()
    suspected: frozenset[int] = frozenset()
    """The brokers that are probably dead."""
    without_listener: frozenset[int] = frozenset()
    """The brokers that lack the listener to which the client has connected."""


class DescribedTopic:
    """One state of a topic. `encoded` has the versions that clients have asked for."""

    __slots__ = ("_brokers", "_unfinished", "encoded", "image", "leaders")

    def __init__(self, image: TopicImage, brokers: BrokerStates) -> None:
        self.image = image
        self.leaders = tuple({partition.leader for partition in image.partitions})
        self.encoded: dict[int, EncodedTopic] = {}
        self._brokers = brokers
        self._unfinished: dict[int, Steps[EncodedTopic]] = {}

    def encode(self, version: int) -> Steps[EncodedTopic]:
        """Encode the topic. Concurrent requests advance the same work, so any of them may be abandoned."""
        while version not in self.encoded:
            steps = self._unfinished.pop(version, None) or _encode(self.image, self._brokers, version)
            if (done := advance(steps)) is None:
                self._unfinished[version] = steps
                yield
            else:
                self.encoded[version] = done.result
        return self.encoded[version]


class DescribedTopics:
    """The descriptions that hold for one state of the brokers."""

    def __init__(self, brokers: BrokerStates) -> None:
        self.brokers = brokers
        self._by_name: dict[str, DescribedTopic] = {}

    def under(self, brokers: BrokerStates) -> DescribedTopics:
        """These descriptions if they hold for `brokers`, and otherwise empty ones."""
        return self if brokers == self.brokers else DescribedTopics(brokers)

    def of(self, topic: TopicImage) -> DescribedTopic:
        """The description of this image of a topic, which replaces that of any other image."""
        described = self._by_name.get(topic.name)
        if described is None or described.image is not topic:
            described = DescribedTopic(topic, self.brokers)
            self._by_name[topic.name] = described
        return described

    def trim(self, topics: TopicsImage) -> None:
        """Forget deleted topics, once there are more descriptions than topics."""
        if len(self._by_name) > len(topics):
            for name in self._by_name.keys() - topics.by_name.keys():
                del self._by_name[name]


def _encode(topic: TopicImage, brokers: BrokerStates, version: int) -> Steps[EncodedTopic]:
    omits_dead = metadata_omits_dead_replicas(version)
    partitions = []
    for index, partition in enumerate(topic.partitions):
        partitions.append(_describe(index, partition, brokers, version))
        if omits_dead:
            _omit_dead_replicas(partitions[-1])
        if index % DESCRIBED_PARTITIONS_PER_STEP == 0:
            yield
    described = _Topic(ErrorCode.NONE, topic.name, topic.topic_id, topic.internal, partitions)
    return (yield from encode_topic(described, version))


def _describe(index: int, partition: PartitionImage, brokers: BrokerStates, version: int) -> _Partition:
    error = _leader_error(partition.leader, brokers, version)
    return _Partition(
        error_code=error,
        partition_index=index,
        leader_id=-1 if error else partition.leader,
        leader_epoch=partition.leader_epoch,
        replica_nodes=list(partition.replicas),
        isr_nodes=list(partition.isr),
        offline_replicas=[
            replica
            for replica in partition.replicas
            if replica not in brokers.unfenced
            or replica in brokers.without_listener
            or replica in partition.offline
        ],
    )


def _leader_error(leader: int, brokers: BrokerStates, version: int) -> ErrorCode:
    if leader not in brokers.unfenced or leader in brokers.suspected:
        return ErrorCode.LEADER_NOT_AVAILABLE
    if leader in brokers.without_listener:
        is_known = metadata_reports_missing_listener(version)
        return ErrorCode.LISTENER_NOT_FOUND if is_known else ErrorCode.LEADER_NOT_AVAILABLE
    return ErrorCode.NONE


def _omit_dead_replicas(partition: _Partition) -> None:
    if dead := partition.offline_replicas:
        partition.replica_nodes = [broker for broker in partition.replica_nodes if broker not in dead]
        partition.isr_nodes = [broker for broker in partition.isr_nodes if broker not in dead]
        partition.error_code = partition.error_code or ErrorCode.REPLICA_NOT_AVAILABLE
