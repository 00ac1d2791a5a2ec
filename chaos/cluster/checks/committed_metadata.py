"""Tracks committed metadata as first reported by any controller, and checks that all controllers agree."""

from collections.abc import Callable
from functools import partial

from chaos.cluster.checks.invariants import ViolationError
from chaos.cluster.machines.nodes import NodeProcess
from metadata.image import MetadataImage
from metadata.loader import MetadataLoader
from metadata.log import CommittedBatch
from metadata.snapshot import snapshot_records


class CommittedMetadata:
    """Calls `changed` with the old and new image on every change.

    Raises ViolationError from a separate check, so that the offending node cannot catch it.
    """

    def __init__(
        self,
        checks: list[Callable[[], None]],
        changed: Callable[[MetadataImage, MetadataImage], None],
    ) -> None:
        self._checks = checks
        self._changed = changed
        self._loader = MetadataLoader()
        self._records: list[tuple[bytes, int]] = []
        """Each record and its term, by offset."""
        self._leaders: dict[int, int] = {}
        self._positions: dict[NodeProcess, int] = {}

    @property
    def image(self) -> MetadataImage:
        """The image after the last record that any controller reported as committed."""
        return self._loader.image

    @property
    def terms(self) -> int:
        """Number of terms that had an active controller."""
        return len(self._leaders)

    def follow(self, process: NodeProcess) -> None:
        """Check all records that a controller process delivers, from its start."""
        assert process.member is not None
        self._positions[process] = 0
        process.member.service.observe(partial(self._checks.append, partial(self._check_controller, process)))

    def _check_controller(self, process: NodeProcess) -> None:
        assert process.member is not None
        service = process.member.service
        leadership = service.leadership
        if leadership.leader_id is not None:
            known = self._leaders.setdefault(leadership.term, leadership.leader_id)
            if known != leadership.leader_id:
                raise ViolationError(f"{known} and {leadership.leader_id} lead term {leadership.term}")
        position = self._positions[process]
        if service.image.next_offset < position:
            raise ViolationError(f"controller {process.node_id} went back from offset {position}")
        batches = service.batches_from(position)
        if batches is None:
            self._restored(process)
            return
        for batch in batches:
            self._delivered(process, batch)
        self._positions[process] = service.image.next_offset

    def _delivered(self, process: NodeProcess, batch: CommittedBatch) -> None:
        known = len(self._records)
        if batch.first_offset > known:
            raise ViolationError(f"controller {process.node_id} delivers {batch.first_offset} after {known}")
        here = [(bytes(record), batch.term) for record in batch.records]
        there = self._records[batch.first_offset : batch.first_offset + len(here)]
        if here[: len(there)] != there:
            raise ViolationError(f"controller {process.node_id} has other records at {batch.first_offset}")
        if len(there) < len(here):
            if there:
                raise ViolationError(f"controller {process.node_id} has a longer batch at {known}")
            self._records += here
            before = self.image
            self._loader.on_committed(batch)
            self._changed(before, self.image)

    def _restored(self, process: NodeProcess) -> None:
        assert process.member is not None
        image = process.member.service.image
        if image.next_offset > self.image.next_offset:
            raise ViolationError(f"controller {process.node_id} restored an uncommitted snapshot")
        if image.next_offset == self.image.next_offset and _content(image) != _content(self.image):
            raise ViolationError(f"controller {process.node_id} restored a different image")
        self._positions[process] = image.next_offset


def _content(image: MetadataImage) -> list[str]:
    """The records of an image. The order of its configs depends on which batches were applied together."""
    return sorted(map(repr, snapshot_records(image)))
