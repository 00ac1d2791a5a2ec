"""The proxy process for all connections: `python -m chaos.harness.network.proxy`.

Each node listener has a proxy port, which the node advertises. `chaos.harness.network.callers` identifies the
caller, so each direction of each link can be cut or delayed. A control connection sends the full rule set as
one JSON line. A reply line confirms that the rules apply.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import json
import sys
from collections.abc import Mapping
from typing import Any

from chaos.harness.network.callers import Address, callers
from chaos.harness.network.forwarding import CUT, Direction, End, join
from kraft.process.parent_exit import die_with_parent
from kraft.readiness import NodeAddresses, announce_ready

HOST = "127.0.0.1"
CONNECT_TIMEOUT = 3.0
MAX_RULES_BYTES = 1024 * 1024


class Rules:
    """The delay from one name to another, in seconds; 0.0 by default."""

    def __init__(self) -> None:
        self._delays: Mapping[tuple[str, str], float] = {}

    def replace(self, rules: list[list[Any]]) -> None:
        """Replace the rules with `[[from, to, seconds or null for a cut], …]`."""
        self._delays = {
            (str(source), str(target)): CUT if delay is None else float(delay)
            for source, target, delay in rules
        }

    def delay(self, source: str, target: str) -> float:
        """The current delay from `source` to `target`."""
        return self._delays.get((source, target), 0.0)


class Proxy:
    """All proxied ports and the connections on them."""

    def __init__(self, parent_pid: int) -> None:
        self._parent_pid = parent_pid
        self._rules = Rules()
        self._directions: set[Direction] = set()
        self._changed = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._unnamed: dict[Address, asyncio.Future[str]] = {}

    async def listen(self, port: int, target: str, target_port: int) -> None:
        """Forward connections on `port` to the node `target`. Raises OSError."""
        loop = asyncio.get_running_loop()

        def accepted() -> End:
            return _Accepted(self, target, target_port)

        await loop.create_server(accepted, HOST, port)

    def forward(self, end: End, peer: tuple[str, int], target: str, target_port: int) -> None:
        """Forward a new connection."""
        task = asyncio.get_running_loop().create_task(self._forward(end, peer, target, target_port))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _forward(self, end: End, peer: tuple[str, int], target: str, target_port: int) -> None:
        name = await self._name_of(peer)
        # A handshake needs both directions.
        while CUT in (self._rules.delay(name, target), self._rules.delay(target, name)):
            await self._changed.wait()
        upstream = End()
        loop = asyncio.get_running_loop()
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT):
                await loop.create_connection(lambda: upstream, HOST, target_port)
        except (OSError, TimeoutError):
            end.abort()
            return
        both = join(
            end,
            upstream,
            lambda: self._rules.delay(name, target),
            lambda: self._rules.delay(target, name),
        )
        self._directions = {each for each in self._directions if not each.is_over}
        self._directions.update(both)

    def _name_of(self, peer: Address) -> asyncio.Future[str]:
        """Identify the caller.

        Lookups are batched: otherwise, on a busy machine, callers would time out and reconnect faster than
        they are identified.
        """
        loop = asyncio.get_running_loop()
        if not self._unnamed:
            loop.call_soon(self._name_all)
        return self._unnamed.setdefault(peer, loop.create_future())

    def _name_all(self) -> None:
        unnamed, self._unnamed = self._unnamed, {}
        for peer, name in callers(unnamed, self._parent_pid).items():
            unnamed[peer].set_result(name)

    async def control(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve the control connection."""
        with contextlib.suppress(ConnectionError):
            while line := await reader.readline():
                self._rules.replace(json.loads(line))
                for direction in list(self._directions):
                    direction.look()
                self._changed.set()
                self._changed = asyncio.Event()
                writer.write(b"done\n")
                await writer.drain()
        writer.close()


class _Accepted(End):
    def __init__(self, proxy: Proxy, target: str, target_port: int) -> None:
        super().__init__()
        self._proxy = proxy
        self._target = target
        self._target_port = target_port

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Called by the event loop."""
        super().connection_made(transport)
        peer = transport.get_extra_info("peername")
        self._proxy.forward(self, (peer[0], peer[1]), self._target, self._target_port)


async def serve(ports: list[list[Any]], ready_fd: int, parent_pid: int) -> None:
    """Forward `[[port, node, its port], …]` until the end of the process."""
    proxy = Proxy(parent_pid)
    for port, target, target_port in ports:
        await proxy.listen(int(port), str(target), int(target_port))
    server = await asyncio.start_server(proxy.control, HOST, 0, limit=MAX_RULES_BYTES)
    address = server.sockets[0].getsockname()
    announce_ready(ready_fd, NodeAddresses(0, (address[0], address[1])))
    await server.serve_forever()


def main() -> int:
    """Parse the command line, and forward until killed."""
    parser = argparse.ArgumentParser(prog="chaos.harness.network.proxy")
    parser.add_argument("--ports", type=json.loads, required=True)
    parser.add_argument("--ready-fd", type=int, required=True)
    parser.add_argument("--parent-pid", type=int, required=True)
    arguments = parser.parse_args()
    die_with_parent(arguments.parent_pid)
    try:
        asyncio.run(serve(arguments.ports, arguments.ready_fd, arguments.parent_pid))
    except OSError as error:
        print(f"proxy: {error.strerror or error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
