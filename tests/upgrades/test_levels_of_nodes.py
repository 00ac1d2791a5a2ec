"""Feature levels take effect in running nodes, and a node refuses what a newer release has written."""

from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.groups.consumer_group_heartbeat import ConsumerGroupHeartbeatRequest
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.transactions import TransactionalProducer
from kraft.launch.children import StartError, concurrently
from kraft.launch.local_cluster import LocalCluster, plan_cluster
from logstore.checkpoints import read_meta_properties
from logstore.disk.storage import LocalStorage
from metadata.levels import NEWEST_LEVEL
from tests.admin.support import CommandRunner, isolate
from tests.forked_nodes import forked_cluster
from tests.node.protocol.conftest import Wire
from tests.registry.rest_client import Refused, Rest
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster

NEW_CLUSTER = {
    "cluster.version": NEWEST_LEVEL,
    "eligible.leader.replicas.version": 1,
    "group.version": 1,
    "share.version": 2,
    "transaction.version": 2,
}
cli = CommandRunner()


@pytest.fixture
async def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[LocalCluster]:
    isolate(monkeypatch, tmp_path)
    async with forked_cluster(plan_cluster(1, 1, tmp_path)) as nodes:
        await nodes.start(PATIENCE)
        monkeypatch.setenv("KRAFT_BOOTSTRAP", nodes.plan.bootstrap)
        yield nodes


def levels(nodes: LocalCluster) -> tuple[dict[str, int], int]:
    """The finalized levels of broker 1, and their epoch."""
    host, _, port = nodes.plan.bootstrap.rpartition(":")
    with closing(Wire((host, int(port)))) as wire:
        response = wire.call(ApiKey.API_VERSIONS, 4, client_software_name="test", client_software_version="1")
    finalized = {each.name: each.max_version_level for each in response.finalized_features}
    return finalized, response.finalized_features_epoch


async def joining_error(nodes: LocalCluster) -> int:
    patient = ClusterOptions(connect_timeout=PATIENCE, metadata_timeout=PATIENCE)
    async with ClusterClient(nodes.plan.bootstrap, patient) as client:
        await client.refresh()
        joining = ConsumerGroupHeartbeatRequest(group_id="g", member_id="m", member_epoch=0)
        return int((await client.call(1, ApiKey.CONSUMER_GROUP_HEARTBEAT, joining)).error_code)


async def epoch_after_a_commit(nodes: LocalCluster, transactional_id: str) -> int:
    """The epoch of a new producer after one transaction. Only transaction.version 2 raises the epoch."""
    async with (
        ClusterClient(nodes.plan.bootstrap) as client,
        TransactionalProducer(client, transactional_id) as producer,
    ):
        await producer.init()
        producer.begin()
        await producer.send("orders", b"x", partition=0)
        await producer.commit()
    return int((await cli.run_json("transactions describe", transactional_id))["producer_epoch"])


async def test_lowered_levels_take_effect_and_outlast_a_restart(node: LocalCluster) -> None:
    await cli.run("topics create orders")
    before, first_epoch = levels(node)
    assert before == NEW_CLUSTER
    assert "preview" in (await cli.run("features disable group.version")).stderr
    assert await joining_error(node) != ErrorCode.UNSUPPORTED_VERSION

    await cli.run("features disable group.version --execute")
    await cli.run("features disable eligible.leader.replicas.version --execute")
    await cli.run("features downgrade transaction.version --to 1 --execute")
    await node.stop()
    await node.start(PATIENCE)
    lowered, epoch = levels(node)
    assert lowered == {"cluster.version": NEWEST_LEVEL, "share.version": 2, "transaction.version": 1}
    assert epoch > first_epoch
    assert await joining_error(node) == ErrorCode.UNSUPPORTED_VERSION
    assert await epoch_after_a_commit(node, "lowered") == 0

    assert "kraft.version 1 cannot be undone" in (await cli.run("features upgrade")).stderr
    assert len(await cli.run_json("features upgrade --execute")) == 4
    raised, last_epoch = levels(node)
    assert raised == NEW_CLUSTER | {"kraft.version": 1}
    assert last_epoch > epoch
    assert await epoch_after_a_commit(node, "raised") == 1
    assert await joining_error(node) != ErrorCode.UNSUPPORTED_VERSION
    assert "already" in (await cli.run("features upgrade")).stdout
    assert "Can't downgrade" in (await cli.run("features disable cluster.version", status=1)).stderr
    assert "--to needs a feature" in (await cli.run("features upgrade --to 1", status=2)).stderr


async def test_a_directory_of_a_newer_level_is_refused_and_left_alone(node: LocalCluster) -> None:
    await node.stop()
    (path,) = node.plan.directory.glob("*/meta.properties")
    newer = path.read_text().replace(f"version={NEWEST_LEVEL}", "version=99")
    path.write_text(newer)
    with pytest.raises(StartError, match=r"has data of cluster\.version 99, and this release supports"):
        await node.start(PATIENCE)
    assert path.read_text() == newer


async def test_a_new_cluster_gets_its_level_with_its_last_voter(tmp_path: Path) -> None:
    async def is_marked_everywhere() -> bool:
        found = [read_meta_properties(LocalStorage(), str(tmp_path / each.name)) for each in nodes.plan.nodes]
        return all(each is not None and each.level == NEWEST_LEVEL for each in found)

    async with forked_cluster(plan_cluster(3, 1, tmp_path)) as nodes:
        await concurrently([nodes.processes[each].start(PATIENCE) for each in (101, 102, 1)])
        assert "cluster.version" not in levels(nodes)[0]
        registry = Rest(nodes.plan.nodes[-1].node_port)
        assert (registry.get("/subjects"), registry.put("/mode", mode="IMPORT")) == ([], Refused(42205))
        await nodes.processes[103].start(PATIENCE)
        await until(is_marked_everywhere)
        assert levels(nodes)[0] == NEW_CLUSTER
