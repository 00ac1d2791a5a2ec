"""The broker's part that runs one `Mirror` for each mirror in the metadata."""

import asyncio
from typing import TYPE_CHECKING

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.private.mirrors import MirrorProgress
from kraft.server.broker.mirrors.context import MirrorContext
from kraft.server.broker.part import Part, Stage
from metadata.controller.mirrors.topic_states import find_mirror
from metadata.delta import MetadataDelta
from metadata.records import MirrorRecord

if TYPE_CHECKING:
    from kraft.server.broker.mirrors.mirror import Mirror


class Mirrors(Part):
    """All mirrors of a broker."""

    runs_from = Stage.UNFENCED

    def __init__(self, context: MirrorContext) -> None:
        self.context = context
        self._tasks: asyncio.TaskGroup | None = None
        self._running: dict[str, tuple[Mirror, asyncio.Task[None]]] = {}
        self._has_late_leader = asyncio.Event()

    def note_late_role(self) -> None:
        """Look for new partitions to copy: a replica may have begun to lead without a new image."""
        self._has_late_leader.set()

    async def run(self) -> None:
        """See `Part`."""
        async with asyncio.TaskGroup() as tasks:
            self._tasks = tasks
            try:
                while True:
                    self._has_late_leader.clear()
                    self._reconcile()
                    await self._has_late_leader.wait()
            finally:
                self._tasks = None
                self._running.clear()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """See `Part`."""
        if delta.new.mirrors or self._running:
            self._reconcile()

    def _reconcile(self) -> None:
        records = self.context.image.mirrors
        for name, (mirror, task) in tuple(self._running.items()):
            if name in records and mirror.has_source_of(records[name]):
                mirror.metadata_changed(records[name])
            else:
                task.cancel()
                del self._running[name]
        for name, record in records.items():
            if name not in self._running and self._tasks is not None:
                mirror = self.make(record)
                self._running[name] = mirror, self._tasks.create_task(mirror.run())

    def make(self, record: MirrorRecord) -> Mirror:
        """A mirror that does not run yet. The first call loads the code of mirrors, and Kafka's client."""
        from kraft.server.broker.mirrors.mirror import Mirror

        return Mirror(self.context, record)

    def find(self, name: str) -> Mirror:
        """Raises KafkaError: INVALID_REQUEST, or BROKER_NOT_AVAILABLE while the broker stops."""
        find_mirror(self.context.image, name)
        if name not in self._running:
            raise KafkaError(ErrorCode.BROKER_NOT_AVAILABLE)
        return self._running[name][0]

    def progress(self) -> dict[str, MirrorProgress]:
        """This broker's share of each mirror."""
        return {name: mirror.progress() for name, (mirror, _) in self._running.items()}
