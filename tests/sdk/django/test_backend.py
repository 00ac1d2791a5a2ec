"""Django's tasks on a real node, with real workers: `django.tasks` on Django 6, and else its backport."""

import asyncio
import io
import signal
import socket
import subprocess
import threading
import uuid
from collections.abc import Iterator
from datetime import timedelta
from importlib import import_module
from typing import Any

import pytest
from django.core.management import CommandError, call_command
from django.core.management.base import SystemCheckError
from django.db import InternalError, connection, transaction
from django.db.transaction import TransactionManagementError
from django.test import override_settings
from django.utils import timezone

import kraft.sync
from kraft.django.database import patiently
from kraft.django.errors import TaskCancelledError, TaskLostError
from kraft.django.options import sdk_priority
from tests.sdk.django.projects import NAMESPACE, Project
from tests.waiting import PATIENCE, eventually

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("django"), pytest.mark.usefixtures("mode")]

Worker = subprocess.Popen[bytes]
TOPIC = f"{NAMESPACE}.default"


@pytest.fixture(scope="module", autouse=True)
def worker(project: Project, mode_flags: tuple[str, ...]) -> Iterator[Worker]:
    """The worker of the queue "default"."""
    yield project.worker(*mode_flags, "--queue=default", "--concurrency=4")
    project.close()


@pytest.fixture
def framework(project: Project) -> Any:
    return import_module("kraft.django.framework")


def records_of(k: kraft.sync.Client, topic: str, result: Any) -> list[Any]:
    with k.topic(topic, key=str).read(until_end=True, deliver_delayed=False) as records:
        return [each for each in records if each.raw_key == result.id.encode()]


def warned_tasks(project: Project, worker: Worker, text: str, *results: Any) -> list[Any]:
    """The results that a line with this text names in the worker's log."""
    lines = [line for line in project.log(worker).splitlines() if text in line]
    return [result for result in results if any(result.id in line for line in lines)]


def test_a_task_has_a_result_and_three_signals(project: Project) -> None:
    result = project.tasks.divide.enqueue(6, by=4)
    assert (result.status, result.args, result.kwargs) == ("READY", [6], {"by": 4})
    assert project.reach(result).return_value == [1.5, "exactly"]
    assert result.enqueued_at <= result.started_at == result.last_attempted_at <= result.finished_at
    assert project.tasks.divide.get_result(result.id) == result
    expected = [f"{status} KraftBackend None" for status in ("READY", "RUNNING", "SUCCESSFUL")]
    eventually(lambda: project.signals(result), lambda seen: seen == expected)


def test_each_task_begins_in_the_fully_loaded_project_with_a_fresh_context(project: Project) -> None:
    for _ in range(3):
        assert project.reach(project.tasks.look_and_change.enqueue()).return_value == {
            "context": ["en-us", "America/Chicago", None],
            "receivers": 1,
            "recursion limit": 1234,
            "thread": "kraft-worker",
        }


@pytest.mark.parametrize("trouble", ["sys.exit(1)", "os._exit(1) if parent_process() else 1 / 0"])
def test_trouble_before_a_tasks_first_line_costs_no_attempt(project: Project, trouble: str) -> None:
    """The import fails twice where the task runs, which would use up the attempts."""
    module = project.folder / f"troubled_{uuid.uuid4().hex}.py"
    module.write_text(f"""
import os, sys
from multiprocessing import parent_process
from tests.sdk.django.tasks import task

if bool(parent_process()) == {bool(project.mode)}:
    for mark in (__file__ + ".1", __file__ + ".2"):
        if not os.path.exists(mark):
            os.mkdir(mark)
            {trouble}

@task
def run(): pass
""")
    row = project.enqueue_path(f"{module.stem}.run", "default")
    eventually(lambda: row.get().finished_at)
    assert (row.get().status, row.get().attempts) == ("SUCCESSFUL", 1)


def test_a_coroutine_gets_its_context(project: Project) -> None:
    result = asyncio.run(project.tasks.introspect.aenqueue())
    assert project.reach(result).return_value == [result.id, "RUNNING", 1]


def test_an_exception_fails_the_task_without_another_attempt(project: Project) -> None:
    result = project.reach(project.tasks.divide.enqueue(1, by=0))
    (error,) = result.errors
    assert (result.status, result.attempts, error.exception_class) == ("FAILED", 1, ZeroDivisionError)
    assert "number / by" in error.traceback
    eventually(lambda: project.signals(result)[-1].startswith("FAILED KraftBackend ZeroDivisionError"))


