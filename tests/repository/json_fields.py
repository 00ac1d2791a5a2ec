"""Lists JSON fields by their paths, such as `.topics[].name: string`. No path has the name of a class."""

from collections.abc import Iterator
from typing import Any

import msgspec

from kraft.admin.console.api.openapi import describe_routes
from kraft.admin.console.routes import ROUTES
from kraft.server.broker.registry.rest import api as registry_api
from kraft.server.http_api.openapi import description

Schema = dict[str, Any]


def schema_fields(schema: Schema, definitions: dict[str, Schema], path: str = "") -> Iterator[str]:
    """The fields of a JSON schema, with their types or choices. `*` stands for the keys of a mapping."""
    match schema:
        case {"$ref": reference}:
            yield from schema_fields(definitions[reference.rpartition("/")[2]], definitions, path)
        case {"anyOf": alternatives}:
            for each in alternatives:
                yield from schema_fields(each, definitions, path)
        case {"properties": properties}:
            for name, each in properties.items():
                yield from schema_fields(each, definitions, f"{path}.{name}")
        case {"additionalProperties": dict(values)}:
            yield from schema_fields(values, definitions, f"{path}.*")
        case {"prefixItems": items}:
            for index, each in enumerate(items):
                yield from schema_fields(each, definitions, f"{path}[{index}]")
        case {"items": items}:
            yield from schema_fields(items, definitions, f"{path}[]")
        case {"enum": choices}:
            yield from (f"{path}={choice}" for choice in choices if choice is not None)
        case _ if schema.get("type") != "null":
            yield f"{path}: {schema.get('type', 'any')}"


def type_fields(declared: Any, path: str = "") -> Iterator[str]:
    """The fields that msgspec writes for a type."""
    (schema,), definitions = msgspec.json.schema_components([declared], schema_hook=lambda _: {"type": "any"})
    return schema_fields(schema, definitions, path)


def value_fields(value: object, path: str = "") -> Iterator[str]:
    """The fields of a value. A struct adds all its declared fields, even those inside an empty list."""
    if isinstance(value, dict):
        for name, each in value.items():
            yield from value_fields(each, f"{path}.{name}")
    elif type(value) in (list, tuple):
        if not value:
            yield path
        for each in value:
            yield from value_fields(each, f"{path}[]")
    else:
        yield from type_fields(type(value), path)


def console_routes() -> dict[str, list[str]]:
    """The parameters, bodies and responses of the console's routes, from the OpenAPI document."""
    return _described(describe_routes(ROUTES, ""))


def broker_routes() -> dict[str, list[str]]:
    """Likewise for the HTTP API. The registry's fields are Confluent's, so only its methods are listed."""
    return _described(description()) | {path: sorted(each) for path, each in registry_api.ROUTES.items()}


def _described(document: Schema) -> dict[str, list[str]]:
    definitions = document["components"]["schemas"] | {"Int64": {"type": "integer"}}
    routes = {}
    failures = []
    for path, methods in document["paths"].items():
        for method, route in methods.items():
            parts = {f"{each['in']}.{each['name']}": each for each in route["parameters"]}
            for kind, body in route.get("requestBody", {}).get("content", {}).items():
                parts["body" if kind == "application/json" else f"body as {kind}"] = body
            routes[f"{method.upper()} {path}"] = parts | route["responses"].get("200", {}).get("content", {})
            failures += _part_fields(route["responses"]["default"]["content"], definitions)
    fields = {name: _part_fields(parts, definitions) for name, parts in routes.items()}
    return fields | {"failures": sorted(set(failures))}


def _part_fields(parts: dict[str, Schema], definitions: dict[str, Schema]) -> list[str]:
    fields = set()
    for name, part in parts.items():
        fields.update(schema_fields(part["schema"], definitions, name.removeprefix("application/json")))
    return sorted(fields)
