"""The life of `kraft_worker`: its start, its limits, reloading, and a cluster that comes back empty."""

import fcntl
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from datetime import timedelta
from importlib import import_module
from itertools import count
from pathlib import Path

import pytest
from django.utils import timezone

import kraft.sync
from kraft.django.errors import TaskLostError, TaskTimeoutError
from kraft.launch.children import reserve_port
from tests.sdk.django.projects import NAMESPACE, ROOT, Project
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("django")]
in_both_modes = pytest.mark.usefixtures("mode")


@pytest.fixture(autouse=True)
def _end_workers(project: Project) -> Iterator[None]:
    yield
    project.close()


def test_the_time_limit_kills_a_task_with_its_children(project: Project) -> None:
    hanging = project.tasks.hang.using(queue_name="limited").enqueue()
    awaiting = project.tasks.await_for_ever.using(queue_name="limited").enqueue()
    worker = project.worker("--queue=limited", "--time-limit=2", "--max-tasks=2")
    assert worker.wait(PATIENCE) == 0, project.log(worker)
    assert [error.exception_class for error in project.reach(hanging).errors] == [TaskTimeoutError]
    assert project.signals(hanging)[-1].startswith("FAILED KraftBackend TaskTimeoutError")
    assert " in hang\n" in hanging.errors[0].traceback
    assert " in await_for_ever\n" in project.reach(awaiting).errors[0].traceback
    with open(project.folder / "held", "a") as held:
        fcntl.flock(held, fcntl.LOCK_EX)  # waits for the end of the task's child


def test_a_timeout_needs_a_temporary_folder_for_its_stacks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    processes = import_module("kraft.django.processes")
    for folder, is_warned in ((tmp_path / "missing", True), (tmp_path, False)):
        monkeypatch.setattr(tempfile, "tempdir", str(folder))
        caplog.clear()
        processes._StacksFile().close()
        assert ("will not show where its task hung" in caplog.text) == is_warned


def test_a_killed_worker_takes_the_programs_of_its_tasks_along(project: Project) -> None:
    held = project.folder / "held-by-program"
    (project.folder / "converting.py").write_text(
        "import fcntl, subprocess\nfrom tests.sdk.django.tasks import task\n@task\ndef run():\n"
        f" held = open({str(held)!r}, 'w'); fcntl.flock(held, fcntl.LOCK_EX)\n"
        f" program = subprocess.Popen(['sleep', '{2 * PATIENCE}'], stdout=held)\n"
        " print('started', file=held, flush=True); program.wait()\n"
    )
    project.enqueue_path("converting.run", "converting")
    worker = project.worker("--queue=converting", f"--time-limit={PATIENCE}")
    eventually(lambda: held.exists() and held.read_text())
    worker.kill()
    with held.open() as file:
        eventually(lambda: not fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB), despite=BlockingIOError)


def test_a_worker_reloads_a_module_that_only_a_tasks_process_has_imported(project: Project) -> None:
    prices = project.folder / "prices.py"
    times = count(int(time.time()) + 10)
    prices.write_text("")
    (project.folder / "pricing.py").write_text(
        "from tests.sdk.django.tasks import task\n@task\ndef run(): import prices\n"
    )
    row = project.enqueue_path("pricing.run", "pricing")
    worker = project.worker("--queue=pricing", "--reload", f"--time-limit={PATIENCE}")
    eventually(lambda: row.get().finished_at)
    eventually(lambda: os.utime(prices, (next(times),) * 2) or "prices.py has changed" in project.log(worker))


