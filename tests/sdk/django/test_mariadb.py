"""A killed task's statement does not commit later without a warning, on a real MariaDB."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from kraft.launch.children import reserve_port
from tests.sdk.django.projects import Project
from tests.waiting import eventually

pytestmark = [pytest.mark.tools, pytest.mark.xdist_group("django")]


@pytest.fixture
def shop(tmp_path) -> Iterator[Any]:
    """A connection to a new server, whose database `shop` has one account."""
    import pymysql

    program = shutil.which("mariadbd", path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    assert program, "MariaDB is missing. Install Debian's mariadb-server-core."
    port = reserve_port()
    flags = f"--no-defaults --skip-grant-tables --bind-address=127.0.0.1 --port={port} --socket=socket"
    flags += " --user=root --innodb-log-file-size=4M --innodb-lock-wait-timeout=3600"

    def connect() -> Any:
        with suppress(pymysql.OperationalError):
            return pymysql.connect(host="127.0.0.1", port=port, user="root", autocommit=True)

    with subprocess.Popen([program, *flags.split(), f"--datadir={tmp_path}"]) as server:
        try:
            with eventually(connect) as connection:
                connection.query("create database shop")
                connection.query("create table shop.account engine = InnoDB as select 0 as cents")
                yield connection
        finally:
            server.kill()


def databases_with(shop: Any, project: Project) -> dict[str, Any]:
    server = {"ENGINE": "django.db.backends.mysql", "HOST": "127.0.0.1", "PORT": shop.port, "NAME": "shop"}
    return project.settings["DATABASES"] | {"shop": server | {"USER": "root"}}


def test_a_statement_has_ended_when_its_task_has_timed_out(project: Project, shop: Any) -> None:
    databases = databases_with(shop, project)
    cursor = shop.cursor()
    cursor.execute("begin")
    cursor.execute("select cents from shop.account for update")  # the task's statement waits for this lock
    result = project.tasks.execute.using(queue_name="mariadb").enqueue("update account set cents = 9", "shop")
    try:
        project.worker("--queue=mariadb", "--time-limit=3", DATABASES=databases)
        (error,) = project.reach(result).errors
    finally:
        project.close()
    cursor.execute("commit")
    cursor.execute("select cents from shop.account for update")
    assert cursor.fetchall() == ((0,),)
    assert "time limit of 3 s, and was killed.\n" in error.traceback


@pytest.mark.usefixtures("mode")
def test_whoever_retries_or_fails_the_task_of_a_killed_worker_warns(project: Project, shop: Any) -> None:
    statement, warning = "update account set cents = cents + 1", "in database 'shop' may still commit"
    databases = databases_with(shop, project) | {"unused": {}}
    cursor = shop.cursor()
    cursor.execute("begin")
    cursor.execute("select cents from shop.account for update")  # the task's statements wait for this lock

    def waiting() -> int:
        return cursor.execute("select id from information_schema.processlist where info = %s", [statement])

    def kill_in_attempt(attempt: int) -> str:
        worker = project.worker("--queue=mariadb", DATABASES=databases)
        eventually(waiting, lambda count: count == attempt)
        worker.kill()
        worker.wait()
        return project.log(worker)

    result = project.tasks.execute.using(queue_name="mariadb").enqueue(statement, "shop")
    try:
        assert "may still commit" not in kill_in_attempt(1)
        (line,) = [each for each in kill_in_attempt(2).splitlines() if warning in each]
        assert f"{result.id} starts again" in line
        last = project.worker("--queue=mariadb", DATABASES=databases)
        (error,) = project.reach(result).errors
        assert warning in error.traceback
        eventually(lambda: warning in project.log(last))
    finally:
        project.close()
