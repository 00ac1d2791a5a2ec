import asyncio

import pytest
from thumbnails import Picture, resize, serve

import kraft
from kraft.testing import Cluster


async def test_a_picture_without_a_width_is_rejected() -> None:
    task: kraft.Task[kraft.PlainKey, Picture] = kraft.testing.task(
        kraft.testing.record(Picture("dot.png", 0))
    )
    await resize(task)
    assert task.outcome == "rejected"


async def test_waiting_pictures_are_resized_or_set_aside(
    kafka: Cluster, capsys: pytest.CaptureFixture[str]
) -> None:
    async with asyncio.timeout(120), kraft.connect(kafka.bootstrap_servers) as k:
        pictures = k.topic(await kafka.topic("pictures"), value=Picture)
        await pictures.send_many([Picture("cat.png", 64), Picture("dot.png", 0)])

        await serve(kafka.bootstrap_servers, until_end=True)

        async with k.topic("dlq.thumbnails", value=Picture).read() as dead_letters:
            assert (await anext(dead_letters)).value.name == "dot.png"
    assert "cat.png is 64 pixels wide" in capsys.readouterr().out
