"""A Django project in the test's process, with real workers. A process can set up Django only once."""

import contextlib
import fcntl
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

import django
from django.conf import settings
from django.db import connections, transaction

from tests.waiting import PATIENCE, eventually

ROOT = Path(__file__).resolve().parents[3]
NAMESPACE = "django-tests"


class Project:
    def __init__(self, bootstrap: str, folder: Path) -> None:
        self.bootstrap = bootstrap
        self.folder = folder
        database = {"NAME": str(folder / "db.sqlite3"), "OPTIONS": {"timeout": PATIENCE}}
        database["OPTIONS"]["init_command"] = "PRAGMA synchronous=OFF"
        self.settings = {
            "SECRET_KEY": "test",
            "FOLDER": str(folder),
            "INSTALLED_APPS": ["kraft.django"],
            "DATABASES": {
                "default": {"ENGINE": "django.db.backends.sqlite3", "CONN_MAX_AGE": None, **database}
            },
            "TASKS": self.backends(),
        }
        self.mode: tuple[str, ...] = ()
        """The flags that each worker gets; see the fixture `mode`."""
        self._workers: list[subprocess.Popen[bytes]] = []
        (folder / "gate").touch()
        settings.configure(**self.settings, LOGGING_CONFIG=None)
        django.setup()
        self.tasks = import_module("tests.sdk.django.tasks")
        self.rows = import_module("kraft.django.models").StoredTask.objects

    def backends(self, **changes: object) -> dict[str, Any]:
        """A value of TASKS."""
        options = {"bootstrap_servers": self.bootstrap, "namespace": NAMESPACE, "attempts": 2, "backoff": 0}
        options |= {"send_timeout": PATIENCE, "partitions": 1, **changes}
        queues = [
            "default",
            "first",
            "second",
            "stopping",
            "unserved",
            "limited",
            "renewed",
            "abandoning",
            "reloaded",
            "converting",
            "pricing",
            "late",
            "mariadb",
        ]
        return {
            "default": {"BACKEND": "kraft.django.backend.KraftBackend", "QUEUES": queues, "OPTIONS": options}
        }

    def close(self) -> None:
        for each in self._workers:
            each.kill()
            each.wait()
        connections.close_all()

    def enqueue_path(self, path: str, queue: str) -> Any:
        """Enqueue a task that only the workers can import, and return the query of its row."""
        with transaction.atomic():
            row = self.rows.filter(pk=self.tasks.divide.using(queue_name=queue).enqueue(1, by=1).id)
            row.update(task_path=path, args=[], kwargs={})
        return row

    def worker(self, *flags: str, **settings: object) -> subprocess.Popen[bytes]:
        return self.manage("kraft_worker", "--check-interval=0.2", *self.mode, *flags, **settings)

    def manage(self, *arguments: str, **settings: object) -> subprocess.Popen[bytes]:
        variables = {"PYTHONPATH": str(ROOT), "DJANGO_TEST": json.dumps(self.settings | settings)}
        with open(self.folder / f"{len(self._workers)}.log", "wb") as log:
            command = [sys.executable, Path(__file__).with_name("manage.py"), *arguments]
            process = subprocess.Popen(command, cwd=ROOT, env=os.environ | variables, stderr=log)
        self._workers.append(process)
        return process

    def log(self, worker: subprocess.Popen[bytes]) -> str:
        return (self.folder / f"{self._workers.index(worker)}.log").read_text()

    def signals(self, result: Any) -> list[str]:
        """The status, the sender and the current exception of each signal about a task."""
        lines = (self.folder / "journal").read_text().splitlines()
        return [each.partition(" ")[2] for each in lines if each.startswith(result.id)]

    def reach(self, result: Any, *statuses: str) -> Any:
        """Refresh the result until it has one of the statuses, by default until the task has finished."""
        wanted = statuses or ("SUCCESSFUL", "FAILED")
        eventually(lambda: result.refresh() or result.status, lambda status: status in wanted)
        return result

    @contextlib.contextmanager
    def closed_gate(self) -> Iterator[None]:
        with open(self.folder / "gate") as gate:
            fcntl.flock(gate, fcntl.LOCK_EX)
            yield
