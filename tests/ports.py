"""Ports for nodes that found a cluster.

Such a node refuses a port on which another node calls. The system may assign the port of a node that another
test has killed, and whose peers still dial it. These ports lie below the system's range instead, and all test
processes take them in turn.
"""

import contextlib
import getpass
import tempfile
from pathlib import Path

from kraft.launch.children import reserve_port
from kraft.server.processes.layout import PORT_STEP

_PORTS = [port for port in range(21_000, 29_000) if port % (2 * PORT_STEP) < PORT_STEP]
_TALLY = Path(tempfile.gettempdir(), f"kraft-test-ports-{getpass.getuser()}")
"""Has a byte for each port that was taken. An append is atomic, so it needs no lock."""


def undialed_port() -> int:
    """A free port that no recent test has had. The same holds for the port of a node's second process."""
    while True:
        with _TALLY.open("ab", buffering=0) as tally:
            tally.write(b".")
            port = _PORTS[tally.tell() % len(_PORTS)]
        with contextlib.suppress(OSError):
            reserve_port(port=port + PORT_STEP)
            return reserve_port(port=port)
