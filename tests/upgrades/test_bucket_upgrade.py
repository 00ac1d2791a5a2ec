"""A cluster upgrades with its bucket, and the old release's restore points come back."""

import pytest

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from metadata.configs.bucket_keys import BACKUP_INTERVAL, STORE_URL
from metadata.configs.restore_keys import RESTORE_POINT, RESTORE_URL
from tests.admin.support import isolate
from tests.bucket.clusters import BucketCluster
from tests.cluster.test_full_disks import PATIENT
from tests.forked_nodes import forked_cluster
from tests.mirrors.sides import Side, running_side
from tests.releases import LATEST
from tests.upgrades.old_release import old_twin, unpacked_wheel
from tests.upgrades.test_mixed_releases import SETTINGS, MixedCluster
from tests.waiting import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("releases")]

TIERED = {"remote.storage.enable": "true"}
TOPICS = {"orders": None, "clicks": TIERED}


@pytest.mark.parametrize("version", [pytest.param("0.10.0", marks=pytest.mark.long), LATEST])
async def test_a_cluster_upgrades_with_its_bucket(version, tmp_path, monkeypatch):
    isolate(monkeypatch, tmp_path)
    for name in ("release", "nodes", "bucket"):
        (tmp_path / name).mkdir()
    site = unpacked_wheel(tmp_path / "release", version)
    url = (tmp_path / "bucket").as_uri()
    settings = SETTINGS | {STORE_URL: url, BACKUP_INTERVAL: "500"}
    values = {}
    async with (
        forked_cluster(plan_cluster(1, 2, tmp_path / "nodes"), settings) as new,
        old_twin(new, site) as old,
        ClusterClient(new.plan.bootstrap, PATIENT) as client,
    ):
        mixed = MixedCluster(old, new, client)
        cluster = BucketCluster(Side(new, client), tmp_path / "bucket")

        async def write_and_back_up():
            value = b"record %d" % len(values)
            values[len(values)] = value
            for topic in TOPICS:
                assert not (await cluster.append(topic, value)).error_code
            return await cluster.back_up()

        await mixed.start(old, *old.processes)
        await cluster.back_up()
        for topic, configs in TOPICS.items():
            await Admin(client, PATIENCE).create_topic(topic, replication_factor=2, configs=configs)
        old_point = await write_and_back_up()
        if version == LATEST:
            for node_id in (1, 101, 2):  # broker 2 of the old release reads the catalogs of the new broker 1
                await mixed.stop(node_id)
                await mixed.start(new, node_id)
                await write_and_back_up()
        else:
            await mixed.restart_all(new)
            await write_and_back_up()
        await mixed.finalize()
        await write_and_back_up()
        await mixed.command("backups verify")
        await mixed.command(f"backups restore orders --as before --at {old_point.number} --execute")
        assert await cluster.values("before") == {0: values[0]}
        assert mixed.observed.tracebacks() == []

    for name, point, wanted in (("newest", "now", values), ("old", old_point.number, {0: values[0]})):
        async with running_side(
            tmp_path / name, 1, {RESTORE_URL: url, RESTORE_POINT: str(point)}
        ) as restored:
            for topic in TOPICS:
                await restored.has(topic, wanted)
