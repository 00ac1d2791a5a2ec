"""An ext4 file system in a file. While it is frozen, each write waits and each read goes on. Needs root."""

import asyncio
import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from kraft.system import IS_LINUX, posix

SIZE: Final = 4 << 30
_PROGRAMS: Final = ("fsfreeze", "mkfs.ext4", "mount")


def refusal() -> str | None:
    """A one-line reason why no such file system can be made here; None if it probably can."""
    is_root = IS_LINUX and posix.os.geteuid() == 0
    if is_root and os.path.exists("/dev/loop-control") and all(map(shutil.which, _PROGRAMS)):
        return None
    return f"needs root on Linux, loop devices, and the programs {', '.join(_PROGRAMS)}"


@contextlib.contextmanager
def mounted(root: Path, image: Path) -> Iterator[Path]:
    """Mount a new, empty file system at `root` for the block. `image` is a scratch name. Raises OSError."""
    root.mkdir(parents=True)
    try:
        with image.open("wb") as file:
            file.truncate(SIZE)
        _run("mkfs.ext4", "-q", "-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard", str(image))
        _run("mount", "-o", "loop,noatime,noinit_itable", str(image), str(root))
    finally:
        image.unlink()
    try:
        (root / "lost+found").rmdir()
        yield root
    finally:
        _run("umount", "--lazy", str(root))


async def freeze(root: Path, seconds: float) -> None:
    """Freeze the file system for this time. A process of its own thaws it, even if this process is killed."""
    await asyncio.to_thread(_freeze, root, seconds)


def _freeze(root: Path, seconds: float) -> None:
    if not os.path.ismount(root):  # `fsfreeze` would freeze the file system around the directory
        raise OSError(f"{root} is not a file system of its own")
    script = 'fsfreeze --freeze "$1" && sleep "$2" && fsfreeze --unfreeze "$1"'
    _run("sh", "-c", script, "sh", str(root), str(seconds))


def _run(*command: str) -> None:
    done = subprocess.run(command, capture_output=True, text=True, check=False, start_new_session=True)
    if done.returncode:
        raise OSError(f"{command[0]} has failed: {done.stderr.strip()}")
