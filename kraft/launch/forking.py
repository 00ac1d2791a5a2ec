"""Starts nodes through `kraft.launch.fork_server`, which describes the protocol."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO

from kraft.launch.children import StartError
from kraft.system import posix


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

    `module` is the server's program, which calls `fork_nodes`.
    """

    def __init__(
        self, log_path: Path, cwd: Path | None = None, module: str = "kraft.launch.fork_server"
    ) -> None:
        self._log_path = log_path
        self._requests, theirs = socket.socketpair()
        theirs.setblocking(True)  # despite an application's socket.setdefaulttimeout
        command = [sys.executable, "-P", "-m", module, str(os.getpid())]
        with theirs, log_path.open("wb") as log:
            self._process = subprocess.Popen(
                command, stdin=theirs.fileno(), stdout=log, stderr=log, cwd=cwd, start_new_session=True
            )

    def spawn(
        self, arguments: Sequence[str], environment: Mapping[str, str], log: int, ready: int
    ) -> ForkedChild:
        """A `Spawn` for `kraft-node run …`. The first call blocks during the imports. Raises StartError."""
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
            except (OSError, ValueError):
                channel.close()
                logged = self._log_path.read_text(errors="replace").strip() or "its log is empty"
                raise StartError(f"the process that forks the nodes has exited: {logged}") from None
            return ForkedChild(pid, channel)

    def close(self) -> None:
        """Kill the server."""
        self._requests.close()
        self._process.kill()
        self._process.wait()
