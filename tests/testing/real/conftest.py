"""A client of the fixture's cluster."""

from collections.abc import AsyncIterator

import pytest

from kraft.client.admin import Admin
from kraft.client.cluster import ClusterClient
from kraft.testing import Cluster


@pytest.fixture
async def admin(kafka: Cluster) -> AsyncIterator[Admin]:
    async with ClusterClient(kafka.bootstrap_servers) as view:
        yield Admin(view, timeout=60)
