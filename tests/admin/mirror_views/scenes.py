"""Two clusters inside the test's event loop, and the mirror `old` between them."""

from collections.abc import Mapping
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, NamedTuple

from kafkawire.private import mirrors as calls
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups.listing import find_group
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.topics.listing import list_topics
from kraft.admin.operations.topics.mirrored import read_only_topics, visible_mirrors
from kraft.launch.local_cluster import plan_cluster
from tests.metrics.scraping import SETTINGS, ScrapedCluster
from tests.own_nodes import OwnNodes
from tests.waiting import PATIENCE, until

OWN_SETTINGS = SETTINGS | {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}


class Site(Target):
    def __init__(self, nodes: OwnNodes) -> None:
        super().__init__(nodes.plan.bootstrap, timeout=PATIENCE)
        self.nodes = nodes
        self.scraped = ScrapedCluster(nodes.plan, self.cluster)


async def own_site(
    stack: AsyncExitStack, directory: Path, settings: Mapping[str, str] = {}, wall_ahead_ms: int = 0
) -> Site:
    plan = plan_cluster(1, 1, directory)
    secret = {"cluster.secret": directory.name.ljust(32, "0")}  # the secret decides the cluster id
    nodes = OwnNodes(plan, stack, directory, {**OWN_SETTINGS, **secret, **settings}, wall_ahead_ms)
    await nodes.start(plan.nodes)
    return await stack.enter_async_context(Site(nodes))


class Sites(NamedTuple):
    source: Site
    copy: Target

    async def fill(self, topic: str, configs: Mapping[str, str] = {}) -> None:
        """Create a topic of the source with the records a, b and c."""
        await create_topic(self.source, topic, partitions=1, configs={"retention.ms": "-1", **configs})
        await send(self.source, topic, *"abc")

    async def put(self, **settings: Any) -> None:
        """Create the mirror, or replace its settings."""
        wanted = calls.MirrorSettings(refresh_ms=200, **settings)
        asked = calls.PutMirror("old", wanted, calls.MirrorSource(self.source.address))
        await ask_private(self.copy, calls.PUT_MIRROR, asked, subject="mirrors")

    async def copied(self, **ends: int) -> None:
        """Wait until these topics of the copy have these end offsets."""
        await until(
            lambda: list_topics(self.copy),
            lambda seen: ends.items() <= {(topic.name, topic.written) for topic in seen.topics},
            despite=(OperationError,),
        )

    async def promote(self, topic: str) -> None:
        asked = calls.MirrorTopics("old", (topic,))
        await ask_private(self.copy, calls.STOP_MIRROR_TOPICS, asked, subject="mirrors")
        await until(lambda: visible_mirrors(self.copy), lambda seen: topic not in read_only_topics(seen))


async def send(target: Target, topic: str, *texts: str) -> None:
    for text in texts:
        await target.client.topic(topic, value=str).send(text)


async def values(target: Target, topic: str) -> list[str]:
    async with target.client.topic(topic, value=str).read(until_end=True) as records:
        return [record.value async for record in records]


async def committed(target: Target, group_id: str) -> list[int | None]:
    group = await find_group(target, group_id)
    return [offset.committed for offset in group.offsets] if group else []
