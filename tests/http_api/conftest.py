"""Starts nodes in the test's event loop. A test fails if a node logs an error."""

import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp
import pytest

from tests.admin.support import isolate
from tests.http_api.callers import OPEN, SMALL, Caller, Json, Start
from tests.security.sasl.logins import RunningNode, node_config, running


@pytest.fixture
async def http(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[aiohttp.ClientSession]:
    isolate(monkeypatch, tmp_path)
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(force_close=True)) as session:
        yield session


@pytest.fixture
async def start(
    tmp_path: Path, http: aiohttp.ClientSession, caplog: pytest.LogCaptureFixture
) -> AsyncIterator[Start]:
    caplog.set_level(logging.INFO, "kraft")
    async with AsyncExitStack() as stack:

        async def started(settings: Json) -> tuple[RunningNode, Caller]:
            node = await stack.enter_async_context(running(node_config(tmp_path / "node", SMALL | settings)))
            network = node.config.network
            scheme = "https" if network.node_protocol.uses_tls else "http"
            return node, Caller(http, f"{scheme}://{network.node_listener}")

        yield started
    records = caplog.get_records("call") + caplog.records
    assert [each for each in records if each.levelno >= logging.ERROR] == []


@pytest.fixture
async def api(start: Start) -> Caller:
    return (await start(OPEN))[1]
