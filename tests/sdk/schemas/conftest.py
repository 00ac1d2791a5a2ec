"""A small registry that fails on demand. Tests with the marker `apache` use a real registry."""

import asyncio

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

import kraft


class SmallRegistry:
    """Stores schemas without checks. `scripted` has the next responses as (status, body); None is silence."""

    def __init__(self) -> None:
        self.url = ""
        self.schemas: list[dict] = []
        self.scripted: list[tuple[int, bytes] | None] = []
        self.requests: list[web.BaseRequest] = []

    async def respond(self, request: web.BaseRequest) -> web.Response:
        self.requests.append(request)
        if self.scripted:
            status, body = self.scripted.pop(0) or await asyncio.Future()
            return web.Response(status=status, body=body)
        if request.method == "POST":
            self.schemas.append(await request.json())
            return web.json_response({"id": len(self.schemas), "version": len(self.schemas)})
        number = int(request.url.name)
        if 0 < number <= len(self.schemas):
            return web.json_response(self.schemas[number - 1])
        return web.json_response({"error_code": 40403}, status=404)


@pytest.fixture
async def small():
    registry = SmallRegistry()
    async with RawTestServer(registry.respond) as server:
        registry.url = f"http://127.0.0.1:{server.port}"
        yield registry


@pytest.fixture(
    params=["small", pytest.param("real", marks=[pytest.mark.apache, pytest.mark.xdist_group("registry")])]
)
def registry(request: pytest.FixtureRequest, small: SmallRegistry) -> kraft.SchemaRegistry:
    url = small.url if request.param == "small" else request.getfixturevalue("registry_url")
    return kraft.SchemaRegistry(url, timeout=60)
