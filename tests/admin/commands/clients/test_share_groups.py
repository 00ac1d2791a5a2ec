"""`kraft groups` on a share group of Apache Kafka's own consumer."""

import asyncio
import contextlib
from pathlib import Path

import pytest

from interop.jvm import SHORT_LIVED, java
from kraft.admin.operations.configs.changes import alter_configs
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.groups.listing import find_group
from tests.admin.support import only_apache
from tests.sdk.servers.apache import jars_of
from tests.waiting import until


@contextlib.asynccontextmanager
async def share_member(bootstrap: str, group: str, topic: str):
    source = str(Path(__file__).with_name("ShareMember.java"))
    options = ["-Xmx128m", *SHORT_LIVED, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    command = java(await jars_of(4), source, bootstrap, group, topic, options=options)
    process = await asyncio.create_subprocess_exec(*command, stdin=asyncio.subprocess.PIPE)
    try:
        yield
    finally:
        await process.communicate(b"\n")


@only_apache
async def test_a_share_group_is_described_reset_and_deleted(cli, target, bootstrap, topic, is_kafka_3):
    if is_kafka_3:
        pytest.skip("share groups need Kafka 4")
    group = f"{topic}-share"
    await alter_configs(target, ConfigScope.GROUP, {group: {"share.auto.offset.reset": "earliest"}})

    async def is_at_the_end() -> bool:
        found = await find_group(target, group)
        return found is not None and [each.lag for each in found.offsets] == [0, 0]

    async def is_empty() -> bool:
        return not (await find_group(target, group)).is_active

    async with share_member(bootstrap, group, topic):
        await until(is_at_the_end)
        assert (await cli.run("groups list --type share", group)).rows[
            1
        ] == f"{group} share Stable 1 0 {topic} 0s"
        assert (await cli.run("groups describe", group)).rows[-1].endswith(f" java 127.0.0.1 {topic}:0,1")
        await cli.run("groups reset --to 0 --execute", group, status=1)
        await cli.run("groups remove-member --all", group, status=6)
    await until(is_empty)

    assert "acknowledged records" in (await cli.run("groups reset --to 6 --execute", group)).stderr
    described = await cli.run_json("groups describe", group)
    assert [(each["committed"], each["lag"]) for each in described["offsets"]] == [(6, 4)] * 2
    await cli.run("groups delete-offsets", group, topic)
    assert (await cli.run_json("groups describe", group))["offsets"] == []
    await cli.run("groups delete", group)
    assert await find_group(target, group) is None
