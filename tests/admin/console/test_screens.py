"""The data of the screens, and the sampling behind them."""

import asyncio
from urllib.parse import quote

import pytest

from kraft.admin.console.routes.sampled import trend
from kraft.admin.console.sampling import SharedSampling
from kraft.admin.operations.target import Target
from kraft.admin.operations.watching.traffic import LagPoint
from tests.admin.commands.clients.scenes import open_transaction
from tests.admin.console.calling import ApiClient, console_of
from tests.sdk.servers.apache import FORBIDDEN, PASSWORD, USER, ApacheKafka
from tests.waiting import PATIENCE, until


async def test_the_cluster_and_its_examination(api: ApiClient) -> None:
    assert [each["node_id"] for each in (await api.get("cluster"))["overview"]["nodes"]] == [1, 2, 3]
    assert (await api.get("doctor"))["checked"]


async def test_each_change_of_a_topic_shows_at_once(api: ApiClient, topic: str) -> None:
    async def listed() -> list[int]:
        return [each["partitions"] for each in (await api.get("topics"))["topics"] if each["name"] == topic]

    assert await listed() == [1]
    await api.post("topics", 409, name=topic)
    await api.post(f"topics/{topic}/alter", 400)
    await api.apply(await api.post(f"topics/{topic}/alter", partitions=2, set={"retention.ms": "3600000"}))
    assert await listed() == [2]
    assert (await api.get(f"topics/{topic}"))["configs"] == {"retention.ms": "3600000"}
    compared = await api.get("configs", type="topic", name=topic)
    assert "retention.ms" in [each["key"] for each in compared["differences"]]
    await api.apply(await api.post(f"topics/{topic}/delete"))
    assert await listed() == []


async def test_a_group_of_any_name_has_its_lag_over_time(api: ApiClient, topic: str) -> None:
    group = f"{topic}/{{a}} %2F?<é>"
    path = f"groups/{quote(group, safe='')}"
    await api.apply(await api.post(f"{path}/reset", to="beginning", topics=[topic]))
    await api.get(path)
    await api.post(f"topics/{topic}/records", value="unread")
    history = (await api.get(path))["history"]
    assert (history[0]["lag"], history[-1]["lag"]) == (0, 1)
    (line,) = (each for each in (await api.get("groups"))["groups"] if each["group_id"] == group)
    assert (line["lag"], line["trend"][-1]) == (1, 1)
    (reading,) = (await api.get(f"topics/{topic}"))["groups"]
    assert (reading["group_id"], reading["state"], reading["lag"]) == (group, "Empty", 1)


async def test_a_truncated_topic_marks_its_group_which_is_then_deleted(api: ApiClient, topic: str) -> None:
    await api.apply(await api.post(f"groups/{topic}/reset", to="beginning", topics=[topic]))
    for value in "abc":
        await api.post(f"topics/{topic}/records", value=value)
    for before in ("beginning", "-1", "4", ""):
        await api.post(f"topics/{topic}/truncate", 400, before=before)
    assert (await api.apply(await api.post(f"topics/{topic}/truncate", before="2")))["records"] == 2
    assert await api.values(topic) == ["c"]
    (line,) = (each for each in (await api.get("groups"))["groups"] if each["group_id"] == topic)
    assert (line["lag"], line["deleted"], line["note"]) == (1, 2, "2 deleted unread")
    await api.apply(await api.post(f"groups/-/delete?group={topic}"))
    await api.get(f"groups/{topic}", 404)


async def test_a_broker_shows_its_replicas(api: ApiClient, topic: str) -> None:
    await api.post(f"topics/{topic}/records", value="v")
    (partition,) = (await api.get(f"topics/{topic}"))["partitions"]
    page = await api.get(f"brokers/{partition['leader']}")
    assert [each["size"] for each in page["replicas"] if each["topic"] == topic] == [partition["size"]]
    assert page["directories"]
    await api.get("brokers/99", 404)


async def test_an_open_transaction_is_listed_and_aborted(api: ApiClient, target: Target, topic: str) -> None:
    async def states() -> list[str]:
        listed = (await api.get("transactions"))["transactions"]
        return [each["state"] for each in listed if each["transactional_id"] == topic]

    await (await open_transaction(target, topic, topic)).close()
    assert await states() == ["Ongoing"]
    await api.apply(await api.post(f"transactions/{topic}/abort"))
    assert await states() != ["Ongoing"]


def test_a_trend_begins_after_the_latest_gap() -> None:
    points = [LagPoint(time_ms, 0) for time_ms in (0, 10, 50, 60, 70)]
    assert (trend(points, gap_ms=10), trend(points, gap_ms=40)) == (points[2:], points)


async def test_sensitive_configs_have_no_value(api: ApiClient) -> None:
    configs = (await api.get("configs/broker/1"))["configs"]
    assert {(each["value"], each["default"]) for each in configs if each["sensitive"]} == {(None, None)}


async def test_pages_share_the_sampling_which_runs_only_while_they_look(target: Target) -> None:
    async def has_stopped() -> bool:
        return not sampling.is_running

    sampling = SharedSampling(target, linger=PATIENCE)
    assert await has_stopped()
    views = await asyncio.gather(*(sampling.view() for _ in range(10)))
    assert len({view.measured_ms for view in views}) == 1
    await sampling.close()

    sampling = SharedSampling(target, linger=0)
    before = await sampling.view()
    await until(has_stopped)
    assert len((await sampling.view()).rates) > len(before.rates)
    await sampling.close()


@pytest.mark.apache
async def test_a_cluster_behind_a_login_refuses_through_the_console(apache_kafka: ApacheKafka) -> None:
    settings = {
        "bootstrap.servers": apache_kafka.addresses["SASL_SSL"],
        "security.protocol": "SASL_SSL",
        "ssl.ca.location": f"{apache_kafka.certificates}/ca.pem",
        "sasl.mechanism": "PLAIN",
        "sasl.username": USER,
        "sasl.password": PASSWORD,
    }
    async with Target(settings, timeout=PATIENCE) as target, console_of(target) as api:
        assert (await api.get("cluster"))["error"] is None
        assert (await api.get(f"topics/{FORBIDDEN}/records", 403))["kind"] == "denied"
