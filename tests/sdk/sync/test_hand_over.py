"""The way of a call from the caller's thread to the client's event loop, and back."""

import asyncio
import gc
import socket
import sys
import threading
from contextlib import closing
from itertools import count
from types import FrameType

import pytest

import kraft
from kraft.sync.threads import ClientLoop
from tests.waiting import PATIENCE


class TimeLimitError(Exception):
    pass


def raising_at(step: int):
    """A profiler that raises where a signal's handler may run: at a function's start, or after a C call."""
    steps = count()

    def profile(frame: FrameType, event: str, _: object) -> None:
        is_own = frame.f_globals.get("__name__", "").startswith(("kraft.", "asyncio."))
        may_be_finalized = frame.f_code.co_name in {"<genexpr>", "__del__"}  # Python drops such exceptions
        if event in {"call", "c_return"} and is_own and not may_be_finalized and next(steps) == step:
            raise TimeLimitError

    return profile


def test_a_loop_that_is_never_idle_still_reads_its_sockets() -> None:
    async def spin_until_readable() -> None:
        loop.add_reader(near, (is_readable := asyncio.Event()).set)
        await asyncio.sleep(0)
        far.send(b".")
        while not is_readable.is_set():  # noqa: ASYNC110
            await asyncio.sleep(0)

    near, far = socket.socketpair()
    with near, far, (busy := threading.RLock()), closing(loop := ClientLoop(busy)):
        loop.run_until_complete(asyncio.wait_for(spin_until_readable(), PATIENCE))


@pytest.mark.cluster
def test_an_exception_at_any_step_of_a_send_reaches_the_caller_and_spares_the_client(
    kraft_bootstrap: str, name: str
) -> None:
    with kraft.sync.connect(kraft_bootstrap) as k:
        numbers = k.topic(name, value=int)
        numbers.create()
        numbers.send(0)
        for step in count():
            gc.disable()  # the finalizers of other tests' objects are no steps of this call
            sys.setprofile(raising_at(step))
            try:
                numbers.send(-1)
            except TimeLimitError:
                numbers.send(step + 1)
            else:
                break
            finally:
                is_untouched = sys.getprofile() is not None  # a profiler that raises is removed
                sys.setprofile(None)
                gc.enable()
        assert is_untouched
        assert step > 10
        assert [each for each in numbers.values() if each >= 0] == list(range(step + 1))
