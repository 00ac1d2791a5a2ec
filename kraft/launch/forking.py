"""Starts nodes through `kraft.launch.fork_server`, which describes the protocol.

`dev` imports this module before anything else, so the module imports little.
"""

import atexit
import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import IO, Final

from kraft.system import IS_LINUX, posix

NO_SYNCS: Final = "--no-syncs"
_MODULE: Final = "kraft.launch.fork_server"


class ForkedChild:
    """A child of the fork server. `channel` carries its exit status."""

    def __init__(self, pid: int, channel: IO[bytes]) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self._channel = channel
        self._waiting = threading.Lock()

    def kill(self) -> None:
        """Send SIGKILL."""
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, posix.signal.SIGKILL)

    def wait(self) -> int:
        """Block until the child ends, and return its exit status. The server's end kills its children."""
        with self._waiting:
            if self.returncode is None:
                with self._channel:
                    self.returncode = int(self._channel.readline() or -posix.signal.SIGKILL)
            return self.returncode


class ForkServer:
    """Runs the fork server until `close`. All nodes inherit its working directory, `cwd`.

    `module` is the server's program, which calls `fork_nodes`. Without `syncs`, the nodes sync no file.
    That is for data that are deleted with the cluster: a killed process does not lose the page cache.
    """

    def __init__(self, cwd: Path | None = None, module: str = _MODULE, *, syncs: bool = True) -> None:
        self.syncs = syncs
        self._cwd = cwd
        self._command = [sys.executable, "-P", "-m", module, str(os.getpid()), *([] if syncs else [NO_SYNCS])]
        self._running: contextlib.ExitStack | None = None

    def start(self) -> None:
        """Begin the imports, unless they have begun. The server ends with this thread. Raises OSError."""
        if self._running is not None:
            return
        with contextlib.ExitStack() as running:
            log = running.enter_context(tempfile.TemporaryFile())
            self._log = log
            self._requests, theirs = socket.socketpair()
            running.enter_context(self._requests)
            theirs.setblocking(True)  # despite an application's socket.setdefaulttimeout
            with theirs:
                process = subprocess.Popen(
                    self._command,
                    stdin=theirs.fileno(),
                    stdout=log,
                    stderr=log,
                    cwd=self._cwd,
                    start_new_session=True,
                )
            running.callback(process.wait)
            running.callback(process.kill)
            self._running = running.pop_all()

    def spawn(
        self, arguments: Sequence[str], environment: Mapping[str, str], log: int, ready: int
    ) -> ForkedChild:
        """A `Spawn` for `kraft-node run …`. The first call blocks during the imports. Raises StartError."""
        self.start()
        ours, theirs = socket.socketpair()
        theirs.setblocking(True)
        ours.setblocking(True)  # the imports take as long as the machine needs, and an exit closes the socket
        with ours:
            channel = ours.makefile("rb")
            try:
                with theirs:
                    posix.socket.send_fds(self._requests, [b"\0"], [theirs.fileno(), log, ready])
                ours.sendall(json.dumps([list(arguments), dict(environment)]).encode() + b"\n")
                pid = int(channel.readline())
            except OSError, ValueError:
                from kraft.launch.children import StartError

                channel.close()
                self._log.seek(0)
                logged = self._log.read().decode(errors="replace").strip() or "its log is empty"
                raise StartError(f"the process that forks the nodes has exited: {logged}") from None
            return ForkedChild(pid, channel)

    def close(self) -> None:
        """Kill the server."""
        if self._running is not None:
            self._running.close()


_started_ahead: list[ForkServer] = []


def start_ahead(*, syncs: bool) -> None:
    """Let a server import the nodes' code while this process imports its own."""
    if IS_LINUX:
        _started_ahead.append(server := ForkServer(syncs=syncs))
        atexit.register(server.close)
        with contextlib.suppress(OSError):  # the first node tries again, and reports the failure
            server.start()


@contextlib.contextmanager
def fork_server(module: str = _MODULE, *, syncs: bool = True) -> Iterator[ForkServer | None]:
    """The server of `start_ahead` if that fits, or else a new server.

    Gives None on other systems than Linux, where a fork without `exec` is unsafe or impossible.
    """
    if not IS_LINUX:
        yield None
        return
    fits = _started_ahead and module == _MODULE and _started_ahead[-1].syncs == syncs
    with contextlib.closing(_started_ahead.pop() if fits else ForkServer(None, module, syncs=syncs)) as forks:
        yield forks
