"""Builds the wheel of an earlier commit from the repository's history, and runs its nodes."""

from __future__ import annotations

import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

import pytest

from kraft.launch.local_cluster import LocalCluster

ROOT = Path(__file__).parents[2]
OLDEST = "a9d6281"
"""The later build of 0.1.0: the oldest release that mixes with this release in any order."""
BEFORE_QUEUES = "c148bf16"
"""0.4.0."""
FIRST_WITH_QUEUES = "692f4a10"
"""0.5.0."""
PREVIOUS = "e13919c6"
"""0.6.0: the latest published release."""
FIRST_WITH_BUCKET = "4b2bd18b"
"""0.10.0."""


def unpacked_wheel(folder: Path, commit: str) -> Path:
    """Build and unpack the wheel of a commit. Skips the test if the checkout lacks that commit."""
    found = subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT, capture_output=True, check=False)
    if found.returncode:
        pytest.skip(f"this checkout does not have the commit {commit}; clone the whole history")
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


def old_twin(cluster: LocalCluster, site: Path) -> LocalCluster:
    """The nodes of `cluster`, with the same ports and directories, run by the release in `site`."""
    path = f"PYTHONPATH={site}:{sysconfig.get_paths()['purelib']}"
    # `-S` keeps the checkout off the path.
    program = ("env", "PYTHONDONTWRITEBYTECODE=", path, sys.executable, "-S", "-P", "-m", "kraft")
    return LocalCluster(cluster.plan, cluster.settings, lambda _: program, cluster.secret)
