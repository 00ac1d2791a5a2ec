"""Small real file systems, for nodes in any process.

Each is a tmpfs in the mount namespace of a holder process. Everybody else reaches the files through
`/proc/PID/root`, so neither the test nor a node enters that namespace, and no mount outlives the holder.
"""

import contextlib
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from chaos.harness.small_disks import FILLER, fill_up

_HOLDER = 'mount -t tmpfs -o "size=$1" none "$2" && echo mounted && exec cat'


class SmallDisk:
    """A mounted disk. `path` is its root."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @property
    def free(self) -> int:
        return shutil.disk_usage(self.path).free

    @property
    def is_filled(self) -> bool:
        return (self.path / FILLER).exists()

    def fill(self, room: int = 0) -> None:
        """Take all free space but `room` bytes, as another program would."""
        fill_up(self.path / FILLER, room)

    def unfill(self) -> None:
        (self.path / FILLER).unlink()


@contextlib.contextmanager
def small_disk(path: Path, size: int = 32 << 20) -> Iterator[SmallDisk]:
    """Make `path`, which must not exist, a disk of `size` bytes. Skips where mounts are not allowed."""
    mount_point = path.with_name(f"{path.name}.mount")
    mount_point.mkdir(parents=True)
    if shutil.which("unshare") is None:
        pytest.skip("needs unshare")
    command = [
        "unshare",
        "--user",
        "--map-root-user",
        "--mount",
        "sh",
        "-c",
        _HOLDER,
        "-",
        str(size),
        mount_point,
    ]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout is not None
            if not holder.stdout.readline():
                pytest.skip("needs a mount namespace")
            path.symlink_to(f"/proc/{holder.pid}/root{mount_point.resolve()}")
            yield SmallDisk(path)
        finally:
            holder.kill()
            path.unlink(missing_ok=True)
