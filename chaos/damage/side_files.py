"""Harms the side files of a log in groups: all files of some kinds are lost, or become older copies."""

from collections.abc import Collection, Mapping
from typing import Final

from chaos.damage.files import directory_of
from chaos.damage.storage import DamageableStorage
from logstore.checkpoints import LEADER_EPOCHS
from logstore.disk.files import (
    ABORTED_CHECKSUM,
    ABORTED_INDEX,
    ENTRIES,
    OFFSET_INDEX,
    PRODUCER_SNAPSHOT,
    TIME_INDEX,
)
from logstore.manifest import MANIFEST
from logstore.recovery.checkpoint import RECOVERY_CHECKPOINT

KINDS: Final[Mapping[str, tuple[str, ...]]] = {
    "aborts": (ABORTED_INDEX, ABORTED_CHECKSUM),
    "entries": (ENTRIES,),
    "epochs": (LEADER_EPOCHS,),
    "manifest": (MANIFEST,),
    "indexes": (OFFSET_INDEX, TIME_INDEX),
    "producers": (PRODUCER_SNAPSHOT, RECOVERY_CHECKPOINT),
}
"""The ends of the file names of each kind."""

SideFiles = Mapping[str, bytes]
"""Contents by path."""


def copy_side_files(
    storage: DamageableStorage, directory: str, kinds: Collection[str] = KINDS.keys()
) -> SideFiles:
    """The present side files of the log in `directory`."""
    endings = tuple(ending for kind in kinds for ending in KINDS[kind])
    paths = (path for path in storage.paths() if directory_of(path) == directory and path.endswith(endings))
    return {path: storage.content(path) for path in paths}


def put_back(storage: DamageableStorage, directory: str, kinds: Collection[str], older: SideFiles) -> None:
    """Replace the files of these kinds by their `older` copies. A file without such a copy is lost."""
    for path in copy_side_files(storage, directory, kinds):
        if path in older:
            storage.overwrite(path, older[path])
        else:
            storage.remove_for_good(path)
