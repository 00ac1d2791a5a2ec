"""Stops, restarts and lost locks repeat no task, and cost no attempt."""

import os
import signal
from pathlib import Path

import pytest

from kraft.testing import Cluster
from tests.sdk.celery.rolling_restart import runs_of_tasks
from tests.sdk.celery.sites import Site
from tests.waiting import PATIENCE, eventually

pytestmark = pytest.mark.cluster


@pytest.mark.kafka(brokers=3)
def test_a_rolling_restart_runs_each_task_once(kafka: Cluster, tmp_path: Path) -> None:
    with Site(kafka.bootstrap_servers, tmp_path, replicas=3) as site:
        assert runs_of_tasks(kafka, site, 400, ["early", "late"], work=30) == {1: 400}


@pytest.mark.kafka(brokers=1)
@pytest.mark.parametrize(
    "pools", [("prefork", "threads"), pytest.param(("solo", "gevent"), marks=pytest.mark.long)], ids=" ".join
)
def test_a_task_that_has_lost_its_lock_does_not_begin(
    kafka: Cluster, tmp_path: Path, pools: list[str]
) -> None:
    with Site(kafka.bootstrap_servers, tmp_path, lock=3) as site:
        site.settings["task_acks_late"] = False
        with site.closed_gate():
            for pool in pools:
                site.send("hold", pool, queue=pool)
                site.send("note", "prefetched", queue=pool)
                site.send("limited", "prefetched", queue=pool)
                site.worker(f"--pool={pool}", "-c1", f"-Q{pool}")
            site.await_journal(*(f"{pool} began" for pool in pools))
            for worker in site.workers:
                os.kill(worker.pid, signal.SIGSTOP)
            for pool in pools:
                site.take(pool, "note", "limited")
        for worker, pool in zip(site.workers, pools, strict=True):
            os.kill(worker.pid, signal.SIGCONT)
            site.send("limited", f"{pool} goes on", queue=pool)
        site.await_journal(*(f"{pool} goes on" for pool in pools))
        assert "prefetched" not in site.journal


@pytest.mark.long
@pytest.mark.kafka(brokers=1)
def test_a_running_task_is_cancelled_with_its_lock_on_request(kafka: Cluster, tmp_path: Path) -> None:
    with Site(kafka.bootstrap_servers, tmp_path, lock=3) as site, site.closed_gate():
        site.settings["worker_cancel_long_running_tasks_on_connection_loss"] = True
        site.send("hold", "long")
        worker = site.worker("-c1")
        site.await_journal("long began")
        os.kill(worker.pid, signal.SIGSTOP)
        site.take("celery", "hold")
        os.kill(worker.pid, signal.SIGCONT)
        assert site.send("note", "in the only slot").get(PATIENCE)
        assert "is cancelled, because it has lost its lock" in site.log(worker)
        assert "cannot cancel tasks" not in site.log(worker)


@pytest.mark.long
@pytest.mark.kafka(brokers=1)
def test_a_pool_of_threads_says_that_it_cannot_cancel_a_task(kafka: Cluster, tmp_path: Path) -> None:
    with Site(kafka.bootstrap_servers, tmp_path, lock=3) as site, site.closed_gate():
        site.settings["worker_cancel_long_running_tasks_on_connection_loss"] = True
        site.send("hold", "long")
        worker = site.worker("-Pthreads", "-c1")
        site.await_journal("long began")
        os.kill(worker.pid, signal.SIGSTOP)
        site.take("celery", "hold")
        os.kill(worker.pid, signal.SIGCONT)
        eventually(lambda: "this pool cannot cancel tasks" in site.log(worker))
        assert "have lost their locks" in site.log(worker)


def test_a_stop_gives_back_waiting_tasks_at_once_and_for_free(kraft_bootstrap: str, tmp_path: Path) -> None:
    with Site(kraft_bootstrap, tmp_path) as site:
        with site.closed_gate():
            site.send("hold", "long")
            for name in ("note", "limited", "limited"):
                site.send(name, "waiting")
            worker = site.worker("-Pthreads", "-c1")
            eventually(lambda: site.log(worker).count(" received") == 4)
            worker.terminate()
            taken = site.take("celery", "note", "limited", "limited")
            assert [each.delivery_info["redelivered"] for each in taken] == [False] * 3
        assert worker.wait(PATIENCE) == 0
        assert site.journal == {"long began": 1, "long ended": 1}
        assert site.depth() == 0


def test_a_stop_awaits_the_tasks_on_their_way_to_a_process(kraft_bootstrap: str, tmp_path: Path) -> None:
    with Site(kraft_bootstrap, tmp_path) as site:
        site.await_ready(worker := site.worker("-c2"))
        processes = site.ask("stats")["pool"]["processes"]
        with site.closed_gate():  # both processes have started
            holding = [site.send("hold", "first") for _ in processes]
            site.await_journal("first began", "first began")
        assert [each.get(PATIENCE) for each in holding] == [None, None]
        eventually(lambda: site.depth() == 0)
        for each in processes:
            os.kill(each, signal.SIGSTOP)
        for name in ("early", "late", "note"):
            site.send(name, name, ignore_result=True)
        eventually(lambda: site.log(worker).count(" received") == 5)
        eventually(lambda: site.ask("stats")["pool"]["writes"]["total"] == 4)
        worker.terminate()
        assert len(site.take("celery", "note")) == 1
        for each in processes:
            os.kill(each, signal.SIGCONT)
        assert worker.wait(PATIENCE) == 0
        assert (site.journal["early"], site.journal["late"], site.depth()) == (1, 1, 0)


@pytest.mark.long
def test_one_worker_leaves_locks_to_the_others(kraft_bootstrap: str, tmp_path: Path) -> None:
    with Site(kraft_bootstrap, tmp_path, confirm_publish=False) as site, site.closed_gate():
        site.send("hold", "first")
        for _ in range(1000):
            site.send("note", "", ignore_result=True)
        site.send("forward", "")
        eventually(lambda: site.depth() == 1002)
        worker = site.worker("-Pthreads", "-c1", "--prefetch-multiplier=5000")
        eventually(lambda: site.log(worker).count(" received") >= 1000)
        site.take("celery", "forward")


@pytest.mark.long
def test_a_cold_shutdown_ends_a_gevent_worker(kraft_bootstrap: str, tmp_path: Path) -> None:
    with Site(kraft_bootstrap, tmp_path) as site:
        site.send("late", "endless", 10 * PATIENCE)
        worker = site.worker("--pool=gevent")
        site.await_journal("endless")
        site.ask("ping")
        worker.send_signal(signal.SIGQUIT)
        worker.wait(PATIENCE)
