"""The app of the tests' workers. `CELERY_TEST` has the settings as JSON, and `CELERY_FOLDER` the journal."""

import fcntl
import json
import multiprocessing
import os
import signal
import threading
import time
from pathlib import Path

from celery import Celery
from celery.exceptions import Reject
from celery.worker.request import Request
from kombu import Exchange, Queue
from kombu.common import Broadcast

FOLDER = Path(os.environ["CELERY_FOLDER"])
MAIN_PID = os.getpid()
STARTS, NOTED_STARTS = os.pipe()

app = Celery("tests")
app.conf.update(json.loads(os.environ["CELERY_TEST"]))
app.conf.task_queues = [
    Queue("celery"),
    Queue("media", Exchange("media", "topic"), "media.#"),
    Broadcast("everybody"),
]


def write(label: str) -> None:
    with open(FOLDER / "journal", "a") as journal:
        journal.write(f"{label}\n")


@app.task(name="note")
def note(label: str) -> float:
    write(label)
    return time.time()


@app.task(name="terminate_a_child")
def terminate_a_child() -> int:
    sleeper = multiprocessing.get_context("fork").Process(target=signal.pause, daemon=True)
    sleeper.start()
    sleeper.terminate()
    sleeper.join()
    return sleeper.exitcode


def work(label: str, seconds: float = 0) -> None:
    write(label)
    threading.Event().wait(seconds)


app.task(name="early", acks_late=False)(work)
app.task(name="late", acks_late=True)(work)
app.task(name="limited", rate_limit="5/s")(work)


@app.task(name="refuse")
def refuse() -> None:
    write("refuse")
    raise Reject("not now", requeue=True)


@app.task(name="hold")
def hold(label: str) -> None:
    """Run until the test opens the gate."""
    write(f"{label} began")
    with open(FOLDER / "gate") as gate:
        fcntl.flock(gate, fcntl.LOCK_SH)
    write(f"{label} ended")


@app.task(name="stumble", bind=True, max_retries=None)
def stumble(task, retries: int) -> int:
    if task.request.retries < retries:
        raise task.retry(countdown=0.05)
    return task.request.retries


@app.task(name="forward")
def forward(label: str) -> None:
    note.delay(label)


class NotedRequest(Request):
    """Tells a task that the main process knows of its start. Before that, the pool reruns a lost task."""

    def on_accepted(self, pid: int, time_accepted: float) -> None:
        super().on_accepted(pid, time_accepted)
        os.write(NOTED_STARTS, b".")


@app.task(name="crash", Request=NotedRequest)
def crash(whole_worker: bool) -> None:
    os.read(STARTS, 1)
    write("crash")
    if whole_worker:
        os.kill(MAIN_PID, signal.SIGKILL)
    os.kill(os.getpid(), signal.SIGKILL)
