"""The routes of the HTTP API, with the texts that its OpenAPI description has."""

from kraft.server.http_api.table import ROUTES
from tests.docs.lists.markdown import generated_page, table

_INTRODUCTION = """\
[The guide to this API](http.md) has examples, and [its reference](http-reference.md) has errors and limits.
A broker's page `/http` also describes each route's parameters and fields."""


def page() -> str:
    rows = ((f"`{route.method} {route.path}`", route.summary, route.description) for route in ROUTES)
    parts = [_INTRODUCTION, table(("route", "purpose", "details"), rows)]
    return generated_page("Routes of the HTTP API", "the table of routes", parts)