@pytest.mark.parametrize(("how", "error"), [("exit", SystemExit), ("object", TypeError), ("nan", ValueError)])
def test_an_exit_or_a_value_without_json_fails_the_task(project: Project, how: str, error: type) -> None:
    result = project.reach(project.tasks.misbehave.enqueue(how))
    assert [each.exception_class for each in result.errors] == [error]


def test_a_tasks_child_has_neither_the_workers_signals_nor_its_connection(
    project: Project, worker: Worker
) -> None:
    result = project.reach(project.tasks.fork_children.enqueue())
    assert result.errors == []
    assert result.return_value == {"terminated": -signal.SIGTERM, "exited": 7}
    assert "stops after" not in project.log(worker)


@pytest.mark.parametrize(
    ("how", "errors"),
    [("raise", [ValueError]), ("return", [TransactionManagementError]), ("begin", [])],
)
def test_a_transaction_ends_with_its_task(
    project: Project, worker: Worker, how: str, errors: list[type]
) -> None:
    def warnings() -> int:
        return project.log(worker).count("has left a transaction open")

    earlier = warnings()
    witness = project.reach(project.tasks.divide.enqueue(1, by=1))
    assert warnings() == earlier
    result = project.reach(project.tasks.leave_a_transaction.enqueue(how, witness.id))
    assert ([each.exception_class for each in result.errors], result.attempts) == (errors, 1)
    assert project.rows.filter(pk=witness.id).exists()
    assert warnings() == earlier + (how != "raise")  # the generator's end rolls its transaction back


def test_the_result_of_a_renamed_task_does_not_exist(project: Project, framework: Any) -> None:
    result = project.reach(project.tasks.divide.enqueue(1, by=1))
    project.rows.filter(pk=result.id).update(task_path="tests.sdk.django.tasks.former_name")
    with pytest.raises(framework.TaskResultDoesNotExist, match="former_name"):
        project.tasks.divide.get_result(result.id)


def test_a_task_is_sent_only_by_the_commit(project: Project, k: kraft.sync.Client, framework: Any) -> None:
    project.reach(project.tasks.divide.enqueue(1, by=1))  # the topic exists
    with transaction.atomic():
        kept = project.tasks.divide.enqueue(1, by=1)
        with transaction.atomic():
            undone = project.tasks.divide.enqueue(2, by=1)
            transaction.set_rollback(True)
        assert records_of(k, TOPIC, kept) == []
    assert project.reach(kept).status == "SUCCESSFUL"
    assert records_of(k, TOPIC, undone) == project.signals(undone) == []
    for missing in (undone.id, "no id"):
        with pytest.raises(framework.TaskResultDoesNotExist):
            project.tasks.divide.get_result(missing)


