"""A Celery site for one test: a namespace, a client app, and real workers."""

import contextlib
import fcntl
import json
import os
import signal
import subprocess
import sys
import uuid
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from celery import Celery

import kraft.sync
from kraft.celery.envelopes import decode
from tests.waiting import PATIENCE, eventually

ROOT = Path(__file__).resolve().parents[3]


class Site:
    def __init__(self, bootstrap: str, folder: Path, login: str = "", **options: Any) -> None:
        self.namespace = f"n{uuid.uuid4().hex[:10]}"
        self.bootstrap = bootstrap
        self.folder = folder
        self.url = ";".join(f"kraft://{login}{each}/{self.namespace}" for each in bootstrap.split(","))
        self.settings = {
            "broker_url": self.url,
            "broker_transport_options": {"backoff": 0, **options},
            "result_backend": "rpc://",
            "task_acks_late": True,
            "task_reject_on_worker_lost": True,
            "worker_lost_wait": 0.1,
        }
        self.app = Celery(set_as_current=False)
        self.app.conf.update(self.settings)
        self.workers: list[subprocess.Popen[bytes]] = []
        (folder / "journal").touch()
        (folder / "gate").touch()

    def __enter__(self) -> Site:
        return self

    def __exit__(self, *_: object) -> None:
        for each in self.workers:
            self.kill(each)
        print(*(path.read_text() for path in sorted(self.folder.glob("*.log"))))
        if self.settings["result_backend"] == "rpc://" and self.app.backend.result_consumer._connection:
            self.app.backend.result_consumer.stop()
        self.app.producer_pool.force_close_all()
        self.app.pool.force_close_all()
        self.app.close()

    def command(self, *arguments: str) -> subprocess.Popen[bytes]:
        """Start the program `celery`. Nothing in that program imports kraft by name."""
        variables = {"CELERY_TEST": json.dumps(self.settings), "CELERY_FOLDER": str(self.folder)}
        with open(self.folder / f"{len(self.workers)}.log", "wb") as log:
            process = subprocess.Popen(
                [sys.executable, "-m", "celery", "-A", "tests.sdk.celery.tasks", *arguments],
                cwd=ROOT,
                env={**os.environ, **variables, "C_FORCE_ROOT": "1"},
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self.workers.append(process)
        return process

    def worker(self, *arguments: str, mingles: bool = False) -> subprocess.Popen[bytes]:
        quick = [] if mingles else ["--without-mingle"]
        return self.command("worker", f"-nw{len(self.workers)}@test", "-linfo", *quick, *arguments)

    def log(self, process: subprocess.Popen[bytes]) -> str:
        return (self.folder / f"{self.workers.index(process)}.log").read_text()

    def await_ready(self, *workers: subprocess.Popen[bytes]) -> None:
        eventually(lambda: all("@test ready." in self.log(each) for each in workers))

    def kill(self, worker: subprocess.Popen[bytes]) -> None:
        if worker.returncode is None:
            os.killpg(worker.pid, signal.SIGKILL)
            worker.wait()

    def send(self, name: str, *arguments: object, **options: Any) -> Any:
        return self.app.send_task(name, arguments, **options)

    def ask(self, command: str, worker: int = 0, **arguments: object) -> Any:
        """One worker's reply to a command of the remote control."""
        name = f"w{worker}@test"
        (reply,) = self.app.control.broadcast(command, arguments, [name], reply=True, timeout=PATIENCE)
        return reply[name]

    @property
    def journal(self) -> Counter[str]:
        return Counter((self.folder / "journal").read_text().splitlines())

    def await_journal(self, *labels: str) -> None:
        eventually(lambda: Counter(labels) <= self.journal)

    @contextlib.contextmanager
    def closed_gate(self) -> Iterator[None]:
        with open(self.folder / "gate") as gate:
            fcntl.flock(gate, fcntl.LOCK_EX)
            yield

    def take(self, queue: str, *names: str) -> list[Any]:
        """Acknowledge a queue's tasks in a worker's place, until tasks of these names have come."""
        taken: list[Any] = []
        with (
            self.app.connection() as connection,
            connection.SimpleQueue(self.app.amqp.queues[queue]) as tasks,
        ):
            while not Counter(names) <= Counter(each.headers["task"] for each in taken):
                taken.append(tasks.get(timeout=PATIENCE))
                taken[-1].ack()
        return taken

    def depth(self, queue: str = "celery") -> int:
        with self.app.pool.acquire_channel(block=True) as (_, channel):
            return channel.queue_declare(queue, passive=True).message_count

    def dead_letters(self) -> list[str]:
        """The names of the tasks in the dead letter topic."""
        with kraft.sync.connect(self.bootstrap) as k:
            values = k.topic(f"dlq.{self.namespace}").values()
        return [decode(each, None, 1, redelivered=False).headers["task"] for each in values]
