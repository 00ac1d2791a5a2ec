"""With a thread for appends, no kind of writer is left on a broker's event loop."""

import pytest

from chaos.cluster.plan import Plan
from chaos.cluster.simulation import ClusterHistory
from chaos.simulation.scenario import Scenario
from kraft.server.broker.disks.append_threads import AppendThreads, must_use_threads
from kraft.server.broker.disks.stalls import SLOW_FOR
from tests.chaos.children import in_a_child
from tests.chaos.test_syncs_in_threads import BROKERS, Site
from tests.chaos.watched_storage import WatchedStorage

pytestmark = pytest.mark.cluster

SHAPE = {"brokers": 3, "controllers": 1, "producers": 1, "members": 1, "copiers": 1, "rare_clients": ()}


class ThreadedHistory(ClusterHistory):
    storage_class = WatchedStorage

    def _settings(self) -> dict[str, str]:
        return super()._settings() | {"log.append.thread": "always", "log.cleaner.enable": "false"}


def write_in_all_ways() -> None:
    history = ThreadedHistory(Plan(1, length=2.0, scenario=Scenario(SHAPE, {"every": {}})))
    history.run()
    disks = [history._machines[each].storage for each in BROKERS]
    written = {
        path for disk in disks for path, data in disk.contents().items() if path.endswith(".log") and data
    }
    for topic in ("__consumer_offsets", "__transaction_state"):
        assert any(topic in path for path in written)
    assert [path for disk in disks for path in disk.written_on_loop] == []


def test_producers_followers_coordinators_and_markers_write_in_threads() -> None:
    in_a_child(write_in_all_ways)


def hold_the_loop_once() -> None:
    site = Site()
    machine = site._machines[site.leader]

    def is_written_on_loop() -> bool:
        machine.storage.written_on_loop = frozenset()
        site.append(1)
        return bool(machine.storage.written_on_loop)

    assert is_written_on_loop()
    loop = machine.process.loop
    loop.call_soon(loop.work, 0.7)
    site._run_for(1.0)
    assert not is_written_on_loop()
    threads = next(part for part in machine.process.broker.parts if isinstance(part, AppendThreads))
    threads.tick(machine.clock.monotonic() + SLOW_FOR)
    assert not threads.are_used


def test_a_disk_that_was_slow_gets_a_thread_for_a_while() -> None:
    in_a_child(hold_the_loop_once)


def test_several_log_directories_always_have_threads() -> None:
    assert (must_use_threads(1, "auto"), must_use_threads(2, "auto")) == (False, True)
