"""Exactly the previewed change is applied, and at most once."""

import asyncio

import pytest

from kraft.admin.console.guard import ApiError
from kraft.admin.console.plans import MAX_PLANS, MAX_RUNNING_PLANS, PLAN_SECONDS, PlanStore
from kraft.admin.operations.groups.offsets import commit_offsets
from kraft.admin.operations.target import Target
from tests.admin.console.calling import ApiClient, console_of
from tests.admin.records.stored import fill_with_dead_letters
from tests.waiting import until


async def test_a_replay_writes_the_previewed_records_once(api: ApiClient, topic: str) -> None:
    for value in ("failed 1", "paid"):
        await api.post(f"topics/{topic}/records", value=value)
    preview = await api.post(f"topics/{topic}/replay", destination=topic, value="failed")
    await api.post(f"topics/{topic}/records", value="failed 2")
    first, second = await asyncio.gather(api.apply(preview), api.apply(preview))
    assert first == second == await api.apply(preview)
    assert await api.values(topic) == ["failed 1", "paid", "failed 2", "failed 1"]


async def test_two_previews_of_the_same_dead_letters_send_them_once(
    api: ApiClient, target: Target, topic: str
) -> None:
    await fill_with_dead_letters(target, topic, 2)
    previews = [await api.post(f"topics/{topic}.failed/replay") for _ in range(2)]
    assert [each["plan"]["destination"] for each in previews] == [topic, topic]
    first, second = [await api.apply(preview) for preview in previews]
    assert (first["count"], second["count"]) == (2, 0)
    assert "2 previewed records not sent: another replay" in second["notes"][0]
    assert await api.values(topic) == ["0", "1"]
    records = (await api.get(f"topics/{topic}.failed/records"))["records"]
    assert [(each["origin"], each["replayed"]) for each in records] == [(topic, True)] * 2


async def test_a_second_replay_hears_that_one_is_running(api: ApiClient, target: Target, topic: str) -> None:
    await fill_with_dead_letters(target, topic, 2)
    previews = [await api.post(f"topics/{topic}.failed/replay") for _ in range(2)]

    async def confirm(preview):
        async with api.http.post(f"/api/plans/{preview['id']}/apply", json={}) as response:
            return response.status, await response.text()

    answers = dict(await asyncio.gather(*map(confirm, previews)))
    assert answers.keys() == {200, 409}
    assert f"a replay of {topic}.failed is running" in answers[409]
    assert await api.values(topic) == ["0", "1"]


async def test_the_memory_of_replays_is_no_consumer(api: ApiClient, target: Target, topic: str) -> None:
    for group in (f"kraft-replay.{topic}", topic):
        await commit_offsets(target, group, {(topic, 0): 0})

    async def consumers():
        return [group["group_id"] for group in (await api.get(f"topics/{topic}"))["groups"]]

    assert await until(consumers, lambda groups: topic in groups) == [topic]


async def test_a_reset_goes_to_the_previewed_offsets(api: ApiClient, topic: str) -> None:
    await api.post(f"topics/{topic}/records", value="before")
    preview, stale = [await api.post(f"groups/{topic}/reset", to=to, topics=[topic]) for to in ("end", "0")]
    await api.post(f"topics/{topic}/records", value="after")
    await api.apply(preview)
    await api.apply(stale, 409)
    (offset,) = (await api.get(f"groups/{topic}"))["group"]["offsets"]
    assert (offset["committed"], offset["lag"]) == (1, 1)


async def test_a_group_keeps_offsets_that_the_preview_did_not_show(
    api: ApiClient, target: Target, topic: str
) -> None:
    await api.post(f"topics/{topic}/records", value="paid")
    await commit_offsets(target, topic, {(topic, 0): 0})
    stale = await api.post(f"groups/{topic}/delete")
    await commit_offsets(target, topic, {(topic, 0): 1})
    await api.apply(stale, 409)
    await api.apply(await api.post(f"groups/{topic}/delete"))
    await api.get(f"groups/{topic}", 404)


async def test_a_read_only_console_only_previews(target: Target, topic: str) -> None:
    async with console_of(target) as api:
        await api.apply(await api.post(f"topics/{topic}/delete"), 403)
        assert await api.values(topic) == []


async def test_a_protected_cluster_needs_its_name(target: Target, topic: str) -> None:
    async with console_of(target, writable=True, protected=True, name="prod") as api:
        preview = await api.post(f"topics/{topic}/delete")
        await api.apply(preview, 428)
        await api.apply(preview, 428, confirm="test")
        assert await api.values(topic) == []
        await api.apply(preview, confirm="prod")
        await api.get(f"topics/{topic}", 404)


async def test_a_tombstone_needs_a_protected_clusters_name(target: Target, topic: str) -> None:
    async with console_of(target, writable=True, protected=True, name="prod") as api:
        await api.post(f"topics/{topic}/records", key="k", value="v")
        await api.post(f"topics/{topic}/records", 428, key="k", value=None)
        assert await api.values(topic) == ["v"]
        await api.post(f"topics/{topic}/records", key="k", value=None, confirm="prod")


def test_an_unused_plan_expires() -> None:
    now = 0.0
    store = PlanStore(lambda: now)
    plan_id = store.keep("alice", (), asyncio.Event().wait)
    store.find(plan_id, "alice")
    now = PLAN_SECONDS
    with pytest.raises(ApiError, match="expired"):
        store.find(plan_id, "alice")


async def test_running_plans_are_limited_and_outlast_their_callers_and_newer_plans() -> None:
    store = PlanStore(lambda: 0.0)
    finish = asyncio.Event()
    *running, unused = (store.keep("alice", (), finish.wait) for _ in range(MAX_RUNNING_PLANS + 1))
    for plan_id in running:
        caller = asyncio.create_task(store.apply(store.find(plan_id, "alice")))
        await asyncio.sleep(0)
        caller.cancel()
    with pytest.raises(ApiError, match="are running"):
        await store.apply(store.find(unused, "alice"))
    for _ in range(MAX_PLANS):
        store.keep("alice", (), finish.wait)
    with pytest.raises(ApiError, match="unknown"):
        store.find(unused, "alice")
    finish.set()
    await store.close()
    assert await store.apply(store.find(running[0], "alice")) is True
