"""A plain client of the registry's REST API, and Avro schemas for tests."""

import json
import ssl
from base64 import b64encode
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage, HTTPSConnection
from typing import Any, NamedTuple

from kraft.launch.local_cluster import HOST
from tests.waiting import PATIENCE

IDS_FROM_1 = {"schema.registry.first.id": "1"}
"""The setting for tests that name schema ids."""


def record(*optional: str, name: str = "Order", **required: object) -> str:
    """An Avro record. The optional fields are ints with a default."""
    fields = [{"name": field, "type": kind} for field, kind in required.items()]
    fields += [{"name": field, "type": "int", "default": 0} for field in optional]
    return json.dumps({"type": "record", "name": name, "fields": fields})


def reference(name: str, subject: str, version: int = 1) -> list[dict[str, object]]:
    return [{"name": name, "subject": subject, "version": version}]


class Refused(NamedTuple):
    """An `error_code`."""

    code: int


@dataclass(frozen=True)
class Rest:
    """`login` is `user:password`. The methods return the JSON of the response, or `Refused`."""

    port: int
    prefix: str = ""
    tls: ssl.SSLContext | None = None
    login: str = ""

    def raw(
        self, method: str, path: str, body: bytes | None = None, headers: Mapping[str, str] | None = None
    ) -> tuple[int, HTTPMessage, bytes]:
        connection = HTTPConnection(HOST, self.port, PATIENCE)
        if self.tls is not None:
            connection = HTTPSConnection(HOST, self.port, timeout=PATIENCE, context=self.tls)
        login = {"Authorization": f"Basic {b64encode(self.login.encode()).decode()}"} if self.login else {}
        with closing(connection):
            connection.request(method, self.prefix + path, body, {**login, **(headers or {})})
            response = connection.getresponse()
            return response.status, response.headers, response.read()

    def call(self, method: str, path: str, body: bytes | None = None) -> Any:
        status, _, data = self.raw(method, path, body)
        value = json.loads(data or "null")
        if status < 300:
            return value
        assert str(value["error_code"]).startswith(str(status))
        assert value["message"]
        return Refused(value["error_code"])

    def get(self, path: str) -> Any:
        return self.call("GET", path)

    def delete(self, path: str) -> Any:
        return self.call("DELETE", path)

    def put(self, path: str, **body: object) -> Any:
        return self.call("PUT", path, json.dumps(body).encode())

    def post(self, path: str, schema: str, **more: object) -> Any:
        return self.call("POST", path, json.dumps({"schema": schema, **more}).encode())

    def register(self, subject: str, schema: str, **more: object) -> Any:
        """Returns the id."""
        found = self.post(f"/subjects/{subject}/versions", schema, **more)
        return found if isinstance(found, Refused) else found["id"]

    def purge(self, path: str) -> None:
        """Delete softly, and then permanently."""
        for url in (path, f"{path}?permanent=true"):
            assert not isinstance(self.delete(url), Refused)
