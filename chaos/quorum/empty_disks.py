"""Voters of a static quorum that return with an empty disk, while a majority keeps its metadata."""

from collections.abc import Iterable

from kraft.server.quorum.storage.state_file import decode_state
from kraft.server.quorum.storage.stored import LOG_DIRECTORY, STATE_FILE
from logstore.disk.storage import Storage


def can_spare_disk(others: Iterable[Storage], directory: str) -> bool:
    """Whether a majority of the voters keeps its metadata on the disks of the other voters."""
    keeps = [_keeps_metadata(storage, directory) for storage in others]
    return 2 * sum(keeps) > 1 + len(keeps)


def _keeps_metadata(storage: Storage, directory: str) -> bool:
    """Whether the voter has once caught up on this disk. It may be down, or far behind."""
    path = f"{directory}/{LOG_DIRECTORY}/{STATE_FILE}"
    text = storage.read_text(path)
    identity = None if text is None else decode_state(text, path)[1]
    return identity is not None and identity.origin is not None
