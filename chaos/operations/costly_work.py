"""Simulates CPU time: a callback blocks its loop in proportion to the function calls it makes.

In the other simulations callbacks take no virtual time, so work never delays a timer. Counting calls slows
the simulation down but is deterministic.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import Context
from functools import partial
from typing import Any

from chaos.cluster.machines import loops
from chaos.cluster.machines.loops import Call, ProcessLoop

FREE = 4000
"""Function calls that a callback may make at no cost."""


@contextmanager
def costly_work(seconds: float) -> Iterator[None]:
    """Inside the block, charge `seconds` per Python function call to callbacks that make many calls."""

    class CostlyCall(Call):
        __slots__ = ()

        def __init__(
            self,
            loop: ProcessLoop,
            callback: Callable[..., object],
            args: tuple[Any, ...],
            context: Context | None,
            when: float = 0.0,
        ) -> None:
            super().__init__(loop, partial(_measured, loop, seconds, callback), args, context, when)

    usual = vars(loops)["Call"]
    vars(loops)["Call"] = CostlyCall
    try:
        yield
    finally:
        vars(loops)["Call"] = usual


def _measured(loop: ProcessLoop, seconds: float, callback: Callable[..., object], *args: Any) -> None:
    calls = 0

    def count(_frame: object, event: str, _argument: object) -> None:
        nonlocal calls
        calls += event == "call"

    sys.setprofile(count)
    try:
        callback(*args)
    finally:
        sys.setprofile(None)
        if calls > FREE:
            loop.work(calls * seconds)
