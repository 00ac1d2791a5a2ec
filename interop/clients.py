"""The available clients: their requirements, installation and command lines."""

import contextlib
import hashlib
import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from interop.jvm import SHORT_LIVED
from interop.targets import Unavailable
from kraft.system import posix

FOLDER = Path(__file__).parent
ROOT = FOLDER.parent
CACHE = ROOT / ".interop"

_STAMP = ".installed"
_DEFAULT_SECONDS = 180
_INSTALL_SECONDS = 1200
_INSTALL_ATTEMPTS = 2
_VERSION_ARGUMENT = {"go": "version", "java": "-version", "kcat": "-V"}
_VERSION = re.compile(r"(?:librdkafka |\bgo|[vV ]|\")(\d+(?:\.\d+)*)")
_TAIL = 40
_LOCK = Path(tempfile.gettempdir()) / f"kraft-interop-{posix.os.geteuid()}.lock"
_ENVIRONMENT = {
    "MAVEN_OPTS": " ".join(
        ("-Xmx512m", "-Dmaven.wagon.http.retryHandler.count=3", "-Dmaven.wagon.rto=60000", *SHORT_LIVED)
    ),
}
"""Default environment for `install`.

Otherwise Maven takes a quarter of the memory, fails on a dropped pooled connection, and waits half an hour on
a stalled connection.
"""


class InstallError(Exception):
    """A client's `install` failed. The message has the tail of its output."""


class FetchError(InstallError):
    """The installation failed because of a registry, not because of the client's files."""


@dataclass(frozen=True, slots=True)
class Client:
    """One folder with a `client.toml`; see README.md for its keys."""

    name: str
    folder: Path
    title: str
    language: str
    needs: Mapping[str, str]
    shared: Sequence[str]
    install: Sequence[Sequence[str]]
    unfetched: Sequence[str]
    run: Sequence[str]
    seconds: int
    share_groups: bool

    @property
    def home(self) -> Path:
        """The directory of the client's copy, in which its commands run."""
        return CACHE / self.name

    def command(self, *arguments: str) -> list[str]:
        """The script's command line."""
        return [*_filled(self.run), *arguments]


def load(folder: Path) -> Client:
    """Load the client of a folder. Raises TypeError for an unknown key, and KeyError for a missing key."""
    keys = tomllib.loads((folder / "client.toml").read_text(encoding="utf-8"))
    client = Client(
        folder.name.replace("_", "-"),
        folder,
        keys.pop("title"),
        keys.pop("language"),
        keys.pop("needs", {}),
        keys.pop("shared", []),
        keys.pop("install", []),
        keys.pop("unfetched", []),
        keys.pop("run"),
        keys.pop("seconds", _DEFAULT_SECONDS),
        keys.pop("share_groups", False),
    )
    if keys:
        raise TypeError(f"{folder.name}/client.toml: unknown {', '.join(keys)}")
    return client


def every_client() -> dict[str, Client]:
    """All clients by name."""
    clients = (load(path.parent) for path in sorted(FOLDER.glob("*/client.toml")))
    return {client.name: client for client in clients}


def check_needs(client: Client) -> None:
    """Raises Unavailable unless every program that the client needs is installed and new enough."""
    for program, least in client.needs.items():
        path = shutil.which(program)
        if path is None:
            raise Unavailable(f"{client.title}: {program} is not installed")
        asked = subprocess.run(
            [path, _VERSION_ARGUMENT.get(program, "--version")], capture_output=True, text=True, check=False
        )
        found = _VERSION.search(" " + asked.stdout + asked.stderr)
        if found is None or _numbers(found[1]) < _numbers(least):
            has = found[1] if found else "of unknown version"
            raise Unavailable(f"{client.title}: needs {program} {least}, and {has} is installed")


def prepare(client: Client) -> None:
    """Copy the client's folder to its home and install it, unless both are up to date.

    Raises Unavailable or InstallError; FetchError if a registry failed.
    """
    check_needs(client)
    with _install_lock() if client.install else contextlib.nullcontext():
        _prepare(client)


@contextlib.contextmanager
def _install_lock() -> Iterator[None]:
    """Allow one installation per user at a time.

    Processes share the homes, and all checkouts share the download caches. Maven 3 does not lock its cache.
    """
    descriptor = os.open(_LOCK, os.O_RDWR | os.O_CREAT | posix.os.O_NOFOLLOW | posix.os.O_CLOEXEC, 0o600)
    try:
        posix.fcntl.flock(descriptor, posix.fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _prepare(client: Client) -> None:
    files = _files(client)
    stamp = _digest(client, files)
    home = client.home
    if (home / _STAMP).is_file() and (home / _STAMP).read_text() == stamp:
        return
    home.mkdir(parents=True, exist_ok=True)
    (home / _STAMP).unlink(missing_ok=True)
    for source, destination in files:
        (home / destination).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(source, home / destination)
    for command in client.install:
        _install(client, _filled(command))
    (home / _STAMP).write_text(stamp)


def _install(client: Client, command: list[str]) -> None:
    """Run `install`, with one retry for transient registry or network failures.

    Raises FetchError if the last output matches the client's `unfetched`, otherwise InstallError.
    """
    output = ""
    for _ in range(_INSTALL_ATTEMPTS):
        status, output = _attempt(client, command)
        if status == 0:
            return
        output = f"{output}\nstatus {status}"
    kind = FetchError if any(mark in output for mark in client.unfetched) else InstallError
    raise kind(_complaint(client, command, f"failed {_INSTALL_ATTEMPTS} times", output))


def _attempt(client: Client, command: list[str]) -> tuple[int, str]:
    """Return the command's exit status and output. Raises InstallError on timeout."""
    try:
        done = subprocess.run(
            command,
            cwd=client.home,
            env={**_ENVIRONMENT, **os.environ},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=_INSTALL_SECONDS,
            check=False,
        )
    except subprocess.TimeoutExpired as late:
        output = _text(late.stdout or b"")
        raise InstallError(_complaint(client, command, "took too long", output)) from late
    return done.returncode, _text(done.stdout)


def _complaint(client: Client, command: list[str], what: str, output: str) -> str:
    tail = "\n".join(output.splitlines()[-_TAIL:])
    return f"{client.title}: {' '.join(command)} {what}\n{tail}"


def _text(output: bytes) -> str:
    return output.decode(errors="replace").strip()


def _files(client: Client) -> list[tuple[Path, Path]]:
    """Each file and its path in the client's home."""
    own = sorted(
        path for path in client.folder.rglob("*") if path.is_file() and "__pycache__" not in path.parts
    )
    lent = [FOLDER / name for name in client.shared]
    return [(path, path.relative_to(client.folder)) for path in own] + [
        (path, Path(path.name)) for path in lent
    ]


def _digest(client: Client, files: Sequence[tuple[Path, Path]]) -> str:
    digest = hashlib.sha256()
    for program in sorted(client.needs):
        digest.update(f"{shutil.which(program)}\n".encode())
    for source, destination in files:
        content = source.read_bytes()
        digest.update(f"{destination} {len(content)}\n".encode() + content)
    return digest.hexdigest()


def _filled(words: Sequence[str]) -> list[str]:
    return [word.replace("{python}", sys.executable).replace("{root}", str(ROOT)) for word in words]


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(int(part) for part in version.split("."))
