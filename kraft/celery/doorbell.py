"""A descriptor by which the client's thread wakes the thread that consumes."""

from contextlib import suppress

from kraft.sync.threads import unpatched
from kraft.system.sockets import native_pair
from kraft.system.waits import wait_for_socket


class Doorbell:
    """Stays readable from `ring` until `clear`. Any thread may ring, also after `close`."""

    def __init__(self) -> None:
        # gevent's sockets belong to one thread, so these are the interpreter's own.
        self._reader, self._writer = native_pair(unpatched)
        self._reader.setblocking(False)
        self._writer.setblocking(False)
        self._is_rung = False

    def fileno(self) -> int:
        """The descriptor for an event loop."""
        return int(self._reader.fileno())

    def ring(self) -> None:
        """Make the descriptor readable."""
        if not self._is_rung:
            self._is_rung = True
            with suppress(OSError):
                self._writer.send(b"!")

    def clear(self) -> None:
        """Undo `ring`. Look for messages afterwards, because a ring may get lost meanwhile."""
        with suppress(OSError):
            self._reader.recv(4096)
        self._is_rung = False

    def wait(self, timeout: float | None) -> None:
        """Wait up to `timeout` seconds for a ring. The wait may end early."""
        wait_for_socket(self.fileno(), timeout)

    def close(self) -> None:
        """Close the descriptors."""
        self._reader.close()
        self._writer.close()
