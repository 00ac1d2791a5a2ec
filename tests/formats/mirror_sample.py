"""The part of a sample that format 9 has added: a cluster with a mirror, and the mirror's source.

One topic is mirrored, and the other is promoted. A group has a copied offset. The mirror is paused, since its
stored address belongs to somebody else by the time of a check. Format 10 adds the settings for schemas.
"""

from collections.abc import Mapping
from contextlib import AsyncExitStack
from pathlib import Path

from kafkawire.private.mirrors import MirrorState
from kafkawire.records import headers
from kraft.admin.operations.topics.mirrored import visible_mirrors
from logstore.producers.producers import RESET_PRODUCER_ID
from metadata.image import SCHEMAS
from tests.admin.mirror_views.scenes import Sites, committed, own_site, send, values
from tests.waiting import equal_to, until

FOLDERS = ("mirror-source", "mirror-copy")


async def make(directory: Path) -> None:
    """Write the folders."""
    async with AsyncExitStack() as stack:
        sites = Sites(*[await own_site(stack, directory / name) for name in FOLDERS])
        for topic in ("running", "promoted"):
            await sites.fill(topic)
        await sites.source.scraped.commit("billing", "running", 1)
        await sites.put()
        await sites.copied(running=3, promoted=3)
        await until(lambda: committed(sites.copy, "billing"), equal_to([1]))
        await sites.promote("promoted")
        await send(sites.copy, "promoted", "own")
        await sites.put(is_paused=True, schemas=True, schemas_topic=SCHEMAS)


async def check(
    directory: Path,
    settings: Mapping[str, str],
    wall_ahead_ms: int,
    *,
    has_schemas: bool,
    has_reset_marker: bool,
) -> None:
    """The mirror goes on from a new address, and still takes the group's offset for its own."""
    logs = (directory / FOLDERS[1]).glob("*/promoted-0/*.log")
    producer_ids = {header.producer_id for log in logs for _, header in headers(log.read_bytes())}
    assert (RESET_PRODUCER_ID in producer_ids) == has_reset_marker
    async with AsyncExitStack() as stack:
        sites = Sites(*[await own_site(stack, directory / name, settings, wall_ahead_ms) for name in FOLDERS])
        listing = await visible_mirrors(sites.copy)
        assert [(mirror.name, mirror.settings.is_paused) for mirror in listing.mirrors] == [("old", True)]
        stored = listing.mirrors[0].settings
        assert (stored.schemas, stored.schemas_topic) == (has_schemas, SCHEMAS * has_schemas)
        assert {topic.name: (topic.state, topic.stop_offsets) for topic in listing.topics} == {
            "running": (MirrorState.MIRRORING, {}),
            "promoted": (MirrorState.STOPPED, {0: 3}),
        }
        await until(lambda: committed(sites.copy, "billing"), equal_to([1]))
        await send(sites.source, "running", "later")
        await send(sites.copy, "promoted", "later")
        await sites.source.scraped.commit("billing", "running", 4)
        await sites.put()
        await until(lambda: committed(sites.copy, "billing"), equal_to([4]))
        assert await values(sites.copy, "running") == [*"abc", "later"]
        assert await values(sites.copy, "promoted") == [*"abc", "own", "later"]
