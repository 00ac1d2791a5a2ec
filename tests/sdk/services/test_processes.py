"""Clients across forks, event loops, gevent's patches and the garbage collector."""

import asyncio
import gc
import threading
from pathlib import Path

import pytest

import kraft
from tests.sdk.api.test_life import run
from tests.waiting import PATIENCE


def client_threads() -> set[threading.Thread]:
    return {each for each in threading.enumerate() if each.name == "kraft-client"}


@pytest.mark.cluster
@pytest.mark.parametrize(
    ("program", "count"),
    [("forked", 4), ("patched_first", 51), ("patched_after_import", 51), ("patched_but_threads", 51)],
)
def test_a_program(kraft_bootstrap: str, name: str, program: str, count: int) -> None:
    assert run(Path(__file__).with_name("programs.py"), program, kraft_bootstrap, name) == "done\n"
    with kraft.sync.connect(kraft_bootstrap) as k:
        assert k.topic(name).send(b"").offset == count


@pytest.mark.cluster
def test_eventlet_is_refused_by_name(kraft_bootstrap: str, name: str) -> None:
    said = run(Path(__file__).with_name("programs.py"), "under_eventlet", kraft_bootstrap, name)
    assert "eventlet is not supported" in said


def test_a_lazy_client_serves_one_event_loop_after_the_other(bootstrap: str, name: str) -> None:
    k = kraft.connect(bootstrap, lazy=True, linger_ms=3_600_000)
    topic = k.topic(name)

    async def lifespan() -> None:
        async with k, k.transaction() as tx:
            await tx.send(topic, b"c")

    async def read() -> list[bytes]:
        async with asyncio.timeout(PATIENCE), topic.read() as records:
            return [(await anext(records)).value for _ in range(4)]

    for call in (topic.create(partitions=1), topic.send_soon(b"a"), k.close(), topic.send_soon(b"b")):
        asyncio.run(call)
    asyncio.run(lifespan())
    asyncio.run(lifespan())
    assert asyncio.run(read()) == [b"a", b"b", b"c", b"c"]


def test_a_lazy_client_starts_its_thread_on_use_and_again_after_close(bootstrap: str, name: str) -> None:
    before = client_threads()
    k = kraft.sync.connect(bootstrap, lazy=True)
    topic = k.topic(name)
    k.close()
    assert client_threads() <= before
    topic.create(partitions=1)
    for _ in range(2):
        topic.send_soon(b"")
        records = topic.read().open()
        k.close()
        assert client_threads() <= before
        with pytest.raises(kraft.ClientClosedError):
            records.poll()
    with k:
        assert topic.send(b"").offset == 2
    with pytest.raises(kraft.SettingsError):
        kraft.sync.connect(bootstrap, lazy=True, lingre_ms=1)


def test_a_forgotten_client_flushes_and_ends_with_its_last_part(bootstrap: str, name: str) -> None:
    before = client_threads()
    topic = kraft.sync.connect(bootstrap, linger_ms=3_600_000).topic(name)
    (thread,) = client_threads() - before
    topic.create(partitions=1)
    topic.send(b"a")
    topic.send_soon(b"b")
    records = topic.read(group=name).open()
    del topic
    assert next(records).value == b"a"
    del records
    gc.collect()
    thread.join(PATIENCE)
    assert not thread.is_alive()
    with kraft.sync.connect(bootstrap) as k:
        assert k.topic(name).send(b"c").offset == 2
