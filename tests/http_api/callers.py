"""Nodes in the test's event loop, and a caller that holds each response to the OpenAPI description."""

import asyncio
import io
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Any

import aiohttp
import jsonschema

from cli.embedded import run
from cli.terminal.streams import Terminal
from kafkawire.priorities import split_priority
from kraft.server.http_api.errors import RestError
from kraft.server.http_api.openapi import description
from kraft.server.http_api.table import find_route
from tests.security.links.test_http_logins import WITHOUT_SASL, basic
from tests.security.sasl.logins import RunningNode
from tests.waiting import PATIENCE, until

SMALL = {
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "schema.registry.first.id": "1",
}
NO_LOGINS = WITHOUT_SASL | {"listener.security.protocol.map": "LOGIN:PLAINTEXT,OPEN:PLAINTEXT"}
OPEN = NO_LOGINS | {"http.api.enable": "true"}
Json = dict[str, Any]


def v2(kind: str) -> dict[str, str]:
    return {"Content-Type": f"application/vnd.kafka.{kind}.v2+json"}


@dataclass(frozen=True)
class Caller:
    http: aiohttp.ClientSession
    url: str
    headers: dict[str, str] = field(default_factory=dict)
    tls: Any = True

    def as_user(self, user: str, password: str) -> Caller:
        return replace(self, headers={"Authorization": basic(user, password)})

    async def lines(
        self, path: str, body: Any = None, headers: Json | None = None, method: str = ""
    ) -> tuple[int, list[Json]]:
        """By default GET, or POST with a body. Returns the status, and the documents of the response."""
        method = method or ("GET" if body is None else "POST")
        data = json.dumps(body) if isinstance(body, dict) else body
        async with self.http.request(
            method, self.url + path, data=data, headers=self.headers | (headers or {}), ssl=self.tls
        ) as response:
            documents = [json.loads(each) for each in (await response.read()).split(b"\r\n") if each]
        with suppress(RestError):
            operation = description()["paths"][find_route(method, path.partition("?")[0])[0].path]
            described = operation[method.lower()]["responses"][
                str(response.status) if response.ok else "default"
            ]
            for each in documents[:20]:
                schema = described["content"][response.content_type]["schema"]
                schema = schema | {"components": description()["components"]}
                jsonschema.Draft202012Validator(schema).validate(each)
        return response.status, documents

    async def ask(self, path: str, body: Any = None, headers: Json | None = None, status: int = 200) -> Json:
        got, (document,) = await self.lines(path, body, headers)
        assert got == status, document
        return document

    async def code(self, path: str, body: Any = None, headers: Json | None = None) -> int:
        status, (document,) = await self.lines(path, body, headers)
        code = document.get("error_code", status)
        assert str(code).startswith(str(status))
        return code

    async def produce(self, topic: str, *values: Any) -> list[Json]:
        body = {"records": [{"value": each} for each in values]}
        return (await self.ask(f"/topics/{topic}", body, v2("json")))["offsets"]

    async def stream_path(self, topic: str) -> str:
        return (
            f"/v3/clusters/{(await self.ask('/v3/clusters'))['data'][0]['cluster_id']}/topics/{topic}/records"
        )

    async def stream(self, topic: str, *records: Json) -> list[Json]:
        return (await self.lines(await self.stream_path(topic), "\n".join(map(json.dumps, records))))[1]

    async def read(self, topic: str, query: str = "offset=0", partition: int = 0) -> Json:
        return await self.ask(f"/topics/{topic}/partitions/{partition}/records?{query}")

    async def values(self, topic: str, query: str = "offset=0") -> list[Any]:
        return [each["value"] for each in (await self.read(topic, query))["records"]]

    async def take(self, queue: str, count: int = 1) -> list[Json]:
        tasks: list[Json] = []

        async def has_all() -> bool:
            body = {"max_tasks": count - len(tasks), "timeout_ms": 10_000}
            tasks.extend((await self.ask(f"/queues/{queue}/take", body))["tasks"])
            return len(tasks) == count

        await until(has_all)
        return tasks

    async def finish(self, verb: str, *tasks: Json, **fields: str) -> list[int | None]:
        body = {"receipts": [each["receipt"] for each in tasks], **fields}
        status, (document,) = await self.lines(f"/queues/{split_priority(tasks[0]['topic'])[0]}/{verb}", body)
        codes = [each["error_code"] for each in document["results"]]
        assert (status == 200) == (not any(codes))
        return codes


Start = Callable[[Json], Awaitable[tuple[RunningNode, Caller]]]


async def command(at: RunningNode | str, line: str) -> None:
    """Run a line of `kraft` at a node's open listener, or at an address."""
    address = at if isinstance(at, str) else f"127.0.0.1:{at.port('OPEN')}"
    terminal = Terminal(out := io.StringIO(), out, io.StringIO())
    arguments = [*line.split(), f"--bootstrap-server={address}", f"--timeout={PATIENCE}"]
    assert await asyncio.to_thread(run, arguments, terminal) == 0, out.getvalue()
