"""The proxy process for all connections: `python -m kraft.testing.network.proxy`.

Each node listener has a proxy port, which the node advertises. `kraft.testing.network.callers` identifies the
caller, so each direction of each link can be disconnected or delayed. A control connection sends the full
rule set as one JSON line. The proxy confirms with one line that the rules apply.

Identifying a caller takes milliseconds, so callers are identified only while there are rules.
"""

import argparse
import asyncio
import contextlib
import errno
import json
import socket
import sys
import weakref

from kraft.process.readiness import NodeAddresses, announce_ready
from kraft.system import loops
from kraft.system.children import raise_file_limit
from kraft.system.parent_exit import die_with_parent
from kraft.testing.network.callers import Ports, callers
from kraft.testing.network.forwarding import DISCONNECTED, Direction, End, join

HOST = "127.0.0.1"
CONNECT_TIMEOUT = 3.0
MAX_RULES_BYTES = 1024 * 1024


class _Accepted(End):
    """The caller's end of a connection to the node `target`. `caller` is empty until it is identified."""

    def __init__(self, proxy: Proxy, target: str, target_port: int) -> None:
        super().__init__()
        self._proxy = proxy
        self.target = target
        self.target_port = target_port
        self.caller = ""
        self.ports: Ports = (0, 0)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Called by the event loop."""
        super().connection_made(transport)
        self.ports = (transport.get_extra_info("peername")[1], transport.get_extra_info("sockname")[1])
        self._proxy.forward(self)


class Proxy:
    """All proxied ports and the connections on them."""

    def __init__(self, parent_pid: int) -> None:
        self._parent_pid = parent_pid
        self._delays: dict[tuple[str, str], float] = {}
        self._directions: set[Direction] = set()
        self._changed = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._unidentified: weakref.WeakSet[_Accepted] = weakref.WeakSet()

    async def listen(self, host: str, port: int, target: str, target_port: int) -> None:
        """Forward connections to `host:port` to the node `target`. Raises OSError."""
        loop = asyncio.get_running_loop()
        await loop.create_server(
            lambda: _Accepted(self, target, target_port), host, port, family=socket.AF_INET
        )

    def forward(self, end: _Accepted) -> None:
        """Forward a new connection."""
        self._unidentified.add(end)
        task = asyncio.get_running_loop().create_task(self._forward(end))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _forward(self, end: _Accepted) -> None:
        def there() -> float:
            return self._delays.get((end.caller, end.target), 0.0)

        def back() -> float:
            return self._delays.get((end.target, end.caller), 0.0)

        self._identify_callers()
        while DISCONNECTED in (there(), back()):  # a handshake needs both directions
            await self._changed.wait()
        upstream = End()
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                await asyncio.get_running_loop().create_connection(lambda: upstream, HOST, end.target_port)
        except OSError as error:
            if error.errno == errno.EMFILE:
                print("cannot forward a connection: too many open files", file=sys.stderr)
            end.abort()
            return
        self._directions = {direction for direction in self._directions if not direction.is_over}
        self._directions.update(join(end, upstream, there, back))

    def _identify_callers(self) -> None:
        """Identify all new callers in one lookup, if there are rules.

        With a lookup for each caller, callers on a busy machine would reconnect faster than they are
        identified.
        """
        if self._delays and (ends := list(self._unidentified)):
            self._unidentified.clear()
            names = callers([end.ports for end in ends], self._parent_pid)
            for end in ends:
                end.caller = names[end.ports]

    async def control(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve the control connection. A line is `[[from, to, seconds or Infinity for a disconnect], …]`."""
        with contextlib.suppress(ConnectionError):
            while line := await reader.readline():
                self._delays = {(source, target): delay for source, target, delay in json.loads(line)}
                self._identify_callers()
                for direction in list(self._directions):
                    direction.send_due()
                self._changed.set()
                self._changed = asyncio.Event()
                writer.write(b"done\n")
                await writer.drain()
        writer.close()


async def serve(ports: list[tuple[str, int, str, int]], ready_fd: int, parent_pid: int) -> None:
    """Forward `[[host, port, node, its port], …]` until the end of the process."""
    proxy = Proxy(parent_pid)
    for host, port, target, target_port in ports:
        await proxy.listen(host, port, target, target_port)
    server = await asyncio.start_server(proxy.control, HOST, 0, limit=MAX_RULES_BYTES)
    address = server.sockets[0].getsockname()
    announce_ready(ready_fd, NodeAddresses(0, (address[0], address[1])))
    await server.serve_forever()


def main() -> int:
    """Parse the command line, and forward until killed."""
    parser = argparse.ArgumentParser(prog="kraft.testing.network.proxy")
    parser.add_argument("--ports", type=json.loads, required=True)
    parser.add_argument("--ready-fd", type=int, required=True)
    parser.add_argument("--parent-pid", type=int, required=True)
    arguments = parser.parse_args()
    die_with_parent(arguments.parent_pid)
    raise_file_limit()
    try:
        loops.run(serve(arguments.ports, arguments.ready_fd, arguments.parent_pid))
    except OSError as error:
        print(f"proxy: {error.strerror or error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
