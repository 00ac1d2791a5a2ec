"""The sending half of the transport, with Celery applications and kombu consumers in the test's process."""

import json
import os
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from celery import Celery, _state
from celery.app.task import Context
from celery.exceptions import TaskRevokedError
from kombu import Connection, Exchange, Queue
from kombu.exceptions import OperationalError

import kraft
import kraft.sync
from kraft.celery import audience, direct_queues, mailboxes
from kraft.celery.envelopes import decode
from kraft.client.admin import Admin
from kraft.client.sharing.deliveries import Outcome
from kraft.client.sharing.member import ShareMember, ShareOptions
from kraft.sdk.flows.delay_format import wrapped
from kraft.sdk.outgoing import EncodedRecord
from kraft.sdk.queues import priority_topics
from kraft.sdk.queues.group_settings import configure_group
from tests.sdk.celery.sites import Site
from tests.waiting import PATIENCE, eventually

pytestmark = pytest.mark.cluster

WEEK = 7 * 86_400


class Namespace:
    """Each application and each connection has a client of its own, as if it were another process."""

    def __init__(self, bootstrap: str, name: str, stack: ExitStack) -> None:
        self.name = name
        self._url = f"kraft://{bootstrap}/{name}"
        self._stack = stack
        self.k = stack.enter_context(kraft.sync.connect(bootstrap))

    def connect(self, **options: object) -> Any:
        options = {"client_id": uuid.uuid4().hex, **options}
        return self._stack.enter_context(Connection(self._url, transport_options=options))

    def app(self, **settings: Any) -> Any:
        app = Celery(broker=self._url, set_as_current=False)
        app.conf.update(settings, broker_transport_options={"client_id": uuid.uuid4().hex})
        self._stack.callback(self._close, app)
        return app

    def _close(self, app: Any) -> None:
        if getattr(getattr(app.backend, "result_consumer", None), "_connection", None) is not None:
            app.backend.result_consumer.stop()
        app.producer_pool.force_close_all()
        app.pool.force_close_all()
        app.close()

    def stored(self, queue: str = "celery") -> list[Any]:
        values = self.k.topic(f"{self.name}.{queue}").values()
        return [decode(each, None, 1, redelivered=False) for each in values]

    def delayed(self, queue: str = "celery") -> list[str]:
        """The ids in the keys of the waiting tasks."""
        with self.k.topic(f"kraft-delayed.{self.name}.{queue}", key=bytes).table() as table:
            return sorted(key.rpartition(b"/")[0].decode(errors="replace") for key in table)


@pytest.fixture
def space(kraft_bootstrap: str, name: str) -> Iterator[Namespace]:
    with ExitStack() as stack:
        yield Namespace(kraft_bootstrap, name, stack)


def topics_of(connection: Any) -> list[str]:
    client = connection.connect().shared
    return [
        each.name
        for each in client.call(client.runtime.admin.topics)
        if client.options.namespace in each.name
    ]


def config_of(connection: Any, topic: str, key: str) -> str:
    client = connection.connect().shared
    return client.call(client.runtime.admin.effective_configs, topic, [key])[key]


def messages_of(caplog: pytest.LogCaptureFixture, text: str) -> list[str]:
    return [each for each in caplog.messages if text in each]


# -- scheduled tasks ------------------------------------------------------------------------------


