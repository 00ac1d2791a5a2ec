"""A job is a reader with a group and `until_end`. A job commits only the records that are confirmed.

Asking for more confirms nothing: `insert([record.value for record in records])` asks for all records before
it writes one. Records are confirmed by `commit`, and by a block that ends without an exception and without a
record in anyone's hand.

A plain loop is a `for` statement directly over the reader. When its body raises, the loop confirms the
records before the failed record. Without a block, any other end of a plain loop confirms its records too. A
plain loop confirms nothing if the application has also taken unconfirmed records in another way, because a
commit cannot leave those records out.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kraft.client.consuming.offset_lookup import TopicPartition


class JobProgress:
    """The unconfirmed records of a reader. A reader that is no job has none."""

    def __init__(self) -> None:
        self.is_job = False
        self.has_block = True
        """Whether the application has a `with` block, whose end tells the job's outcome."""
        self.is_mixed = False
        """Whether some unconfirmed records were not taken by the running plain loop."""
        self.starts: dict[TopicPartition, int] = {}
        """The first unconfirmed offset of each partition that has left the fetcher."""

    def add(self, partition: TopicPartition, offset: int) -> None:
        """Note that a partition's records from `offset` on are on their way to the application."""
        if self.is_job:
            self.starts[partition] = min(offset, self.starts.get(partition, offset))

    def confirm(self, unfinished: Iterable[tuple[TopicPartition, int]]) -> None:
        """Confirm each partition's records up to the first of the `unfinished` offsets."""
        self.starts = {}
        self.is_mixed = False
        for partition, offset in unfinished:
            self.add(partition, offset)
