"""A real folder that can lose power."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.syncs.real_disk import RealDisk


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[RealDisk]:
    """The disk of `tmp_path`."""
    with contextlib.closing(RealDisk(tmp_path, monkeypatch)) as made:
        yield made
