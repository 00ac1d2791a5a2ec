"""Tells from the bytes alone which batches of a replica the damage has left intact."""

from collections.abc import Iterator
from typing import NamedTuple

from chaos.cluster.machines.nodes import LOG_DIR
from chaos.cluster.plan import TOPIC
from chaos.damage.copies import log_directory
from chaos.damage.everywhere.medium import RottingStorage
from chaos.damage.files import directory_of, whole_batches
from kafkawire.records import BATCH_OVERHEAD, BatchHeader
from logstore.checkpoints import RECOVERY_POINTS, read_offsets
from logstore.disk.files import ENTRIES, LOG

DIRECTORY = log_directory(TOPIC, 0)
_BASE_OFFSET = slice(0, 8)
_EPOCH = slice(12, 16)
"""The bytes of two fields of a batch that Kafka's checksum omits."""
_MAGIC_END = 17


class Copy(NamedTuple):
    """A batch that a replica had before the damage. Compaction may have removed some of its records."""

    header: BatchHeader
    data: bytes
    is_intact: bool


class ReplicaCopies(NamedTuple):
    """The batches of one replica."""

    copies: list[Copy]
    recovery_point: int
    keeps_entries: bool
    """Whether the damage has spared all files of entries."""


class DiskBefore:
    """A replica's files just before the damage. Its recovery point must have reached `synced`."""

    def __init__(self, storage: RottingStorage, synced: int) -> None:
        self._storage = storage
        self._files = {path: storage.content(path) for path in log_files(storage)}
        stored = read_offsets(storage, LOG_DIR, RECOVERY_POINTS) or {}
        self.recovery_point = max(synced, stored.get((TOPIC, 0), 0))

    def undo_rise_at_end(self, *, compacts: bool) -> None:
        """Undo a harm that has raised the epoch of the last readable batch, if its entries are harmed too.

        Nothing tells such a batch from the first batch of a new epoch, so the histories leave this fault out.
        In a compacted log the same holds for a raised base offset, which looks like a gap.
        """
        storage = self._storage
        readable = []
        for path, before in sorted(self._files.items()):
            if path.endswith(LOG) and storage.exists(path):
                after = storage.on_medium(path)
                for start, header in whole_batches(before):
                    if after.startswith(
                        before[start + _EPOCH.stop : start + header.size], start + _EPOCH.stop
                    ):
                        readable.append((path, start))
        if not readable:
            return
        path, start = readable[-1]
        entries = path.removesuffix(LOG) + ENTRIES
        before = self._files[path]
        after = storage.on_medium(path)
        if storage.exists(entries) and storage.on_medium(entries) == self._files.get(entries):
            return
        fields = (_BASE_OFFSET, _EPOCH) if compacts else (_EPOCH,)
        if any(after[start:][field] > before[start:][field] for field in fields):
            end = start + _EPOCH.stop
            storage.overwrite(path, after[:start] + before[start:end] + after[end:])

    def has_lost_its_end_unseen(self) -> bool:
        """Whether the last segment has lost whole, unsynced batches at its end, which no recovery notices."""
        path = max(
            (file for file, content in self._files.items() if file.endswith(LOG) and content), default=""
        )
        size = len(self._storage.content(path)) if self._storage.exists(path) else 0
        batches = whole_batches(self._files.get(path, b""))
        return any(start == size and header.base_offset >= self.recovery_point for start, header in batches)

    def compare(self) -> ReplicaCopies:
        """Compare the files with the medium. A batch is intact if its place still has its bytes."""
        storage = self._storage
        keeps_entries = True
        copies: list[Copy] = []
        for path, before in self._files.items():
            after = storage.on_medium(path) if storage.exists(path) else b""
            if path.endswith(ENTRIES) and after != before:
                keeps_entries = False
            if path.endswith(LOG):
                copies += _copies_in(before, after, _entries_beside(storage, path))
        return ReplicaCopies(copies, self.recovery_point, keeps_entries)


def _copies_in(before: bytes, after: bytes, entries: bytes) -> Iterator[Copy]:
    """The batches of a segment.

    Behind a hole, only a search finds a batch without an entry. The search needs a header behind that batch,
    and may go astray if a misplaced page has moved a batch forward.
    """
    batches = [
        (start, header, before[start : start + header.size]) for start, header in whole_batches(before)
    ]
    moved_to = [at for start, _, data in batches if 0 <= (at := after.find(data)) < start]
    is_led_to = True
    for start, header, data in batches:
        end = start + header.size
        has_entry = data[:BATCH_OVERHEAD] in entries
        is_followed = end == len(after) or after[end:][:_MAGIC_END][-1:] == before[end:][:_MAGIC_END][-1:]
        is_overtaken = any(at < start for at in moved_to)
        is_found = has_entry or ((is_led_to or is_followed) and not is_overtaken)
        is_intact = is_found and after.startswith(data, start)
        yield Copy(header, data, is_intact)
        is_led_to = is_intact or has_entry


def _entries_beside(storage: RottingStorage, segment: str) -> bytes:
    path = segment.removesuffix(LOG) + ENTRIES
    return storage.on_medium(path) if storage.exists(path) else b""


def log_files(storage: RottingStorage, directory: str = DIRECTORY) -> list[str]:
    """The paths of a log's files."""
    return [path for path in storage.paths() if directory_of(path) == directory]


def has_all_entries(storage: RottingStorage, segment: str) -> bool:
    """Whether the file beside a segment has the header of each of the segment's batches."""
    content = storage.content(segment)
    entries = _entries_beside(storage, segment)
    return all(content[start : start + BATCH_OVERHEAD] in entries for start, _ in whole_batches(content))


def rotten_batches(storage: RottingStorage) -> Iterator[BatchHeader]:
    """The batches that only the page cache has intact."""
    for path in log_files(storage):
        cached = storage.content(path)
        medium = storage.on_medium(path)
        if path.endswith(LOG) and cached != medium:
            for start, header in whole_batches(cached):
                if not medium.startswith(cached[start : start + header.size], start):
                    yield header


def is_set_aside(storage: RottingStorage, batch: bytes) -> bool:
    """Whether a stray log has the batch."""
    strays = (path for path in storage.paths() if directory_of(path).endswith("-stray"))
    return any(batch in storage.content(path) for path in strays)
