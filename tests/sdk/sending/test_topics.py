"""Topics are created, listed and deleted."""

import pytest

import kraft
from kraft.sdk.existing_topics import weaker_keys


async def test_the_life_of_a_topic(bootstrap: str, name: str) -> None:
    async with kraft.connect(bootstrap) as k:
        topic = k.topic(name, value=list[int])
        await topic.create(partitions=3, config={"retention.ms": 3_600_000, "preallocate": False})
        with pytest.raises(kraft.TopicExistsError, match="exist_ok"):
            await topic.create()
        await topic.create(partitions=5, exist_ok=True)
        assert await topic.partitions() == 3
        assert name in await k.topics()
        assert await topic.send([1], partition=2) == (name, 2, 0)
        await topic.delete()
        with pytest.raises(kraft.UnknownTopicError):
            await topic.delete()


async def test_a_missing_topic(bootstrap: str, name: str) -> None:
    async with kraft.connect(bootstrap, max_block_ms=0) as k:
        topic = k.topic(name)
        for call in (topic.send(b""), topic.send_soon(b""), topic.send_many([b""]), topic.partitions()):
            with pytest.raises(kraft.UnknownTopicError, match=f"{name}.*create"):
                await call


@pytest.mark.parametrize("wrong", ["", "..", "a b", "x" * 250, None])
def test_a_wrong_name(wrong: str) -> None:
    with pytest.raises(kraft.UsageError, match="not a topic name"):
        kraft.connect("127.0.0.1:9092").topic(wrong)


async def test_exist_ok_refuses_a_topic_that_is_less_safe(bootstrap: str, name: str) -> None:
    async with kraft.connect(bootstrap) as k:
        topic = k.topic(name)
        await topic.create(replicas=1, config={"retention.ms": 60_000})
        await topic.create(replicas=1, config={"retention.ms": 1000, "segment.ms": 5}, exist_ok=True)
        with pytest.raises(
            kraft.TopicExistsError, match=r"1 replica, not 3; cleanup\.policy=delete, not compact"
        ):
            await topic.create(replicas=3, config={"cleanup.policy": "compact"}, exist_ok=True)


@pytest.mark.parametrize(
    ("actual", "wanted", "is_weaker"),
    [
        ({}, {"retention.ms": "-1"}, True),
        ({}, {"retention.ms": "100"}, False),
        ({}, {"retention.ms": "30d"}, True),
        ({"retention.ms": "-1"}, {"retention.ms": "500"}, False),
        ({"retention.bytes": "5"}, {"retention.bytes": "6"}, True),
        ({"cleanup.policy": "compact"}, {"retention.ms": "-1"}, False),
        ({"cleanup.policy": "compact"}, {"cleanup.policy": "delete"}, True),
        ({"cleanup.policy": "compact,delete"}, {"cleanup.policy": "compact"}, True),
        ({}, {"cleanup.policy": "delete, compact"}, False),
        ({"retention.ms": "-1"}, {"cleanup.policy": "compact"}, False),
        ({}, {"min.insync.replicas": "3"}, True),
        ({}, {"min.insync.replicas": "1"}, False),
    ],
)
def test_the_settings_that_are_less_safe(actual: dict, wanted: dict, is_weaker: bool) -> None:
    usual = {
        "cleanup.policy": "delete",
        "retention.ms": "100",
        "retention.bytes": "-1",
        "min.insync.replicas": "2",
    }
    assert list(weaker_keys(usual | actual, wanted)) == (list(wanted) if is_weaker else [])
