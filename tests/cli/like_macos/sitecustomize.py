"""Imitates macOS in every Python process that has this folder on its PYTHONPATH.

The process calls itself `darwin`, lacks Linux's calls, starts with 256 open files, and may not fork.
"""

import ctypes
import errno
import importlib
import mmap
import os
import resource
import select
import socket
import sys
import sysconfig

LINUX_ONLY = {
    os: "fdatasync pidfd_open posix_fadvise posix_fallocate pipe2 eventfd memfd_create splice waitid "
    "copy_file_range sched_getaffinity O_DIRECT O_TMPFILE O_NOATIME",
    socket: "MSG_MORE TCP_INFO TCP_CORK TCP_QUICKACK TCP_KEEPIDLE TCP_USER_TIMEOUT SOCK_NONBLOCK",
    select: "epoll EPOLLIN EPOLLRDHUP POLLRDHUP",
    mmap: "MADV_HUGEPAGE MADV_NOHUGEPAGE MAP_POPULATE",
    resource: "prlimit",
}
OPEN_MAX = 10240

linux_sendfile = os.sendfile
linux_setrlimit = resource.setrlimit


class Library(ctypes.CDLL):
    def __getitem__(self, name: str) -> object:
        if name in ("prctl", "sync_file_range", "syncfs", "malloc_trim", "mallopt"):
            raise AttributeError(name)
        return super().__getitem__(name)


def sendfile(target: int, source: int, offset: int, count: int, /) -> int:
    """The offset is mandatory, and a count of 0 means the rest of the file."""
    return linux_sendfile(target, source, int(offset), count or os.fstat(source).st_size)


def setrlimit(kind: int, limits: tuple[int, int]) -> None:
    if kind == resource.RLIMIT_NOFILE and limits[0] > OPEN_MAX:
        raise ValueError("current limit exceeds maximum limit")
    linux_setrlimit(kind, limits)


def refuse_forks_and_proc(event: str, arguments: tuple[object, ...]) -> None:
    if event in ("os.fork", "os.forkpty"):
        raise RuntimeError("a fork without exec is unsafe on macOS")
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(("/proc/", "/sys/")):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), arguments[0])


for module, names in LINUX_ONLY.items():
    for name in names.split():
        vars(module).pop(name, None)
os.process_cpu_count = os.cpu_count  # as Python defines it without sched_getaffinity
ctypes.CDLL = Library
os.sendfile = sendfile
resource.setrlimit = setrlimit
setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
sys.addaudithook(refuse_forks_and_proc)
sys.modules["uvloop"] = None  # its Linux build uses epoll
# These parts of the standard library would look for modules that only a build for macOS has.
sysconfig.get_config_vars()
for name in ("shutil", "urllib.request", "uuid"):
    importlib.import_module(name)
sys.platform = "darwin"
