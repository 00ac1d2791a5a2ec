"""Whoever ends or retries a call cleans up after it, on a real PostgreSQL."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import psycopg
import pytest

from interop.postgres import postgres_server
from tests.sdk.django.projects import Project
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.tools, pytest.mark.xdist_group("django")]

SLOW_UPDATE = "update account set cents = 100 returning pg_sleep(3600)"


class Site:
    """The project, with its tasks in PostgreSQL."""

    def __init__(self, project: Project, database: psycopg.Connection) -> None:
        self.project, self.database = project, database

    def settings(self, login: str = "postgres", **options: str) -> dict[str, Any]:
        server = {
            "HOST": "127.0.0.1",
            "PORT": self.database.info.port,
            "USER": login,
            "NAME": "postgres",
        }
        database = {"ENGINE": "django.db.backends.postgresql", "OPTIONS": options, **server}
        return {"DATABASES": {"default": database}, "TASKS": self.project.backends(namespace="django-pg")}

    def manage(self, *arguments: str) -> None:
        process = self.project.manage(*arguments, **self.settings())
        assert process.wait(PATIENCE) == 0, self.project.log(process)

    def start_update(self, *flags: str, **options: str) -> Any:
        self.manage("shell", "-c", f"import tests.sdk.django.tasks as t; t.execute.enqueue({SLOW_UPDATE!r})")
        return self.project.worker("--queue=default", *flags, **self.settings(**options))

    def rows(self, query: str) -> list[Any]:
        return self.database.execute(query).fetchall()

    def is_updating(self) -> bool:
        return bool(self.rows("select pid from pg_stat_activity where wait_event = 'PgSleep'"))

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
    site.start_update("--time-limit=3", options="-c client_connection_check_interval=1h", **role)
    assert "time limit of 3 s, and was killed.\n" in site.error()
    assert site.rows("select cents from account for update nowait") == [(0,)]


def test_a_task_keeps_its_assumed_role(site: Site) -> None:
    statement = "create temporary table seen as select 1 / (current_user = 'humble')::int"
    site.manage("shell", "-c", f"import tests.sdk.django.tasks as t; t.execute.enqueue({statement!r})")
    site.project.worker("--queue=default", "--time-limit=1h", **site.settings(assume_role="humble"))
    query = "select status from kraft_storedtask where finished_at is not null"
    assert eventually(lambda: site.rows(query)) == [("SUCCESSFUL",)]


def test_a_session_that_the_worker_cannot_end_is_reported(site: Site) -> None:
    site.start_update("--time-limit=3", login="guest")
    assert "in database 'default' may still commit" in site.error()
    eventually(lambda: not site.is_updating())


@pytest.mark.usefixtures("mode")
def test_a_statement_ends_with_its_killed_worker(site: Site) -> None:
    worker = site.start_update()
    eventually(site.is_updating)
    worker.kill()
    eventually(lambda: not site.is_updating())
    assert site.rows("select cents from account") == [(0,)]


def test_the_cancellation_of_a_task_that_has_started_before_warns(site: Site) -> None:
    task = "from tests.sdk.django.tasks import StoredTask, divide; result = divide.enqueue(1, by=1)"
    sent_again = "StoredTask.objects.update(attempts=1)"
    site.manage("shell", "-c", f"{task}; {sent_again}; assert divide.get_backend().cancel(result.id)")
    assert "in database 'default' may still commit" in site.error()


def stop_during_update(site: Site, *flags: str) -> str:
    """Stop a worker whose statement does not notice its client's end, and return the worker's log."""
    worker = site.start_update("--drain-timeout=1", *flags, options="-c client_connection_check_interval=1h")
    eventually(site.is_updating)
    worker.terminate()
    worker.wait(PATIENCE)
    return site.project.log(worker)


def test_a_stopping_worker_ends_the_statements_of_its_processes(site: Site) -> None:
    stop_during_update(site, "--time-limit=1h")
    assert site.rows("select cents from account for update nowait") == [(0,)]


def test_a_stopping_worker_warns_of_the_statements_of_its_threads(site: Site) -> None:
    site.project.mode = ()  # `mode` has the scope of the module, so its time limit may still apply
    assert "in database 'default' may still commit" in stop_during_update(site)


def test_handlers_outlast_dropped_connections(site: Site) -> None:
    site.manage("shell", "-c", f"import tests.sdk.django.handlers as h; h.main({site.project.bootstrap!r})")
