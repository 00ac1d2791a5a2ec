"""Whoever ends or retries a call cleans up after it, on a real PostgreSQL."""

import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psycopg
import pytest

from interop.postgres import postgres_server
from kraft.launch.children import reserve_port
from tests.sdk.django.projects import Project
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.tools, pytest.mark.xdist_group("django")]

SLOW_UPDATE = "update account set cents = 100 returning pg_sleep(3600)"
UNWATCHED = "-c client_connection_check_interval=1h"
"""The server does not notice the end of such a client, as if the client's machine had left the network."""


class Site:
    """The project, with its tasks in PostgreSQL."""

    def __init__(self, project: Project, database: psycopg.Connection) -> None:
        self.project = project
        self.database = database

    def settings(self, login: str = "postgres", port: int = 0, **options: str) -> dict[str, Any]:
        server = {
            "HOST": "127.0.0.1",
            "PORT": port or self.database.info.port,
            "USER": login,
            "NAME": "postgres",
        }
        database = {"ENGINE": "django.db.backends.postgresql", "OPTIONS": options, **server}
        return {"DATABASES": {"default": database}, "TASKS": self.project.backends(namespace="django-pg")}

    def manage(self, *arguments: str) -> None:
        process = self.project.manage(*arguments, **self.settings())
        assert process.wait(PATIENCE) == 0, self.project.log(process)

    def start_update(self, *flags: str, **options: Any) -> Any:
        self.manage("shell", "-c", f"import tests.sdk.django.tasks as t; t.execute.enqueue({SLOW_UPDATE!r})")
        return self.project.worker("--queue=default", *flags, **self.settings(**options))

    def rows(self, query: str) -> list[Any]:
        return self.database.execute(query).fetchall()

    def updating(self) -> list[Any]:
        return self.rows("select pid from pg_stat_activity where wait_event = 'PgSleep'")

    def kill_during_update(self) -> list[Any]:
        """Leave a statement behind, and return its session."""
        worker = self.start_update(options=UNWATCHED)
        session = eventually(self.updating)
        worker.kill()
        return session

    def error(self) -> str:
        query = "select errors from kraft_storedtask where status = 'FAILED'"
        return eventually(lambda: self.rows(query))[0][0][0]["traceback"]


@pytest.fixture(scope="module")
def site(project: Project) -> Iterator[Site]:
    with (
        postgres_server() as port,
        psycopg.connect(
            host="127.0.0.1", port=port, user="postgres", application_name="test", autocommit=True
        ) as database,
    ):
        site = Site(project, database)
        site.manage("migrate")
        database.execute("create table account as select 0 as cents")
        database.execute("create role humble; create role guest login")
        database.execute("grant all on all tables in schema public to humble, guest")
        database.execute("revoke execute on function pg_terminate_backend from public")
        database.execute("grant execute on function pg_terminate_backend to humble")
        yield site


@pytest.fixture(autouse=True)
def _clean_up(site: Site) -> Iterator[None]:
    yield
    site.project.close()
    site.database.execute(
        "select pg_terminate_backend(pid) from pg_stat_activity where wait_event = 'PgSleep'"
    )
    site.database.execute("delete from kraft_storedtask")


@pytest.mark.parametrize("role", [{}, {"assume_role": "humble"}], ids=["login", "assumed-role"])
def test_a_statement_has_ended_when_its_task_has_timed_out(site: Site, role: dict[str, str]) -> None:
    site.start_update("--time-limit=3", options=UNWATCHED, **role)
    assert "time limit of 3 s, and was killed.\n" in site.error()
    assert site.rows("select cents from account for update nowait") == [(0,)]


@pytest.mark.parametrize("reconnects", [False, True])
def test_a_statement_on_the_drivers_own_cursor_has_ended_too(site: Site, reconnects: bool) -> None:
    task = f"t.execute_on_driver.enqueue({SLOW_UPDATE!r}, reconnects={reconnects})"
    site.manage("shell", "-c", f"import tests.sdk.django.tasks as t; {task}")
    site.project.worker("--queue=default", "--time-limit=3", **site.settings(options=UNWATCHED))
    assert "time limit of 3 s, and was killed.\n" in site.error()
    assert site.rows("select cents from account for update nowait") == [(0,)]


def test_a_database_that_never_answers_does_not_keep_a_timeout_from_being_stored(site: Site) -> None:
    site.manage("shell", "-c", f"import tests.sdk.django.tasks as t; t.execute.enqueue({SLOW_UPDATE!r})")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        settings = site.settings()
        settings["DATABASES"]["legacy"] = site.settings(port=silent.getsockname()[1])["DATABASES"]["default"]
        site.project.worker("--queue=default", "--time-limit=2", **settings)
        assert "in database 'legacy' may still commit" in site.error()


def test_a_copy_of_the_database_leaves_the_originals_sessions_alone(site: Site) -> None:
    site.start_update()
    running = eventually(site.updating)
    ((task_id,),) = site.rows("select id from kraft_storedtask")
    site.database.execute("create database staging")
    settings = site.settings()
    settings["DATABASES"]["default"]["NAME"] = "staging"
    ending = f"from kraft.django.sessions import end_sessions; assert not end_sessions('{task_id}', 1)"
    assert site.project.manage("shell", "-c", ending, **settings).wait(PATIENCE) == 0
    assert site.updating() == running


