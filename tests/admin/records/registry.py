"""A registry with subjects and versions. Tests with the marker `apache` use a real registry as well."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from urllib.parse import unquote

from aiohttp import web
from aiohttp.test_utils import RawTestServer


class SubjectRegistry:
    """Speaks Confluent's API. The only rule of evolution: a new field of an Avro record needs a default."""

    def __init__(self) -> None:
        self.url = ""
        self.schemas: list[dict] = []
        self.subjects: dict[str, dict[int, int]] = {}
        """The ids of each subject by version."""
        self.levels: dict[str, str] = {}

    def add(self, subject: str, schema: dict) -> int:
        if schema not in self.schemas:
            self.schemas.append(schema)
        schema_id = self.schemas.index(schema) + 1
        versions = self.subjects.setdefault(subject, {})
        if schema_id not in versions.values():
            versions[max(versions, default=0) + 1] = schema_id
        return schema_id

    async def respond(self, request: web.BaseRequest) -> web.Response:
        steps = list(map(unquote, request.rel_url.raw_parts[1:]))
        body = await request.json() if request.can_read_body else None
        if request.method == "POST" and steps[2:] == ["versions"] and self._conflicts(steps[1], body):
            return web.json_response({"error_code": 409, "message": "incompatible"}, status=409)
        try:
            return web.json_response(self._result(request.method, steps, body))
        except LookupError:
            return web.json_response({"error_code": 40401}, status=404)
        except ValueError, TypeError:
            return web.json_response({"error_code": 42201}, status=422)

    def _result(self, method: str, steps: list[str], body) -> object:
        match method, steps:
            case "GET", ["subjects"]:
                return list(self.subjects)
            case "GET", ["schemas", "ids", number]:
                return self.schemas[int(number) - 1]
            case "GET", ["subjects", subject, "versions"]:
                return list(self.subjects[subject])
            case "GET", ["subjects", subject, "versions", version]:
                return self._version(
                    subject, max(self.subjects[subject]) if version == "latest" else int(version)
                )
            case "POST", ["subjects", subject, "versions"]:
                return {"id": self.add(subject, body)}
            case "POST", ["subjects", subject]:
                same = [n for n, each in self.subjects[subject].items() if self.schemas[each - 1] == body]
                return self._version(subject, same[0])
            case "POST", ["compatibility", "subjects", subject, "versions", "latest"]:
                messages = self._conflicts(subject, body)
                return {"is_compatible": not messages, "messages": messages}
            case "GET", ["config"]:
                return {"compatibilityLevel": "BACKWARD"}
            case "GET", ["config", subject]:
                return {"compatibilityLevel": self.levels.get(subject, "BACKWARD")}
            case "PUT", ["config", subject]:
                self.levels[subject] = body["compatibility"]
                return body
            case "DELETE", ["subjects", subject]:
                return list(self.subjects.pop(subject))
            case "DELETE", ["subjects", subject, "versions", version]:
                del self.subjects[subject][int(version)]
                return int(version)
        raise web.HTTPNotFound

    def _version(self, subject: str, version: int) -> dict:
        schema_id = self.subjects[subject][version]
        return self.schemas[schema_id - 1] | {"subject": subject, "version": version, "id": schema_id}

    def _conflicts(self, subject: str, schema: dict) -> list[str]:
        if subject not in self.subjects or "schemaType" in schema or self.levels.get(subject) == "NONE":
            return []
        latest = self._version(subject, max(self.subjects[subject]))
        old = {each["name"] for each in json.loads(latest["schema"])["fields"]}
        added = [each for each in json.loads(schema["schema"])["fields"] if each["name"] not in old]
        return [f"{each['name']} has no default" for each in added if "default" not in each]


@asynccontextmanager
async def serving_registry(port: int | None = None) -> AsyncIterator[SubjectRegistry]:
    registry = SubjectRegistry()
    async with RawTestServer(registry.respond, port=port) as server:
        registry.url = f"http://127.0.0.1:{server.port}"
        yield registry


def avro_record(**fields: object) -> str:
    """The schema `Order`. A pair is a type with its default."""
    declared = [
        {"name": name, "type": each[0], "default": each[1]}
        if isinstance(each, tuple)
        else {"name": name, "type": each}
        for name, each in fields.items()
    ]
    return json.dumps({"type": "record", "name": "Order", "fields": declared})
