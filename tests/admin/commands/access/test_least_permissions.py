"""The SDK and `kraft produce` work with the permissions that the manual lists, and name a missing one."""

import pytest

import kraft
from kraft.admin.operations.access.acl_selection import AclSelection
from kraft.admin.operations.access.acls import create_acls

pytestmark = pytest.mark.cluster


def fail(record: kraft.Record) -> None:
    raise ValueError(record.offset)


async def test_each_denial_of_a_worker_names_the_next_grant(secured, name) -> None:
    dead_letter_topic = f"{name}.failed"

    async def grant(operation: str, kind: str, resource: str) -> None:
        async with secured.target() as admin:
            await create_acls(admin, AclSelection([name], [(kind, resource)], [operation]).expand())

    async def work() -> None:
        async with (
            kraft.connect(secured.settings(name)) as k,
            k.topic(name).read(group=name, dead_letter=dead_letter_topic) as records,
        ):
            await records.handle(fail, until_end=True)

    async with kraft.connect(secured.settings("admin")) as k:
        await k.topic(dead_letter_topic).create()
        await k.topic(name).create()
        await k.topic(name).send(b"bad")
        await secured.add_user(name, name)
        for message, *acl in (
            (f"group '{name}'.* READ on the group", "read", "group", name),
            (f"topic '{dead_letter_topic}'.* WRITE on that topic", "write", "topic", dead_letter_topic),
            (f"id '{name}-.* WRITE on the id, or on the prefix", "write", "transactional-id", f"{name}-*"),
        ):
            with pytest.raises(kraft.SecurityError, match=message):
                await work()
            await grant(*acl)
        await work()
        async with k.topic(dead_letter_topic).read() as records:
            assert (await anext(records)).value == b"bad"
    async with kraft.connect(secured.settings(name)) as k:
        with pytest.raises(kraft.SecurityError, match="WRITE on the topic is denied"):
            await k.topic(name).send(b"mine")


def test_a_writer_produces_without_a_denial_in_the_audit_log(offline_cli, secured, name) -> None:
    offline_cli("topics create", name, *secured.flags("admin"))
    offline_cli("produce", name, "tea", *secured.flags("writer"))
    offline_cli("configs get --topic", name, *secured.flags("reader"), status=5)
    logs = "".join(each.read_text(encoding="utf-8") for each in secured.nodes.plan.directory.glob("*.log"))
    denials = [line for line in logs.splitlines() if "audit.denied" in line and f"TOPIC:{name} " in line]
    assert ["User:reader" in line for line in denials] == [True]


async def test_a_reader_does_not_keep_asking_for_a_denied_delay_topic(secured, name, monkeypatch) -> None:
    monkeypatch.setattr("kraft.sdk.flows.relay._LOOKUP_INTERVAL", 0)
    async with kraft.connect(secured.settings("admin")) as admin:
        await admin.topic(name).create()
        await secured.add_user(name, name)
        async with kraft.connect(secured.settings(name)) as k:
            cluster = k.topic(name).runtime.cluster
            asked = []
            metadata = cluster.metadata

            def noted(topics, *more, **keywords):
                asked.extend(topics or ())
                return metadata(topics, *more, **keywords)

            monkeypatch.setattr(cluster, "metadata", noted)
            async with k.topic(name).read() as records:
                for _ in range(5):
                    await admin.topic(name).send(b"tea")
                    await anext(records)
    assert asked.count(f"kraft-delayed.{name}") == 1
