"""Chooses the storage for this system, and finds out which names a disk can hold."""

import os
import sys

from kraft.server.system.node_storage import NodeStorage
from logstore.checkpoints import META_PROPERTIES
from logstore.disk.storage import LocalStorage, MakeRoom, Storage, StorageError
from logstore.identity_files import COPY
from metadata.controller.topics.topic_names import NameRules


def open_storage(make_room: MakeRoom | None) -> Storage:
    """The disks of this machine: for a node with its `make_room`, or for a command without an event loop."""
    if sys.platform == "win32":
        from kraft.server.system.windows_storage import WindowsStorage

        return WindowsStorage(LocalStorage(), _extended_path, make_room=make_room)
    return LocalStorage() if make_room is None else NodeStorage(make_room)


def _extended_path(path: str) -> str:
    """The form in which Windows takes a path of more than 260 characters, as a long topic name needs."""
    absolute = os.path.abspath(path)
    if absolute.startswith("\\\\?\\"):
        return absolute
    is_share = absolute.startswith("\\\\")
    return "\\\\?\\UNC" + absolute[1:] if is_share else "\\\\?\\" + absolute


def name_rules(storage: Storage, directory: str) -> NameRules:
    """The rules for the names in a formatted data directory.

    The disk itself tells whether it ignores case. So do most disks of a Mac, and a folder that a container or
    WSL shares with Windows.
    """
    try:
        names = (META_PROPERTIES, META_PROPERTIES + COPY)
        ignores_case = any(storage.exists(f"{directory}/{name.upper()}") for name in names)
    except StorageError:  # a failed directory must not stop the start, and gets the stricter rule
        ignores_case = True
    return NameRules(ignores_case=ignores_case, reserves_devices=storage.reserves_device_names)