def test_a_task_keeps_its_assumed_role(site: Site) -> None:
    statement = "create temporary table seen as select 1 / (current_user = 'humble')::int"
    site.manage("shell", "-c", f"import tests.sdk.django.tasks as t; t.execute.enqueue({statement!r})")
    site.project.worker("--queue=default", "--time-limit=1h", **site.settings(assume_role="humble"))
    query = "select status from kraft_storedtask where finished_at is not null"
    assert eventually(lambda: site.rows(query)) == [("SUCCESSFUL",)]


def test_a_task_can_choose_the_isolation_level_of_its_first_transaction(site: Site) -> None:
    site.manage("shell", "-c", "import tests.sdk.django.tasks as t; t.isolate.enqueue()")
    site.project.worker("--queue=default", **site.settings())
    query = "select status, return_value from kraft_storedtask where finished_at is not null"
    assert eventually(lambda: site.rows(query)) == [("SUCCESSFUL", ["serializable"])]


def test_a_session_that_the_worker_cannot_end_is_reported(site: Site) -> None:
    site.start_update("--time-limit=3", login="guest", options=UNWATCHED)
    assert "in database 'default' may still commit" in site.error()


@pytest.mark.usefixtures("mode")
def test_a_statement_ends_with_its_killed_worker(site: Site) -> None:
    worker = site.start_update()
    eventually(site.updating)
    worker.kill()
    eventually(lambda: not site.updating())
    assert site.rows("select cents from account") == [(0,)]


@pytest.mark.usefixtures("mode")
def test_a_retry_ends_the_statement_of_a_vanished_worker(site: Site) -> None:
    first = site.kill_during_update()
    worker = site.project.worker("--queue=default", **site.settings())
    eventually(site.updating, lambda sessions: sessions not in ([], first))
    assert "may still commit" not in site.project.log(worker)


def test_a_cancellation_ends_the_statement_of_an_earlier_attempt(site: Site) -> None:
    site.kill_during_update()
    site.database.execute("update kraft_storedtask set status = 'READY'")  # as for a new topic
    cancel = "assert t.divide.get_backend().cancel(t.StoredTask.objects.get().id)"
    site.manage("shell", "-c", f"import tests.sdk.django.tasks as t; {cancel}")
    assert site.rows("select cents from account for update nowait") == [(0,)]
    assert "may still commit" not in site.error()


def test_the_cancellation_of_a_task_that_an_older_worker_has_started_warns(site: Site) -> None:
    task = "from tests.sdk.django.tasks import StoredTask, divide; result = divide.enqueue(1, by=1)"
    sent_again = "StoredTask.objects.update(attempts=1, worker_ids=['host-7-Ab3dEf'])"
    site.manage("shell", "-c", f"{task}; {sent_again}; assert divide.get_backend().cancel(result.id)")
    assert "in database 'default' may still commit" in site.error()


@pytest.mark.usefixtures("mode")
def test_a_stopping_worker_ends_its_statements(site: Site) -> None:
    worker = site.start_update("--drain-timeout=0.1", options=UNWATCHED)
    eventually(site.updating)
    worker.terminate()
    worker.wait(PATIENCE)
    assert site.rows("select cents from account for update nowait") == [(0,)]
    assert site.rows("select status from kraft_storedtask") == [("RUNNING",)]
    assert "may still commit" not in site.project.log(worker)


@pytest.fixture
def pooler(site: Site, tmp_path: Path) -> Iterator[int]:
    """The port of a PgBouncer that lends its sessions for one transaction."""
    program = shutil.which("pgbouncer", path=f"{os.environ['PATH']}{os.pathsep}/usr/sbin")
    if program is None:
        pytest.skip("needs Debian's pgbouncer")
    port = reserve_port()
    file = tmp_path / "pgbouncer.ini"
    file.write_text(
        f"[databases]\npostgres = host=127.0.0.1 port={site.database.info.port} user=postgres\n"
        f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\nunix_socket_dir =\n"
        "auth_type = any\npool_mode = transaction\n"
    )
    with subprocess.Popen([program, *([] if os.geteuid() else ["--user=nobody"]), file]) as process:
        yield port
        process.kill()


def test_a_retry_through_a_pooler_warns_and_leaves_no_lock(site: Site, pooler: int) -> None:
    task = f"import tests.sdk.django.tasks as t; t.execute.enqueue({SLOW_UPDATE!r})"
    site.manage("shell", "-c", f"{task}; t.StoredTask.objects.update(attempts=1)")
    worker = site.project.worker("--queue=default", **site.settings(port=pooler))
    eventually(site.updating)
    assert "in database 'default' may still commit" in site.project.log(worker)
    assert site.rows("select pid from pg_locks where locktype = 'advisory'") == []


@pytest.mark.usefixtures("mode")
def test_a_retry_warns_if_only_the_killed_worker_has_used_a_pooler(site: Site, pooler: int) -> None:
    killed = site.start_update(port=pooler)
    eventually(site.updating)
    killed.kill()
    assert site.project.log(killed).count("database 'default' cannot be marked") == 1
    worker = site.project.worker("--queue=default", **site.settings())
    eventually(lambda: "in database 'default' may still commit" in site.project.log(worker))


def test_handlers_outlast_dropped_connections(site: Site) -> None:
    site.manage("shell", "-c", f"import tests.sdk.django.handlers as h; h.main({site.project.bootstrap!r})")
