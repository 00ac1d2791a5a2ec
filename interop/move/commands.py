"""Runs commands to their end. The `kraft` commands are shown with their output, as in a terminal."""

import asyncio
import contextlib
import os
import shlex
import sys
from collections.abc import AsyncIterator, Sequence

from interop.jvm import tail
from kraft.system.parent_exit import die_with_parent

PATIENCE = 180.0
"""Seconds for each command, and for each wait."""


class MoveError(Exception):
    """A step of the move has failed."""


async def output_of(command: Sequence[str]) -> str:
    """Run a command, and return its output. Raises MoveError unless the status is 0."""
    async with _started(command) as process:
        output = await _finish(process, command[0])
    if process.returncode != 0:
        raise MoveError(f"{command[0]} ended with status {process.returncode}: {tail(output)}")
    return output.decode()


async def kraft(bootstrap: str, words: str) -> None:
    """Run `kraft WORDS` at a cluster. Raises MoveError unless the status is 0."""
    async with _started(_kraft_command(bootstrap, words)) as process:
        _show(words, await _finish(process, f"kraft {words}"), process.returncode)


@contextlib.asynccontextmanager
async def kraft_in_background(bootstrap: str, words: str) -> AsyncIterator[None]:
    """Run `kraft WORDS`, and send SIGTERM at the exit. Raises MoveError unless the status is 0."""
    print(f"\n$ kraft {words} &", flush=True)
    async with _started(_kraft_command(bootstrap, words)) as process:
        assert process.stdout is not None
        reading = asyncio.create_task(process.stdout.read())
        yield
        if process.returncode is None:
            process.terminate()
        try:
            output = await asyncio.wait_for(reading, PATIENCE)
        except TimeoutError:
            raise MoveError(f"kraft {words} did not end within {PATIENCE:.0f} s") from None
        _show(f"{words}  # after SIGTERM", output, await process.wait())


def _kraft_command(bootstrap: str, words: str) -> list[str]:
    return [sys.executable, "-P", "-m", "kraft", *shlex.split(words), "-b", bootstrap, "--timeout", "60"]


def _show(words: str, output: bytes, status: int | None) -> None:
    print(f"\n$ kraft {words}\n{output.decode(errors='replace').rstrip()}", flush=True)
    if status != 0:
        raise MoveError(f"`kraft {words}` ended with status {status}")


async def _finish(process: asyncio.subprocess.Process, title: str) -> bytes:
    try:
        output, _ = await asyncio.wait_for(process.communicate(), PATIENCE)
    except TimeoutError:
        raise MoveError(f"{title} did not end within {PATIENCE:.0f} s") from None
    return output


@contextlib.asynccontextmanager
async def _started(command: Sequence[str]) -> AsyncIterator[asyncio.subprocess.Process]:
    """A process with all its output on one pipe. The exit kills the process if it still runs."""
    parent = os.getpid()
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        preexec_fn=lambda: die_with_parent(parent),
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
