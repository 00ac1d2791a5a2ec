"""Writes the OpenAPI 3.1 description of a route table."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from kraft.admin.console.api.coding import MAX_SAFE_INTEGER
from kraft.admin.console.api.route import ApiRoute, Audience
from kraft.admin.console.guard import JSON, ApiFailure

_Schema = dict[str, Any]

_REFERENCE: Final = "#/components/schemas/{name}"
_LOGINS: Final = ("basic", "bearer")
_INT64: Final = {
    "description": "An integer. Beyond ±(2^53 - 1) a string of digits, which JavaScript cannot round.",
    "anyOf": [{"type": "integer"}, {"type": "string", "pattern": "^-?[0-9]+$"}],
}


def describe_routes(routes: Sequence[ApiRoute], version: str) -> dict[str, object]:
    """The OpenAPI document. `x-permissions` and `x-writes` give each route's requirements."""
    types: list[object] = [ApiFailure, *(route.arguments for route in routes)]
    types += (result for route in routes for results in route.results.values() for result in results)
    references, components = msgspec.json.schema_components(
        types, schema_hook=_anything, ref_template=_REFERENCE
    )
    schemas = dict(zip(types, references, strict=True))
    arguments = {
        arguments_type: components.pop(arguments_type.__name__)
        for arguments_type in {route.arguments for route in routes}
    }
    failure = {
        "description": "A failure. Malformed HTTP and an overlong URL get plain text.",
        "content": {JSON: {"schema": schemas[ApiFailure]}, "text/plain": {"schema": {"type": "string"}}},
    }
    paths: dict[str, _Schema] = {}
    for route in routes:
        summary, _, description = route.documentation.partition("\n\n")
        content = {
            media_type: {"schema": _any_of([schemas[result] for result in results])}
            for media_type, results in route.results.items()
        }
        paths.setdefault(route.path, {})[route.method.lower()] = {
            "operationId": route.handler.__name__,
            "summary": summary,
            "description": description,
            "x-permissions": [str(action) for action in route.actions],
            "x-writes": route.writes,
            **({"security": []} if route.needs is Audience.ANYONE else {}),
            **_inputs(route, arguments[route.arguments]),
            "responses": {"200": {"description": "Success.", "content": content}, "default": failure},
        }
    return {
        "openapi": "3.1.0",
        "info": {"title": "kraft console", "version": version},
        "paths": _widened(paths),
        "security": [{}, *({name: []} for name in _LOGINS)],
        "components": {
            "schemas": {**{k: _widened(v) for k, v in components.items()}, "Int64": _INT64},
            "securitySchemes": {name: {"type": "http", "scheme": name} for name in _LOGINS},
        },
    }


def _anything(kind: type) -> _Schema:
    if kind is not object:
        raise NotImplementedError
    return {"description": "Any JSON value."}


def _any_of(schemas: list[_Schema]) -> _Schema:
    return schemas[0] if len(schemas) == 1 else {"anyOf": schemas}


def _inputs(route: ApiRoute, arguments: Mapping[str, Any]) -> _Schema:
    fields = dict(arguments["properties"])
    parameters = [
        {"name": name, "in": "path", "required": True, "schema": fields.pop(name)}
        for name in route.path_parameters
    ]
    required = [name for name in arguments["required"] if name in fields]
    if route.method == "POST":
        body = {"type": "object", "properties": fields, "required": required, "additionalProperties": False}
        content = {JSON: {"schema": body}}
        return {"parameters": parameters, "requestBody": {"required": bool(required), "content": content}}
    parameters += [
        {"name": name, "in": "query", "required": name in required, "schema": schema}
        for name, schema in fields.items()
    ]
    return {"parameters": parameters}


def _widened(schema: object) -> object:
    """The schema with Int64 for each integer that may exceed MAX_SAFE_INTEGER."""
    match schema:
        case {"type": "integer", "maximum": int(maximum)} if maximum <= MAX_SAFE_INTEGER:
            return schema
        case {"type": "integer", **rest}:
            rest.pop("maximum", None)
            return {"$ref": _REFERENCE.format(name="Int64"), **rest}
        case dict():
            return {key: _widened(part) for key, part in schema.items()}
        case list():
            return [_widened(part) for part in schema]
    return schema
