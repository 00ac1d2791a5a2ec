import pytest

from kraft.admin.operations.groups.offsets import commit_offsets
from tests.admin.commands.clients.scenes import fill_topic


@pytest.fixture
async def topic(target, name) -> str:
    """A topic of two partitions with ten records each."""
    await fill_topic(target, name)
    return name


@pytest.fixture
async def group(target, topic) -> str:
    """A group without members, at the offsets 4 and 7 of `topic`."""
    await commit_offsets(target, f"{topic}-group", {(topic, 0): 4, (topic, 1): 7})
    return f"{topic}-group"
