"""Gives an application virtual clocks, seeded randomness and recorded output, without changes to its code."""

import asyncio
import io
import logging
import os
import random
import sys
import time
from collections.abc import AsyncGenerator, Callable
from types import ModuleType
from typing import Any, TextIO

from chaos.applications.processes import ApplicationLoop
from chaos.applications.report import FaultTimeline


def running_application() -> ApplicationLoop | None:
    """The application's process that runs at this moment; None while a node or the simulation runs."""
    loop: object = asyncio._get_running_loop()
    return loop if isinstance(loop, ApplicationLoop) else None


_VIRTUAL: dict[Callable[..., object], Callable[..., object]] = {
    time.time: lambda loop: loop.wall_time(),
    time.time_ns: lambda loop: int(loop.wall_time() * 1e9),
    time.monotonic: lambda loop: loop.time(),
    time.monotonic_ns: lambda loop: int(loop.time() * 1e9),
    time.perf_counter: lambda loop: loop.time(),
    time.perf_counter_ns: lambda loop: int(loop.time() * 1e9),
    time.sleep: lambda loop, seconds: loop.work(seconds),
    os.urandom: lambda loop, size: loop.rng.randbytes(size),
}


class _Replacement:
    """Calls the virtual function inside an application's process, and the real function elsewhere."""

    def __init__(self, real: Callable[..., object]) -> None:
        self._real = real

    def __call__(self, *args: object) -> object:
        loop = running_application()
        return self._real(*args) if loop is None else _VIRTUAL[self._real](loop, *args)


def make_time_and_chance_virtual() -> None:
    """Replace the functions in all modules, so that `from time import time` is covered too."""
    replacements = {id(real): _Replacement(real) for real in _VIRTUAL}
    for module in list(sys.modules.values()):
        if type(module) is ModuleType:
            names = vars(module)
            names |= {name: replacements[id(old)] for name, old in names.items() if id(old) in replacements}
    usual_seed = random.Random.seed

    def seed(self: random.Random, a: Any = None, version: int = 2) -> None:
        usual_seed(self, os.urandom(16) if a is None else a, version)

    random.Random.seed = seed  # type: ignore[method-assign]
    sys.set_asyncgen_hooks(firstiter=None, finalizer=_close_generator)


def _close_generator(generator: AsyncGenerator[object, object]) -> None:
    """Close an abandoned generator in a task, as asyncio's loop does."""
    if (loop := running_application()) is not None:
        loop.create_task(generator.aclose())


class _Output(io.TextIOBase):
    """Adds the lines that an application prints to the timeline."""

    def __init__(self, timeline: FaultTimeline, echo: TextIO | None) -> None:
        self._timeline = timeline
        self._echo = echo
        self._unfinished = ""

    def write(self, text: str) -> int:
        if (loop := running_application()) is not None:
            *lines, self._unfinished = (self._unfinished + text).split("\n")
            for line in lines:
                self._timeline.output(f"{loop.name}: {line}")
            if self._echo is not None:
                print(text, end="", file=self._echo, flush=True)
        return len(text)


def capture_output(timeline: FaultTimeline, *, echo: bool) -> None:
    """Send the application's output and log to the timeline. The nodes' logs are dropped."""
    sys.stdout = _Output(timeline, sys.stdout if echo else None)
    sys.stderr = sys.stdout
    handler = logging.StreamHandler(sys.stderr)
    handler.addFilter(lambda _: running_application() is not None)
    logging.getLogger().handlers = [handler]
