"""A simulated storage that notes the syncs on an event loop."""

from __future__ import annotations

import traceback
from typing import Any

from chaos.simulation.disk import CuttableStorage, SimulatedDisk


class WatchedStorage(CuttableStorage):
    """Notes the callers of each sync outside the disk's thread."""

    on_loop: tuple[str, ...] = ()

    def sync(self, path: str, inode: Any) -> None:
        self._note(path)
        super().sync(path, inode)

    def sync_directory(self, directory: str) -> None:
        self._note(directory)
        super().sync_directory(directory)

    def _note(self, path: str) -> None:
        callers = [frame.f_code.co_qualname for frame, _ in traceback.walk_stack(None)]
        if not any(each.startswith(SimulatedDisk.__name__) for each in callers):
            self.on_loop += (f"{path}: {callers[:8]}",)