def test_a_worker_sends_the_task_of_a_sender_without_a_cluster(
    project: Project, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kraft.django.backend._OUTAGE", 3600)
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{refusing.getsockname()[1]}"
        with override_settings(TASKS=project.backends(bootstrap_servers=address, send_timeout=0.05)):
            results = [project.tasks.divide.enqueue(1, by=1) for _ in range(3)]
    assert caplog.text.count("has not answered for an earlier task") == 2
    for result in results:
        assert f"{result.id} is stored but not sent" in caplog.text
        assert project.reach(result).status == "SUCCESSFUL"
    assert f"{project.reach(project.tasks.divide.enqueue(1, by=1)).id} is stored" not in caplog.text


def test_a_second_record_runs_neither_a_running_nor_a_finished_task(
    project: Project, k: kraft.sync.Client
) -> None:
    topic = k.topic(TOPIC)
    with project.closed_gate():
        result = project.reach(project.tasks.hold.enqueue(), "RUNNING")
        (record,) = records_of(k, TOPIC, result)
        ticket = str(project.rows.get(pk=result.id).ticket).encode()
        topic.send(record.value.replace(ticket, str(uuid.uuid4()).encode()))
        project.reach(project.tasks.divide.enqueue(1, by=1))
    project.reach(result)
    topic.send(record.value)
    await_a_check(project)
    assert project.reach(result).attempts == 1


def await_a_check(project: Project) -> None:
    """Make a task without a record, as version 0.9 stores it.

    Its failure shows that the group has finished all earlier records.
    """
    result = project.tasks.divide.using(queue_name="unserved").enqueue(1, by=1)
    project.rows.filter(pk=result.id).update(queue_name="default", sent_to=None)
    assert [each.exception_class for each in project.reach(result).errors] == [TaskLostError]


def test_a_delayed_task_waits_and_a_cancelled_task_fails(
    project: Project, k: kraft.sync.Client, worker: Worker
) -> None:
    now = timezone.now()
    divide = project.tasks.divide
    delay_topic = f"kraft-delayed.{TOPIC}"
    soon = divide.using(run_after=now + timedelta(seconds=0.5)).enqueue(1, by=1)
    late, cancelled = (divide.using(run_after=now + timedelta(days=7)).enqueue(1, by=1) for _ in range(2))
    assert project.reach(soon).started_at >= soon.task.run_after
    assert soon.status == "SUCCESSFUL"

    (waiting,) = records_of(k, delay_topic, cancelled)
    assert k.topic(TOPIC).cancel_delayed((delay_topic, 0, waiting.offset))
    project.rows.filter(pk__in=[late.id, cancelled.id]).update(run_after=now)  # as if the relay were late
    assert [each.exception_class for each in project.reach(cancelled).errors] == [TaskLostError]
    eventually(lambda: project.signals(cancelled)[-1].startswith("FAILED KraftBackend TaskLostError"))
    assert divide.get_result(late.id).status == "READY"
    assert warned_tasks(project, worker, "without an outcome", soon, late, cancelled) == [cancelled]
    project.rows.filter(pk=late.id).delete()


def test_the_backend_cancels_only_a_ready_task(project: Project, k: kraft.sync.Client) -> None:
    divide = project.tasks.divide
    cancel = divide.get_backend().cancel
    late = divide.using(run_after=timezone.now() + timedelta(days=7)).enqueue(1, by=1)
    with transaction.atomic():
        due = divide.enqueue(1, by=1)
        assert [cancel(each.id) for each in (due, late, late)] == [True, True, False]
    assert records_of(k, f"kraft-delayed.{TOPIC}", late)[-1].raw_value is None
    await_a_check(project)
    for each in map(project.reach, (due, late)):
        assert (each.attempts, [it.exception_class for it in each.errors]) == (0, [TaskCancelledError])
        assert project.signals(each)[-1].startswith("FAILED KraftBackend TaskCancelledError")
    with project.closed_gate():
        running = project.reach(project.tasks.hold.enqueue(), "RUNNING")
        assert not cancel(running.id)
    assert project.reach(running).status == "SUCCESSFUL"


def test_a_task_outlasts_a_deployment(project: Project, k: kraft.sync.Client, worker: Worker) -> None:
    with transaction.atomic():
        result = project.tasks.divide.enqueue(1, by=1)
        row = project.rows.filter(pk=result.id)
        row.update(task_path="tests.sdk.django.tasks.not_deployed")
    eventually(lambda: len(records_of(k, TOPIC, result)) > 3 or row.get().status == "FAILED")
    row.update(task_path=project.tasks.divide.module_path)
    assert (project.reach(result).status, result.attempts, result.errors) == ("SUCCESSFUL", 1, [])
    deployed = project.reach(project.tasks.divide.enqueue(1, by=1))
    assert warned_tasks(project, worker, "cannot import task", result, deployed) == [result]


def test_a_slow_sender_leaves_a_postponement_alone(project: Project) -> None:
    result = project.tasks.divide.using(queue_name="unserved").enqueue(1, by=1)
    row = project.rows.get(pk=result.id)
    later = timezone.now() + timedelta(days=1)
    row.send_at = timezone.now()
    project.rows.filter(pk=row.pk).update(send_at=later)
    import_module("kraft.django.sending").end_sending([row], None)
    assert project.rows.get(pk=row.pk).send_at == later


def test_a_database_that_takes_no_writes_is_waited_for(project: Project) -> None:
    refusals = [InternalError("cannot execute UPDATE in a read-only transaction")]

    def statement() -> str:
        if refusals:
            raise refusals.pop()
        return "stored"

    assert patiently(statement, threading.Event()) == "stored"


def test_a_dead_letter_fails_and_its_replay_runs(project: Project, k: kraft.sync.Client) -> None:
    with transaction.atomic():
        result = project.tasks.divide.enqueue(1, by=1)
        row = project.rows.filter(pk=result.id)
        row.update(task_path="tests.sdk.django.tasks.gone", postponed_at=timezone.now() - timedelta(hours=1))
    eventually(lambda: row.get().status == "FAILED")
    row.update(task_path=project.tasks.divide.module_path)
    (letter,) = eventually(lambda: records_of(k, f"dlq.{NAMESPACE}", result))
    assert letter.dead_letter_error.startswith("ImportError: ")
    k.topic(TOPIC).send(letter.value)
    assert [each.exception_class for each in project.reach(result, "SUCCESSFUL").errors] == [TaskLostError]


def test_a_record_without_a_row_becomes_a_dead_letter(
    project: Project, k: kraft.sync.Client, worker: Worker
) -> None:
    stored = project.reach(project.tasks.divide.enqueue(1, by=1))  # the dead letter topic exists
    with transaction.atomic():
        result = project.tasks.divide.enqueue(1, by=1)
        project.rows.filter(pk=result.id).delete()
    eventually(lambda: records_of(k, f"dlq.{NAMESPACE}", result))
    assert warned_tasks(project, worker, "is not in the database", stored, result) == [result]


def test_an_outage_of_the_database_costs_no_attempt(project: Project, worker: Worker) -> None:
    project.reach(project.tasks.divide.enqueue(1, by=1))  # the worker has started
    with connection.cursor() as cursor:
        with transaction.atomic():
            result = project.tasks.divide.enqueue(1, by=1)
            cursor.execute("alter table kraft_storedtask rename to away")
        try:
            eventually(lambda: "waits for the database" in project.log(worker))
            eventually(lambda: "cannot send the unsent tasks now" in project.log(worker))
        finally:
            cursor.execute("alter table away rename to kraft_storedtask")
    assert (project.reach(result).status, result.errors) == ("SUCCESSFUL", [])
    assert "the database is available again" in project.log(worker)
    eventually(lambda: "can send the unsent tasks again" in project.log(worker))


def test_a_worker_takes_all_priorities_of_its_queues(project: Project, k: kraft.sync.Client) -> None:
    """The order among the topics is the SDK's, whose tests check that order in virtual time."""
    places = {
        "second.priority-plus-9": (100, "second"),
        "first": (0, "first"),
        "first.priority-minus-1": (-1, "first"),
    }
    results = {
        f"{NAMESPACE}.{name}": project.tasks.divide.using(priority=priority, queue_name=queue).enqueue(
            1, by=1
        )
        for name, (priority, queue) in places.items()
    }
    worker = project.worker("--queue=second", "--queue=first", "--strict", "--until-end")
    assert worker.wait(PATIENCE) == 0, project.log(worker)
    assert f"ready for {NAMESPACE}.second, {NAMESPACE}.first, order=strict" in project.log(worker)
    for topic, result in results.items():
        assert len(records_of(k, topic, result)) == 1
        assert project.tasks.divide.get_result(result.id).status == "SUCCESSFUL"


def test_priorities_keep_their_order_and_sign() -> None:
    steps = [sdk_priority(each) for each in range(-100, 101)]
    assert steps == sorted(steps)
    assert (steps[0], steps[95:106], steps[-1]) == (-9, list(range(-5, 6)), 9)


def test_a_killed_workers_task_runs_again_and_sigterm_lets_it_finish(project: Project) -> None:
    hold = project.tasks.hold.using(queue_name="stopping")
    with project.closed_gate():
        killed = project.worker("--queue=stopping")
        result = hold.enqueue()
        project.reach(result, "RUNNING")
        killed.kill()
        stopped = project.worker("--queue=stopping")
        eventually(lambda: project.reach(result, "RUNNING").attempts == 2)
        stopped.terminate()
        eventually(lambda: "stops after its running tasks" in project.log(stopped))
        later = hold.enqueue()
    assert stopped.wait(PATIENCE) == 0
    assert (project.reach(result).status, len(set(result.worker_ids))) == ("SUCCESSFUL", 2)
    assert hold.get_result(later.id).status == "READY"

    with project.closed_gate():
        impatient = project.worker("--queue=stopping")
        project.reach(later, "RUNNING")
        impatient.terminate()
        eventually(lambda: "stops after its running tasks" in project.log(impatient))
        impatient.terminate()
        assert impatient.wait(PATIENCE) == 1
    assert "has returned its running tasks to the queue" in project.log(impatient)


def test_pruning_deletes_only_old_results(project: Project) -> None:
    old, new = (project.reach(project.tasks.divide.enqueue(1, by=1)) for _ in range(2))
    waiting = project.tasks.divide.using(queue_name="unserved").enqueue(1, by=1)
    rows = project.rows.filter(pk__in=[old.id, new.id, waiting.id])
    long_ago = timezone.now() - timedelta(15)
    rows.update(enqueued_at=long_ago)
    rows.filter(pk=old.id).update(finished_at=long_ago)
    assert call_command("kraft_prune", "--dry-run", stdout=io.StringIO()) == "Finished tasks to delete: 1"
    assert call_command("kraft_prune", stdout=io.StringIO()) == "Finished tasks deleted: 1"
    assert {str(each.pk) for each in rows} == {new.id, waiting.id}


def test_a_task_that_could_not_run_is_refused(project: Project, framework: Any) -> None:
    before = project.rows.count()
    with pytest.raises(framework.InvalidTask, match="plain is not a task"):
        project.tasks.under_another_name.enqueue()
    with pytest.raises(TypeError, match="Unsupported type"):
        project.tasks.divide.enqueue(object(), by=1)
    with pytest.raises(ValueError, match="may have 10000000 bytes"):
        project.tasks.divide.enqueue("x" * 10_000_000, by=1)
    assert project.rows.count() == before


@pytest.mark.parametrize(
    ("options", "queues", "words"),
    [
        ({"visibility_timeout": 1}, ["default"], "visibility_timeout"),
        ({"namespace": "a.b"}, ["default"], "namespace 'a.b' is wrong"),
        ({"replicas": 0}, ["default"], "replicas=0 is wrong"),
        ({"send_timeout": "soon"}, ["default"], "send_timeout='soon' is wrong"),
        ({"topic_config": "x"}, ["default"], "topic_config='x' is wrong"),
        ({"bootstrap_servers": "kraft://localhost:9092"}, ["default"], "a URL for Celery"),
        ({}, "mail", "QUEUES is a string"),
        ({}, ["with space"], "'with space' is wrong"),
        ({}, ["mail.priority-plus-1"], "the suffix of a priority topic"),
    ],
)
def test_the_check_names_a_wrong_setting(project: Project, options: dict, queues: object, words: str) -> None:
    backends = project.backends(**options)
    backends["default"]["QUEUES"] = queues
    with override_settings(TASKS=backends):
        (finding,) = project.tasks.divide.get_backend().check()
        with pytest.raises(SystemCheckError, match=words):
            call_command("check")
    assert words in finding.msg


@pytest.mark.parametrize(
    ("command", "words"),
    [
        ("kraft_worker --backend=other", "no KraftBackend with the alias 'other'"),
        ("kraft_worker --queue=other", "QUEUES lacks 'other'"),
        ("kraft_worker --strict", "needs an order"),
        ("kraft_worker --concurrency=0", "--concurrency 0 is wrong"),
        ("kraft_worker --time-limit=nan", "--time-limit nan is wrong"),
        ("kraft_worker --time-limit=soon", "'soon' is not a duration"),
        ("kraft_worker --drain-timeout=0s", "--drain-timeout 0.0 is wrong"),
        ("kraft_worker --check-interval=0ms", "--check-interval 0.0 is wrong"),
        ("kraft_worker --max-tasks=0", "--max-tasks 0 is wrong"),
        ("kraft_worker --prune-days=-1", "--prune-days -1.0 is wrong"),
        ("kraft_worker --prune-days=soon", "'soon' is not a duration"),
        ("kraft_prune --days=7000w", "--days 49000.0 is wrong"),
        ("kraft_prune --days=-1", "--days -1.0 is wrong"),
    ],
)
def test_a_wrong_flag_is_refused(command: str, words: str) -> None:
    with pytest.raises(CommandError, match=words):
        call_command(*command.split())


def test_the_migrations_make_the_model() -> None:
    call_command("makemigrations", "kraft", "--check", "--dry-run", verbosity=0)
