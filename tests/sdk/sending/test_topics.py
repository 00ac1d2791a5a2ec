"""Topics are created, listed and deleted."""

import pytest

import kraft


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