def test_each_spelling_of_an_eta_waits_until_it_is_revoked(space: Namespace) -> None:
    app = space.app(timezone="Asia/Tokyo")
    old = space.app(task_protocol=1)
    soon = datetime.now(UTC) + timedelta(hours=1)
    app.send_task("t", task_id="naive", eta=soon.replace(tzinfo=None))
    app.send_task("t", task_id="text", eta=soon.isoformat())
    old.send_task("t", task_id="zipped", eta=soon.replace(tzinfo=None), compression="gzip")
    old.send_task("t", task_id="pickled", countdown=WEEK, serializer="pickle")
    for options in ({}, {}, {"queue": "other"}, {"priority": 9}):
        app.send_task("t", task_id="same/id", countdown=WEEK, **options)
    app.send_task("t", task_id="stamped", countdown=WEEK, stamped_headers=["order"], order="17")
    assert space.stored() == []
    assert space.delayed() == ["naive", "pickled", "same/id", "same/id", "stamped", "text", "zipped"]

    app.control.revoke(["naive", "zipped", "pickled", "unknown"])
    app.control.revoke("same/id")
    app.control.revoke("same/id")
    app.control.revoke_by_stamped_headers({"order": ["16", "17"]})
    assert space.delayed() == ["text"]
    assert space.delayed("other") == space.delayed("celery.priority-minus-9") == []
    heads = [json.loads(each.partition(b"\n")[0]) for each in space.k.topic(f"{space.name}.celery").values()]
    assert [each["revoked"] for each in heads] == [
        "naive",
        "zipped",
        "pickled",
        "same/id",
        "same/id",
        "stamped",
    ]
    assert heads[0]["headers"].items() >= {("eta", None), ("expires", "2000-01-01T00:00:00+00:00")}


def test_a_delayed_task_with_a_random_key_is_revoked(space: Namespace) -> None:
    app = space.app()
    app.send_task("t", task_id="kept", countdown=WEEK)
    app.send_task("t", task_id="old")
    (value,) = space.k.topic(f"{space.name}.celery").values()
    due_ms = int(time.time() + WEEK) * 1000
    topic, value, key, headers, *_ = wrapped(EncodedRecord(f"{space.name}.celery", value), bytes(16), due_ms)
    space.k.topic(topic, key=bytes).send(value, key=key, headers=headers)
    app.control.revoke("old")
    assert space.delayed() == ["kept"]


@pytest.mark.long
def test_a_worker_reports_a_revoked_task_before_its_eta(kraft_bootstrap: str, tmp_path: Path) -> None:
    with Site(kraft_bootstrap, tmp_path) as site:
        earlier = site.send("note", "revoked without a worker", countdown=WEEK)
        earlier.revoke()
        site.worker("-Psolo")
        with pytest.raises(TaskRevokedError, match="revoked"):
            earlier.get(PATIENCE)
        site.ask("revoke", task_id="later")
        with pytest.raises(TaskRevokedError, match="revoked"):
            site.send("note", "sent after its revocation", countdown=WEEK, task_id="later").get(PATIENCE)
        assert not site.journal


# -- routing --------------------------------------------------------------------------------------


def test_a_task_queue_is_shared_even_with_auto_delete(space: Namespace) -> None:
    queue = Queue("scratch", Exchange("scratch"), "scratch", auto_delete=True)
    app = space.app(task_queues=[queue])
    app.send_task("t", queue="scratch")
    with space.connect().SimpleQueue(queue) as tasks:
        assert tasks.get(timeout=PATIENCE).headers["task"] == "t"
    with pytest.raises(kraft.UsageError, match="List the queue in task_queues"):
        app.send_task("t", queue=Queue("unlisted", exclusive=True))


@pytest.mark.parametrize("reply_queue", ["replies", "", f"reply-{uuid.UUID(int=1, version=4)}"])
def test_requests_and_replies_reach_their_queues(space: Namespace, reply_queue: str) -> None:
    client = space.connect()
    server = space.connect()
    replies = Queue(reply_queue, exclusive=True)(client.default_channel)
    replies.declare()
    client.Producer().publish("request", "requests", reply_to=replies.name, correlation_id="1")
    client.Producer().publish("note", "notes", correlation_id="1")
    assert [each.payload for each in space.stored("requests") + space.stored("notes")] == ["request", "note"]
    server.Producer().publish("reply", replies.name, correlation_id="1")
    assert eventually(replies.get).payload == "reply"
    assert f"{space.name}.{replies.name}" not in topics_of(server)
    server.Producer().publish("without an id", replies.name)
    assert eventually(replies.get).payload == "without an id"


