"""A broker's load, from the scheduler's totals to the doctor's findings."""

import pytest

from kafkawire.private.load import BrokerLoad
from kraft.admin.operations.doctor.load_rules import load_findings
from kraft.server.broker.disks.log_cleaner import FULL_BACKLOG_BYTES
from kraft.server.broker.monitoring.load_monitor import LoadMonitor
from kraft.server.broker.monitoring.load_window import LoopSample, loop_load
from kraft.server.broker.network.request_memory import Client, MemoryWaits
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.scheduler import ClassUsage

IDLE = dict.fromkeys(WorkClass, ClassUsage(0, 0, 0, 0, 0))


def load_after(waits: list[float], cpu: float, work_class: WorkClass = WorkClass.REQUESTS) -> BrokerLoad:
    """One class takes half of the time. In each interval, one of its turns has the given wait."""
    samples = [LoopSample(0, 0, IDLE)]
    for turns, wait in enumerate(waits, 1):
        now = samples[-1].at + max(1, wait)
        usage = ClassUsage(now / 2, turns, sum(waits[:turns]), int(wait > 0), wait)
        samples.append(LoopSample(now, now * cpu, IDLE | {work_class: usage}))
    return BrokerLoad(loop_load(samples), 0, 0, {})


@pytest.mark.parametrize(("cpu", "rest"), [(0.75, 0.25), (0.25, 0)])
def test_the_rest_is_the_cpu_time_that_no_class_explains(cpu, rest) -> None:
    loop = load_after([0.25, 0.75], cpu).loop
    assert (loop.utilization["requests"], loop.utilization["other"], loop.client_delay_ms) == (0.5, rest, 500)


@pytest.mark.parametrize(
    "load",
    [
        pytest.param(load_after([], 1), id="just started"),
        pytest.param(load_after([0.5] * 15, 1), id="a burst"),
        pytest.param(load_after([0] * 29 + [600], 0.01), id="a paused process"),
        pytest.param(load_after([0.02, 0.3] * 15, 0.1), id="a crowded machine"),
        pytest.param(load_after([0.5] * 30, 1, WorkClass.BACKGROUND), id="a busy cleaner"),
    ],
)
def test_only_sustained_queueing_of_clients_is_overload(load) -> None:
    assert not list(load_findings(1, load))


@pytest.mark.parametrize(
    ("load", "advice"),
    [
        (load_after([0.5] * 30, 0.8), "Add brokers"),
        (load_after([0.01] * 30, 1, WorkClass.RESPONSES), "Add brokers"),
        (load_after([0.5] * 30, 0.2), "only 20% of a core"),
    ],
)
def test_the_advice_depends_on_whether_the_broker_gets_its_core(load, advice) -> None:
    (finding,) = load_findings(1, load)
    assert advice in finding.advice


async def test_waits_for_memory_are_overload_although_the_loop_is_idle(caplog) -> None:
    monitor = LoadMonitor(lambda: 0, (), lambda: 0)
    monitor.memory_waits = lambda: MemoryWaits(7, (Client("User:a", "fleet"), 1000))
    for second in range(31):
        monitor.tick(second)
    (finding,) = load_findings(1, monitor.describe(30))
    assert (finding.rule, "queued.max.request.bytes" in finding.advice) == ("broker-overloaded", True)
    (warning,) = [
        each.kraft_fields for each in caplog.records if each.getMessage() == "requests.wait_for_memory"
    ]
    assert (warning["connections"], warning["client"]) == (7, "fleet")


async def test_the_cleaner_is_behind_only_while_its_backlog_lasts() -> None:
    backlog = 0
    behind = []
    monitor = LoadMonitor(lambda: backlog, (), lambda: 0)
    for minute in range(60):
        backlog = 0 if minute in (20, 53) else FULL_BACKLOG_BYTES
        monitor.tick(minute * 60)
        behind += [minute for _ in load_findings(1, monitor.describe(minute * 60))]
    assert behind == [51, 52]
