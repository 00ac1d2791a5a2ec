"""The OpenAPI description, the page and the manual agree with the served routes."""

import re

from kraft.server.http_api.errors import RestCode
from kraft.server.http_api.table import ROUTES
from tests.docs.snippets import ROOT
from tests.http_api.callers import NO_LOGINS, Start


async def test_each_described_route_is_served_and_on_the_page(start: Start) -> None:
    _, api = await start(NO_LOGINS)
    document = await api.ask("/http/openapi.json")
    async with api.http.get(f"{api.url}/http") as response:
        page = await response.text()
    described = [(method.upper(), path) for path, methods in document["paths"].items() for method in methods]
    assert sorted(described) == sorted((each.method, each.path) for each in ROUTES)
    for method, path in described:
        assert f"<b>{method}</b> {path}<" in page
        async with api.http.request(method, api.url + re.sub(r"\{\w+\}", "1", path)) as response:
            assert (response.status, (await response.json())["error_code"]) == (403, 403)
    schemas = document["components"]["schemas"]
    assert set(re.findall(r"#/components/schemas/(\w+)", str(document))) == set(schemas)
    assert [
        name for each in schemas.values() for name in each["properties"] if f"{name}</code>" not in page
    ] == []
    assert "A consumer instance lives on the broker that created it" in page


def test_the_manual_has_each_error_code() -> None:
    manual = (ROOT / "docs/http-reference.md").read_text(encoding="utf-8")
    assert [each for each in RestCode if f"{each:d}" not in manual] == []
