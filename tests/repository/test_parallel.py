"""Tests of one `xdist_group` run sequentially in one worker, so they can share exclusive resources."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

pytestmark = pytest.mark.xdist_group("parallel")


@pytest.fixture
def workers(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder that all workers of this run share."""
    base = tmp_path_factory.getbasetemp()
    folder = (base.parent if "PYTEST_XDIST_WORKER" in os.environ else base) / "workers-of-one-group"
    folder.mkdir(exist_ok=True)
    return folder


@pytest.mark.parametrize("member", range(12))
def test_groups_are_kept_together(member: int, workers: Path) -> None:
    own = os.environ.get("PYTEST_XDIST_WORKER", "alone")
    (workers / own).touch()
    assert [worker.name for worker in workers.iterdir()] == [own]
