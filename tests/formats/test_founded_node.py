"""This version starts a node that a released version has founded with `--init`."""

import json
import sys
import tarfile
from pathlib import Path

import pytest

from tests.formats import (
    bucket_sample,
    checkpoint_sample,
    iceberg_sample,
    managed_sample,
    queue_sample,
    registry_sample,
)
from tests.formats.test_versions import HERE, WRITERS


def unpack(number: int, directory: Path) -> None:
    with tarfile.open(HERE / f"format-{number}.tar.xz") as packed:
        packed.extractall(directory, filter="fully_trusted")


@pytest.mark.cluster
@pytest.mark.parametrize("number", [each for each in sorted(WRITERS) if each >= 5])
async def test_a_founded_node_opens_whole(number: int, tmp_path: Path) -> None:
    unpack(number, tmp_path)
    expected = json.loads((tmp_path / "expected.json").read_text())
    await managed_sample.check(tmp_path, expected["since format 5"])


@pytest.mark.cluster
@pytest.mark.parametrize("number", [each for each in sorted(WRITERS) if each >= 6])
async def test_a_queue_on_two_processes_opens_whole(number: int, tmp_path: Path) -> None:
    unpack(number, tmp_path)
    await queue_sample.check(tmp_path, number)


@pytest.mark.cluster
@pytest.mark.parametrize("number", [each for each in sorted(WRITERS) if each >= 10])
async def test_a_registry_opens_whole(number: int, tmp_path: Path) -> None:
    unpack(number, tmp_path)
    await registry_sample.check(tmp_path)


@pytest.mark.cluster
@pytest.mark.skipif(sys.platform != "linux", reason="the bucket's path leads through /proc")
@pytest.mark.parametrize("number", [each for each in sorted(WRITERS) if each >= 11])
async def test_a_bucket_and_its_clusters_open_whole(number: int, tmp_path: Path) -> None:
    unpack(number, tmp_path)
    await bucket_sample.check(tmp_path, number)


@pytest.mark.cluster
@pytest.mark.skipif(sys.platform != "linux", reason="the bucket's path leads through /proc")
@pytest.mark.parametrize("number", [each for each in sorted(WRITERS) if each >= 13])
async def test_iceberg_tables_open_whole(number: int, tmp_path: Path) -> None:
    unpack(number, tmp_path)
    await iceberg_sample.check(tmp_path, number)


@pytest.mark.cluster
@pytest.mark.parametrize("number", [each for each in sorted(WRITERS) if each >= 14])
async def test_a_killed_broker_with_checkpoints_opens_whole(number: int, tmp_path: Path) -> None:
    unpack(number, tmp_path)
    await checkpoint_sample.check(tmp_path)
