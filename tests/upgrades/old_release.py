"""Builds the wheel of an earlier commit from the repository's history, and runs its nodes."""

import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path

import pytest

from kraft.launch.development import NO_WAITS_FOR_SYNCS
from kraft.launch.local_cluster import LocalCluster
from tests.releases import RELEASES, ROOT


def unpacked_wheel(folder: Path, version: str) -> Path:
    """Build and unpack the wheel of a release. Skips the test if the checkout lacks its commit."""
    commit = RELEASES[version].commit
    found = subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT, capture_output=True, check=False)
    if found.returncode:
        pytest.skip(f"this checkout does not have the commit {commit}; clone the whole history")
    source = folder / "source"
    site = folder / "site"
    subprocess.run(["git", "archive", "-0", "-o", folder / "source.zip", commit], cwd=ROOT, check=True)
    _unzip(folder / "source.zip", source)
    build = [
        "env",
        "HATCH_BUILD_NO_HOOKS=1",
        sys.executable,
        "-m",
        "hatchling",
        "build",
        "-t",
        "wheel",
        "-d",
        str(folder),
    ]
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
    settings = {key: value for key, value in cluster.settings.items() if key not in NO_WAITS_FOR_SYNCS}
    return LocalCluster(cluster.plan, settings, lambda _: program, cluster.secret)
