"""The standard modules for code that never runs on Windows, such as `posix.os.fork()`.

The feature's entry must check `IS_LINUX` or `CAN_FORK`, and refuse in one line. This module imports on every
system. mypy checks the calls for Linux only.
"""

import sys
from typing import TYPE_CHECKING, Any

__all__ = ["fcntl", "mmap", "os", "resource", "selectors", "signal", "socket"]

if TYPE_CHECKING and sys.platform != "linux":
    fcntl: Any
    mmap: Any
    os: Any
    resource: Any
    selectors: Any
    signal: Any
    socket: Any
else:
    import mmap
    import os
    import selectors
    import signal
    import socket

    if sys.platform != "win32":
        import fcntl
        import resource
