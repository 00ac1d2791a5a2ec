"""The synchronous table."""

from __future__ import annotations

from typing import TYPE_CHECKING, Self

from kraft.sdk.reading.latest_records import TableMapping
from kraft.sync.loop_thread import LoopThread

if TYPE_CHECKING:
    from kraft.sdk.reading.table import AsyncTable


class SyncTable[K, V](TableMapping[K, V]):
    """The latest value of each key: `prices = topic.table()`, then `prices["tea"]`, on any thread."""

    def __init__(self, loop: LoopThread, twin: AsyncTable[K, V]) -> None:
        super().__init__(twin._latest)
        self._loop = loop
        self._twin = twin
        loop.call(twin.__aenter__)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.close()

    def catch_up(self) -> None:
        """Wait until the table has all records that the topic has now, such as those of your own `send`."""
        self._loop.call(self._twin.catch_up)

    def close(self) -> None:
        """Stop following the topic. Closing twice does nothing."""
        self._loop.clean_up(self._twin.close)


Table = SyncTable
