"""Real Celery workers on real nodes."""

import signal
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

import kraft.sync
from kraft.testing import Cluster
from tests.sdk.celery.sites import Site
from tests.waiting import PATIENCE, eventually

pytestmark = pytest.mark.cluster


@pytest.fixture
def site(kraft_bootstrap: str, tmp_path: Path) -> Iterator[Site]:
    with Site(kraft_bootstrap, tmp_path) as site:
        yield site


def test_a_worker_runs_earlier_tasks_and_obeys_the_remote_control(site: Site) -> None:
    early = site.send("note", "early")
    worker = site.worker("-c1")
    assert early.get(PATIENCE)
    site.send("forward", "from a forked child")
    site.await_journal("from a forked child")
    assert site.ask("ping") == {"ok": "pong"}
    eventually(lambda: not site.ask("active") and site.depth() == 0)
    site.app.control.shutdown()
    assert worker.wait(PATIENCE) == 0
    assert site.journal == {"early": 1, "from a forked child": 1}
    for trouble in ("lost its lock", "lost their locks", "runs alone", "loses an attempt", "marks no dead"):
        assert trouble not in site.log(worker)


@pytest.mark.long
@pytest.mark.parametrize("pool", ["prefork", "threads", "solo", "gevent"])
def test_countdowns_and_retries_block_no_queue_and_use_no_attempts(site: Site, pool: str) -> None:
    for _ in range(2):
        site.send("note", "next year", countdown=365 * 86_400)
    due = time.time() + 2
    soon = site.send("note", "soon", countdown=2)
    many = site.send("stumble", 7)
    worker = site.worker(f"--pool={pool}", "-c2", "--prefetch-multiplier=1")
    assert many.get(PATIENCE) == 7
    assert soon.get(PATIENCE) >= due
    worker.terminate()
    assert worker.wait(PATIENCE) == 0
    assert site.journal == {"soon": 1}
    assert site.dead_letters() == []


@pytest.mark.long
def test_a_worker_waits_for_its_cluster_without_a_limit_as_through_an_outage(site: Site) -> None:
    site.await_ready(site.worker("-Psolo"))
    assert site.ask("conf")["broker_connection_max_retries"] is None


def test_routing_broadcasts_events_and_revocation(site: Site) -> None:
    workers = [site.worker("-Psolo", "-E"), site.worker("-Psolo", "-E")]
    site.await_ready(*workers)

    site.send("note", "by key", exchange="media", routing_key="media.video.cut", exchange_type="topic")
    site.send("note", "to all", exchange="everybody", routing_key="any", declare=[])
    site.await_journal("by key", "to all", "to all")

    events: list[dict[str, object]] = []
    with site.app.connection() as connection:
        receiver = site.app.events.Receiver(connection, {"task-succeeded": events.append})
        with receiver.consumer_context(wakeup=False) as (listening, *_):
            seen = site.send("note", "seen")
            while seen.id not in [each["uuid"] for each in events]:
                listening.drain_events(timeout=PATIENCE)

    revoked = site.send("note", "revoked", queue="späti bar")
    site.send("note", "added", queue="späti bar")
    assert "ok" in site.ask("revoke", task_id=revoked.id)
    site.await_ready(site.worker("-Psolo", mingles=True))
    assert "mingle: searching" in site.log(site.workers[-1])
    site.ask("add_consumer", queue="späti bar")
    site.await_journal("added")
    assert "späti bar" in [each["name"] for each in site.ask("active_queues")]
    assert site.ask("stats")["broker"]["transport"] == "kraft"
    eventually(lambda: site.depth("späti bar") == 0)

    site.ask("cancel_consumer", queue="späti bar")
    assert "späti bar" not in [each["name"] for each in site.ask("active_queues")]
    assert site.journal == {"by key": 1, "to all": 2, "seen": 1, "added": 1}


@pytest.mark.long
def test_each_worker_serves_each_queue_within_its_prefetch(site: Site) -> None:
    site.await_ready(*(site.worker("-c1", "--prefetch-multiplier=1") for _ in range(2)))
    with site.closed_gate():
        for _ in range(3):
            site.send("hold", "media", queue="media")
        site.await_journal("media began", "media began")
        eventually(lambda: [site.ask("reserved", worker) for worker in range(2)] == [[], []])
    site.await_journal(*["media ended"] * 3)


@pytest.mark.long
def test_the_tasks_of_a_killed_worker_run_elsewhere_and_a_stop_finishes_them(site: Site) -> None:
    with site.closed_gate():
        site.send("hold", "long")
        site.send("note", "prefetched")
        first = site.worker("-c1")
        site.await_journal("long began")
        site.kill(first)
        second = site.worker("-c1")
        site.await_journal("long began", "long began")
        second.send_signal(signal.SIGTERM)
        eventually(lambda: "Warm shutdown" in site.log(second))
    assert second.wait(PATIENCE) == 0
    site.worker("-Psolo")
    site.await_journal("prefetched")
    eventually(lambda: site.depth() == 0)
    assert site.journal["long began"] == 2
    assert site.journal["long ended"] == 1


