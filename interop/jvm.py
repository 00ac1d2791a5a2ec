"""Fetches Java programs from Maven Central, and runs them as servers."""

import asyncio
import contextlib
import hashlib
import os
import shutil
import subprocess
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import BinaryIO

from interop.targets import Unavailable
from kraft.launch.children import StartError
from kraft.system import posix
from kraft.system.parent_exit import die_with_parent

SHORT_LIVED = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
"""Options that save CPU time in a JVM that does little work."""

_STAMP = ".complete"
_START_SECONDS = 180.0
_STOP_SECONDS = 20.0
_DOWNLOAD_SECONDS = 1200.0
_TAIL = 4096
_CHUNK = 64 * 1024


def fetch(pom: Path, jars: Path, goal: str = "copy-dependencies") -> Path:
    """Return the folder `jars` with the dependencies of `pom`, fetched if needed. Raises Unavailable."""
    for program in ("java", "mvn"):
        if shutil.which(program) is None:
            raise Unavailable(f"{pom.stem}: {program} is not installed. Install Java 25 and Maven.")
    wanted = hashlib.sha256(pom.read_bytes()).hexdigest()
    stamp = jars / _STAMP
    jars.parent.mkdir(parents=True, exist_ok=True)
    with open(jars.parent / ".lock", "w") as lock:
        posix.fcntl.flock(lock, posix.fcntl.LOCK_EX)
        if not stamp.is_file() or stamp.read_text() != wanted:
            shutil.rmtree(jars, ignore_errors=True)
            _run_maven(pom, f"dependency:{goal}", f"-Djars={jars}")
            stamp.write_text(wanted)
    return jars


def _run_maven(pom: Path, *arguments: str) -> None:
    try:
        done = subprocess.run(
            ["mvn", "-B", "-q", "-f", str(pom), *arguments],
            env={"MAVEN_OPTS": " ".join(("-Xmx512m", *SHORT_LIVED)), **os.environ},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_DOWNLOAD_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise Unavailable(f"{pom.stem}: Maven took too long to fetch the jars") from None
    if done.returncode != 0:
        raise Unavailable(f"{pom.stem}: Maven could not fetch the jars: {tail(done.stdout)}")


def java(jars: Path, main: str, *arguments: str, options: Sequence[str] = ()) -> list[str]:
    """The command line that runs a class with the jars of a folder."""
    return ["java", *options, "-cp", f"{jars}/*", main, *arguments]


@contextlib.asynccontextmanager
async def serving(command: Sequence[str], log: Path, ready: bytes) -> AsyncIterator[int]:
    """Run a server until the exit. Gives its process id once its output has `ready`. Raises StartError."""
    parent = os.getpid()
    process = await asyncio.create_subprocess_exec(
        *command,
        cwd=log.parent,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        start_new_session=True,
        preexec_fn=lambda: die_with_parent(parent),
    )
    assert process.stdout is not None
    serves = asyncio.Event()
    keeping = asyncio.create_task(_keep(process.stdout, log.open("wb", buffering=0), ready, serves))
    started = asyncio.create_task(serves.wait())
    try:
        await asyncio.wait((started, keeping), timeout=_START_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        if not serves.is_set():
            raise StartError(f"{log.stem} did not start: {_tail_of(log)}")
        yield process.pid
    finally:
        started.cancel()
        await _stop(process)
        await keeping


async def _keep(output: asyncio.StreamReader, log: BinaryIO, ready: bytes, serves: asyncio.Event) -> None:
    """Copy the server's output to its log, and watch for the ready message. A line may have any length."""
    recent = b""
    with log:
        while chunk := await output.read(_CHUNK):
            log.write(chunk)
            recent = recent[-len(ready) :] + chunk
            if ready in recent:
                serves.set()


async def _stop(process: asyncio.subprocess.Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        process.terminate()
    try:
        async with asyncio.timeout(_STOP_SECONDS):
            await process.wait()
    except TimeoutError:
        process.kill()
        await process.wait()


def _tail_of(log: Path) -> str:
    return tail(log.read_bytes())


def tail(output: bytes) -> str:
    """The end of a program's output, for an error message."""
    return output[-_TAIL:].decode(errors="replace").strip() or "no output"
