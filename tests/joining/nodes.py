"""Forked nodes that start with `--init` or `--join`, each on its own ports of loopback."""

import asyncio
import io
import json
import os
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from cli.embedded import run
from cli.terminal.streams import Terminal
from kraft.launch.children import ManagedProcess, StartError, reserve_pair, spawn_program
from kraft.process.complaints import complaints_in
from kraft.server.joining.tokens import JoinToken, read_token
from kraft.server.processes.layout import PORT_STEP
from tests.forked_nodes import FORKS
from tests.ports import undialed_port
from tests.waiting import PATIENCE, until

HOST = "127.0.0.1"


class Machine:
    """One data directory, and ports for two processes. `start` takes the flags of the node."""

    def __init__(self, root: Path, name: str, listener: str) -> None:
        self.data = root / name
        self.token_file = self.data / "join-token"
        self.bootstrap = f"{HOST}:{reserve_pair(PORT_STEP)}"
        self.node_listener = f"{HOST}:{undialed_port()}"
        self.process: ManagedProcess | None = None
        self._log = root / f"{name}.log"
        self._listener = listener

    @property
    def token(self) -> JoinToken:
        return read_token(str(self.token_file))

    async def start(
        self, *flags: object, environment: Mapping[str, str] | None = None, program: Sequence[str] = ()
    ) -> int:
        """Start the node; returns its id once it serves. A `program` is executed instead of a fork."""
        command, spawn = (program, spawn_program) if program else (("kraft-node",), FORKS.spawn)
        own = ["--listeners", f"{self._listener}://{self.bootstrap}", "--node-listener", self.node_listener]
        arguments = [*command, "run", *own, "--log-dirs", str(self.data), *map(str, flags)]
        outside = {
            name: text for name, text in os.environ.items() if not name.startswith(("KRAFT_", "KAFKA_"))
        }
        self.process = ManagedProcess(
            self.data.name, arguments, self._log, {**outside, **(environment or {})}, spawn
        )
        return (await self.process.start(2 * PATIENCE)).node_id

    async def refusal(self, *flags: object) -> str:
        """The only error line of a start that fails, and changes no file."""
        before = self.files()
        with pytest.raises(StartError):
            await self.start(*flags)
        assert self.files() == before
        return self.complaint()

    def complaint(self) -> str:
        assert self.process is not None
        assert "Traceback" not in self.process.log_tail()
        (line,) = complaints_in(self.process.log_tail())
        return line

    def files(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in self.data.rglob("*") if path.is_file()}

    def log(self) -> str:
        return self._log.read_text() if self._log.exists() else ""

    async def kill(self) -> None:
        if self.process is not None and self.process.running:
            await self.process.kill()

    async def stop(self) -> None:
        assert self.process is not None
        assert await self.process.terminate(PATIENCE) == 0

    async def token_lists(self, count: int) -> None:
        async def has_all() -> bool:
            return len(self.token.addresses) == count

        await until(has_all)


@asynccontextmanager
async def machines(
    root: Path, names: Iterable[str], listener: str = "PLAINTEXT"
) -> AsyncIterator[list[Machine]]:
    """A machine for each name. Their nodes are killed at the end."""
    made = [Machine(root, name, listener) for name in names]
    try:
        yield made
    finally:
        for each in made:
            await each.kill()


async def kraft(*words: object, status: int = 0) -> str:
    """Run a command, and return all that it has printed."""
    out = io.StringIO()
    found = await asyncio.to_thread(run, [*map(str, words)], Terminal(out, out, io.StringIO()))
    assert found == status, out.getvalue()
    return out.getvalue()


async def ask(*words: object) -> Any:
    """The JSON of a command on a cluster, or None if the command has printed none."""
    out = io.StringIO()
    line = [*map(str, words), "--output=json", f"--timeout={PATIENCE}"]
    await asyncio.to_thread(run, line, Terminal(out, io.StringIO(), io.StringIO()))
    return json.loads(out.getvalue() or "null")
