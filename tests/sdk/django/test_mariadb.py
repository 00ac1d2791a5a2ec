"""A killed task's statement does not commit later, on a real MariaDB."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from django.utils import timezone

from kraft.django.errors import TaskLostError
from kraft.launch.children import reserve_port
from tests.sdk.django.projects import Project
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.tools, pytest.mark.xdist_group("django")]

UPDATE = "update account set cents = cents + 1"
WARNING = "in database 'shop' may still commit"
in_both_modes = pytest.mark.usefixtures("mode")


class Shop:
    """The project with a second database. Its one account is locked, so the tasks' statements wait."""

    def __init__(self, project: Project, connection: Any) -> None:
        self.project = project
        self.port = connection.port
        self.cursor = connection.cursor()
        self.cursor.execute("update account set cents = 0")
        self.cursor.execute("begin")
        self.cursor.execute("select cents from account for update")

    def enqueue(self, *statements: str, task: str = "execute") -> Any:
        task_of_queue = getattr(self.project.tasks, task).using(queue_name="mariadb")
        return task_of_queue.enqueue("; ".join(statements or [UPDATE]), "shop")

    def worker(self, *flags: str, user: str = "ada") -> Any:
        server = {"ENGINE": "django.db.backends.mysql", "HOST": "127.0.0.1", "PORT": self.port, "USER": user}
        databases = {"shop": server | {"NAME": "shop", "CONN_MAX_AGE": None}, "unused": {}}
        return self.project.worker(
            "--queue=mariadb", *flags, DATABASES=self.project.settings["DATABASES"] | databases
        )

    def waiting(self) -> set[int]:
        self.cursor.execute("select id from information_schema.processlist where info = %s", [UPDATE])
        return {session for (session,) in self.cursor.fetchall()}

    def start_attempt(self, *flags: str, user: str = "ada") -> Any:
        earlier = self.waiting()
        worker = self.worker(*flags, user=user)
        eventually(lambda: self.waiting() - earlier)
        return worker

    def kill_in_attempt(self, user: str = "ada") -> str:
        worker = self.start_attempt(user=user)
        worker.kill()
        worker.wait()
        return self.project.log(worker)

    def unlock(self) -> int:
        """Let the statements finish, and return the account's cents."""
        self.cursor.execute("commit")
        eventually(lambda: not self.waiting())
        self.cursor.execute("select cents from account for update")
        return self.cursor.fetchone()[0]


@pytest.fixture(scope="session")
def mariadb(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """A connection to a new server. Neither of the users `ada` and `bob` may end the other's sessions."""
    import pymysql

    program = shutil.which("mariadbd", path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    assert program, "MariaDB is missing. Install Debian's mariadb-server-core."
    port = reserve_port()
    flags = f"--no-defaults --bind-address=127.0.0.1 --port={port} --socket=socket --user=root"
    flags += " --innodb-log-file-size=4M --innodb-lock-wait-timeout=3600"
    command = [program, *flags.split(), f"--datadir={tmp_path_factory.mktemp('mariadb')}"]
    # That package lacks a program that mariadb-install-db needs.
    tables = next(Path(program).parents[1].glob("share/m*/m*_system_tables.sql")).read_text()
    users = "flush privileges;\ncreate user root, ada, bob;\ngrant all on *.* to root with grant option;\n"
    setup = f"create database mysql;\nuse mysql;\n{tables}\n{users}"
    subprocess.run([*command, "--bootstrap"], input=setup, text=True, check=True)

    def connect() -> Any:
        with suppress(pymysql.OperationalError):
            return pymysql.connect(host="127.0.0.1", port=port, user="root", autocommit=True)

    with subprocess.Popen(command) as server:
        try:
            with eventually(connect) as connection:
                connection.query("create database shop")
                connection.query("use shop")
                connection.query("create table account engine = InnoDB as select 0 as cents")
                connection.query("grant all on shop.* to ada, bob")
                yield connection
        finally:
            server.kill()


@pytest.fixture
def shop(project: Project, mariadb: Any) -> Iterator[Shop]:
    shop = Shop(project, mariadb)
    yield shop
    project.close()
    shop.unlock()
    project.rows.filter(queue_name="mariadb", finished_at=None).update(status="FAILED")


def test_a_statement_has_ended_when_its_task_has_timed_out(project: Project, shop: Shop) -> None:
    result = shop.enqueue(task="execute_on_threads")
    shop.worker("--time-limit=3")
    (error,) = project.reach(result).errors
    assert shop.unlock() == 0
    assert "time limit of 3 s, and was killed.\n" in error.traceback


@in_both_modes
def test_a_retry_ends_the_statement_of_a_killed_worker(project: Project, shop: Shop) -> None:
    """The worker's connection stays open, and has served another task before."""
    shop.enqueue("do 1")
    result = shop.enqueue()
    shop.kill_in_attempt()
    worker = shop.start_attempt()
    assert shop.unlock() == 1
    assert (project.reach(result).status, result.attempts) == ("SUCCESSFUL", 2)
    assert "may still commit" not in project.log(worker)


@in_both_modes
def test_a_lost_task_has_no_statement_left_on_any_thread(project: Project, shop: Shop) -> None:
    result = shop.enqueue(task="execute_on_threads")
    for _ in range(2):
        earlier = shop.waiting()
        worker = shop.worker()
        eventually(lambda earlier=earlier: len(shop.waiting() - earlier) == 2)
        worker.kill()
    shop.worker()
    (error,) = project.reach(result).errors
    assert (error.exception_class, shop.unlock()) == (TaskLostError, 0)
    assert "may still commit" not in error.traceback


@in_both_modes
def test_a_living_attempt_that_was_ended_stores_no_outcome(project: Project, shop: Shop) -> None:
    result = shop.enqueue(task="try_to_execute")
    first = shop.start_attempt()
    project.rows.filter(pk=result.id).update(status="READY", send_at=timezone.now())  # as for a new topic
    shop.start_attempt()
    eventually(lambda: "outcome is dropped" in project.log(first))
    assert shop.unlock() == 1
    assert (project.reach(result).return_value, result.attempts) == (True, 2)


@in_both_modes
def test_a_stopping_worker_ends_its_statements(project: Project, shop: Shop) -> None:
    result = shop.enqueue()
    worker = shop.start_attempt("--drain-timeout=0.1")
    worker.terminate()
    worker.wait(PATIENCE)
    result.refresh()
    assert (result.status, shop.unlock()) == ("RUNNING", 0)
    assert "may still commit" not in project.log(worker)


@in_both_modes
def test_a_worker_that_may_not_end_a_statement_warns(project: Project, shop: Shop) -> None:
    result = shop.enqueue()
    assert "may still commit" not in shop.kill_in_attempt()
    (line,) = [each for each in shop.kill_in_attempt("bob").splitlines() if WARNING in each]
    assert f"{result.id} starts again" in line
    last = shop.worker(user="bob")
    (error,) = project.reach(result).errors
    assert WARNING in error.traceback
    eventually(lambda: WARNING in project.log(last))


@in_both_modes
def test_a_transaction_of_raw_sql_ends_with_its_task(project: Project, shop: Shop) -> None:
    shop.unlock()
    shop.enqueue("begin", UPDATE)
    later = shop.enqueue(UPDATE, "commit")
    worker = shop.worker()
    assert (project.reach(later).status, shop.unlock()) == ("SUCCESSFUL", 1)
    assert project.log(worker).count("has left a transaction open in database 'shop'") == 1
