"""Finds the handler of a request, and turns its result or refusal into a response."""

import asyncio
import re
from collections.abc import Awaitable, Callable, Mapping
from typing import Final
from urllib.parse import parse_qs, unquote
from weakref import WeakValueDictionary

import msgspec

from coordinator.schemas.errors import Code, RegistryError
from kafkawire.private.registry import MAX_BODY_BYTES, RegistryRequest, RegistryResponse
from kraft.schemas.schema import SchemaType
from kraft.server.broker.registry.parser import Parser
from kraft.server.broker.registry.rest import changes, imports, proposals, reads
from kraft.server.broker.registry.rest.call import Call, context_named
from kraft.server.broker.registry.rest.rights import Rights
from kraft.server.broker.registry.visit import Visit
from kraft.server.security.access_control import AccessControl
from kraft.server.security.audit import AuditedCaller
from kraft.version import __version__

MAX_TARGET_LENGTH: Final = 16 << 10

_Handler = Callable[..., Awaitable[object]]
"""Takes the call and the path's variables. Returns a value for JSON, a whole body, or None for no body."""

_CONFIG: Final[Mapping[str, _Handler]] = {
    "GET": changes.config,
    "PUT": changes.put_config,
    "DELETE": changes.delete_config,
}
_MODE: Final[Mapping[str, _Handler]] = {
    "GET": changes.mode,
    "PUT": changes.put_mode,
    "DELETE": changes.delete_mode,
}
ROUTES: Final[Mapping[str, Mapping[str, _Handler]]] = {
    "/schemas/ids/*": {"GET": reads.by_id},
    "/schemas/ids/*/schema": {"GET": reads.text_of_id},
    "/schemas/ids/*/subjects": {"GET": reads.subjects_of_id},
    "/schemas/ids/*/versions": {"GET": reads.versions_of_id},
    "/schemas/guids/*": {"GET": reads.by_guid},
    "/schemas/guids/*/ids": {"GET": reads.ids_of_guid},
    "/schemas/import": {"POST": imports.take_over},
    "/schemas": {"GET": reads.schemas},
    "/subjects": {"GET": reads.subjects},
    "/subjects/*": {"POST": proposals.find, "DELETE": changes.delete_subject},
    "/subjects/*/metadata": {"GET": reads.latest_with_metadata},
    "/subjects/*/versions": {"GET": reads.versions, "POST": proposals.register},
    "/subjects/*/versions/*": {"GET": reads.version, "DELETE": changes.delete_version},
    "/subjects/*/versions/*/schema": {"GET": reads.text_of_version},
    "/subjects/*/versions/*/referencedby": {"GET": reads.referenced_by},
    "/compatibility/subjects/*/versions": {"POST": proposals.check},
    "/compatibility/subjects/*/versions/*": {"POST": proposals.check},
    "/config": _CONFIG,
    "/config/*": _CONFIG,
    "/mode": _MODE,
    "/mode/*": _MODE,
    "/contexts": {"GET": reads.contexts},
    "/contexts/*": {"DELETE": changes.delete_context},
    "/master_available": {"GET": reads.master_available},
}
_PATTERNS: Final = [(re.compile(path.replace("*", "([^/]+)")), methods) for path, methods in ROUTES.items()]
_IN_CONTEXT: Final = re.compile(r"/contexts/([^/]+)(/.+)")


def refusal(code: int, message: str) -> RegistryResponse:
    """Confluent's form of an error."""
    return RegistryResponse(int(str(code)[:3]), msgspec.json.encode({"error_code": code, "message": message}))


def answer_without_state(request: RegistryRequest, cluster_id: str) -> RegistryResponse | None:
    """The response to a request that need not reach the coordinator."""
    if len(request.body) > MAX_BODY_BYTES:
        return refusal(Code.TOO_LARGE, f"A body may have at most {MAX_BODY_BYTES} bytes.")
    if len(request.target) > MAX_TARGET_LENGTH or not request.target.isprintable():
        return refusal(Code.BAD_REQUEST, f"A URL may have at most {MAX_TARGET_LENGTH} printable characters.")
    _, path, _ = _split(request.target)
    if request.method != "GET":
        return None
    if path.startswith("/associations/"):  # serializers then name the subject after the topic
        return RegistryResponse(200, b"[]")
    clusters = {"kafka-cluster": cluster_id, "schema-registry-cluster": "schema-registry"}
    constants = {
        "": {},
        "/schemas/types": list(SchemaType),
        "/v1/metadata/id": {"id": "", "scope": {"path": [], "clusters": clusters}},
        "/v1/metadata/version": {"version": __version__, "commitId": "unknown"},
        "/v1/metadata/deployment": {"attributes": []},
    }
    return RegistryResponse(200, msgspec.json.encode(constants[path])) if path in constants else None


class RestApi:
    """The API on the coordinator."""

    def __init__(self, access: AccessControl, parser: Parser) -> None:
        self._access = access
        self._parser = parser
        self._registering: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def answer(self, visit: Visit, caller: AuditedCaller, request: RegistryRequest) -> RegistryResponse:
        """Raises only what `visit` raises."""
        prefix, path, query = _split(request.target)
        rights = Rights(self._access, caller._replace(request=f"{request.method} {path}"), visit.shard)
        try:
            handler, variables = _route(request.method, path)
            context = context_named(_unquoted(prefix))
            parameters = parse_qs(query, keep_blank_values=True)
            call = Call(visit, self._parser, rights, self._registering, context, parameters, request.body)
            result = await handler(call, *map(_unquoted, variables))
        except RegistryError as error:
            return refusal(error.code, error.message)
        if result is None:
            return RegistryResponse(204, b"")
        if isinstance(result, dict) and call.flag("warnings"):  # strict clients fail on unknown fields
            result["warnings"] = call.warnings
        body = result if isinstance(result, bytes) else msgspec.json.encode(result)
        return RegistryResponse(200, body, call.warnings)


def _split(target: str) -> tuple[str, str, str]:
    """The name in the prefix `/contexts/NAME`, the rest of the path, and the query."""
    path, _, query = target.partition("?")
    path = f"/{path.lstrip('/')}".rstrip("/")
    found = _IN_CONTEXT.fullmatch(path)
    return (found[1], found[2], query) if found else ("", path, query)


def _route(method: str, path: str) -> tuple[_Handler, tuple[str, ...]]:
    for pattern, methods in _PATTERNS:
        if found := pattern.fullmatch(path):
            if method not in methods:
                raise RegistryError(Code.WRONG_METHOD, f"This route takes {', '.join(methods)}.")
            return methods[method], found.groups()
    raise RegistryError(Code.NO_ROUTE, "The registry has no such route. Write a subject's slash as %2F.")


def _unquoted(text: str) -> str:
    try:
        return unquote(text, errors="strict")
    except UnicodeError:
        raise RegistryError(Code.BAD_REQUEST, "The path is not UTF-8.") from None
