"""Builds the wheel of an earlier commit from the repository's history, and runs its nodes."""

from __future__ import annotations

from pathlib import Path

import pytest

from benchmarks import baseline
from kraft.launch.local_cluster import LocalCluster

OLDEST = baseline.COMMIT
BEFORE_QUEUES = "c148bf16"
"""0.4.0."""
PREVIOUS = "692f4a10"
"""0.5.0: the release before this release."""


def unpacked_wheel(folder: Path, commit: str) -> Path:
    """Build and unpack the wheel of a commit. Skips the test if the checkout lacks that commit."""
    try:
        return baseline.unpacked_wheel(folder, commit)
    except baseline.MissingError as error:
        pytest.skip(str(error))


def old_twin(cluster: LocalCluster, site: Path) -> LocalCluster:
    """The nodes of `cluster`, with the same ports and directories, run by the release in `site`."""
    return LocalCluster(cluster.plan, cluster.settings, lambda _: baseline.program_in(site), cluster.secret)
