"""Runs the seeds of a simulated test on all cores.

Each history has a process of its own. Global variables of the application therefore start afresh, and a
seed behaves the same alone and after other seeds.
"""

import gc
import json
import logging
import os
import selectors
import signal
import sys
from collections.abc import Callable, Mapping
from functools import partial
from itertools import islice
from types import FrameType
from typing import NamedTuple, NoReturn

from chaos.applications.ambient import capture_output, make_time_and_chance_virtual
from chaos.applications.history import ApplicationHistory, Main
from chaos.applications.report import stack_of
from kafkawire.errors import KafkaError
from kraft.sdk.client import connect
from kraft.server.system.threads import allowed_cores
from kraft.system import posix
from kraft.testing.virtual.forks import Finish, ForkedCall
from kraft.testing.virtual.simulation import Simulation, SimulationOptions
from metadata.configs.keys import broker_key
from metadata.configs.types import parse_value

MAX_JOBS = 16
WORTH_WARMING = 4
"""Number of histories from which the warm-up saves time."""
STANDSTILL = 20.0
"""Real seconds for which virtual time may stand still."""


class Failure(NamedTuple):
    """A failed history."""

    seed: int
    report: str


def config_problem(config: Mapping[str, str]) -> str | None:
    """The reason why a node would refuse these settings; None if the settings are valid."""
    try:
        for name, text in config.items():
            parse_value(broker_key(name), text)
    except KafkaError as error:
        return f"config is wrong: {error}"
    return None


def first_failure(main: Main, options: SimulationOptions, seeds: range) -> Failure | None:
    """Find the lowest seed that fails. Changes the interpreter for good, so the caller must be a fork."""
    gc.disable()  # a collection would run the `finally` blocks of killed processes
    make_time_and_chance_virtual()
    if len(seeds) >= WORTH_WARMING:
        warm_up()
    cores = allowed_cores()
    waiting = iter(seeds)
    failures = list[Failure]()
    with posix.selectors.PollSelector() as running:
        while True:
            for seed in islice(waiting, 0 if failures else min(cores, MAX_JOBS) - len(running.get_map())):
                call = ForkedCall(partial(_run, main, options, seed, alone=len(seeds) == 1))
                running.register(call, selectors.EVENT_READ, (seed, call))
            if not running.get_map():
                return min(failures, default=None)
            for key, _ in running.select():
                seed, call = running.unregister(key.fileobj).data
                try:
                    report = json.loads(call.result())
                except ChildProcessError as error:
                    report = str(error)
                if report is not None:
                    failures.append(Failure(seed, report))


def run_in_this_process(
    main: Main, options: SimulationOptions, seed: int, store: Callable[[str | None], None], *, alone: bool
) -> None:
    """Run one history, and `store` its report or None. Afterwards the process may only clean up and exit."""

    def give_up(report: str) -> NoReturn:
        store(report)
        os._exit(1)

    gc.disable()
    make_time_and_chance_virtual()
    streams = sys.stdout, sys.stderr
    store(_report_of(main, options, seed, give_up, alone=alone))
    for timer in (posix.signal.ITIMER_PROF, posix.signal.ITIMER_REAL):
        posix.signal.setitimer(timer, 0)
    sys.stdout, sys.stderr = streams
    gc.freeze()  # the collections of the test's runner must not run those `finally` blocks either


def _run(main: Main, options: SimulationOptions, seed: int, finish: Finish, *, alone: bool) -> None:
    def answer(report: str | None) -> NoReturn:
        finish(json.dumps(report).encode())

    answer(_report_of(main, options, seed, answer, alone=alone))


def _report_of(
    main: Main, options: SimulationOptions, seed: int, give_up: Callable[[str], NoReturn], *, alone: bool
) -> str | None:
    """Run one history. A history that runs `alone` shows its output at once, and may wait in a debugger."""
    history = ApplicationHistory(seed, options)
    capture_output(history.timeline, echo=alone)
    last_seen = None

    def check_progress(_signal: int, frame: FrameType | None) -> None:
        nonlocal last_seen
        if last_seen == history.now:
            problem = f"virtual time is not advancing, because this code blocks or spins:\n{stack_of(frame)}"
            give_up(history.timeline.report(problem))
        last_seen = history.now

    signal.signal(posix.signal.SIGPROF if alone else posix.signal.SIGALRM, check_progress)
    posix.signal.setitimer(
        posix.signal.ITIMER_PROF if alone else posix.signal.ITIMER_REAL, STANDSTILL, STANDSTILL
    )
    return history.run_test(main)


def warm_up() -> None:
    """Run a short history without faults, so that the forked processes inherit imports and codecs."""
    logging.disable()
    options = SimulationOptions(frozenset(), duration=0, timeout=30, brokers=2, controllers=1, config={})
    ApplicationHistory(0, options).run_test(_send_and_read)
    logging.disable(logging.NOTSET)


async def _send_and_read(_: Simulation) -> None:
    async with connect("any-broker:9092") as client:
        topic = client.topic("warm-up", value=int)
        await topic.create()
        await topic.send(0)
        async with topic.read(group="warm-up") as records:
            await anext(records)
            await records.commit()
        async with client.transaction() as transaction:
            await transaction.send(topic, 1)
        async for step in topic.process(group="warm-up"):
            if step.record.value == 2:  # the first transaction has committed
                break
            await step.send(topic, 2)
