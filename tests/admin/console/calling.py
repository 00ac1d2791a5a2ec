"""Starts a console in the test's event loop, and calls a console's API."""

import json
from base64 import b64encode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import aiohttp

from kraft.admin.console.app import create_console, serving
from kraft.admin.console.state import ConsoleOptions
from kraft.admin.operations.target import Target
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import HOST


class ApiClient:
    """Each call asserts the status, and returns the JSON body, or the `error` of a failure."""

    def __init__(self, http: aiohttp.ClientSession, url: str) -> None:
        self.http = http
        self.url = url

    async def call(self, method: str, path: str, status: int = 200, **options: Any) -> Any:
        async with self.http.request(method, f"/api/{path}", **options) as response:
            assert response.status == status, await response.text()
            body = await response.json()
        return body if status == 200 else body["error"]

    async def get(self, path: str, status: int = 200, **query: object) -> Any:
        return await self.call("GET", path, status, params=query)

    async def post(self, path: str, status: int = 200, **body: object) -> Any:
        return await self.call("POST", path, status, json=body)

    async def apply(self, preview: dict[str, Any], status: int = 200, **body: object) -> Any:
        return await self.post(f"plans/{preview['id']}/apply", status, **body)

    async def values(self, topic: str, **query: object) -> list[str]:
        return [
            each["value"]["text"] for each in (await self.get(f"topics/{topic}/records", **query))["records"]
        ]

    async def follow(self, topic: str) -> aiohttp.ClientResponse:
        return await self.http.get(f"/api/topics/{topic}/search?start=end&follow=true")


def basic(user: str, password: str) -> dict[str, str]:
    return {"Authorization": f"Basic {b64encode(f'{user}:{password}'.encode()).decode()}"}


async def next_line(response: aiohttp.ClientResponse, kind: str) -> Any:
    """The search's next line of this type."""
    while (line := json.loads(await response.content.readline()))["type"] != kind:
        pass
    return line


@asynccontextmanager
async def client_of(url: str, caller: str = HOST) -> AsyncIterator[ApiClient]:
    async with aiohttp.ClientSession(url, connector=aiohttp.TCPConnector(local_addr=(caller, 0))) as http:
        yield ApiClient(http, url)


@asynccontextmanager
async def console_of(target: Target | None = None, **options: Any) -> AsyncIterator[ApiClient]:
    """A console; without `target`, of a cluster that is down."""
    app = create_console(target or Target(f"{HOST}:{reserve_port()}"), ConsoleOptions(**options))
    async with serving(app, HOST, 0) as url, client_of(url) as api:
        yield api
