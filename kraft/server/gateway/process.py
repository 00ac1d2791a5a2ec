"""Starts the console's process, and connects to the process.

The child has one end of a socket pair, the control socket. For each connection the node makes
another pair, and passes one end over the control socket. These sockets have no name: no other process can
reach them, and they leave no file behind. Connections queue in the control socket while the child starts.
"""

import asyncio
import os
import sys
from collections.abc import Sequence

import aiohttp
import msgspec
from aiohttp.client_proto import ResponseHandler

from kraft.admin.console.handover import TRUSTED_VARIABLE, ChildSettings
from kraft.admin.console.page_files import PageFiles
from kraft.system import children
from kraft.system.child_exit import watch_exit
from kraft.system.passed_sockets import ChildConnector
from kraft.system.sockets import connect_pair_end


class _PairConnector(aiohttp.BaseConnector):
    def __init__(self, control: ChildConnector) -> None:
        super().__init__(force_close=True)
        self._control = control

    async def _create_connection(self, *_: object, **__: object) -> ResponseHandler:
        return await connect_pair_end(self._factory, self._control.connect())


class ConsoleProcess:
    """A running console. `http` sends requests to the console. Raises OSError if no process can start."""

    def __init__(self, settings: ChildSettings, trusted: Sequence[str]) -> None:
        self.settings = settings
        self.files = PageFiles()
        """The files that fit this process's API, even if the package was upgraded under the node."""
        # The node's own variables may hold the cluster's secret.
        environment = {k: v for k, v in os.environ.items() if not k.startswith(("KAFKA_", "KRAFT_"))}
        environment |= {
            f"{TRUSTED_VARIABLE}{number}": certificate for number, certificate in enumerate(trusted)
        }
        environment["PYTHONPATH"] = os.pathsep.join(sys.path)
        argument = msgspec.json.encode(settings).decode()
        command = [sys.executable, "-P", "-m", "kraft.admin.console.child", argument]
        self._child, control = children.start_with_socket(command, environment, stderr=None)
        self._control = ChildConnector(self._child, control)
        self.pid = self._child.pid
        self.is_serving = True
        self._ended = watch_exit(self._child)
        self.http = aiohttp.ClientSession(
            connector=_PairConnector(self._control),
            cookie_jar=aiohttp.DummyCookieJar(),
            timeout=aiohttp.ClientTimeout(),
            auto_decompress=False,
        )

    def stop(self, timeout: float) -> None:
        """Ask the process to end, and kill the process after `timeout` seconds."""
        self.is_serving = False
        self._control.close()
        asyncio.get_running_loop().call_later(timeout, self._child.kill)

    async def reap(self) -> int:
        """Wait for the process to end, and release its control socket. Returns the exit status."""
        status = await self._ended
        self.is_serving = False
        self._control.close()
        # The session keeps no idle connection. Each request in flight reads to the end of its own socket,
        # and would wait for ever if `close` took that socket away.
        self.http.detach()
        return status