def test_a_reply_reaches_a_bound_private_queue_and_a_durable_queue(space: Namespace) -> None:
    client = space.connect()
    producer = space.connect().Producer()
    bound = Queue("bound", Exchange("e"), "key", auto_delete=True)(client.default_channel)
    durable = Queue(str(uuid.uuid4()))(client.default_channel)
    for each in (bound, durable):
        each.declare()
        producer.publish("reply", each.name, correlation_id="1")
    assert eventually(bound.get).payload == space.stored(durable.name)[0].payload == "reply"


def test_a_reply_for_a_queue_that_nobody_knows_warns_and_waits_for_the_requester(
    space: Namespace, caplog: pytest.LogCaptureFixture
) -> None:
    client = space.connect()
    producer = space.connect().Producer()
    early, late = (Queue(str(uuid.uuid4()), exclusive=True)(client.default_channel) for _ in range(2))
    early.declare()
    for warnings, queue in enumerate((early, late)):
        client.Producer().publish("request", "requests", reply_to=queue.name, correlation_id="1")
        producer.publish("reply", space.stored("requests")[-1].properties["reply_to"], correlation_id="1")
        assert len(messages_of(caplog, "may be lost")) == warnings
    producer.publish("marker", early.name, correlation_id="1")
    assert [eventually(early.get).payload for _ in range(2)] == ["reply", "marker"]
    late.declare()
    assert eventually(late.get).payload == "reply"
    with pytest.raises(kraft.UsageError, match="is not known"):
        producer.publish("reply", str(uuid.uuid4()), correlation_id="1", mandatory=True)


def test_a_bound_private_queue_keeps_its_messages_between_two_consumers(space: Namespace) -> None:
    connection = space.connect()
    queue = Queue("mine", Exchange("e"), "key", auto_delete=True)
    with connection.Consumer([queue]):
        pass
    space.connect().Producer().publish("between", "key", exchange="e")
    with connection.SimpleQueue(queue) as again:
        assert again.get(timeout=PATIENCE).payload == "between"


def test_a_passive_exchange_needs_no_earlier_declaration(space: Namespace) -> None:
    queue = Queue("videos", Exchange("media", "topic", passive=True), "video.#")
    space.connect().Producer().publish("m", "video.cut", exchange="media", declare=[queue])
    assert len(space.stored("videos")) == 1


def test_an_argument_without_effect_warns(space: Namespace, caplog: pytest.LogCaptureFixture) -> None:
    connection = space.connect()
    for protocol in (1, 2):
        space.app(task_protocol=protocol).send_task("t", expires=60)
    connection.Producer().publish("m", "plain")
    Queue(f"{space.name}-own", exclusive=True)(space.connect().default_channel).declare()
    with space.app().events.Receiver(connection).consumer_context(wakeup=False):
        assert not messages_of(caplog, "has no effect")
    for _ in range(2):
        connection.Producer().publish("m", "plain", expiration=60, immediate=True)
    Queue(f"{space.name}-own", exclusive=True, message_ttl=1)(connection.default_channel).declare()
    named = [each.split()[2] for each in messages_of(caplog, "has no effect")]
    assert named == ["expiration", "immediate", "x-message-ttl"]


def test_a_mandatory_message_that_only_private_queues_may_want_warns(
    space: Namespace, caplog: pytest.LogCaptureFixture
) -> None:
    connection = space.connect()
    queue = Queue("own", Exchange("media"), "video", exclusive=True)(connection.default_channel)
    queue.declare()
    connection.Producer().publish("m", "video", exchange="media", mandatory=True)
    assert not messages_of(caplog, "may be lost")
    queue.delete()
    space.connect().Producer().publish("m", "video", exchange="media", mandatory=True)
    assert len(messages_of(caplog, "may be lost")) == 1
    Queue("videos", Exchange("media"), "video")(connection.default_channel).declare()
    space.connect().Producer().publish("m", "video", exchange="media", mandatory=True)
    assert len(messages_of(caplog, "may be lost")) == len(space.stored("videos")) == 1


