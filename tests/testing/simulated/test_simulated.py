"""The decorator `simulated`: virtual time, seeds, services, reports and bad input."""

import asyncio
import inspect
import logging
import os
import random
import secrets
import signal
import time
import urllib.request
import uuid
from pathlib import Path
from time import monotonic

import pytest

import kraft
from chaos.applications import search
from kraft.testing import Simulation, SimulationError, simulated

pytestmark = pytest.mark.cluster


def report_of(test, **options) -> str:
    with pytest.raises(SimulationError) as failure:
        simulated(**{"histories": 1, "faults": (), "brokers": 1} | options)(test)()
    return str(failure.value)


@simulated(histories=3, controllers=3, duration=2)
async def test_records_survive_the_faults(tmp_path: Path, sim: Simulation) -> None:
    assert tmp_path.is_dir()
    async with kraft.connect("localhost:9092") as k:
        numbers = k.topic("numbers", value=int)
        await numbers.create()
        for number in range(10):
            await numbers.send(number)
            await sim.elapse(0.2)
        await sim.settle()
        assert await sim.values(numbers) == list(range(10))


class TestInClass:
    runs = 0

    @simulated(histories=3, brokers=1)
    async def test_time_is_virtual_and_memory_is_fresh(self, sim: Simulation) -> None:
        self.runs += 1
        assert self.runs == 1
        wall = time.time()
        steady = monotonic()
        await sim.elapse(7)
        assert (time.time() - wall, monotonic() - steady, sim.now) == pytest.approx((7, 7, 7))
        assert await asyncio.to_thread(int, "3") == 3


