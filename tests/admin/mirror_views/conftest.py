from collections.abc import AsyncIterator
from contextlib import AsyncExitStack

import pytest

from tests.admin.mirror_views.scenes import Sites, committed, own_site
from tests.waiting import PATIENCE, equal_to, until


@pytest.fixture
async def sites(tmp_path, offline_cli, monkeypatch) -> AsyncIterator[Sites]:
    """The source has the topic `orders`. Commands go to the copy."""
    async with AsyncExitStack() as stack:
        both = Sites(*[await own_site(stack, tmp_path / field) for field in Sites._fields])
        monkeypatch.setenv("KRAFT_BOOTSTRAP", both.copy.address)
        monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
        await both.fill("orders")
        yield both


@pytest.fixture
async def troubled(sites: Sites, offline_cli) -> Sites:
    """The mirror has copied `orders` and the group `billing`. The copy's own topic `taken` is in the way."""
    await offline_cli.run("topics create taken --partitions 2")
    await sites.fill("taken")
    await sites.source.scraped.commit("billing", "orders", 1)
    await sites.put()
    await sites.copied(orders=3)
    await until(lambda: committed(sites.copy, "billing"), equal_to([1]))
    await sites.copy.scraped.until(lambda samples: sum(samples("kraft_mirror_problems")) == 1)
    return sites