def test_a_slow_import_and_a_script_that_runs_only_once_cost_a_task_nothing(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    (project.folder / "heavy.py").write_text(
        "import threading\nthreading.Event().wait(2.5)\n"
        "from tests.sdk.django.tasks import task\n@task\ndef run(): pass\n"
    )
    monkeypatch.setenv("ONLY_ONCE", str(project.folder / "lock"))
    row = project.enqueue_path("heavy.run", "limited")
    worker = project.worker("--queue=limited", "--time-limit=2", "--max-tasks=1")
    assert (worker.wait(PATIENCE), row.get().status) == (0, "SUCCESSFUL"), project.log(worker)
    assert "manage.py has failed in a task's process" in project.log(worker)


def test_a_worker_outlives_the_processes_of_its_tasks(project: Project) -> None:
    crashing = project.tasks.crash.using(queue_name="limited").enqueue()
    worker = project.worker("--queue=limited", f"--time-limit={PATIENCE}")
    assert [error.exception_class for error in project.reach(crashing).errors] == [TaskLostError]
    assert crashing.attempts == 2
    assert "The task's process has ended with status 3" in project.log(worker)
    assert "may still commit" not in project.log(worker) + crashing.errors[0].traceback  # SQLite
    assert "has failed in a task's process" not in project.log(worker)
    forking = project.reach(project.tasks.fork_children.using(queue_name="limited").enqueue())
    assert forking.return_value == {"terminated": -15, "exited": 7}
    worker.terminate()
    assert worker.wait(PATIENCE) == 0


@in_both_modes
def test_a_worker_starts_exactly_max_tasks_and_logs_each_line_once(project: Project) -> None:
    results = [project.tasks.complain.using(queue_name="first").enqueue() for _ in range(5)]
    rows = project.rows.filter(pk__in=[result.id for result in results])
    worker = project.worker("--queue=first", "--concurrency=4", "--max-tasks=3", DEBUG=True)
    assert worker.wait(PATIENCE) == 0, project.log(worker)
    assert sorted(row.status for row in rows) == ["READY"] * 2 + ["SUCCESSFUL"] * 3
    log = project.log(worker)
    assert (log.count("of Django's logger"), log.count("of the project's logger")) == (3, 3)
    for trouble in ("is a new topic", "outcome is dropped", "is not marked", "leaves task", "task hung"):
        assert trouble not in log


@in_both_modes
def test_a_worker_sends_the_tasks_of_a_former_topic_or_cluster_again(
    project: Project, k: kraft.sync.Client
) -> None:
    divide = project.tasks.divide.using(queue_name="renewed")
    topic = f"{NAMESPACE}.renewed"
    waiting, running, old = (divide.enqueue(1, by=1) for _ in range(3))
    scheduled = divide.using(run_after=timezone.now() + timedelta(days=7)).enqueue(1, by=1)
    project.rows.filter(pk=running.id).update(status="RUNNING")  # its worker has died
    project.rows.filter(pk=old.id).update(status="SUCCESSFUL", finished_at=timezone.now() - timedelta(days=3))
    k.topic(topic).delete()  # with its delay topic
    worker = project.worker("--queue=renewed", "--prune-days=2")
    assert [project.reach(result).status for result in (waiting, running)] == ["SUCCESSFUL"] * 2
    eventually(lambda: "is a new topic" in project.log(worker))
    eventually(lambda: not project.rows.filter(pk=old.id).exists())

    row = project.rows.filter(pk=scheduled.id)
    sent_to = eventually(lambda: row.get().send_at is None and row.get().sent_to)
    delayed = k.topic(f"kraft-delayed.{topic}", value=kraft.optional(bytes)).values()
    assert len(delayed) - delayed.count(None) == 1  # a relay that has started adds a tombstone
    row.update(sent_to=f"another-{sent_to}", run_after=timezone.now())
    assert (project.reach(scheduled).status, scheduled.errors) == ("SUCCESSFUL", [])


@in_both_modes
def test_a_stopping_worker_warns_of_a_database_until_it_can_reach_it(project: Project) -> None:
    away = {"ENGINE": "django.db.backends.postgresql", "HOST": "127.0.0.1", "PORT": reserve_port()}
    for is_away in (True, False):
        result = project.tasks.wait_for_ever.using(queue_name="stopping").enqueue()
        databases = project.settings["DATABASES"] | ({"away": away} if is_away else {})
        worker = project.worker("--queue=stopping", "--drain-timeout=0.1", DATABASES=databases)
        project.reach(result, "RUNNING")
        worker.terminate()
        worker.wait(PATIENCE)
        project.rows.filter(pk=result.id).update(status="FAILED")
        assert ("in database 'away' may still commit" in project.log(worker)) == is_away


@pytest.mark.parametrize(
    ("task", "has_second_signal"), [("await_for_ever_aloud", False), ("wait_for_an_executor", True)]
)
def test_a_worker_exits_without_the_threads_of_an_abandoned_task(
    project: Project, task: str, has_second_signal: bool
) -> None:
    result = getattr(project.tasks, task).using(queue_name="abandoning").enqueue()
    worker = project.worker("--queue=abandoning", f"--drain-timeout={3600 if has_second_signal else 0.1}")
    eventually(lambda: "the task waits" in project.log(worker))
    worker.terminate()
    if has_second_signal:
        eventually(lambda: "stops after its running tasks" in project.log(worker))
        worker.terminate()
    status = worker.wait(PATIENCE)
    log = project.log(worker)
    project.rows.filter(pk=result.id).update(status="FAILED")
    assert (status, "has returned its running tasks" in log) == (int(has_second_signal), has_second_signal)
    assert "the exit handlers have run" in log


@in_both_modes
def test_a_worker_waits_for_the_database_and_the_cluster(project: Project, tmp_path: Path) -> None:
    folder = tmp_path / "mounted later"
    database = project.settings["DATABASES"]["default"] | {"NAME": str(folder / "db.sqlite3")}
    backends = project.backends(bootstrap_servers=f"127.0.0.1:{reserve_port()}")
    worker = project.worker("--queue=late", DATABASES={"default": database}, TASKS=backends)
    eventually(lambda: "waits for the database" in project.log(worker) or worker.poll() is not None)
    folder.symlink_to(project.folder)
    eventually(lambda: "waits for the cluster" in project.log(worker) or worker.poll() is not None)
    worker.terminate()
    assert worker.wait(PATIENCE) == 0, project.log(worker)
    assert "Traceback" not in project.log(worker)


@in_both_modes
def test_a_worker_reloads_changed_code_and_outlasts_a_mistake(project: Project) -> None:
    module = project.folder / "edited.py"
    times = count(int(time.time()) + 10)
    source = "from tests.sdk.django.tasks import task\n@task\ndef version(): return {}\n"

    def save(text: str) -> None:
        (draft := project.folder / "draft").write_text(text)
        os.utime(draft, (moment := next(times), moment))
        draft.replace(module)

    def version() -> object:
        row = project.enqueue_path("edited.version", "reloaded")
        eventually(lambda: row.get().finished_at)
        return row.get().return_value

    (project.folder / "loader.py").write_text(
        "from django.core import checks\nchecks.register(lambda **_: __import__('edited') and [])\n"
    )
    save(source.format(1))
    worker = project.worker("--queue=reloaded", "--reload", INSTALLED_APPS=["kraft.django", "loader"])
    assert version() == 1
    assert "does not load" not in project.log(worker)
    eventually(lambda: save("def (") or "does not load" in project.log(worker))
    assert version() == 1
    save(source.format(2))
    eventually(lambda: project.log(worker).count("is ready for") > 1)
    assert (version(), worker.poll()) == (2, None)


def test_a_projects_tests_run_tasks_and_the_admin_without_the_cluster(
    project: Project, k: kraft.sync.Client
) -> None:
    variables = {"DJANGO_SETTINGS_MODULE": "tests.sdk.django.shop.settings", "BOOTSTRAP": project.bootstrap}
    command = [sys.executable, "-m", "django", "test", "tests.sdk.django.shop.cases"]
    run = subprocess.run(
        command,
        cwd=ROOT,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
    )
    assert run.returncode == 0, run.stderr
    assert "Ran 7 tests" in run.stderr
    assert [name for name in k.topics() if "django-shop" in name] == []
