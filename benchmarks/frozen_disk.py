"""A file system that can be frozen; see `chaos.harness.frozen_disks`."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from chaos.harness import frozen_disks
from chaos.harness.frozen_disks import freeze
from interop.targets import Unavailable

__all__ = ["freeze", "mounted"]


@contextlib.contextmanager
def mounted(directory: Path) -> Iterator[Path]:
    """Mount a new file system in `directory` for the block, and yield its root. Raises Unavailable."""
    if reason := frozen_disks.refusal():
        raise Unavailable(f"a frozen disk {reason}")
    with contextlib.ExitStack() as stack:
        try:
            root = stack.enter_context(frozen_disks.mounted(directory / "disk", directory / "disk.img"))
        except OSError as error:
            raise Unavailable(f"no frozen disk: {error}") from error
        yield root
