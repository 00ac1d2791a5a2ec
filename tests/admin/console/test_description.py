"""The served OpenAPI description is valid, and the API keeps to the description."""

import asyncio
import os
import re
import subprocess
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from hypothesis import HealthCheck, Phase, given, settings

from kraft.admin.console.routes import ROUTES
from kraft.admin.operations.target import REGISTRY_URL, Target
from tests.admin.commands.clients.scenes import open_transaction
from tests.admin.console.calling import ApiClient, console_of
from tests.admin.mirror_views.scenes import Sites, own_site
from tests.admin.queues.scenes import create_queue
from tests.admin.records.registry import avro_record, serving_registry
from tests.bucket.admin.scenes import turn_on
from tests.example_counts import scaled
from tests.waiting import PATIENCE

PAGE = Path(__file__).parents[3] / "docs/admin/console-api.md"
EXAMPLES = 15
EXISTING = {
    "topic": "orders",
    "group": "billing",
    "queue": "resize",
    "type": "topic",
    "name": "orders",
    "partition": 0,
    "offset": 0,
    "user": "shop",
    "mirror": "old",
    "subject": "orders-value",
    "transactional_id": "checkout",
}
ACL = {
    "principal": "User:shop",
    "resource_type": "topic",
    "resource_name": "orders",
    "pattern": "literal",
    "permission": "allow",
    "operation": "read",
    "host": "*",
}
VALID_BODIES = {
    "post_pause": {"is_paused": False},
    "post_mirror_pause": {"is_paused": True},
    "post_restore_point": {},
    "post_topic": {"name": "another"},
    "preview_topic_change": {"set": {"retention.ms": "-1"}},
    "preview_truncation": {"before": "end"},
    "post_record": {"value": "v"},
    "preview_replay": {"destination": "orders"},
    "preview_registration": {"schema": avro_record(id="int")},
    "preview_reset": {"to": "end"},
    "post_user": {"user": "another", "password": "p"},
    "post_password": {"password": "p"},
    "post_quotas": {"user": "shop", "limits": {"producer_byte_rate": "1MiB"}},
    "preview_quota_deletion": {"user": "shop"},
    "preview_acl_creation": {"principal": ["shop"], "operation": ["read"], "topic": ["orders"]},
    "preview_acl_deletion": {"acls": [ACL]},
}
VALID_QUERIES = {"explain_acls": {"principal": ["shop"], "operation": ["read"], "topic": ["orders"]}}
WITH_LOGIN = ("log_in", "log_out")
"""Routes that only a console with a login serves."""


async def test_each_route_is_described_and_documented() -> None:
    page = PAGE.with_name("console-routes.md").read_text(encoding="utf-8")
    async with console_of() as api:
        paths = (await api.get("openapi.json"))["paths"]
    for route in ROUTES:
        assert paths[route.path][route.method.lower()]["summary"]
        assert f"`{route.method} {route.path}`" in page
    assert paths["/api/topics/{topic}/search"]["get"]["x-permissions"] == ["READ on TOPIC {topic}"]


@pytest.fixture
async def own_api(own_target: Target) -> AsyncIterator[ApiClient]:
    """A writable console of a cluster and a registry that no other test sees."""
    async with serving_registry() as registry:
        registry.add("orders-value", {"schema": avro_record(id="long")})
        settings = {**own_target.settings, REGISTRY_URL: registry.url}
        async with Target(settings, timeout=PATIENCE) as target, console_of(target, writable=True) as api:
            yield api


@pytest.fixture
async def mirror(own_target: Target, tmp_path: Path) -> AsyncIterator[None]:
    async with AsyncExitStack() as stack:
        sites = Sites(await own_site(stack, tmp_path / "source"), own_target)
        await sites.fill("mirrored")
        await sites.put()
        await sites.copied(mirrored=3)
        yield


@pytest.mark.long
@pytest.mark.usefixtures("mirror")
async def test_generated_requests_get_described_responses(
    own_api: ApiClient, own_target: Target, tmp_path: Path
) -> None:
    await turn_on(own_target, (tmp_path / "bucket").as_uri())
    await own_api.post("topics", name="orders")
    await own_api.post("topics/orders/records", key="k", value='{"a": 1}', headers={"h": None})
    await own_api.post("topics", name="payments")
    await (await open_transaction(own_target, "checkout", "payments")).close()
    (broker,) = own_target.cluster.brokers
    await own_api.post("users", user="shop", password="p")
    await own_api.apply(await own_api.post("acls/create", **VALID_BODIES["preview_acl_creation"]))
    preview = await own_api.post("groups/billing/reset", to="0", topics=["orders"])
    await own_api.apply(preview)
    await create_queue(own_target, "resize", "orders", "dlq.resize")
    await asyncio.to_thread(
        exercise,
        own_api.url,
        await own_api.get("openapi.json"),
        EXISTING | {"id": preview["id"], "broker": broker},
    )


def exercise(url: str, description: dict, existing: dict) -> None:
    """Call each route successfully once, and only then with valid and invalid generated arguments.

    Generated calls change the cluster, and their previews evict the plan of `existing`.
    """
    import requests
    import schemathesis
    from schemathesis.specs.openapi.checks import content_type_conformance, response_schema_conformance

    checks = [schemathesis.checks.not_a_server_error, content_type_conformance, response_schema_conformance]
    schema = schemathesis.openapi.from_dict(description)
    schema.validate()

    def call(case: schemathesis.Case) -> int:
        return case.call_and_validate(
            base_url=url, session=session, checks=checks, timeout=PATIENCE
        ).status_code

    def generate(cases, known: dict) -> None:
        @settings(
            max_examples=scaled(EXAMPLES),
            derandomize=True,
            database=None,
            deadline=None,
            phases=[Phase.generate],
            suppress_health_check=list(HealthCheck),
        )
        @given(cases)
        def check(case: schemathesis.Case) -> None:
            if isinstance(case.query, dict):
                case.query.pop("follow", None)  # a live tail has no end
            if isinstance(case.body, dict):
                case.body.pop("partitions", None)  # thousands of partitions take seconds
            call(case)
            case.path_parameters = known
            call(case)

        check()

    with requests.Session() as session:
        session.trust_env = False
        generated = []
        for route in (each for each in ROUTES if each.handler.__name__ not in WITH_LOGIN):
            operation = schema[route.path][route.method]
            known = {name: existing[name] for name in route.path_parameters}
            body = (
                {"body": VALID_BODIES.get(route.handler.__name__, {})}
                if route.method == "POST"
                else {"query": VALID_QUERIES.get(route.handler.__name__, {})}
            )
            assert call(operation.Case(path_parameters=known, **body)) == 200, route.path
            if route.arguments.__struct_fields__:
                valid, invalid = (operation.as_strategy(mode) for mode in schemathesis.GenerationMode)
                generated.append((valid | invalid, known))
        for cases, known in generated:
            generate(cases, known)


@pytest.mark.tools
async def test_the_documented_curl_commands_work(own_api: ApiClient, tmp_path: Path) -> None:
    script = "".join(re.findall(r"```bash\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL))
    command = ["sh", "-ec", script.replace("curl ", "curl -q --fail-with-body ")]
    environment = {"PATH": os.environ["PATH"], "API": f"{own_api.url}api"}
    message = await asyncio.to_thread(
        subprocess.check_output, command, cwd=tmp_path, env=environment, text=True
    )
    assert '"type":"record"' in message
    assert "r-17" in (tmp_path / "refunds.csv").read_text(encoding="utf-8")
    assert (await own_api.get("groups/audit"))["group"]["lag"] == 1
