from contextlib import AsyncExitStack

import pytest

from kraft.admin.operations.topics.changes import create_topic
from tests.admin.mirror_views.scenes import own_site, send
from tests.admin.support import CommandRunner, isolate
from tests.bucket.admin.scenes import turn_on
from tests.waiting import PATIENCE

SETTINGS = {
    "backup.interval.ms": "3600000",
    "log.retention.check.interval.ms": "100",
    "log.initial.task.delay.ms": "0",
}


@pytest.fixture
def cli(monkeypatch, tmp_path):
    isolate(monkeypatch, tmp_path)
    return CommandRunner()


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "bucket"


@pytest.fixture
async def bare(cli, tmp_path, monkeypatch):
    """One broker with three records in `orders`. Commands go there."""
    async with AsyncExitStack() as stack:
        site = await own_site(stack, tmp_path / "nodes", SETTINGS)
        monkeypatch.setenv("KRAFT_BOOTSTRAP", site.address)
        monkeypatch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
        await create_topic(site, "orders", partitions=1)
        await send(site, "orders", *"abc")
        yield site


@pytest.fixture
async def site(bare, folder):
    """That broker with a restore point in `folder`. Further points come only on request."""
    await turn_on(bare, folder.as_uri())
    return bare
