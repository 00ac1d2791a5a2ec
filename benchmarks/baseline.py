"""Builds the release a9d6281 from the repository's history, for figures that compare with that release."""

from __future__ import annotations

import compileall
import contextlib
import functools
import os
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from collections.abc import Mapping
from pathlib import Path

from benchmarks.bench import Bench
from kraft.launch.local_cluster import LocalCluster

ROOT = Path(__file__).parents[1]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "kraft-node"
"""The folder for builds and downloads, which all checkouts share."""
COMMIT = "a9d6281"
"""The later build of 0.1.0: the oldest release that mixes with this release in any order."""


class MissingError(Exception):
    """The checkout lacks the history."""


def unpacked_wheel(folder: Path, commit: str = COMMIT) -> Path:
    """Build and unpack the wheel of a commit in `folder`. Raises MissingError."""
    found = subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT, capture_output=True, check=False)
    if found.returncode:
        raise MissingError(f"this checkout does not have the commit {commit}; clone the whole history")
    source, site = folder / "source", folder / "site"
    subprocess.run(["git", "archive", "-0", "-o", folder / "source.zip", commit], cwd=ROOT, check=True)
    _unzip(folder / "source.zip", source)
    build = [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", str(folder)]
    subprocess.run(build, cwd=source, check=True, capture_output=True)
    (wheel,) = folder.glob("*.whl")
    _unzip(wheel, site)
    return site


def _unzip(archive: Path, folder: Path) -> None:
    with zipfile.ZipFile(archive) as packed:
        packed.extractall(folder)


def program_in(site: Path) -> tuple[str, ...]:
    """The command that runs the `kraft` in `site`, with this environment's libraries.

    `-S` keeps the checkout off the path.
    """
    path = f"PYTHONPATH={site}:{sysconfig.get_paths()['purelib']}"
    return ("env", "PYTHONDONTWRITEBYTECODE=", path, sys.executable, "-S", "-P", "-m", "kraft")


@functools.cache
def program() -> tuple[str, ...]:
    """The command that runs a node of COMMIT. The first call builds the release. Raises MissingError."""
    site = CACHE / f"{COMMIT}-{sys.implementation.cache_tag}"
    if not site.is_dir():
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as folder:
            built = unpacked_wheel(Path(folder))
            compileall.compile_dir(built, quiet=1)
            with contextlib.suppress(OSError):  # another run was faster
                built.rename(site)
    return program_in(site)


def cluster(
    bench: Bench, controllers: int, brokers: int, settings: Mapping[str, str] | None = None
) -> contextlib.AbstractAsyncContextManager[LocalCluster]:
    """As `Bench.cluster`, with nodes of COMMIT. Raises MissingError."""
    return bench.cluster(controllers, brokers, settings, program())
