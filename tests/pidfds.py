"""Linux's process descriptors. conda-forge builds Python for older kernels, and so without these calls."""

import ctypes
import os

_PIDFD_SEND_SIGNAL = 424
_PIDFD_OPEN = 434


def pidfd_open(pid: int) -> int:
    """A descriptor that becomes readable when the process ends."""
    return _call(_PIDFD_OPEN, pid, 0)


def pidfd_send_signal(descriptor: int, signal: int) -> None:
    """Raises ProcessLookupError if the process is gone."""
    _call(_PIDFD_SEND_SIGNAL, descriptor, signal, 0, 0)


def _call(*arguments: int) -> int:
    result = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
