"""Marks a node's directories with the cluster's level, so that older releases refuse them at their start."""

from collections.abc import Sequence

from msgspec.structs import replace

from kraft.process.events import Events
from logstore.checkpoints import (
    META_PROPERTIES,
    MetaPropertiesError,
    parse_meta_properties,
    read_meta_properties,
    write_meta_properties,
)
from logstore.disk.storage import Storage, StorageError
from logstore.identity_files import keep_copy
from metadata.image import MetadataImage
from metadata.levels import CLUSTER_VERSION, FIRST_RELEASES, FIRST_STATED_LEVEL, Level, level_of


class FormatMarker:
    """Raises the level in `meta.properties`, and keeps that file's copy.

    Every release may use a directory below FIRST_STATED_LEVEL.
    """

    def __init__(self, storage: Storage, directories: Sequence[str]) -> None:
        self._storage = storage
        self._directories = directories
        self._level = FIRST_STATED_LEVEL - 1

    def note(self, image: MetadataImage) -> None:
        """Mark the directories if the committed `image` has a new level."""
        level = level_of(image, CLUSTER_VERSION)
        if level > self._level:
            self._level = level
            for directory in self._directories:
                self._mark(directory, level)

    def _mark(self, directory: str, level: int) -> None:
        try:
            meta = read_meta_properties(self._storage, directory)
            if meta is not None and meta.level < level:
                marked = replace(meta, level=level, first_release=FIRST_RELEASES[level])
                write_meta_properties(self._storage, directory, marked)
            path = f"{directory}/{META_PROPERTIES}"
            if level >= Level.RESTORABLE_TABLES and keep_copy(self._storage, path, parse_meta_properties):
                Events("node").warning("identity.repaired", file=path)
        except (StorageError, MetaPropertiesError) as error:
            # A full or failed disk must not stop the node here. The next start tries again.
            Events("node").warning("directory.not_marked", directory=directory, reason=str(error))
