import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from tests.security.sasl.logins import RunningNode, node_config, running


@pytest.fixture
async def start(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> AsyncIterator[Callable[..., Awaitable[RunningNode]]]:
    """Starts a node with these settings. No client may make the node log an error."""
    async with contextlib.AsyncExitStack() as stack:

        async def start_node(settings: dict[str, str | None] | None = None) -> RunningNode:
            return await stack.enter_async_context(running(node_config(tmp_path / "data", settings or {})))

        yield start_node
    assert [each for each in caplog.get_records("call") if each.levelno >= logging.ERROR] == []


@pytest.fixture
def logged(caplog: pytest.LogCaptureFixture) -> Callable[[str], list[dict[str, Any]]]:
    """Gives the values of the log events of one name."""
    caplog.set_level(logging.INFO, "kraft")
    return lambda name: [vars(each)["kraft_fields"] for each in caplog.records if each.getMessage() == name]
