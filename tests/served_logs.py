"""Lets a test play the runner of a log's queued changes."""

from logstore.changes import run_job
from logstore.content import NEVER_LARGE
from logstore.disk.storage import StorageError
from logstore.log import Busy, Log
from logstore.steps import LogStep


def serve(log: Log, large_append_bytes: int = NEVER_LARGE) -> Log:
    """From now on, the log's changes stay queued until the test runs them."""
    log.serve(lambda: None, large_append_bytes)
    return log


def queued_jobs(log: Log):
    """The jobs of all queued changes, in their order. Run each job before taking the next one."""
    while log.busy() is not None:
        yield from log.changes.jobs_of_next()


def finish_changes(log: Log) -> None:
    """Run all queued changes. An error fails the log, as it does in a broker."""
    try:
        for job in queued_jobs(log):
            run_job(job)
    except StorageError as error:
        log.fail(str(error))
        raise


def when_ready(log: Log, operation):
    """Call an operation until the log no longer answers Busy, and return the last answer."""
    while isinstance(answer := operation(), Busy):
        finish_changes(log)
    return answer


def take_step(log: Log, step: LogStep) -> None:
    """Take one step of long work on a served log."""
    if isinstance(step, Busy):
        finish_changes(log)
    elif step is not None:
        step()


def sync(log: Log) -> None:
    """Make all records of a served log durable."""
    for file in when_ready(log, log.files_to_sync):
        file.sync()
    log.synced_to(log.end_offset)
