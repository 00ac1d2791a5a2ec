from collections.abc import AsyncIterator

import pytest

from kraft.admin.operations.groups.listing import find_group
from kraft.admin.operations.groups.removal import GroupDeletionPlan, apply_group_deletion
from tests.admin.queues.scenes import figures


@pytest.fixture
async def queue(target, name, is_kafka_3) -> AsyncIterator[str]:
    """A name for a queue, which is deleted afterwards: the doctor's tests share the cluster."""
    if is_kafka_3:
        pytest.skip("share groups need Kafka 4")
    yield name
    if await find_group(target, name) is not None:
        await figures(target, name, lambda each: each.workers == 0)
        await apply_group_deletion(target, GroupDeletionPlan((await find_group(target, name),)))
