"""Lets a task wait for a change of local replicas."""

import asyncio
import contextlib
from collections.abc import Iterator, Sequence

from replication.partition import LocalReplica


class _Change(asyncio.Event):
    def notify(self, partition: LocalReplica) -> None:
        """See `Watcher`."""
        del partition
        self.set()


@contextlib.contextmanager
def watching(replicas: Sequence[LocalReplica]) -> Iterator[asyncio.Event]:
    """Provide an event that each change of a replica sets."""
    change = _Change()
    for replica in replicas:
        replica.watchers[change] = None
    try:
        yield change
    finally:
        for replica in replicas:
            replica.watchers.pop(change, None)