def test_the_lowest_failing_seed_is_reported_and_replays(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(sim: Simulation) -> None:
        async with kraft.connect("localhost:9092") as k:
            await k.topic("t").create()
            await k.topic("t").send(b"begins the faults")
        await sim.elapse(5)
        print("drew", uuid.uuid4(), random.random(), random.Random().random(), secrets.token_hex(4))
        logging.getLogger("shop").warning("the time is %s", time.time())
        assert sim.seed < 2, "planted"

    report = report_of(test, histories=200, faults={"node-crash"})
    assert report.startswith("seed 2: the test raised AssertionError: planted\n")
    for part in (
        'assert sim.seed < 2, "planted"',
        "| the test: drew",
        "| the test: the time",
        "SIMULATION_SEED=2",
    ):
        assert part in report
    monkeypatch.setenv("SIMULATION_SEED", "2")
    assert report_of(test, faults={"node-crash"}) == report


@pytest.mark.parametrize(("fault", "cleans_up"), [("service-crash", False), ("service-stop", True)])
def test_a_service_is_ended_and_restarted(fault, cleans_up: bool) -> None:
    @simulated(histories=1, faults={fault}, duration=60, brokers=1)
    async def test(sim: Simulation) -> None:
        starts = []
        ends = []

        async def service() -> None:
            starts.append(sim.now)
            try:
                await asyncio.Event().wait()
            finally:
                ends.append(sim.now)

        sim.service(service)
        await sim.until(lambda: len(starts) == 3)
        assert len(ends) == 2 * cleans_up

    test()


@simulated(histories=1, faults={"service-clock"}, duration=60, brokers=1)
async def test_the_clock_of_a_service_jumps(sim: Simulation) -> None:
    offset = time.time() - sim.now
    jumped = asyncio.Event()

    async def service() -> None:
        await sim.until(lambda: abs(time.time() - sim.now - offset) > 0.5)
        jumped.set()

    sim.service(service)
    await sim.until(jumped.is_set)
    assert time.time() - sim.now == pytest.approx(offset, abs=0.001)


def test_brokers_die_networks_split_and_clocks_jump() -> None:
    async def test(sim: Simulation) -> None:
        await sim.settle()
        pytest.fail("shows the timeline")

    report = report_of(
        test, seed=30, brokers=3, duration=30, faults={"node-crash", "network-split", "node-clock"}
    )
    for part in ("is killed", "is disconnected from", "has its clock set", "are healed"):
        assert part in report


async def service_with_a_bug(sim: Simulation) -> None:
    async def divide() -> float:
        return 1 / 0

    sim.service(divide)
    await sim.settle()


async def service_without_its_topic(sim: Simulation) -> None:
    async def remove() -> None:
        async with kraft.connect("localhost:9092") as k:
            await k.topic("missing").delete()

    sim.service(remove)
    await sim.settle()


async def forgotten_task(sim: Simulation) -> None:
    asyncio.create_task(asyncio.to_thread(int, "x"))  # noqa: RUF006
    await sim.elapse(1)


async def other_server() -> None:
    await asyncio.open_connection("localhost", 5432)


async def exits() -> None:
    os._exit(3)


@pytest.mark.parametrize(
    ("test", "parts"),
    [
        (service_with_a_bug, ["divide-1 raised ZeroDivisionError", "return 1 / 0"]),
        (
            service_without_its_topic,
            ["in 6 virtual seconds", "await sim.settle()", "exits with UnknownTopic"],
        ),
        (forgotten_task, ["the test raised ValueError"]),
        (other_server, ["cannot connect to localhost:5432"]),
        (exits, ["seed 1: the process exited with code 3"]),
    ],
)
def test_the_report_names_the_cause(test, parts: list[str]) -> None:
    report = report_of(test, timeout=6)
    assert [part for part in parts if part not in report] == [], report


def test_code_that_spins_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    async def spin() -> None:
        while True:
            str(1)

    monkeypatch.setattr(search, "STANDSTILL", 0.1)
    assert "virtual time is not advancing" in report_of(spin)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"histories": 0}, "at least 1"),
        ({"faults": {"flood"}}, "unknown faults.*flood.*node-crash"),
        ({"duration": 400}, "below the timeout"),
        ({"brokers": 0}, "1 to 100 brokers"),
        ({"config": {"num.partitions": "many"}}, "num.partitions"),
        ({"config": {"num.partition": 1}}, "num.partition"),
    ],
)
def test_wrong_options_are_refused(options, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        simulated(**options)(exits)()


def test_a_plain_function_is_refused() -> None:
    with pytest.raises(TypeError, match="async def"):
        simulated()(lambda: None)


def test_a_crash_on_macos_names_the_fork(monkeypatch: pytest.MonkeyPatch) -> None:
    async def crash() -> None:
        signal.raise_signal(signal.SIGKILL)

    monkeypatch.setenv("SIMULATION_START_METHOD", "fork")
    monkeypatch.setattr("kraft.testing.virtual.forks.IS_LINUX", False)
    assert "forked process, where the system libraries of macOS can crash" in report_of(crash)


def test_a_history_on_macos_does_not_ask_the_system_for_proxies(monkeypatch: pytest.MonkeyPatch) -> None:
    async def look_up() -> None:
        assert urllib.request.getproxies_environment()  # otherwise `getproxies` calls SystemConfiguration

    monkeypatch.setenv("SIMULATION_START_METHOD", "fork")
    monkeypatch.setattr("kraft.testing.virtual.forks.IS_LINUX", False)
    for name in urllib.request.getproxies_environment():
        monkeypatch.delenv(f"{name}_proxy", raising=False)
        monkeypatch.delenv(f"{name}_proxy".upper(), raising=False)
    simulated(histories=1, brokers=1)(look_up)()
    assert not urllib.request.getproxies_environment()


@pytest.mark.long
def test_new_interpreters_give_the_reports_of_forks(monkeypatch: pytest.MonkeyPatch) -> None:
    async def spin() -> None:
        while True:
            str(1)

    async def draw(sim: Simulation) -> None:
        await sim.settle()
        raise ValueError(random.random())

    monkeypatch.setenv("SIMULATION_START_METHOD", "spawn")
    spawned = report_of(draw, faults={"node-crash"})
    assert "seed 1: the process exited with code 3" in report_of(exits)
    with pytest.raises(ValueError, match="config is wrong"):
        simulated(histories=1, config={"num.partition": 1})(exits)()
    with monkeypatch.context() as patch:
        patch.setattr(search, "STANDSTILL", 0.1)
        assert "virtual time is not advancing" in report_of(spin)
    monkeypatch.setenv("SIMULATION_START_METHOD", "fork")
    assert report_of(draw, faults={"node-crash"}) == spawned
    monkeypatch.setenv("SIMULATION_START_METHOD", "thread")
    with pytest.raises(ValueError, match="must be fork or spawn"):
        report_of(draw)


def test_the_annotations_of_a_test_are_not_evaluated() -> None:
    async def test(sim: OnlyForTypeCheckers, tmp_path: OnlyForTypeCheckers) -> None: ...  # noqa: F821

    assert list(inspect.signature(simulated(histories=1)(test)).parameters) == ["tmp_path"]
