"""An ext4 file system in a file. While it is frozen, each write waits and each read goes on. Needs root."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from interop.targets import Unavailable

SIZE = 4 << 30


@contextlib.contextmanager
def mounted(directory: Path) -> Iterator[Path]:
    """Mount a new file system in `directory` for the block, and yield its root. Raises Unavailable."""
    image, root = directory / "disk.img", directory / "disk"
    root.mkdir()
    with image.open("wb") as file:
        file.truncate(SIZE)
    for command in (
        ["fsfreeze", "--version"],
        ["mkfs.ext4", "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard", str(image)],
        ["mount", "-o", "loop,noatime,noinit_itable", str(image), str(root)],
    ):
        if (
            not shutil.which(command[0])
            or subprocess.run(command, capture_output=True, check=False).returncode
        ):
            raise Unavailable(f"a frozen disk needs root and {command[0]}")
    try:
        yield root
    finally:
        subprocess.run(["umount", "--lazy", str(root)], check=True)


async def freeze(root: Path, seconds: float) -> None:
    """Freeze the file system for this time. A process of its own thaws it, even if this process is killed."""
    script = 'fsfreeze --freeze "$1" && sleep "$2" && fsfreeze --unfreeze "$1"'
    command = ["sh", "-c", script, "sh", str(root), str(seconds)]
    await asyncio.to_thread(subprocess.run, command, check=True, start_new_session=True)
