"""A cluster inside the test's own event loop, whose nodes have the clock and the disk that the test gives."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from kraft.launch.local_cluster import plan_cluster
from tests.own_nodes import OwnNodes


@pytest.fixture
async def start_nodes(tmp_path: Path) -> AsyncIterator[Callable[..., Awaitable[OwnNodes]]]:
    """Starts the given numbers of controllers and brokers, except the last `later` nodes."""
    async with AsyncExitStack() as stack:

        async def start(
            controllers: int, brokers: int, *, later: int = 0, settings: dict[str, str] | None = None
        ) -> OwnNodes:
            nodes = OwnNodes(plan_cluster(controllers, brokers, tmp_path), stack, tmp_path, settings)
            await nodes.start(nodes.plan.nodes[: len(nodes.plan.nodes) - later])
            return nodes

        yield start
