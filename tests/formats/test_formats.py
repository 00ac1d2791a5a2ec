"""This version reads all data that released versions wrote."""

import asyncio
import json
import tarfile
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from kafkawire.compression import Compression
from kafkawire.records import BatchHeader, headers
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from kraft.process.clock import SystemClock
from metadata.levels import Level
from tests.formats import durability_sample, sample_cluster, secured_sample, stored_state
from tests.own_nodes import OwnNodes
from tests.waiting import PatientObserver

SETTINGS = {
    **sample_cluster.NODE_SETTINGS,
    # Clients use the real time, which moves further ahead of the nodes' clocks every day.
    "log.message.timestamp.after.max.ms": str(2**63 - 1),
    # librdkafka's admin client does not repeat a request that has met a change of the leader.
    "auto.leader.rebalance.enable": "false",
}

SAMPLES = sorted(Path(__file__).parent.glob("format-*.tar.xz"))


@pytest.fixture(autouse=True, params=SAMPLES, ids=lambda path: path.name.removesuffix(".tar.xz"))
def unpacked_sample(request: pytest.FixtureRequest, tmp_path: Path) -> None:
    with tarfile.open(request.param) as packed:
        packed.extractall(tmp_path, filter="fully_trusted")


def test_a_sample_has_every_codec_and_kind_of_file(tmp_path: Path) -> None:
    def batches(logs: str) -> list[BatchHeader]:
        return [each for path in tmp_path.glob(f"{logs}/*.log") for _, each in headers(path.read_bytes())]

    assert {each.compression for each in batches("broker-1/codecs-*")} == set(Compression)
    compacted = batches("broker-1/compacted-0")
    assert sum(each.record_count for each in compacted) < max(each.next_offset for each in compacted)
    assert batches("controller-101/__cluster_metadata-0")
    for pattern in ("*/*/*.txnindex", "*/*/*.checkpoint", "*/*/quorum-state", "*/meta.properties"):
        assert any(path.stat().st_size for path in tmp_path.glob(pattern)), pattern


def test_the_entries_of_a_sample_are_valid(tmp_path: Path, request: pytest.FixtureRequest) -> None:
    """A node passes over invalid entries, so no other test would notice a change of their layout."""
    has_entries = int(request.node.callspec.id.removeprefix("format-")) >= Level.DAMAGED_RANGES
    segments = [
        path for name in ("codecs", "compacted") for path in tmp_path.glob(f"broker-1/{name}-*/*.log")
    ]
    assert any(path.with_suffix(".entries").exists() for path in segments) == has_entries
    if has_entries:
        for path in segments:
            assert stored_state.headers_in_entries(path) == [each for _, each in headers(path.read_bytes())]


async def test_a_released_format_opens_whole(tmp_path: Path) -> None:
    """The nodes' clocks are set to the sample's time, so nothing has expired."""
    expected = json.loads((tmp_path / "expected.json").read_text())
    ahead = expected.pop("taken at") - SystemClock().wall_ms()
    if "stored" in expected:  # since format 2
        assert stored_state.describe(tmp_path) == expected.pop("stored")
    if expected.pop("version", None):
        assert stored_state.describe_format_3(tmp_path) == expected.pop("since format 3")
    if "since format 7" in expected:
        assert stored_state.describe_format_7(tmp_path) == expected.pop("since format 7")
    if "since format 18" in expected:
        defaults = stored_state.describe_format_18(tmp_path / durability_sample.FOLDER)
        assert defaults == expected.pop("since format 18")
    if "since format 4" in expected:
        await secured_sample.check(tmp_path, expected.pop("since format 4"))
    expected.pop("since format 5", None)  # see test_founded_node.py
    expected.pop("mirrored at", None)  # see test_mirror_sample.py
    strays = stored_state.strays(tmp_path)
    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan_cluster(1, 2, tmp_path), stack, tmp_path, SETTINGS, ahead)
        await nodes.start(nodes.plan.nodes)
        bootstrap = nodes.plan.bootstrap
        async with ClusterClient(bootstrap) as client:
            observer = PatientObserver(client)
            await observer.until(lambda: observer.all_report_in_sync({1, 2}))
        found = await asyncio.to_thread(sample_cluster.describe, bootstrap)
        found["quotas"] = await sample_cluster.describe_quotas(bootstrap)
        assert found == expected
        assert await asyncio.to_thread(sample_cluster.group_protocols, bootstrap) == sample_cluster.GROUPS
        assert sample_cluster.count_by_topic(found)["transactions"] == 10

        # The open transaction survived: taking over its id aborts it and unblocks readers.
        await asyncio.to_thread(sample_cluster.end_open_transaction, bootstrap)
        await asyncio.to_thread(sample_cluster.commit_one_more, bootstrap)
        later = await asyncio.to_thread(sample_cluster.describe, bootstrap)
        assert sample_cluster.count_by_topic(later)["transactions"] == 11
    assert stored_state.strays(tmp_path) == strays
