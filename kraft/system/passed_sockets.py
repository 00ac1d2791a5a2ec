"""Opens connections to a child process, by passing one end of a socket pair over the control socket.

macOS empties and shuts down a passed socket if its sender closes it before the receiver has taken it (see
`unp_gc` in XNU). So `children.receive_socket` sends a receipt of one byte, and the sender waits for that.
"""

import asyncio
import contextlib
import socket
from collections import deque

from kraft.system import children
from kraft.system.child_exit import ChildProcess


class ChildConnector:
    """Owns the control socket from `children.start_with_socket`. Use it on one event loop."""

    def __init__(self, child: ChildProcess, control: socket.socket) -> None:
        self._child = child
        self._control = control
        self._in_transit: deque[socket.socket] = deque()
        self._loop = asyncio.get_running_loop()
        control.setblocking(False)
        self._loop.add_reader(control.fileno(), self._read_receipts)

    def connect(self) -> socket.socket:
        """A new connection. Raises OSError if the child has ended, or if the control socket is full."""
        with contextlib.ExitStack() as on_failure:
            ours, theirs = (on_failure.enter_context(end) for end in socket.socketpair())
            children.send_socket(self._control, theirs, self._child)
            on_failure.pop_all()
        self._in_transit.append(theirs)
        return ours

    def _read_receipts(self) -> None:
        try:
            receipts = self._control.recv(4096)
        except BlockingIOError:
            return
        except OSError:
            receipts = b""
        if not receipts:
            self.close()
        self._release(len(receipts))

    def _release(self, count: int) -> None:
        for _ in range(min(count, len(self._in_transit))):
            self._in_transit.popleft().close()

    def close(self) -> None:
        """Close the control socket. The connections that the child has received stay open."""
        if self._control.fileno() >= 0:
            self._loop.remove_reader(self._control.fileno())
            self._control.close()
        self._release(len(self._in_transit))
