"""What the commands say about a kept point whose catalog is lost."""

import re

import pytest

from tests.bucket.clusters import bucket_cluster

pytestmark = pytest.mark.cluster


async def test_a_lost_kept_point_fails_its_verification_and_the_advice_ends_the_problem(tmp_path):
    async with bucket_cluster(tmp_path) as cluster:
        await cluster.kraft("backups keep audit --execute")
        await cluster.kraft("backups verify --at audit")
        (catalog,) = cluster.folder.glob("catalogs/*.kept-audit.*")
        catalog.unlink()

        verified = await cluster.kraft("backups verify --at audit", status=1)
        assert "audit has lost its catalog" in verified.stderr
        status = await cluster.kraft("backups status", status=3)
        assert re.search("kept points +1,", status.stdout)

        await cluster.kraft(re.search("`kraft (.*)`", verified.stderr)[1].replace("NEW_NAME", "again"))
        await cluster.kraft("backups verify --at again")
        await cluster.kraft(re.search("`kraft (backups release .*)`", status.stdout)[1])
        await cluster.kraft("backups status")


async def test_a_repair_fails_while_a_kept_point_is_lost(tmp_path):
    async with bucket_cluster(tmp_path) as cluster:
        await cluster.kraft("backups keep audit --execute")
        lost = list(cluster.folder.glob("catalogs/*"))
        await cluster.kraft("topics create later")
        await cluster.kraft("backups create --execute")
        for catalog in lost:
            catalog.unlink()
        repaired = await cluster.kraft("backups repair --execute", status=1)
        assert "audit has lost its catalog" in repaired.stderr
        await cluster.kraft("backups release audit --execute")
        await cluster.kraft("backups repair --execute")
