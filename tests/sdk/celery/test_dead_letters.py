"""Nobody waits for ever for a task that has become a dead letter."""

from itertools import islice
from pathlib import Path

import pytest
from celery import chord
from celery.exceptions import ChordError

import kraft.sync
from kraft.celery import DeadLetterError
from tests.sdk.celery.sites import Site
from tests.waiting import PATIENCE, eventually

pytestmark = pytest.mark.cluster


@pytest.mark.parametrize("options", [{}, pytest.param({"dead_letter": None}, marks=pytest.mark.long)])
def test_a_dead_letter_fails_its_result_and_its_chain(
    kraft_bootstrap: str, tmp_path: Path, options: dict[str, None]
) -> None:
    with Site(kraft_bootstrap, tmp_path, attempts=2, **options) as site, site.app.connection() as connection:
        events: list[dict[str, str]] = []
        receiver = site.app.events.Receiver(connection, {"task-failed": events.append})
        with receiver.consumer_context(wakeup=False) as (listening, *_):
            error = "" if options else r".*\(Reject: not now\)"
            errback = site.app.signature("note", ["errback"], immutable=True)
            result = site.send("refuse", link_error=errback)
            worker = site.worker("-Pthreads", "-E")
            with pytest.raises(DeadLetterError, match=r"has used all its attempts" + error):
                result.get(PATIENCE)
            while not events:
                listening.drain_events(timeout=PATIENCE)
        assert [each["uuid"] for each in events] == [result.id]
        site.await_journal("errback")
        assert site.log(worker).count(f"{result.id} has its last attempt") == len(options)
        with pytest.raises(DeadLetterError, match="refused the message"):
            site.send("note", "forbidden", serializer="pickle").get(PATIENCE)
        assert site.journal == {"refuse": 2, "errback": 1}
        if not options:
            site.app.send_task("renamed")
            with kraft.sync.connect(kraft_bootstrap) as k, k.topic(f"dlq.{site.namespace}").read() as letters:
                errors = [each.dead_letter_error for each in islice(letters, 3)]
            assert errors[0] == "Reject: not now"
            assert errors[1].startswith("ContentDisallowed: ")
            assert errors[2] == "NotRegistered: the worker has no task 'renamed'"


@pytest.mark.long
def test_the_next_worker_fails_the_chord_of_a_task_that_kills_workers(
    kraft_bootstrap: str, tmp_path: Path
) -> None:
    with Site(kraft_bootstrap, tmp_path, attempts=2) as site:
        site.app.conf.result_backend = f"file://{tmp_path}"
        site.settings["result_backend"] = site.app.conf.result_backend
        header = [site.app.signature("crash", [True]), site.app.signature("note", ["sibling"])]
        result = chord(header, site.app.signature("note", ["callback"], immutable=True), app=site.app).delay()

        def is_over() -> bool:
            if not site.workers or site.workers[-1].poll() is not None:
                site.worker("-Psolo")
            return result.ready()

        eventually(is_over)
        assert isinstance(result.result, ChordError)
        assert "DeadLetterError" in str(result.result)
        assert site.journal["crash"] == 2
        assert "callback" not in site.journal
