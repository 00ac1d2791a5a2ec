"""Shows the OpenAPI description as one page, without scripts or other files."""

import json
from collections.abc import Callable, Collection, Iterator
from functools import cache
from html import escape
from typing import Any, Final

from aiohttp import web

from kraft.server.http_api.call import HEADERS
from kraft.server.http_api.openapi import description

_Schema = dict[str, Any]
_POLICY: Final = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; frame-ancestors 'none'"
_HEAD: Final = """<!doctype html><html lang="en"><meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1"><link rel="icon" href="data:,">
<style>
:root { color-scheme: light dark; font: 15px/1.5 system-ui, sans-serif }
body { max-width: 58rem; margin: 2rem auto; padding: 0 1rem }
h2 { margin: 2.5rem 0 .5rem; padding-top: 1.5rem; border-top: 2px solid #8884 }
h3 { margin: 1.2rem 0 .2rem; font-size: 1rem }
p { margin: .5rem 0 }
a { color: light-dark(#0b57d0, #8ab4f8) }
code { font: .87rem ui-monospace, monospace }
code, td { overflow-wrap: anywhere }
table { width: 100%; border-collapse: collapse; table-layout: fixed }
td, th { padding: .25rem .8rem .25rem 0; border-top: 1px solid #8883; text-align: left; vertical-align: top }
th { width: 32%; font-weight: normal }
section td:nth-child(2) { width: 24% }
nav { margin-top: 1.5rem }
.route { padding: .5rem .8rem; border-radius: 6px; background: #8882 }
</style>"""
_BOUNDS: Final = {"default": "Default", "maximum": "At most", "maxItems": "At most"}


@cache
def page() -> str:
    """The HTML."""
    info = description()["info"]
    routes = [
        (f"<code><b>{method.upper()}</b> {path}</code>", operation)
        for path, methods in description()["paths"].items()
        for method, operation in methods.items()
    ]
    parts = [_HEAD, f"<title>{info['title']}</title><main><h1>{info['title']}</h1>"]
    parts += [f"<p>{escape(paragraph)}</p>" for paragraph in info["description"].split("\n\n")]
    parts.append('<p>For tools: <a href="/http/openapi.json">openapi.json</a></p><nav><table>')
    for line, operation in routes:
        parts.append(
            f'<tr><th><a href="#{operation["operationId"]}">{escape(operation["summary"])}</a><td>{line}'
        )
    parts.append("</table></nav>")
    for line, operation in routes:
        parts += _section(line, operation)
    parts.append("<section><h2>Failures</h2><p>The status is the first three digits of the code.</p>")
    return "\n".join([*parts, *_object({"$ref": "RestFailure"}), "</section></main></html>"])


def _section(line: str, operation: _Schema) -> Iterator[str]:
    yield f'<section id="{operation["operationId"]}"><h2>{escape(operation["summary"])}</h2>'
    yield f'<p class="route">{line}</p><p>{escape(operation["description"])}</p>'
    if query := [parameter for parameter in operation["parameters"] if parameter["in"] == "query"]:
        required = [parameter["name"] for parameter in query if parameter["required"]]
        yield "<h3>Query</h3><table>"
        yield from _rows({parameter["name"]: parameter["schema"] for parameter in query}, required, "")
        yield "</table>"
    for title, body in (
        ("Body", operation.get("requestBody")),
        ("Response", operation["responses"].get("200")),
    ):
        if body is not None:
            yield f"<h3>{title}</h3><p><code>{'<br>'.join(body['content'])}</code></p>"
            yield from _object(next(iter(body["content"].values()))["schema"])
    yield "</section>"


def _object(reference: _Schema) -> Iterator[str]:
    schema = _resolved(reference.get("items", reference))
    if "items" in reference:
        yield f"<p>A list of {schema['type']}s.</p>"
    if "properties" in schema:
        yield f"<p>{escape(schema['description'])}</p><table>"
        yield from _rows(schema["properties"], schema["required"], "")
        yield "</table>"


def _resolved(schema: _Schema) -> _Schema:
    """The schema with its first alternative that is not null, and with the target of its reference."""
    merged = next((branch for branch in schema.get("anyOf", ()) if branch.get("type") != "null"), {}) | schema
    target: _Schema = description()["components"]["schemas"].get(merged.get("$ref", "").split("/")[-1], {})
    return target | merged


def _rows(fields: dict[str, _Schema], required: Collection[str], prefix: str) -> Iterator[str]:
    for name, field in fields.items():
        schema = _resolved(field)
        inner = _resolved(schema.get("items", field))
        kind = inner.get("contentEncoding") or inner.get("format") or inner.get("type", "any JSON")
        kind = " | ".join(map(str, inner.get("enum", [f"list of {kind}s" if "items" in schema else kind])))
        notes = ["" if name in required else "Optional.", inner.get("description", "")]
        notes += [f"{word} {schema[key]}." for key, word in _BOUNDS.items() if schema.get(key) is not None]
        yield f"<tr><th><code>{prefix}{name}</code><td>{kind}<td>{escape(' '.join(notes))}"
        path = f"{prefix}{name}{'[]' if 'items' in schema else ''}."
        yield from _rows(inner.get("properties", {}), inner.get("required", ()), path)


DOCUMENTS: Final[dict[str, Callable[[], web.Response]]] = {
    "/http": lambda: web.Response(
        text=page(), content_type="text/html", headers=HEADERS | {"Content-Security-Policy": _POLICY}
    ),
    "/http/openapi.json": lambda: web.json_response(text=json.dumps(description()), headers=HEADERS),
}