@pytest.mark.long
@pytest.mark.parametrize("whole_worker", [True, False])
def test_a_task_that_kills_its_worker_is_the_only_dead_letter(
    kraft_bootstrap: str, tmp_path: Path, whole_worker: bool
) -> None:
    with Site(kraft_bootstrap, tmp_path, attempts=3) as site:
        neighbours = [f"neighbour {number}" for number in range(5)]
        site.send("crash", whole_worker)
        for each in neighbours:
            site.send("note", each)

        def is_over() -> bool:
            if not site.workers or site.workers[-1].poll() is not None:
                site.worker("-Psolo" if whole_worker else "-Pprefork", "-c1", "--prefetch-multiplier=8")
            return site.depth() == 0

        eventually(is_over)
        assert site.dead_letters() == ["crash"]
        assert site.journal.keys() == {"crash", *neighbours}
        assert site.journal["crash"] == 3


@pytest.mark.long
def test_purge_deletes_waiting_and_delayed_tasks(site: Site) -> None:
    for countdown in (None, None, 3600):
        site.send("note", "purged", countdown=countdown)
    purge = site.command("purge", "-f", "-Qcelery,unused")
    assert purge.wait(PATIENCE) == 0
    assert "Purged 3 messages" in site.log(purge)
    assert site.app.control.purge() == 0
    site.worker("-Psolo")
    assert site.send("note", "kept").get(PATIENCE)
    assert site.journal == {"kept": 1}


@pytest.mark.long
@pytest.mark.kafka(brokers=1)
def test_a_task_that_blocks_the_main_thread_keeps_its_lock(kafka: Cluster, tmp_path: Path) -> None:
    with Site(kafka.bootstrap_servers, tmp_path, lock=9) as site:
        with site.closed_gate():
            site.send("hold", "long")
            site.worker("-Psolo", "-c1", "--prefetch-multiplier=1")
            site.await_journal("long began")
            site.worker("-Psolo")
            assert site.send("note", "after the lock's time", countdown=12).get(PATIENCE)
        eventually(lambda: site.depth() == 0)
        assert site.journal["long began"] == 1


@pytest.mark.long
@pytest.mark.kafka(brokers=3)
def test_no_task_is_lost_with_a_killed_broker(kafka: Cluster, tmp_path: Path) -> None:
    with Site(kafka.bootstrap_servers, tmp_path, replicas=3) as site:
        labels = [str(number) for number in range(60)]
        worker = site.worker("-c2")
        with site.closed_gate():
            site.send("hold", "long")
            site.await_journal("long began")
            for number, each in enumerate(labels):
                site.send("note", each, countdown=1 if number % 3 == 0 else None)
                if number == 30:
                    kafka.leader(f"{site.namespace}.celery").kill()
            site.await_journal(*labels)
        site.await_journal("long ended")
        eventually(lambda: site.depth() == 0)
        assert site.ask("ping") == {"ok": "pong"}
        assert worker.poll() is None
        assert site.journal["long began"] == 1


@pytest.mark.long
@pytest.mark.kafka(secure=True)
def test_tls_and_sasl(kafka: Cluster, tmp_path: Path) -> None:
    settings = kafka.settings()
    login = f"{settings.pop('sasl_username')}:{settings.pop('sasl_password')}@"
    options = {key: str(value) for key, value in settings.items() if key != "bootstrap_servers"}
    with Site(kafka.bootstrap_servers, tmp_path, login, **options) as site:
        worker = site.worker("-c1")
        assert site.send("note", "secret").get(PATIENCE)
        assert site.journal == Counter(["secret"])
        assert login not in site.log(worker) + str(site.ask("stats"))
    with Site(kafka.bootstrap_servers, tmp_path, "admin:wrong@", **options) as site:
        refused = site.worker("-Psolo")
        assert refused.wait(PATIENCE) != 0
        assert "SecurityError" in site.log(refused)


def test_a_durable_remote_control_leaves_no_topics_and_a_tasks_child_obeys_sigterm(site: Site) -> None:
    durable = {"control_queue_durable": True, "control_queue_exclusive": False}
    site.settings |= durable
    site.app.conf.update(durable)
    site.worker("--pool=threads")
    assert site.send("terminate_a_child").get(PATIENCE) == -signal.SIGTERM
    assert site.ask("ping") == {"ok": "pong"}
    with kraft.sync.connect(site.bootstrap) as k:
        assert [
            name for name in k.topics() if name.startswith(f"{site.namespace}.") and "pidbox" in name
        ] == []
