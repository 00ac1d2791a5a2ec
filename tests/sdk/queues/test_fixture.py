"""The fixture `kafka` forgets queues, and a queue says what its ACLs do not allow."""

import asyncio

import pytest

import kraft
from kafkawire.versions.admin import UpgradeType
from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import create_acls
from kraft.admin.operations.cluster.features import FeaturePlan, apply_feature_change
from kraft.admin.operations.configs.changes import apply_config_change, plan_config_change
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.target import Target
from kraft.testing import Cluster
from tests.waiting import PATIENCE

pytestmark = pytest.mark.cluster


@pytest.mark.kafka(brokers=1)
async def test_a_reset_removes_a_queue_with_its_settings(kafka: Cluster) -> None:
    found = []
    for options in ({"dead_letter": "dlq.other"}, {}):
        async with kraft.connect(kafka.bootstrap_servers) as k:
            jobs = k.topic(await kafka.topic("jobs"), value=int)
            await jobs.send(1)
            async with jobs.queue("q", **options) as queue:
                found.append((queue.dead_letter, (await anext(queue)).delivery_count))
        await asyncio.to_thread(kafka.reset)
    assert found == [("dlq.other", 1), ("dlq.q", 1)]


@pytest.mark.long
@pytest.mark.xdist_group("secure-kit")
@pytest.mark.kafka(secure=True)
async def test_a_worker_that_may_only_read_says_what_it_cannot_set(kafka: Cluster, caplog) -> None:
    async with kraft.connect(kafka.settings()) as admin, kraft.connect(kafka.settings("reader")) as k:
        name = await kafka.topic("jobs")
        await admin.topic(name).send(b"tea")
        jobs = k.topic(name)
        with pytest.raises(kraft.SecurityError, match="ALTER_CONFIGS on group 'q'"):
            await jobs.queue("q", attempts=3).open()
        async with jobs.queue("other"):
            assert "may skip the tasks that were sent before now" in caplog.text
        async with Target(kafka.settings(), timeout=PATIENCE) as operator:
            groups = [("group", "unprepared"), ("group", "q")]
            await create_acls(operator, AclSelection(["reader"], groups, ["describe-configs"]).expand())
        with pytest.raises(kraft.SecurityError, match="would drop failed tasks"):
            await jobs.queue("unprepared").open()
        async with jobs.queue("unprepared", configure=False):
            assert "queue unprepared has configure=False, and may skip the tasks" in caplog.text
            assert "and drops failed tasks" in caplog.text
        async with admin.topic(name).queue("q"):
            caplog.clear()
        async with jobs.queue("q", configure=False) as queue:
            assert (await anext(queue)).value == b"tea"
        assert "cluster's settings" not in caplog.text
        assert "has configure=False" not in caplog.text


@pytest.mark.xdist_group("secure-kit")
@pytest.mark.kafka(secure=True, brokers=1)
async def test_a_worker_that_may_not_read_the_settings_says_that_they_are_unchecked(
    kafka: Cluster, caplog
) -> None:
    name = await kafka.topic("jobs")
    async with Target(kafka.settings(), timeout=PATIENCE) as admin:
        await create_acls(
            admin, AclSelection(["writer"], [("group", "q"), ("topic", name)], ["read"]).expand()
        )
    caplog.set_level("INFO", "kraft.sdk.queues")
    async with kraft.connect(kafka.settings("writer")) as k, k.topic(name).queue("q", configure=False):
        assert "queue q has configure=False, and may not read the group's settings" in caplog.text


@pytest.mark.xdist_group("secure-kit")
@pytest.mark.kafka(secure=True, brokers=1)
async def test_a_worker_refuses_unsafe_settings_that_nobody_chose(kafka: Cluster) -> None:
    name = await kafka.topic("jobs")
    async with (
        Target(kafka.settings(), timeout=PATIENCE) as admin,
        kraft.connect(kafka.settings("writer")) as k,
    ):

        async def choose(key, value):
            plan = await plan_config_change(admin, ConfigScope.GROUP, [name], {key: value})
            await apply_config_change(admin, plan)

        resources = [("group", name), ("topic", name)]
        await create_acls(admin, AclSelection(["writer"], resources, ["read", "describe-configs"]).expand())
        jobs = k.topic(name)
        with pytest.raises(kraft.SecurityError, match="failed tasks"):
            await jobs.queue(name).open()
        await choose("share.auto.offset.reset", "latest")
        with pytest.raises(kraft.SecurityError, match="runs the tasks of aborted transactions"):
            await jobs.queue(name).open()
        await choose("share.isolation.level", "read_committed")
        async with jobs.queue(name):
            pass


async def test_a_worker_warns_if_the_cluster_has_no_dead_letters(caplog) -> None:
    with Cluster() as cluster:
        name = await cluster.topic("jobs")
        async with Target(cluster.settings(), timeout=PATIENCE) as admin:
            await apply_feature_change(admin, FeaturePlan("share.version", 2, 1, UpgradeType.SAFE_DOWNGRADE))
        async with kraft.connect(cluster.settings()) as k:
            jobs = k.topic(name)
            async with jobs.queue("chosen", dead_letter=None), jobs.queue("unaware"):
                assert "queue unaware drops a task after its last attempt" in caplog.text
                assert "queue chosen" not in caplog.text
