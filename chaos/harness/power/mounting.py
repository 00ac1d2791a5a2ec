"""Private mounts that disappear with the processes that use them.

A run first enters its own mount namespace, as root or through a user namespace where permitted. No mount is
left behind, however the run ends. The module calls the kernel directly and needs neither libfuse nor
fusermount.
"""

import ctypes
import functools
import os
import subprocess
import sys
from pathlib import Path

from chaos.launch import module_command
from kraft.system import IS_LINUX, posix

DEVICE = "/dev/fuse"
_CLONE_NEWNS = 0x00020000
_CLONE_NEWUSER = 0x10000000
_MS_REMOUNT = 1 << 5
_MS_BIND = 1 << 12
_MS_REC = 1 << 14
_MS_PRIVATE = 1 << 18
_MNT_DETACH = 2


def _check(result: int) -> None:
    if result != 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def enter_private_mounts() -> None:
    """Make future mounts private to this process and its children. Raises OSError."""
    libc = _libc()
    user = posix.os.geteuid()
    group = posix.os.getegid()
    _check(libc.unshare(_CLONE_NEWNS | (0 if user == 0 else _CLONE_NEWUSER)))
    if user != 0:
        Path("/proc/self/setgroups").write_text("deny")
        Path("/proc/self/uid_map").write_text(f"{user} {user} 1")
        Path("/proc/self/gid_map").write_text(f"{group} {group} 1")
    _check(libc.mount(b"none", b"/", None, _MS_REC | _MS_PRIVATE, None))


def mount_fuse(directory: Path) -> int:
    """Mount a file system on `directory`; returns the descriptor to serve it on. Raises OSError."""
    descriptor = os.open(DEVICE, os.O_RDWR | posix.os.O_CLOEXEC | posix.os.O_NONBLOCK)
    options = f"fd={descriptor},rootmode=40000,user_id={posix.os.geteuid()},group_id={posix.os.getegid()}"
    try:
        _check(_libc().mount(b"kraft-chaos", bytes(directory), b"fuse.kraft-chaos", 0, options.encode()))
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def mount_memory(directory: Path, size: str, *, again: bool = False) -> None:
    """Mount a tmpfs on `directory`, or change its size. Raises OSError."""
    flags = _MS_REMOUNT if again else 0
    _check(_libc().mount(b"kraft-chaos", bytes(directory), b"tmpfs", flags, f"size={size}".encode()))


def bind(source: Path, directory: Path) -> None:
    """Bind-mount `source` on `directory`. Raises OSError."""
    _check(_libc().mount(bytes(source), bytes(directory), None, _MS_BIND, None))


def unmount(directory: Path) -> None:
    """Unmount, even if the mount is in use. Raises OSError."""
    _check(_libc().umount2(bytes(directory), _MNT_DETACH))


@functools.cache
def refusal(kind: str = "FUSE") -> str | None:
    """Try a FUSE or tmpfs mount in another process. Returns a one-line reason if it fails, else None."""
    if kind == "FUSE" and not os.path.exists(DEVICE):
        return f"needs FUSE, and there is no {DEVICE} here"
    if not IS_LINUX:
        return "needs Linux"
    tried = subprocess.run(
        module_command("chaos.harness.power.mounting", kind), capture_output=True, text=True, check=False
    )
    if tried.returncode == 0:
        return None
    stderr = tried.stderr.strip().splitlines()
    return f"needs {kind} mounts, which are not allowed here ({stderr[-1] if stderr else 'no reason given'})"


def _try() -> int:
    try:
        enter_private_mounts()
        if sys.argv[1:] == ["tmpfs"]:
            mount_memory(Path("/tmp"), "1m")
        else:
            os.close(mount_fuse(Path("/tmp")))
    except OSError as error:
        print(error.strerror, file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(_try())