def test_no_message_misses_all_queues_in_silence(space: Namespace, caplog: pytest.LogCaptureFixture) -> None:
    app = space.app()
    producer = space.connect().Producer()
    with pytest.raises(kraft.UsageError, match="No queue is bound"):
        app.send_task("t", exchange="media", routing_key="video")
    with pytest.raises(kraft.UsageError, match="No queue is bound"):
        producer.publish("m", "video", exchange="media", mandatory=True)
    for _ in range(2):
        producer.publish("m", "video", exchange="media")
    assert len(messages_of(caplog, "may be lost")) == 1
    space.connect(deadletter_queue="unrouted").Producer().publish("m", "video", exchange="media")
    assert len(space.stored("unrouted")) == len(messages_of(caplog, "go to queue 'unrouted'")) == 1

    channel = space.connect().default_channel
    videos = Queue("videos", Exchange("media"), "video", max_length=5, max_priority=9)(channel)
    videos.declare()
    assert len(messages_of(caplog, "has no effect")) == 1
    app.send_task("t", exchange="media", routing_key="video")
    assert len(space.stored("videos")) == 1
    for options in ({}, {"deadletter_queue": "unrouted"}):  # each client warns only once
        space.connect(**options).Producer().publish("m", "video", exchange="media")
    assert (len(space.stored("videos")), len(messages_of(caplog, "No queue is bound"))) == (3, 2)
    with pytest.raises(kraft.UsageError, match="No queue is bound"):
        app.send_task("t", exchange="media", routing_key="audio")

    manager = producer.connection.manager
    assert {"destination": "videos", "source": "media", "routing_key": "video"} in manager.get_bindings()
    videos(producer.channel).unbind_from(Exchange("media"), "video")
    assert "videos" not in [each["destination"] for each in manager.get_bindings()]


def test_a_broadcast_reaches_the_private_queue_of_another_process(space: Namespace) -> None:
    queue = Queue("mine", Exchange("all", "fanout"), auto_delete=True)(space.connect().default_channel)
    queue.declare()
    space.app().send_task("t", exchange="all", routing_key="any")
    assert eventually(queue.get).headers["task"] == "t"


def test_a_publication_ends_after_its_timeout(space: Namespace) -> None:
    with pytest.raises(OperationalError, match="may or may not be stored"):
        space.connect().Producer().publish(
            "m", "jobs", timeout=1e-9, retry=True, retry_policy={"max_retries": 0}
        )


