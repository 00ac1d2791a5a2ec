"""A security layer's users and permissions decide each route."""

from collections.abc import AsyncIterator, Mapping

import pytest

from kraft.admin.console.permissions import ConsoleUser, ResourceAction
from kraft.admin.console.routes import ROUTES
from kraft.admin.operations.target import Target
from tests.admin.console.calling import ApiClient, console_of
from tests.admin.records.stored import fill_with_dead_letters


class Security:
    """Takes the Authorization header for a user's name. Allows everything but the `denied` actions."""

    challenge = "Name"

    def __init__(self) -> None:
        self.denied: set[str] = set()

    async def authenticate(self, headers: Mapping[str, str]) -> str | None:
        return f"User:{headers['Authorization']}" if "Authorization" in headers else None

    def allows(self, user: ConsoleUser, action: ResourceAction) -> bool:
        assert user.host == "127.0.0.1"
        return str(action) not in self.denied


@pytest.fixture
def security() -> Security:
    return Security()


@pytest.fixture
async def api(target: Target, security: Security) -> AsyncIterator[ApiClient]:
    async with console_of(target, writable=True, authenticator=security, authorizer=security) as client:
        client.http.headers["Authorization"] = "alice"
        yield client


async def test_every_route_needs_a_login(security: Security) -> None:
    async with console_of(authenticator=security) as api:
        for route in ROUTES:
            async with api.http.request(route.method, route.path) as response:
                assert (response.status, response.headers["WWW-Authenticate"]) == (401, "Name")


async def test_a_replay_needs_write_on_the_origin_and_marks_only_with_the_group(
    api: ApiClient, security: Security, target: Target, topic: str
) -> None:
    await fill_with_dead_letters(target, topic, 1)
    replay = f"topics/{topic}.failed/replay"
    security.denied = {f"WRITE on TOPIC {topic}"}
    await api.post(replay, 403)
    security.denied = {f"READ on GROUP kraft-replay.{topic}.failed"}
    assert "READ on the group" in (await api.apply(await api.post(replay)))["notes"][0]
    assert (await api.post(replay))["plan"]["count"] == 1


async def test_routes_need_the_permissions_of_kafkas_requests(api: ApiClient, security: Security) -> None:
    for path, body, action in [
        ("cluster", None, "DESCRIBE on CLUSTER kafka-cluster"),
        ("doctor", None, "DESCRIBE on GROUP *"),
        ("configs", None, "DESCRIBE_CONFIGS on CLUSTER kafka-cluster"),
        ("configs?type=topic", None, "DESCRIBE_CONFIGS on TOPIC *"),
        ("configs/group/g", None, "DESCRIBE_CONFIGS on GROUP g"),
        ("topics", {"name": "t"}, "CREATE on TOPIC t"),
        ("topics/t", None, "DESCRIBE on TOPIC t"),
        ("topics/t/alter", {"partitions": 2}, "ALTER on TOPIC t"),
        ("topics/t/alter", {"unset": ["a"]}, "ALTER_CONFIGS on TOPIC t"),
        ("topics/t/delete", {}, "DELETE on TOPIC t"),
        ("topics/t/truncate", {"before": "end"}, "DELETE on TOPIC t"),
        ("topics/t/records", None, "READ on TOPIC t"),
        ("topics/t/records/0/0", None, "READ on TOPIC t"),
        ("topics/t/search", None, "READ on TOPIC t"),
        ("topics/t/records", {"value": ""}, "WRITE on TOPIC t"),
        ("topics/t/replay", {"destination": "u"}, "READ on TOPIC t"),
        ("topics/t/replay", {"destination": "u"}, "WRITE on TOPIC u"),
        ("groups/g", None, "DESCRIBE on GROUP g"),
        ("groups/-?group=..", None, "DESCRIBE on GROUP .."),
        ("groups/g/delete", {}, "DELETE on GROUP g"),
        ("queues/q", None, "DESCRIBE on GROUP q"),
        ("queues/q/depth", None, "DESCRIBE on GROUP q"),
        ("queues/q/scheduled", None, "DESCRIBE on GROUP q"),
        ("queues/q/cancel", {}, "DESCRIBE on GROUP q"),
        ("queues/q/replay", {}, "DESCRIBE_CONFIGS on GROUP q"),
        ("backups", None, "DESCRIBE on TOPIC *"),
        ("backups/points", None, "DESCRIBE on CLUSTER kafka-cluster"),
        ("backups/points", {}, "ALTER on CLUSTER kafka-cluster"),
        ("iceberg", None, "DESCRIBE on TOPIC *"),
        ("mirrors", None, "DESCRIBE on TOPIC *"),
        ("mirrors/m", None, "DESCRIBE on GROUP *"),
        ("mirrors/m/pause", {"is_paused": True}, "ALTER on CLUSTER kafka-cluster"),
        ("brokers/1", None, "DESCRIBE on TOPIC *"),
        ("moves", None, "DESCRIBE on TOPIC *"),
        ("moves/cancel", {}, "ALTER on CLUSTER kafka-cluster"),
        ("transactions/hanging", None, "READ on TOPIC *"),
        ("transactions/x/abort", {}, "WRITE on TRANSACTIONAL_ID x"),
        ("groups/g/reset", {"to": "end"}, "READ on GROUP g"),
        ("groups/g/reset", {"to": "end", "topics": ["t:0"]}, "READ on TOPIC t"),
    ]:
        security.denied = {action, "CREATE on CLUSTER kafka-cluster", "DELETE on CLUSTER kafka-cluster"}
        error = await api.call("GET" if body is None else "POST", path, 403, json=body)
        assert error["reason"] == f"User:alice lacks {action}"


async def test_a_plan_keeps_its_user_and_its_permissions(
    api: ApiClient, security: Security, topic: str
) -> None:
    preview = await api.post(f"topics/{topic}/delete")
    await api.call("POST", f"plans/{preview['id']}/apply", 404, headers={"Authorization": "bob"})
    security.denied = {f"DELETE on TOPIC {topic}", "DELETE on CLUSTER kafka-cluster"}
    await api.apply(preview, 403)
    security.denied.remove("DELETE on CLUSTER kafka-cluster")
    await api.apply(preview)


async def test_a_hidden_topic_is_named_nowhere(api: ApiClient, security: Security, topic: str) -> None:
    group = topic[::-1]
    await api.apply(await api.post(f"groups/{group}/reset", to="end", topics=[topic]))
    for path, status in (("topics", 200), ("groups", 200), (f"topics/{topic[1:]}", 404)):
        security.denied = set()
        assert topic in str(await api.get(path, status))
        security.denied = {f"DESCRIBE on TOPIC {topic}", "DESCRIBE on TOPIC *"}
        assert topic not in str(await api.get(path, status))
    assert topic not in str(await api.get(f"groups/{group}", 403))
