"""`anonymous.access` opens each service by itself, and the ACLs judge its callers."""

from pathlib import Path

import pytest

from kafkawire.errors import ErrorCode
from metadata.configs.acl_keys import STANDARD_AUTHORIZER
from tests.security.links.test_admin_clients import connect, controllers, is_refused
from tests.security.links.test_http_logins import basic, get
from tests.security.sasl.logins import node_config, running

PATHS = {"metrics": "/metrics", "status": "/status", "registry": "/subjects", "http": "/topics"}


@pytest.mark.parametrize("service", [*PATHS, "controller"])
async def test_only_the_named_service_opens(service: str, tmp_path: Path) -> None:
    async with running(node_config(tmp_path, {"anonymous.access": service})) as node:
        for name, path in PATHS.items():
            assert await get(node, path=path) == (200 if name == service else 401), name
            assert await get(node, basic("ann", "wrong"), path) == 401
            assert await get(node, basic("ann", "a"), path) == 200
        if service == "controller":
            assert (await controllers(await connect(node))).error_code == 0
        else:
            assert await is_refused(await connect(node))


@pytest.mark.parametrize("is_allowed", [True, False])
async def test_the_acls_judge_anonymous_callers(is_allowed: bool, tmp_path: Path) -> None:
    settings = {
        "anonymous.access": "metrics,status,registry,http,controller",
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "allow.everyone.if.no.acl.found": str(is_allowed),
    }
    async with running(node_config(tmp_path, settings)) as node:
        assert await get(node, path="/metrics") == (200 if is_allowed else 401)
        assert await get(node, path="/subjects/orders-value/versions") == (404 if is_allowed else 403)
        assert await get(node, path="/topics/orders") == (404 if is_allowed else 403)
        code = (await controllers(await connect(node))).error_code
        assert code == (0 if is_allowed else ErrorCode.CLUSTER_AUTHORIZATION_FAILED)


@pytest.mark.parametrize("service", ["registry", "http"])
async def test_anonymous_callers_of_one_service_can_have_the_rights_of_a_user(
    service: str, tmp_path: Path
) -> None:
    settings = {
        "anonymous.access": "registry,http",
        f"anonymous.{service}.user": "proxy",
        "authorizer.class.name": STANDARD_AUTHORIZER,
        "super.users": "User:proxy",
    }
    async with running(node_config(tmp_path, settings)) as node:
        for name, path in {"registry": "/subjects/orders-value/versions", "http": "/topics/orders"}.items():
            assert await get(node, path=path) == (404 if name == service else 403)
            assert await get(node, basic("ann", "a"), path) == 403
