"""New partitions become visible to clients once their local logs are open; other changes at once."""

from uuid import UUID

from kraft.server.broker.metadata.visible_metadata import without_unopened
from metadata.image import MetadataImage, PartitionImage, TopicImage, TopicsImage

WHOLE = 10


def image(offset: int, *topics: TopicImage) -> MetadataImage:
    found = TopicsImage.of(topics)
    return MetadataImage(offset=offset, topics=found, next_producer_id=offset * 1000)


def topic(name: str, number: int, partitions: int, leader: int = 1) -> TopicImage:
    each = PartitionImage((1, 2), (1, 2), leader, 0, 0)
    return TopicImage(name, UUID(int=number), (each,) * partitions)


def test_unopened_partitions_are_hidden_and_published_partitions_stay() -> None:
    whole = image(WHOLE, topic("grows", 1, 2), topic("moves", 2, 1), topic("again", 3, 1))
    newer = image(
        20, topic("grows", 1, 5, 2), topic("moves", 2, 1, 2), topic("again", 4, 1), topic("new", 5, 1)
    )
    shown = without_unopened(newer, ["grows", "again", "new"], whole, whole)
    assert [(each.name, len(each.partitions), each.partitions[0].leader) for each in shown.topics] == [
        ("grows", 2, 2),
        ("moves", 1, 2),
    ]
    assert {each.topic_id for each in shown.topics} == shown.topics.by_id.keys()


def test_a_partial_image_has_the_offset_of_the_last_complete_image() -> None:
    """A caller that waits for all committed metadata must not mistake a new topic for a deleted topic."""
    whole = image(WHOLE)
    shown = without_unopened(image(20, topic("new", 1, 1)), ["new"], whole, whole)
    assert (shown.offset, shown.next_producer_id) == (WHOLE, WHOLE * 1000)
