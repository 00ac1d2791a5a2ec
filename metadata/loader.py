"""Builds images from committed records and snapshots, and passes them to publishers."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Protocol

from msgspec.structs import replace

from kafkawire.shared_map import changed_keys
from metadata.delta import MetadataDelta
from metadata.image import EMPTY_IMAGE, MetadataImage
from metadata.log import CommittedBatch
from metadata.replay import replay
from metadata.serde import MalformedError, decode_record
from metadata.snapshot import SnapshotContents, snapshot_contents


class MetadataPublisher(Protocol):
    """A listener for metadata changes."""

    def on_metadata(self, delta: MetadataDelta) -> None:
        """Handle the change from `delta.old` to `delta.new`. Called in order and never concurrently."""


class MetadataLoader:
    """The committed image of one node.

    Publishers are called in list order. Publishers that open resources must precede publishers that expose
    them to clients.
    """

    def __init__(self, publishers: Sequence[MetadataPublisher] = ()) -> None:
        self._publishers = list(publishers)
        self._image = EMPTY_IMAGE

    @property
    def image(self) -> MetadataImage:
        """The image after the last batch or snapshot."""
        return self._image

    def add_publisher(self, publisher: MetadataPublisher) -> None:
        """Append a publisher. It receives the current image at once, unless the image is empty."""
        self._publishers.append(publisher)
        if self._image is not EMPTY_IMAGE:
            publisher.on_metadata(MetadataDelta(EMPTY_IMAGE, self._image))

    def on_committed(self, batch: CommittedBatch) -> None:
        """Apply a batch.

        Raises MalformedError or UnknownRecordError for invalid records, and ValueError for a batch out of
        sequence. These errors are fatal: the node's log differs from the cluster's log.
        """
        self.on_batches([batch])

    def on_batches(self, batches: Sequence[CommittedBatch]) -> None:
        """Apply several batches and publish once. Raises like `on_committed`."""
        image = self._image
        for batch in batches:
            image = replay(image, [decode_record(record) for record in batch.records], batch.first_offset)
        self._publish(image)

    def load_snapshot(self, snapshot: bytes, next_offset: int) -> Callable[[], None]:
        """Decode a snapshot on any thread, and return a function that replaces the image.

        Raises MalformedError unless the snapshot is valid and ends just before `next_offset`.
        """
        return self.load_contents(snapshot_contents(snapshot), next_offset)

    def load_contents(self, contents: SnapshotContents, next_offset: int) -> Callable[[], None]:
        """As `load_snapshot`, for a snapshot whose records are decoded."""
        image = contents.image()
        if image.next_offset != next_offset:
            raise MalformedError(
                f"the snapshot ends at offset {image.next_offset}, but {next_offset} was announced"
            )
        return partial(self._publish, _sharing(image, self._image))

    def _publish(self, image: MetadataImage) -> None:
        if image is self._image:
            return
        delta = MetadataDelta(self._image, image)
        self._image = image
        for publisher in self._publishers:
            publisher.on_metadata(delta)


def _sharing(image: MetadataImage, known: MetadataImage) -> MetadataImage:
    """An equal image that reuses the unchanged topics and configs of `known`. Deltas skip shared parts."""
    if not known.topics:
        return image
    old = known.topics
    new = image.topics
    deleted = [topic.name for topic in old if topic.topic_id not in new.by_id]
    topics = old.changed(deleted, (topic for topic in new if old.get(topic.name) != topic))
    resources = changed_keys(known.configs.by_resource, image.configs.by_resource)
    configs = known.configs.changed({resource: image.configs.of(resource) for resource in resources})
    return replace(image, topics=topics, configs=configs)
