"""The socket calls that send records, and that watch an idle connection."""

import errno
import os
import socket
import sys
from collections.abc import Callable
from struct import Struct
from typing import Final

MORE_FOLLOWS: Final[int] = getattr(socket, "MSG_MORE", 0)
"""Flag of `send` that holds bytes back for the next write. Other systems than Linux send them at once."""

_TCP_INFO: Final = Struct("<44xI4xI")


def _cannot_send_file(target: int, source: int, position: int, count: int) -> int:
    del target, source, position, count
    raise OSError(errno.ENOSYS, "Windows has no sendfile")


send_file: Final[Callable[[int, int, int, int], int]] = getattr(os, "sendfile", _cannot_send_file)
"""(socket, file, position, count) -> bytes sent. On macOS the position is mandatory, and a count of 0 means
the rest of the file. On Windows a node's files offer no descriptor for this call."""


CAN_PROBE: Final = sys.platform == "linux" and hasattr(socket, "TCP_USER_TIMEOUT")
"""Whether the kernel supports `probe_when_idle`."""


def probe_when_idle(set_option: Callable[[int, int, int], object], after: int, patience: int) -> None:
    """Have the kernel probe a TCP connection that was silent for `after` seconds, without waking a process.

    The connection fails if probes or data stay unacknowledged until `after` + `patience` seconds.
    """
    if sys.platform == "linux" and CAN_PROBE:
        set_option(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, after)
        set_option(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        set_option(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, (after + patience) * 1000)
        set_option(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


def idle_seconds(get_option: Callable[[int, int, int], bytes]) -> tuple[float, float] | None:
    """The seconds since a TCP socket has last sent, and last received. None unless on Linux."""
    if sys.platform == "linux" and hasattr(socket, "TCP_INFO"):
        sent, received = _TCP_INFO.unpack(get_option(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size))
        return sent / 1000, received / 1000
    return None
