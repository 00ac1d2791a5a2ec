"""Runs commands inside the test's process, and waits for conditions."""

import asyncio
import json
import shlex
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from typer.testing import CliRunner

from cli.app import app
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.coordinators import Coordinator, CoordinatorType
from tests.sdk.servers.apache_cluster import BROKER_IDS
from tests.waiting import PATIENCE, until

KRAFT = pytest.param("kraft", marks=pytest.mark.cluster)
APACHE = pytest.param("apache", marks=pytest.mark.apache)
only_kraft = pytest.mark.parametrize("kind", [KRAFT], indirect=True)
only_apache = pytest.mark.parametrize("kind", [APACHE], indirect=True)


class CommandOutput(NamedTuple):
    status: int
    stdout: str
    stderr: str

    @property
    def rows(self) -> list[str]:
        """The lines of stdout, with one space between columns."""
        return [" ".join(line.split()) for line in self.stdout.splitlines()]


class CommandRunner:
    """Runs `kraft`. The first argument is split as a shell would split it; further arguments stay whole."""

    def __call__(
        self,
        line: str,
        *arguments: object,
        input: str | bytes | None = None,  # noqa: A002 - as in subprocess.run
        status: int | None = 0,
    ) -> CommandOutput:
        """Run a command, and assert its exit status unless `status` is None."""
        words = [*shlex.split(line), *map(str, arguments)]
        result = CliRunner().invoke(app, words, input=input, catch_exceptions=False, prog_name="kraft")
        assert status in (None, result.exit_code), f"status {result.exit_code} of {words}:\n{result.output}"
        return CommandOutput(result.exit_code, result.stdout, result.stderr)

    def json(self, *arguments: object, **options: Any) -> Any:
        """Run a command with `--output json`, and parse the output."""
        return json.loads(self(*arguments, "--output", "json", **options).stdout)

    async def run(self, *arguments: object, **options: Any) -> CommandOutput:
        """Run a command in a thread, while the test's event loop goes on."""
        return await asyncio.to_thread(self, *arguments, **options)

    async def run_json(self, *arguments: object, **options: Any) -> Any:
        return await asyncio.to_thread(self.json, *arguments, **options)


async def settled(address: str) -> None:
    """Wait until a broker knows the other brokers and the internal topics."""

    async with (
        asyncio.timeout(PATIENCE),
        ClusterClient(address, ClusterOptions(metadata_timeout=PATIENCE)) as client,
    ):
        await until(lambda: client.metadata([]), lambda seen: len(seen.brokers) == len(BROKER_IDS))
        for coordinator_type in CoordinatorType:
            await Coordinator(client, coordinator_type, "first").connection()


def isolate(monkeypatch: pytest.MonkeyPatch, home: Path) -> None:
    """Hide the developer's contexts and terminal settings from commands."""
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(home / ".config"))
    monkeypatch.setenv("COLUMNS", "120")
    for variable in (
        "FORCE_COLOR",
        "NO_COLOR",
        "TTY_COMPATIBLE",
        "KRAFT_BOOTSTRAP",
        "KRAFT_CONTEXT",
        "KRAFT_TIMEOUT",
    ):
        monkeypatch.delenv(variable, raising=False)
