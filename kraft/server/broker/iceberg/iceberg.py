"""The broker's part for Iceberg tables, which loads the rest when the cluster first needs it."""

from typing import TYPE_CHECKING, Final

from kraft.server.broker.base import BrokerBase
from kraft.server.broker.bucket.bucket import Bucket
from kraft.server.broker.lazy_part import LazyPart, PartHost
from metadata.controller.settings.iceberg import topics_wanting_tables
from metadata.image import MetadataImage
from replication.holds import NO_LIMIT
from replication.partition import LocalReplica

if TYPE_CHECKING:
    from kraft.server.broker.iceberg.service import IcebergService

PEER_CALLS: Final = ("iceberg.problems", "iceberg.flush")


class Iceberg(LazyPart["IcebergService"]):
    """A cluster without tables loads nothing."""

    def __init__(self, host: PartHost, base: BrokerBase, bucket: Bucket) -> None:
        def build() -> IcebergService:
            from kraft.server.broker.iceberg.service import IcebergService

            return IcebergService(base, bucket)

        super().__init__(host, build, PEER_CALLS)

    def needed_from(self, replica: LocalReplica) -> int:
        """The offset from which a table still needs the replica's records."""
        return NO_LIMIT if self.loaded is None else self.loaded.tables.hold.deletable_end(replica)

    def is_needed(self, image: MetadataImage) -> bool:
        """Whether a topic has a table, or wants one."""
        return bool(image.iceberg_tables) or any(topics_wanting_tables(image))
