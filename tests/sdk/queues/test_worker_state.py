"""A worker keeps its signal handlers and sockets from the children of its tasks, and waits at its start."""

import asyncio
import json
import logging
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import kraft
import kraft.sync
from kraft.launch.children import reserve_port
from kraft.sdk.outages import OutageLog
from tests.waiting import PATIENCE, until


@pytest.mark.cluster
@pytest.mark.parametrize("style", ["async", "sync"])
def test_a_tasks_child_has_nothing_of_its_worker(kraft_bootstrap: str, name: str, style: str) -> None:
    with kraft.sync.connect(kraft_bootstrap) as k:
        k.topic(name).create(partitions=1)
        k.topic(name).send(b"fork")
    command = [sys.executable, Path(__file__).with_name("forking_worker.py"), kraft_bootstrap, name, style]
    run = subprocess.run(command, stdout=subprocess.PIPE, timeout=PATIENCE, check=True)
    assert json.loads(run.stdout) == {"terminated": -signal.SIGTERM, "exited": 7}


async def test_the_queue_of_a_lazy_client_waits_for_the_brokers_until_it_is_stopped(caplog) -> None:
    async with kraft.connect(f"127.0.0.1:{reserve_port()}", lazy=True, max_block_ms=1) as k:
        queue = k.topic("jobs").queue("q")
        opening = asyncio.create_task(queue.open())

        async def has_warned_or_ended() -> bool:
            return "queue q waits for the brokers" in caplog.text or opening.done()

        await until(has_warned_or_ended, bool)
        assert not opening.done()
        queue.stop()
        with pytest.raises(kraft.UnreachableError):
            await opening


def test_an_outage_is_logged_at_its_beginning_each_minute_and_at_its_end(caplog) -> None:
    caplog.set_level(logging.INFO)
    seconds = iter(range(200))
    outage = OutageLog(logging.getLogger("outage"), "away", "back", clock=lambda: next(seconds))
    outage.succeeded()
    for _ in range(100):
        outage.failed(OSError("refused\n\tby the peer"))
    outage.succeeded()
    outage.failed(TimeoutError())
    assert caplog.messages == ["away: refused by the peer"] * 2 + ["back", "away: TimeoutError"]
