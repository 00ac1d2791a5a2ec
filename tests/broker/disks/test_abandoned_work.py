"""A topic is deleted and created again while a thread hangs in a roll of its log."""

import threading
from concurrent.futures import ThreadPoolExecutor
from uuid import UUID

import pytest

from logstore.changes import run_job
from logstore.config import LogConfig
from logstore.steps import run
from tests.broker.disks.two_disks import FIRST, Machine
from tests.served_logs import queued_jobs, serve


def test_only_the_new_log_waits_for_the_old_logs_work(monkeypatch: pytest.MonkeyPatch) -> None:
    machine = Machine()
    machine.create("t", FIRST)
    machine.write(3)
    log = machine.replica().log
    storage = machine.storage
    serve(log)
    machine.write(1)
    hangs = threading.Event()
    goes_on = threading.Event()

    def hanging_rename(old: str, new: str, rename=storage.rename) -> None:
        rename(old, new)
        if old.endswith(".snapshot.tmp"):
            hangs.set()
            goes_on.wait(10)

    monkeypatch.setattr(storage, "rename", hanging_rename)
    jobs = queued_jobs(log)
    run_job(next(jobs))  # saves the entries
    running = machine.directories.file_jobs.running(("t", 0), next(jobs))
    with running as job, ThreadPoolExecutor(2) as threads:
        rolling = threads.submit(job)
        assert hangs.wait(10)
        machine.directories.delete(log)
        machine.directories.placement.prefer("t", 0, FIRST)
        opening = threads.submit(run, machine.directories.open_steps("t", UUID(int=9), 0, LogConfig()))
        with pytest.raises(TimeoutError):
            opening.result(0.1)
        assert not rolling.done()
        goes_on.set()
    assert not storage.exists(f"{FIRST}/t-0/{3:020}.log")
    assert storage.exists(f"{FIRST}/t-0/{0:020}.log")
