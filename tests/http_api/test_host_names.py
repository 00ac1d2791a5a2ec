"""Every route of every HTTP port refuses a browser that uses another site's host name."""

import pytest
from aiohttp import web

from kraft.server.config import Address
from kraft.server.joining.applicant import listening
from kraft.server.transport.server.routes import Routes
from tests.http_api.callers import OPEN
from tests.joining.test_tokens import TOKEN
from tests.ports import undialed_port
from tests.security.links.test_http_logins import ACLS

BROWSER = {"User-Agent": "Mozilla/5.0"}
REFUSAL = "Browsers cannot use this host name"
SAMPLES = ("/subjects", "/topics", "/iceberg/v1/config", "/api/topics", "/static/x", "/unknown")
"""For the routes with a pattern. The walk fails for a route that no path reaches."""


async def is_refused(http, method, url, headers):
    async with http.request(method, url, headers=headers) as response:
        return response.status == 403 and (method == "HEAD" or REFUSAL in await response.text())


@pytest.mark.parametrize("settings", [OPEN, ACLS], ids=["open", "with logins"])
async def test_each_route_checks_the_host_name(start, http, monkeypatch, settings):
    routers = []
    reached = set()
    add_route = web.UrlDispatcher.add_route
    admit = Routes.admit

    def noting_router(router, *arguments):
        routers.append(router)
        return add_route(router, *arguments)

    async def noting_route(routes, request):
        reached.add(request.match_info.route)
        await admit(routes, request)

    monkeypatch.setattr(web.UrlDispatcher, "add_route", noting_router)
    monkeypatch.setattr(Routes, "admit", noting_route)
    ports = {key: f"127.0.0.1:{undialed_port()}" for key in ("schema.registry.listener", "http.api.listener")}
    _, api = await start(settings | ports | {"console.allowed.hosts": "ours.example"})
    routes = {route for router in routers for route in router.routes()}
    requests = {("GET", path) for path in SAMPLES}
    for route in routes:
        if path := route.resource.get_info().get("path"):
            requests.add(("GET" if route.method == "*" else route.method, path))
    reached.clear()
    for base in (api.url, *(f"http://{address}" for address in ports.values())):
        for method, path in requests:
            assert await is_refused(http, method, base + path, BROWSER | {"Host": "page.test"}), (base, path)
    assert len(set(map(id, routers))) == 3
    assert routes <= reached
    for path in ("/health", "/ready", "/status", "/metrics", "/subjects"):
        for headers in (BROWSER, BROWSER | {"Host": "ours.example"}, {"Host": "any.test"}):
            assert not await is_refused(http, "GET", api.url + path, headers), (path, headers)


async def test_an_allowed_page_gets_only_the_services_for_clients(start, http):
    _, api = await start(OPEN | {"access.control.allow.origin": "*"})
    page = {"Host": "page.test", "Origin": "http://page.test"}
    assert not await is_refused(http, "GET", f"{api.url}/subjects", page)
    assert await is_refused(http, "GET", f"{api.url}/metrics", page)


async def test_a_node_that_waits_to_join_checks_the_host_name(http):
    address = Address("127.0.0.1", undialed_port())
    async with listening(address, TOKEN, "attempt"):
        assert await is_refused(http, "GET", f"http://{address}/health", BROWSER | {"Host": "page.test"})
        assert not await is_refused(http, "GET", f"http://{address}/health", BROWSER)
