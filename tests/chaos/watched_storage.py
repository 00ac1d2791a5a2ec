"""A simulated storage that notes the syncs on an event loop."""

import traceback
from typing import Any

from chaos.simulation.disk import PowerLossStorage, SimulatedDisk
from chaos.simulation.layers import LAYERS
from chaos.simulation.scenario import Scenario
from logstore.disk.memory import MemoryStorage

_STARTS_AND_STOPS = {
    "NodeProcess._start",
    "ClusterMemory.record",
    "FormatMarker.note",  # once for each level, which must be durable before a file of that level exists
    "LogDirectories._clear_clean_shutdown",
    "NodeProcess._leave",
}


class WatchedStorage(PowerLossStorage):
    """Notes the callers of each sync outside the disk's thread."""

    on_loop: tuple[str, ...] = ()
    replaced_on_loop: tuple[str, ...] = ()
    """The small files that were replaced without a sync. ext4 writes such a file to the disk at once."""
    named_on_loop: tuple[str, ...] = ()
    """The files that were created, renamed or removed."""
    written_on_loop: frozenset[str] = frozenset()
    """The segments and metadata checkpoints that were written in place."""

    def write(self, path: str, inode: Any, position: int, data: bytes) -> None:
        if path.endswith((".log", "/metadata-checkpoint")) and _callers_on_loop():
            self.written_on_loop |= {path}
        super().write(path, inode, position, data)

    def open(self, path: str, *, create: bool = False):
        if create and not self.exists(path):
            self._note_name(path)
        return super().open(path, create=create)

    def rename(self, old: str, new: str) -> None:
        self._note_name(new)
        super().rename(old, new)

    def remove(self, path: str) -> None:
        self._note_name(path)
        super().remove(path)

    def _note_name(self, path: str) -> None:
        if _callers_on_loop():
            self.named_on_loop += (path,)

    def write_text_atomically(self, path: str, text: str, *, durable: bool = True) -> None:
        if not durable and _callers_on_loop():
            self.replaced_on_loop += (path,)
        super().write_text_atomically(path, text, durable=durable)

    def sync(self, path: str, inode: Any) -> None:
        self._note(path)
        super().sync(path, inode)

    def sync_directory(self, directory: str) -> None:
        self._note(directory)
        super().sync_directory(directory)

    def _note(self, path: str) -> None:
        if callers := _callers_on_loop():
            self.on_loop += (f"{path}: {callers[:8]}",)


def syncs_while_serving(layer: str, seed: int, scenario: Scenario) -> list[str]:
    """Run a history, and return the callers of each sync on a running node's loop. For a child process."""
    found = []

    def watched(sync):
        def note_and_sync(*arguments):
            callers = _callers_on_loop()
            if callers and _STARTS_AND_STOPS.isdisjoint(callers):
                found.append(" < ".join(callers[2:10]))
            return sync(*arguments)

        return note_and_sync

    MemoryStorage.sync = watched(MemoryStorage.sync)
    PowerLossStorage.sync_directory = watched(PowerLossStorage.sync_directory)
    assert LAYERS[layer].run(seed, scenario).problem is None
    return found


def _callers_on_loop() -> list[str]:
    """The callers; none in the disk's thread."""
    callers = [frame.f_code.co_qualname for frame, _ in traceback.walk_stack(None)]
    return [] if any(each.startswith(SimulatedDisk.__name__) for each in callers) else callers
