"""Writes the OpenAPI 3.1 description of the routes."""

import re
from functools import cache
from typing import Any, Final

import msgspec

from kraft.server.http_api.call import JSON
from kraft.server.http_api.errors import RestFailure
from kraft.server.http_api.table import NUMBERS_IN_PATHS, ROUTES, RestRoute
from kraft.version import __version__

_Schema = dict[str, Any]
_LOGINS: Final = {
    "basic": {"type": "http", "scheme": "basic"},
    "bearer": {"type": "http", "scheme": "bearer"},
    "certificate": {"type": "mutualTLS"},
}
_ABOUT: Final = (
    "Produce, read and work on queues without a Kafka client. Each broker answers for all partitions.",
    "Log in with a password (Basic), a token (Bearer) or a client certificate. The ACLs and quotas of the "
    "Kafka port apply. A cluster without logins needs http.api.enable=true.",
    "A consumer instance lives on the broker that created it. Send its requests to its base_uri.",
)
_REFERENCE: Final = "#/components/schemas/{name}"


@cache
def description() -> dict[str, Any]:
    """The document."""
    types = [kind for route in ROUTES for kind in (route.takes, *route.gives) if kind is not None]
    components = msgspec.json.schema_components(types, ref_template=_REFERENCE)[1]
    paths: dict[str, _Schema] = {}
    for route in ROUTES:
        paths.setdefault(route.path, {})[route.method.lower()] = _operation(route, components)
    return {
        "openapi": "3.1.0",
        "info": {"title": "kraft-node HTTP API", "version": __version__, "description": "\n\n".join(_ABOUT)},
        "paths": paths,
        "security": [{}, *({name: []} for name in _LOGINS)],
        "components": {"schemas": components, "securitySchemes": _LOGINS},
    }


def _one_of(*types: Any) -> _Schema:
    references = list(msgspec.json.schema_components(list(dict.fromkeys(types)), ref_template=_REFERENCE)[0])
    return {"schema": references[0] if len(references) == 1 else {"anyOf": references}}


def _operation(route: RestRoute, components: dict[str, _Schema]) -> _Schema:
    parameters = [
        {
            "name": name,
            "in": "path",
            "required": True,
            "schema": {"type": "integer" if name in NUMBERS_IN_PATHS else "string"},
        }
        for name in re.findall(r"\{(\w+)\}", route.path)
    ]
    failures = {JSON: _one_of(RestFailure)}
    results: _Schema = {"204": {"description": "Done."}}
    if route.gives:
        content = dict.fromkeys(route.response_types, _one_of(*route.gives))
        results = {"200": {"description": "The results.", "content": content}}
    if route.method == "POST" and not route.polls and not route.path.startswith("/consumers"):
        # the result of one item can set the status
        failures[route.response_types[0]] = _one_of(RestFailure, *route.gives)
    operation: _Schema = {
        "operationId": route.name,
        "summary": route.summary,
        "description": route.description,
        "parameters": parameters,
        "responses": results | {"default": {"description": "A failure.", "content": failures}},
    }
    if route.takes is not None and route.body_types:
        content = dict.fromkeys(route.body_types, _one_of(route.takes))
        operation["requestBody"] = {"required": not route.polls, "content": content}
    elif route.takes is not None:
        query = components.pop(route.takes.__name__)
        parameters += [
            {"name": name, "in": "query", "required": name in query.get("required", ()), "schema": schema}
            for name, schema in query["properties"].items()
        ]
    return operation
