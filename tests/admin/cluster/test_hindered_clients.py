"""The doctor names each client that a broker holds back or refuses, and only while that lasts."""

import asyncio
import contextlib

import pytest

import kraft
from kafkawire.private.clients import Hindrance
from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import create_acls
from kraft.admin.operations.doctor.examination import examine_cluster
from kraft.admin.operations.doctor.findings import DoctorLimits
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.target import Target
from kraft.launch.local_cluster import plan_cluster
from kraft.server.security.hindered_clients import MAX_CLIENTS, REMEMBERED_FOR, HinderedClients
from tests.admin.commands.clients.scenes import open_transaction
from tests.admin.secured import PASSWORD
from tests.admin.support import only_kraft
from tests.forked_nodes import forked_cluster
from tests.waiting import PATIENCE, until


async def findings(target, rule, naming):
    report = await examine_cluster(target, DoctorLimits(observe_ms=0))
    return [found for found in report.findings if found.rule == rule and naming in " ".join(found.subjects)]


async def finding(target, rule, naming):
    (found,) = await until(lambda: findings(target, rule, naming))
    return found


@contextlib.asynccontextmanager
async def in_background(work):
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


async def keep_sending(settings, topic, client_id):
    async with kraft.connect(settings, client_id=client_id, close_timeout_ms=100) as client:
        while True:
            await client.topic(topic).send(b"x" * 500)


def test_a_client_is_forgotten_soon_and_a_flood_displaces_no_other_cause():
    now = 0.0
    hindered = HinderedClients(lambda: now)
    hindered.note(Hindrance.QUOTA, "slow", wait=10)
    for number in range(10 * MAX_CLIENTS):
        hindered.note(Hindrance.LOGIN, str(number), subject="x" * 10_000)
    assert len(hindered.recent()) == 1 + MAX_CLIENTS
    assert max(len(client.subject) for client in hindered.recent()) < 1000
    now = REMEMBERED_FOR
    assert [client.host for client in hindered.recent()] == ["slow"]
    now += 10
    assert hindered.recent() == []


@pytest.mark.cluster
@only_kraft
async def test_a_quota_is_named_until_it_is_deleted(cli, target, bootstrap, name):
    await cli.run(f"topics create {name} --partitions 1")
    await cli.run(f"quotas set --client-id {name} producer_byte_rate=2000")
    async with in_background(keep_sending(bootstrap, name, name)):
        found = await finding(target, "client-throttled", name)
    assert (found.severity, found.subjects) == (
        "note",
        (f"{name} at 127.0.0.1 (producer_byte_rate=2000 of client-id={name})",),
    )
    await cli.run(f"quotas delete --client-id {name}")
    await until(lambda: findings(target, "client-throttled", name), lambda found: not found)


@pytest.mark.cluster
@only_kraft
async def test_the_transaction_that_blocks_a_group_is_named(cli, target, bootstrap, name):
    await cli.run(f"topics create {name} --partitions 1")
    async with kraft.connect(bootstrap) as client:
        async with client.transaction() as transaction:  # its marker lies between the offset and the blocker
            await transaction.send(client.topic(name), b"first")
        async with client.topic(name).read(group=name) as records:
            await anext(records)
            producer = await open_transaction(target, f"{name}-script", name)
            await client.topic(name).send(b"second")
            async with in_background(anext(records)):
                found = await finding(target, "group-blocked", name)
                assert f"{name} in {name}-0 (the transaction {name}-script, open for" in found.subjects[0]
                described = await cli.run(f"groups describe {name} --observe 0")
                assert f"blocked by the transaction {name}-script" in described.stdout
                await producer.abort()
                await producer.close()
                await until(lambda: findings(target, "group-blocked", name), lambda found: not found)


@pytest.mark.cluster
async def test_logins_and_denials_are_shown_only_to_those_who_may_describe_the_cluster(secured, name):
    await secured.add_user(name)
    misplaced = f"{name} is my password"
    for user in (name, misplaced):
        with pytest.raises(OperationError):
            async with Target(
                secured.settings(user) | {"sasl.password": f"not {PASSWORD}"}, timeout=PATIENCE
            ):
                pass
    async with secured.target() as admin:
        await admin.client.topic(name).create(partitions=1)
        denial = AclSelection(["writer"], [("topic", name)], ["write"], permission="deny")
        await create_acls(admin, denial.expand())
        async with Target(secured.settings("writer") | {"client.id": "ingest"}, timeout=PATIENCE) as writer:
            with pytest.raises(kraft.SecurityError):
                await until(lambda: writer.client.topic(name).send(b"x"), lambda _: False)
        logins = await finding(admin, "client-login-fails", f"as user {name} ")
        assert logins.severity == "note"
        assert misplaced not in repr(await examine_cluster(admin, DoctorLimits(observe_ms=0)))
        denials = await finding(admin, "client-denied", name)
        assert f"ingest as user writer at 127.0.0.1 (WRITE on TOPIC {name})" in denials.subjects
        assert not any("DESCRIBE" in subject for subject in denials.subjects)
    async with secured.target(name) as outsider:
        assert await findings(outsider, "client-denied", name) == []


@pytest.mark.cluster
async def test_a_producer_that_lacks_replicas_is_named(tmp_path):
    plan = plan_cluster(1, 2, tmp_path)
    async with forked_cluster(plan, {}) as cluster:
        await cluster.start(PATIENCE)
        first, _ = plan.bootstrap.split(",")
        async with Target(first, timeout=PATIENCE) as target:
            orders = target.client.topic("orders")
            await orders.create(partitions=1, replicas=2, config={"min.insync.replicas": "2"})
            await cluster.processes[plan.nodes[-1].node_id].terminate(PATIENCE)
            async with in_background(keep_sending(first, "orders", "ingest")):
                found = await finding(target, "client-writes-refused", "ingest")
    assert found.subjects == ("ingest at 127.0.0.1 (topic orders)",)
