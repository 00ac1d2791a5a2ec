"""The Iceberg tables of an old release go on without losing a row, and become restorable."""

import json
import re

import pytest

from kraft.client.cluster import ClusterClient
from kraft.launch.local_cluster import plan_cluster
from tests.admin.support import isolate
from tests.cluster.test_full_disks import PATIENT
from tests.forked_nodes import forked_cluster
from tests.upgrades.old_release import old_twin, unpacked_wheel
from tests.upgrades.test_mixed_releases import SETTINGS, MixedCluster
from tests.waiting import PATIENCE

pytestmark = [pytest.mark.long, pytest.mark.cluster, pytest.mark.xdist_group("releases")]

POLICIES = {"events": "delete", "latest": "compact,delete"}
WITHOUT_CHECKSUMS = (
    "warning: some of the table's files could not be verified. "
    "Their checksums are lost, or a release before 0.14.0 wrote them"
)
THROUGH_OLD_BROKER = (
    "warning: some of the table's files could not be verified. "
    "A broker before 0.18.0 served them, and does not say whether they have checksums"
)


async def test_rows_that_only_the_tables_have_survive_an_upgrade_a_rollback_and_a_restore(
    tmp_path, monkeypatch
):
    isolate(monkeypatch, tmp_path)
    for name in ("release", "nodes", "bucket"):
        (tmp_path / name).mkdir()
    site = unpacked_wheel(tmp_path / "release", "0.12.0")
    keys = []
    warnings = set()
    settings = SETTINGS | {"object.storage.url": (tmp_path / "bucket").as_uri(), "backup.interval.ms": "500"}
    async with (
        forked_cluster(plan_cluster(1, 1, tmp_path / "nodes"), settings) as new,
        old_twin(new, site) as old,
        ClusterClient(new.plan.bootstrap, PATIENT) as client,
    ):
        mixed = MixedCluster(old, new, client)

        async def write_and_compare(*new_keys):
            for key in new_keys:
                for topic in POLICIES:
                    await mixed.command(f"""produce {topic} --key {key} '{{"n": {len(keys)}}}'""")
                keys.append(key)
            latest = sorted({key: number for number, key in enumerate(keys)}.values())
            for topic, expected in (("events", list(range(len(keys)))), ("latest", latest)):
                await mixed.command(f"iceberg flush {topic} --wait {PATIENCE}s")
                await mixed.command(f"topics truncate {topic} --execute --yes")
                found = await mixed.command(f"sql 'select n from {topic} order by n' -o json")
                assert [row["n"] for row in json.loads(found.stdout)] == expected
                warnings.update(re.sub(r"\w+: \d+ of", "some of", line) for line in found.stderr.splitlines())

        await mixed.start(old, 1)
        await mixed.command("backups create --execute")
        for topic, policy in POLICIES.items():
            await mixed.command(
                f"topics create {topic} -p 1 -r 1 -c iceberg.enable=true -c cleanup.policy={policy}"
            )
        await write_and_compare(*"abcdefgha")
        assert warnings == {THROUGH_OLD_BROKER}
        for release, key in ((new, "b"), (old, "c"), (new, "d")):
            await mixed.stop(1)
            await mixed.start(release, 1)
            await write_and_compare(key)
        assert (
            "does not bring the table back" in (await mixed.command("topics delete events --dry-run")).stderr
        )
        await mixed.finalize()
        await mixed.command("backups create --execute")
        assert "without checksums" in (await mixed.command("backups verify")).stderr
        for topic in POLICIES:
            await mixed.command(f"topics delete {topic} --yes")
            await mixed.command(f"backups restore {topic} --execute")
        await write_and_compare("e")
        assert mixed.observed.tracebacks() == []
    assert warnings == {THROUGH_OLD_BROKER, WITHOUT_CHECKSUMS}
