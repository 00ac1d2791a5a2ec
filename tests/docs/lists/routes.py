"""The routes of the console's API, with the summaries and permissions that its OpenAPI description has."""

from kraft.admin.console.routes import ROUTES
from tests.docs.lists.markdown import as_code, generated_page, table

_INTRODUCTION = """\
[The guide to this API](console-api.md) has examples, logins, errors and limits. `/api/openapi.json` describes
each route's parameters and fields. A route without a permission in this table shows nothing of the cluster,
or its permissions depend on the data."""


def page() -> str:
    rows = (
        (
            f"`{route.method} {route.path}`",
            " ".join(route.documentation.partition("\n\n")[0].split()),
            as_code(map(str, route.actions)),
        )
        for route in ROUTES
    )
    parts = [_INTRODUCTION, table(("route", "purpose", "permission"), rows)]
    return generated_page("Routes of the console's API", "the routes' handlers", parts)