def test_only_empty_direct_queues_of_former_workers_are_deleted(
    space: Namespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    connection = space.connect()
    client = connection.connect().shared
    producer = connection.Producer()
    eta = (datetime.now(UTC) + timedelta(days=1)).isoformat()
    for each in ("empty", "waiting", "delayed"):
        queue = Queue(f"{each}.dq2", Exchange("C.dq2"), each)
        producer.publish(
            "m", queue.name, declare=[queue], headers={"task": "t", "eta": each != "waiting" and eta}
        )
    connection.default_channel.queue_purge("empty.dq2")
    before = set(topics_of(connection))
    client.call(direct_queues.sweep, client.runtime, client.options, client.stored)
    assert set(topics_of(connection)) == before

    monkeypatch.setattr(direct_queues, "_IDLE_MS", -60_000)
    with connection.SimpleQueue(Queue("new.dq2", Exchange("C.dq2"), "new")) as own:
        own.consumer.consume()
        gone = {f"{space.name}.empty.dq2", f"kraft-delayed.{space.name}.empty.dq2"}
        eventually(lambda: not gone & set(topics_of(connection)))
        client.call(direct_queues.sweep, client.runtime, client.options, client.stored)
        assert set(topics_of(connection)) >= before - gone | {f"{space.name}.new.dq2"}
        assert [queue for queue, *_ in connection.default_channel.list_bindings()] == [
            "delayed.dq2",
            "new.dq2",
            "waiting.dq2",
        ]


def test_a_task_outlasts_the_deletion_of_its_direct_queue(
    space: Namespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = space.connect().connect().shared
    producer = space.connect().Producer()
    client.call(client.topics.of_queue, "gone.dq2")
    bindings = space.k.topic(client.call(client.topics.of_bindings), key=bytes)
    bindings.send(b"bound", key=b'["C.dq2","direct","gone","gone.dq2"]', timestamp=1)
    delete = Admin.delete_topic
    sends = []

    async def delete_during_a_send(admin: Admin, name: str) -> None:
        sends.append(pool.submit(producer.publish, "m", "gone.dq2", headers={"task": "t"}))
        eventually(lambda: sends[0].done() or bindings.values().count(b"bound") > 2)  # the sender's record
        await delete(admin, name)

    monkeypatch.setattr(Admin, "delete_topic", delete_during_a_send)
    sweep = partial(client.call, direct_queues.sweep, client.runtime, client.options, client.stored)
    with ThreadPoolExecutor() as pool:
        eventually(lambda: sweep() or sends)
    assert [each.result() for each in sends] == [None]
    assert f"{space.name}.gone.dq2" in topics_of(producer.connection)
    assert len(space.stored("gone.dq2")) == 1


def test_an_unused_queue_expires(space: Namespace, caplog: pytest.LogCaptureFixture) -> None:
    def later(minutes: int) -> Any:
        connection = space.connect()
        connection.connect().shared.runtime.clock_ms = lambda: int((time.time() + minutes * 60) * 1000)
        return connection.SimpleQueue(Queue("jobs", Exchange("jobs"), "jobs", expires=600))

    later(0).put("first", priority=3)
    later(9).put("second")
    assert later(18).qsize() == 2
    space.connect().Producer().publish("delayed", "jobs", headers={"task": "t", "eta": "2999-01-01T00:00:00"})
    later(30).put("third")
    assert len(messages_of(caplog, "2 messages of queue 'jobs' have expired")) == 1
    with later(39) as jobs:
        message = jobs.get(timeout=PATIENCE)
        assert message.payload == "third"
        assert later(55).qsize() == 1  # a queue with a consumer is in use
        message.ack()
    assert len(space.delayed("jobs")) == 1
    assert len(messages_of(caplog, "have expired")) == 1


@pytest.mark.parametrize(("options", "warnings"), [({"dead_letter": None}, 1), ({}, 0)])
def test_a_last_attempt_warns_only_without_a_dead_letter_topic(
    space: Namespace, caplog: pytest.LogCaptureFixture, options: dict[str, object], warnings: int
) -> None:
    with space.connect(attempts=2, backoff=0, **options).SimpleQueue("jobs") as jobs:
        jobs.put("only")
        jobs.get(timeout=PATIENCE).requeue()
        jobs.get(timeout=PATIENCE).ack()
    assert len(messages_of(caplog, "has its last attempt")) == warnings


def test_a_private_queue_warns_only_if_it_is_not_read(
    space: Namespace, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(mailboxes, "MOST_MESSAGES", 1)
    with space.connect().SimpleBuffer("buffer") as queue:
        for number in range(2):
            queue.put(number)
            assert queue.get(timeout=PATIENCE).payload == number
        assert not messages_of(caplog, "drops some")
        for number in range(2):
            queue.put(number)
        eventually(lambda: messages_of(caplog, "drops some"))


def test_unused_private_queues_warn_only_if_they_are_not_deleted(
    space: Namespace, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(mailboxes, "MOST_UNUSED", 1)
    channel = space.connect().default_channel
    deleted, forgotten, last = (Queue(name, exclusive=True)(channel) for name in "abc")
    deleted.declare()
    deleted.delete()
    forgotten.declare()
    assert not messages_of(caplog, "have no consumer")
    last.declare()
    assert messages_of(caplog, "private queue 'b' is deleted: 1 have no consumer")


def test_only_a_foreign_record_for_a_private_queue_is_skipped(
    space: Namespace, caplog: pytest.LogCaptureFixture
) -> None:
    queue = Queue("mine", Exchange("all", "fanout"), auto_delete=True)(space.connect().default_channel)
    queue.declare()
    producer = space.connect().Producer()
    for skipped in (0, 1):
        if skipped:
            space.k.topic(f"{space.name}-exchange.all").send(b"foreign", key="any")
        producer.publish("own", exchange="all")
        assert eventually(queue.get).payload == "own"
        assert len(messages_of(caplog, "is skipped")) == skipped


# -- sizes ----------------------------------------------------------------------------------------


def test_one_option_raises_the_limit_of_existing_topics(space: Namespace) -> None:
    name = space.name
    large = os.urandom(2_000_000)
    later = {"task": "t", "eta": (datetime.now(UTC) + timedelta(days=1)).isoformat()}
    earlier = space.connect()
    earlier.Producer().publish(b"small", "jobs", headers=later, priority=3)
    assert config_of(earlier, f"{name}.jobs", "retention.keep.unfinished.tasks") == "true"
    space.k.topic(f"dlq.{name}").create()
    connection = space.connect(max_message_bytes=3_000_000)
    for each in topics_of(connection):
        eventually(lambda: int(config_of(connection, each, "max.message.bytes")) > 3_000_000)  # noqa: B023
    for queue, options in (
        ("jobs", {}),
        ("jobs", {"headers": later, "priority": 3}),
        ("new", {"headers": later}),
    ):
        connection.Producer().publish(large, queue, **options)
    with pytest.raises(kraft.RecordTooLargeError, match="max_message_bytes"):
        connection.Producer().publish(2 * large, "jobs")


@pytest.mark.parametrize("is_old", [False, True])
def test_a_private_queue_takes_large_messages(space: Namespace, is_old: bool) -> None:
    if is_old:
        space.k.topic(f"{space.name}-exchange.all").create(partitions=1)
    queue = Queue("mine", Exchange("all", "fanout"), auto_delete=True)(space.connect().default_channel)
    queue.declare()
    space.connect().Producer().publish(large := os.urandom(2_000_000), exchange="all")
    assert eventually(queue.get).body == large


# -- priorities -----------------------------------------------------------------------------------


def test_counts_and_purges_cover_all_priorities(space: Namespace) -> None:
    app = space.app()
    channel = space.connect().default_channel
    for priority in (None, 2, 3, 5, 9):
        app.send_task("t", priority=priority)
    app.send_task("t", priority=9, countdown=WEEK)
    assert [
        len(space.stored(f"celery{each}")) for each in ("", ".priority-minus-3", ".priority-minus-9")
    ] == [2, 2, 1]
    assert channel.queue_declare("celery", passive=True).message_count == 5
    assert (
        channel.queue_declare("celery") == tuple(Queue("celery")(channel).queue_declare()) == ("celery", 5, 0)
    )
    assert (channel.queue_purge("celery"), channel.queue_purge("celery")) == (6, 0)


def test_a_purge_counts_no_transaction_marker(space: Namespace) -> None:
    topic = space.k.topic(f"{space.name}.celery")
    topic.create(partitions=2)
    space.app().send_task("t", countdown=WEEK)
    with space.k.transaction() as transaction:  # as when a worker moves a due task
        for partition in (0, 1):
            transaction.send(topic, b"task", partition=partition)
    channel = space.connect().default_channel
    eventually(lambda: len(topic.values()) == 2)
    assert channel.queue_purge("celery") == 3


def test_a_private_queue_hands_out_urgent_messages_first(space: Namespace) -> None:
    with space.connect().SimpleBuffer("buffer") as queue:
        for number, priority in enumerate((9, 3, None, 4)):
            queue.put(number, priority=priority)
        eventually(lambda: queue.qsize() == 4)
        assert [queue.get(timeout=PATIENCE).payload for _ in range(4)] == [2, 1, 3, 0]


def test_a_worker_that_reads_no_priority_topic_gets_each_task(
    space: Namespace, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(audience, "_DISCOVERY", 10 * PATIENCE)
    monkeypatch.setattr(audience, "_TIMEOUT", PATIENCE)
    client = space.connect().connect().shared
    taken = []

    async def join() -> ShareMember:
        topic = await client.topics.of_queue("celery")
        options = ShareOptions(space.name)
        await configure_group(client.runtime, topic, space.name, {}, 1)
        member = ShareMember(client.runtime.cluster, options, taken.extend, *[lambda *_: None] * 2)
        member.subscribe([topic])
        member.limit = 2
        await member.start()
        return member

    member = client.call(join)
    app = space.app()
    try:
        for priority in (3, 9):
            app.send_task("t", priority=priority, timeout=PATIENCE, retry=False)
        assert len(messages_of(caplog, "lose their priority")) == 1
        eventually(lambda: len(taken) == 2)
        client.loop.apply(member.settle, taken[0], Outcome.ACCEPT)
    finally:
        client.call(member.close, PATIENCE)
    space.app().send_task("t", priority=9)  # while that worker restarts
    assert len(space.stored()) == 3

    with space.connect().SimpleQueue("celery") as upgraded:
        upgraded.consumer.consume()
    caplog.clear()
    space.app().send_task("t", priority=9)
    assert len(space.stored("celery.priority-minus-9")) == 1
    assert not messages_of(caplog, "lose their priority")


def test_a_sender_does_not_wait_until_a_worker_finds_a_priority(
    space: Namespace, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(priority_topics, "_LOOKUP_INTERVAL", 10 * PATIENCE)
    monkeypatch.setattr(audience, "_DISCOVERY", 10 * PATIENCE)
    monkeypatch.setattr(audience, "_RECHECK", 0)
    monkeypatch.setattr(audience, "_TIMEOUT", PATIENCE)
    app = space.app()
    with space.connect().SimpleQueue("celery") as tasks:
        tasks.consumer.consume()
        app.send_task("t", priority=9, timeout=PATIENCE, retry=False)
        assert not messages_of(caplog, "lose their priority")
        monkeypatch.setattr(audience, "_DISCOVERY", 0)  # as after a return to older workers
        app.send_task("t", priority=9)
    assert len(space.stored()) == len(space.stored("celery.priority-minus-9")) == 1
    assert messages_of(caplog, "lose their priority")


# -- results --------------------------------------------------------------------------------------


def finishing(space: Namespace) -> Callable[[Any], None]:
    """Store results as a worker does."""
    worker = space.app(result_backend="rpc://")

    def finish(result: Any) -> None:
        (task,) = (each for each in space.stored() if each.headers["id"] == result.id)
        worker.backend.store_result(result.id, "done", "SUCCESS", request=Context(task.properties))

    return finish


def test_results_outlast_their_connections(space: Namespace) -> None:
    app = space.app(result_backend="rpc://", broker_pool_limit=None)
    finish = finishing(space)
    polled, awaited, interrupted = (app.send_task("t") for _ in range(3))
    finish(polled)
    eventually(polled.ready)
    finish(awaited)
    assert awaited.get(PATIENCE) == "done"
    app.backend.result_consumer.stop()
    finish(interrupted)
    consumer = app.backend.result_consumer
    getattr(consumer, "_reconnect", partial(consumer.start, interrupted.id))()  # Celery 5.5 only starts anew
    assert interrupted.get(PATIENCE) == "done"


def test_a_result_waits_for_the_declaration_of_its_queue(
    space: Namespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    app = space.app(result_backend="rpc://")
    finish = finishing(space)
    with monkeypatch.context() as in_pool:
        in_pool.setattr(_state, "_task_join_will_block", True)
        result = app.send_task("t")
    finish(result)
    assert result.get(PATIENCE) == "done"


def test_a_result_outlasts_the_limit_of_unused_queues(
    space: Namespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mailboxes, "MOST_UNUSED", 1)
    app = space.app(result_backend="rpc://")
    finish = finishing(space)
    result = app.send_task("t")
    with app.connection() as connection:
        Queue(str(uuid.uuid5(uuid.NAMESPACE_OID, "other")), auto_delete=True)(connection).declare()
    finish(result)
    assert result.get(PATIENCE) == "done"
