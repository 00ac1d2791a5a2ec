"""Reads the task of a dead letter that has only headers, as Kafka's queues write them by default."""

import asyncio
from typing import Final

from kafkawire.records import DecodedRecord
from kraft.client.bell import Bell
from kraft.client.cluster import ClusterClient
from kraft.client.consuming.fetcher import Fetcher, FetchOptions
from kraft.client.consuming.offset_lookup import EARLIEST, Found, TopicPartition
from kraft.sdk.errors import UnreachableError

_FETCH_BYTES: Final = 64 * 1024


class TaskReader:
    """Reads single records on one set of connections."""

    def __init__(self, cluster: ClusterClient) -> None:
        self._timeout = cluster.options.request_timeout
        self._bell = Bell()
        options = FetchOptions(partition_max_bytes=_FETCH_BYTES, committed_only=False, reset=EARLIEST)
        self._fetcher = Fetcher(cluster, options, self._bell, quiet=True)

    async def read(self, partition: TopicPartition, offset: int) -> DecodedRecord | None:
        """The record at `offset`, or None if the record is gone. Raises KafkaError."""
        fetcher = self._fetcher
        deadline = asyncio.get_running_loop().time() + self._timeout
        fetcher.add({partition: Found(offset)})
        try:
            while True:
                for fetched in fetcher.take(1):
                    return next((record for record in fetched.records if record.offset == offset), None)
                if fetcher.positions.get(partition, offset) != offset:
                    return None
                fetcher.start()
                if not await self._bell.wait(deadline):
                    raise UnreachableError(
                        f"The task at offset {offset} of {partition.topic}-{partition.partition} has not "
                        f"arrived within {self._timeout:g} s. Check that the brokers are running."
                    )
        finally:
            fetcher.remove([partition])

    async def close(self) -> None:
        """Disconnect."""
        await self._fetcher.close()
