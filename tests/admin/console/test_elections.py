"""A node's memory of elections."""

from uuid import UUID

import msgspec

from kraft.admin.console.handover import MAX_ELECTIONS, RememberedElection
from kraft.process.http_port import MAX_HEADER_BYTES
from kraft.server.gateway.node_view import ElectionMemory
from metadata.image import PartitionImage, TopicImage, TopicsImage


def led_by(*leaders: int, name: str = "t", topic_id: int = 1, epoch: int = 7) -> TopicsImage:
    partitions = tuple(PartitionImage((1, 2), (1, 2), leader, epoch, 0) for leader in leaders)
    return TopicsImage.of([TopicImage(name, UUID(int=topic_id), partitions)])


def test_partitions_that_move_alike_are_one_election() -> None:
    memory = ElectionMemory()
    memory.take(led_by(1, 1, 1, 1, 1, 2), 0, 100)
    memory.take(led_by(1, 1, 1, 1, 1, 2), None, 150)
    memory.take(led_by(2, 2, 2, 1, -1, 2), 9, 200)
    memory.take(led_by(2, 2, 2, 2, -1, 2), 9, 210)
    assert list(memory.elections) == [
        RememberedElection(200, 0, 9),
        RememberedElection(200, 1, -1, 1, (("t", 4, 7),)),
        RememberedElection(200, 1, 2, 4, (("t", 0, 7), ("t", 1, 7), ("t", 2, 7))),
    ]


def test_a_start_new_partitions_and_a_recreated_topic_are_no_elections() -> None:
    memory = ElectionMemory()
    memory.take(led_by(2), None, 0)
    for topics in (led_by(1), led_by(1, 2), led_by(2, topic_id=2)):
        memory.take(topics, 1, 0)
    assert not memory.elections


def test_the_memory_fits_into_a_header() -> None:
    memory = ElectionMemory()
    for turn in range(2 * MAX_ELECTIONS):
        memory.take(led_by(*[2**30 + turn] * 10, name="t" * 249, epoch=2**30), 1, 2**42)
    assert len(memory.elections) == MAX_ELECTIONS
    assert len(msgspec.json.encode(list(memory.elections))) < MAX_HEADER_BYTES
