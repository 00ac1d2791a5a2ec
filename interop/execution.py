"""Runs one client's script and parses its output."""

import asyncio
import contextlib
import json
import os
import re
import secrets
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from interop.clients import ROOT, Client
from interop.steps import EXPECTED, FAILED, MISSING, OK, SHARE_STEPS, UNSUPPORTED
from interop.targets import Target
from kafkawire.errors import ErrorCode
from kraft.system import posix

_LINE_LIMIT = 1 << 20
_STDERR_KEPT = 1 << 16
_WORDS = frozenset({OK, FAILED, UNSUPPORTED})


@dataclass(frozen=True, slots=True)
class Outcome:
    """A step's outcome (`ok`, an error name, `unsupported`, `failed` or `missing`) and the reason."""

    outcome: str
    detail: str = ""


@dataclass(slots=True)
class Report:
    """A script's results. `trouble` describes a failure of the script itself, or is empty."""

    client: str
    library: str = ""
    version: str = ""
    outcomes: dict[str, Outcome] = field(default_factory=dict)
    trouble: str = ""
    stderr: str = ""
    steps: Collection[str] = tuple(EXPECTED)
    """The steps that the script may report."""

    def outcome(self, step: str) -> Outcome:
        """The outcome of any step in the table."""
        return self.outcomes.get(step, Outcome(MISSING, "the script did not report it"))


class OutputFormatError(Exception):
    """A script's output does not follow the format in README.md."""


def read_line(report: Report, line: bytes) -> None:
    """Add one line of a script's standard output to its report. Raises TellingError."""
    if not line.strip():
        return
    try:
        content = json.loads(line)
    except ValueError as bad:
        raise OutputFormatError(f"not JSON: {line[:200]!r}") from bad
    match content:
        case {"library": str(library), "version": str(version)}:
            report.library = library
            report.version = version
        case {"step": str(step), "outcome": str(outcome), **rest}:
            _check(report, step, outcome)
            report.outcomes[step] = Outcome(outcome, _one_line(rest.get("detail", "")))
        case _:
            raise OutputFormatError(f"neither a library nor a step: {line[:200]!r}")


def _check(report: Report, step: str, outcome: str) -> None:
    if step not in report.steps:
        raise OutputFormatError(f"there is no step {step!r}")
    if step in report.outcomes:
        raise OutputFormatError(f"{step} was reported twice")
    if outcome not in _WORDS and outcome not in ErrorCode.__members__:
        raise OutputFormatError(f"{step}: {outcome!r} is neither an outcome nor a Kafka error")


def _one_line(detail: Any) -> str:
    return re.sub(r"\s+", " ", str(detail)).strip()[:500]


async def run(client: Client, target: Target) -> Report:
    """Run a client's script through all steps."""
    arguments = ["--bootstrap", target.bootstrap, "--prefix", f"{client.name}-{secrets.token_hex(4)}"]
    arguments += ["--replication-factor", str(target.replication_factor)]
    report = Report(client.name)
    if not client.share_groups:
        report.outcomes = dict.fromkeys(SHARE_STEPS, Outcome(UNSUPPORTED, "the script has no share consumer"))
    return await run_script(report, client.command(*arguments), client.home, client.seconds)


async def run_script(report: Report, command: Sequence[str], home: Path, seconds: int) -> Report:
    """Fill `report` from a script that runs until it exits or times out. Kills the script's processes."""
    process = await asyncio.create_subprocess_exec(
        *command,
        cwd=home,
        env=_environment(os.environ),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        limit=_LINE_LIMIT,
        start_new_session=True,
    )
    assert process.stdout is not None
    assert process.stderr is not None
    stderr = asyncio.create_task(_tail(process.stderr))
    try:
        async with asyncio.timeout(seconds):
            await _listen(process.stdout, report)
            status = await process.wait()
        if status != 0:
            report.trouble = report.trouble or f"the script ended with status {status}"
    except TimeoutError:
        report.trouble = f"killed after {seconds} s"
    finally:
        # The script has its own session, so this kills only its processes.
        with contextlib.suppress(ProcessLookupError):
            posix.os.killpg(process.pid, posix.signal.SIGKILL)
        await process.wait()
        report.stderr = await stderr
    return report


async def _listen(stream: asyncio.StreamReader, report: Report) -> None:
    async for line in stream:
        try:
            read_line(report, line)
        except OutputFormatError as bad:
            report.trouble = str(bad)


async def _tail(stream: asyncio.StreamReader) -> str:
    kept = b""
    while piece := await stream.read(_STDERR_KEPT):
        kept = (kept + piece)[-_STDERR_KEPT:]
    return kept.decode(errors="replace")


def _environment(own: Mapping[str, str]) -> dict[str, str]:
    return {**own, "PYTHONPATH": str(ROOT), "PYTHONUNBUFFERED": "1"}
