"""The threads on which a client waits for its KDC."""

import asyncio
import os
import subprocess
import sys
import threading
from functools import partial

import pytest

from kraft.client.security.turns import Turns
from tests.waiting import PATIENCE, until


async def test_a_call_that_hangs_takes_one_thread_and_holds_up_only_its_key() -> None:
    turns = Turns()
    answered = threading.Event()
    called = []
    before = set(threading.enumerate())
    hanging = asyncio.create_task(turns.run("ann", partial(answered.wait, PATIENCE)))
    behind = [asyncio.create_task(turns.run("ann", partial(called.append, each))) for each in range(1000)]
    await asyncio.wait([hanging], timeout=0)
    (thread,) = set(threading.enumerate()) - before
    with pytest.raises(ValueError, match="tea"):
        await turns.run("bob", partial(int, "tea"))
    for each in behind[2:]:
        each.cancel()
    await asyncio.wait(behind[2:])
    answered.set()
    await asyncio.gather(hanging, *behind[:2])
    await until(lambda: not thread.is_alive())
    assert called == [0, 1]
    assert await turns.run("ann", str) == ""


FORKED = """
import asyncio, os, threading
from kraft.client.security.turns import Turns

async def abandon():
    await asyncio.wait([asyncio.create_task(turns.run("ann", hang))], timeout=0)
    await asyncio.to_thread(hangs.wait)

def hang():
    hangs.set()
    threading.Event().wait()

turns, hangs = Turns(), threading.Event()
asyncio.run(abandon())
if not os.fork():
    os._exit(asyncio.run(turns.run("ann", int)))
assert os.wait()[1] == 0
"""
UNDER_GEVENT = """
from gevent import monkey
monkey.patch_all()
from kraft.client.security.turns import Turns
from kraft.sync.greenlets import GreenThreads

thread_id, threads = monkey.get_original("_thread", "get_ident"), GreenThreads()
with threads.busy:
    assert threads.loop.run_until_complete(Turns().run("ann", thread_id)) != thread_id()
"""


@pytest.mark.cluster
@pytest.mark.skipif(not hasattr(os, "fork"), reason="Windows has no forks")
@pytest.mark.parametrize("program", [FORKED, UNDER_GEVENT], ids=["forked", "under gevent"])
def test_a_call_gets_a_real_thread(program: str) -> None:
    subprocess.run([sys.executable, "-c", program], check=True, timeout=PATIENCE)
