"""The group coordinator's view of the topics."""

import gc
from uuid import UUID

from coordinator.group.topics import KnownTopics
from metadata.delta import MetadataDelta
from metadata.image import MetadataImage
from metadata.records import RemoveTopicRecord, TopicRecord
from metadata.replay import replay


def test_the_names_of_deleted_topics_go_without_any_pattern():
    topics = KnownTopics()
    image = MetadataImage()
    for number in range(1, 500):
        topic_id = UUID(int=number)
        for record in (TopicRecord(f"short-lived-{number}", topic_id), RemoveTopicRecord(topic_id)):
            old = image
            image = replay(image, [record], image.offset + 1)
            topics.changed(MetadataDelta(old, image))
    kept = gc.get_referents(*vars(topics).values())
    assert sum(isinstance(each, str) and each.startswith("short-lived") for each in kept) < 20
