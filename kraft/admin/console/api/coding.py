"""Validates a route's arguments, and writes JSON whose integers survive JavaScript."""

import re
from functools import cache
from typing import Final

import msgspec
from aiohttp import web

from kraft.admin.console.api.mistakes import described_mistake
from kraft.admin.console.api.route import ApiRoute, RouteArguments
from kraft.admin.console.guard import JSON, ApiError, read_body
from kraft.admin.operations.errors import invalid, suggestion
from kraft.admin.operations.safe_text import printable_json

MAX_SAFE_INTEGER: Final = 2**53 - 1
SEE_DESCRIPTION: Final = "See /api/openapi.json."
IN_QUERY: Final = "-"
"""A part of a path whose value is in the query. No path can hold the names "", "." and ".."."""

_LONG_INTEGER: Final = re.compile(rb"[:,\[]-?[0-9]{16}")


def encode_json(value: object) -> bytes:
    """One line of JSON that is inert in a terminal. Integers that a double would round become strings."""
    line = msgspec.json.encode(value)
    if _LONG_INTEGER.search(line):
        line = msgspec.json.encode(_exact(msgspec.json.decode(line)))
    if not line.isascii():
        line = printable_json(line.decode()).encode()
    return line + b"\n"


def _exact(value: object) -> object:
    match value:
        case int() if abs(value) > MAX_SAFE_INTEGER:
            return str(value)
        case list():
            return [_exact(item) for item in value]
        case dict():
            return {key: _exact(item) for key, item in value.items()}
    return value


async def read_arguments(route: ApiRoute, request: web.Request) -> RouteArguments:
    """The route's validated arguments. A number may be given as a string."""
    is_list = _list_fields(route.arguments)
    query = _query(request, is_list)
    named = {
        name: query.pop(name, part) if part == IN_QUERY else part for name, part in request.match_info.items()
    }
    if route.method == "POST" and query:
        raise invalid("a POST takes no query", "Put the parameters into the JSON body.")
    given = await _body(request) if route.method == "POST" else query
    known = [name for name in is_list if name not in route.path_parameters]
    for name in sorted(given.keys() - known):
        advice = suggestion(name[:100], known) or f"The route takes {', '.join(known) or 'no parameter'}."
        raise invalid(f"unknown parameter {name[:100]!r}", advice)
    try:
        return msgspec.convert({**given, **named}, route.arguments, strict=False)
    except msgspec.ValidationError as error:
        raise invalid(
            f"invalid parameter: {described_mistake(route.arguments, error)}", SEE_DESCRIPTION
        ) from None


@cache
def _list_fields(arguments: type) -> dict[str, bool]:
    """The names of all fields, and whether each field is a list."""
    struct = msgspec.inspect.type_info(arguments)
    assert isinstance(struct, msgspec.inspect.StructType)
    types = {field.encode_name: getattr(field.type, "type", field.type) for field in struct.fields}
    return {name: isinstance(kind, msgspec.inspect.CollectionType) for name, kind in types.items()}


def _query(request: web.Request, is_list: dict[str, bool]) -> dict[str, object]:
    values = {name: request.query.getall(name) for name in request.query}
    return {
        name: texts if is_list.get(name) or len(texts) > 1 else texts[0] for name, texts in values.items()
    }


async def _body(request: web.Request) -> dict[str, object]:
    body = await read_body(request)
    if body and request.content_type != JSON:
        reason = f"the body is {request.content_type}, not {JSON}"
        raise ApiError(415, "invalid", reason, "Set Content-Type, as `curl --json` does.")
    try:
        return msgspec.json.decode(body or b"{}", type=dict[str, object])
    except (msgspec.DecodeError, UnicodeError, RecursionError) as error:
        raise invalid(f"the body is not a JSON object: {error}", SEE_DESCRIPTION) from None
