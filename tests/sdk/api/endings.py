"""Programs that end badly: `python endings.py NAME BOOTSTRAP TOPIC`. Each must store the numbers 0 to 99."""

import asyncio
import gc
import os
import signal
import sys
import threading
import warnings
from collections.abc import Iterator
from contextlib import contextmanager

import kraft

PROGRAM, BOOTSTRAP, TOPIC = sys.argv[1:]
LINGERING = {"bootstrap.servers": BOOTSTRAP.replace("127.0.0.1", "localhost"), "linger.ms": 3_600_000}


@contextmanager
def raises(kind: type[BaseException], words: str = "") -> Iterator[None]:
    try:
        yield
    except kind as error:
        if words not in str(error):
            raise
    else:
        raise AssertionError(f"no {kind}")


async def queued(k: kraft.Client) -> kraft.Topic[kraft.PlainKey, int]:
    topic = (await k).topic(TOPIC, value=int)
    for number in range(100):
        await topic.send_soon(number)
    return topic


def queued_sync(k: kraft.sync.Client) -> kraft.sync.Topic[kraft.PlainKey, int]:
    topic = k.topic(TOPIC, value=int)
    for number in range(100):
        topic.send_soon(number)
    return topic


def fork() -> bool:
    """Return True in the child. The parent waits for the child's success."""
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        child = os.fork()
    assert not child or os.waitpid(child, 0)[1] == 0
    return not child


def ctrl_c() -> None:
    async def main() -> None:
        async with kraft.connect(LINGERING) as k, (await queued(k)).read(group=TOPIC) as records:
            signal.raise_signal(signal.SIGINT)
            await anext(records)

    with raises(KeyboardInterrupt):
        asyncio.run(main())


def all_tasks_cancelled() -> None:
    async def service(started: asyncio.Event) -> None:
        async with kraft.connect(LINGERING) as k:
            await queued(k)
            started.set()
            await asyncio.Event().wait()

    async def main() -> asyncio.Task[None]:
        task = asyncio.create_task(service(started := asyncio.Event()))
        await started.wait()
        return task

    assert asyncio.run(main()).cancelled()


def closed_loop() -> None:
    k = kraft.connect(LINGERING)
    topic = asyncio.run(queued(k))
    with raises(kraft.ClientClosedError, "event loop is closed"):
        asyncio.run(topic.send(-1))
    asyncio.run(k.close())


def forked() -> None:
    k = kraft.connect(LINGERING)
    with asyncio.Runner() as runner:
        topic = runner.run(queued(k))
        with raises(kraft.ClientClosedError, "another event loop"):
            asyncio.run(topic.send_soon(-1))
        if fork():
            with raises(kraft.ClientClosedError, "forked"):
                asyncio.run(topic.send_soon(-1))
            asyncio.run(k.close())
            os._exit(0)
        runner.run(k.close())


def sync_ctrl_c() -> None:
    def interrupt(_: object) -> None:
        threading.Timer(0.01, os.kill, (os.getpid(), signal.SIGINT)).start()

    with (
        raises(KeyboardInterrupt),
        kraft.sync.connect(LINGERING) as k,
        queued_sync(k).read(group=TOPIC, on_assigned=interrupt) as records,
    ):
        next(records)


def sync_closed_by_a_signal_handler() -> None:
    k = kraft.sync.connect(LINGERING)
    queued_sync(k)
    signal.signal(signal.SIGTERM, lambda *_: k.close())
    with k._loop.busy:  # as in the middle of `send_soon`
        signal.raise_signal(signal.SIGTERM)


def sync_forked() -> None:
    with kraft.sync.connect(LINGERING) as k:
        topic = queued_sync(k)
        if fork():
            with raises(kraft.ClientClosedError, "forked"):
                topic.send_soon(-1)
            k.close()
            with kraft.sync.connect(BOOTSTRAP) as own:
                assert TOPIC in own.topics()
            os._exit(0)


def sync_never_closed() -> None:
    queued_sync(kraft.sync.connect(LINGERING))
    sys.exit()


signal.signal(signal.SIGINT, signal.default_int_handler)
descriptors = os.listdir("/dev/fd")
globals()[PROGRAM]()
assert os.listdir("/dev/fd") == descriptors
gc.collect()
