"""The transport through kombu alone: options, routing, and the outcomes of messages."""

import ssl
import uuid
from collections.abc import Iterator
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from kombu import Connection, Exchange, Queue
from kombu.exceptions import OperationalError
from kombu.transport import redis

import kraft
import kraft.sync
from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.incremental_alter_configs import IncrementalAlterConfigsRequest
from kraft.celery.envelopes import Envelope, schedule_of
from kraft.celery.options import options_of
from kraft.celery.redis_options import REFUSED
from kraft.celery.routing import Binding
from kraft.client.cluster import describe_topics
from kraft.launch.children import reserve_port
from kraft.testing import Cluster
from tests.waiting import PATIENCE, eventually

TASK = Envelope(b"", None, None, {"task": "add"}, {"correlation_id": "1"})


def test_the_url_gives_servers_login_and_namespace() -> None:
    url = "kraft://ann:s%40fe@b:9093/shop;kraft://ann:s%40fe@[::1]/shop"
    connection = Connection(url, login_method="SCRAM-SHA-512", ssl={"ca_certs": "ca.pem"})
    options = options_of(connection)
    assert options.settings.items() >= {
        ("bootstrap_servers", "[::1]:9092,b:9093"),
        ("sasl_password", "s@fe"),
        ("sasl_mechanism", "SCRAM-SHA-512"),
        ("security_protocol", "SASL_SSL"),
        ("ssl_truststore_location", "ca.pem"),
    }
    assert options.queue_topic("mail") == "shop.mail"
    assert options.queue_topic("a b") != options.queue_topic("a@b")


@pytest.mark.parametrize(
    ("path", "keywords", "complaint"),
    [
        ("a/b", {}, "path 'a/b' is wrong"),
        ("", {"transport_options": {"visibility_timeout": 5}}, "visibility_timeout is not a setting"),
        ("", {"transport_options": {"attempts": "many"}}, "attempts='many' is wrong"),
        ("", {"transport_options": {"global_keyprefix": "a"}}, "namespace into the URL"),
        ("", {"transport_options": {"priority_steps": [3, 0]}}, "Pass ascending ints"),
        ("", {"transport_options": {"queue_order_strategy": "random"}}, "Pass one of round_robin"),
        ("", {"transport_options": {"max_message_bytes": "8MB"}}, "Pass a whole number"),
        ("", {"transport_options": {"max_message_bytes": "8"}}, "Pass an int from"),
        ("", {"transport_options": {"max_message_bytes": 4096, "max_request_size": 2048}}, "exceeds"),
        ("", {"transport_options": {"socket_timeout": -1}}, "positive number"),
        ("", {"ssl": {"cert_reqs": ssl.CERT_NONE}}, "cannot have cert_reqs"),
        ("", {"ssl": True, "transport_options": {"security_protocol": "PLAINTEXT"}}, "contradicts"),
    ],
)
def test_wrong_options_are_refused(path: str, keywords: dict[str, Any], complaint: str) -> None:
    with pytest.raises(ValueError, match=complaint):
        options_of(Connection(f"kraft://localhost/{path}", **keywords))


def test_each_option_of_redis_is_taken_or_refused_with_advice() -> None:
    values = {
        "priority_steps": [0, 5],
        "queue_order_strategy": "sorted",
        "client_name": "a",
        "deadletter_queue": "a",
    }
    for key in redis.Channel.from_transport_options:
        connection = Connection("kraft://", transport_options={key: values.get(key, 5)})
        with pytest.raises(ValueError, match="of this transport") if key in REFUSED else nullcontext():
            options_of(connection)


@pytest.mark.parametrize("steps", [[0, 3, 6, 9], list(range(10)), [0], [2, 5]])
def test_priorities_fall_into_the_steps_of_redis(steps: list[int]) -> None:
    options = options_of(Connection("kraft://", transport_options={"priority_steps": steps}))
    on_redis = redis.Channel.__new__(redis.Channel)
    on_redis.priority_steps = steps
    for given in (*range(-1, 12), None, "4", "high"):
        number = on_redis._get_message_priority({"properties": {"priority": given}})
        assert options.priority(given) == -on_redis.priority(number)
    assert options.queue_topic("a.priority-minus-3") != f"{options.queue_topic('a')}.priority-minus-3"


@pytest.mark.parametrize(
    ("pattern", "matching", "others"),
    [
        ("#", ["", "a", "a.b"], []),
        ("a.#", ["a", "a.b.c"], ["ab", "b.a"]),
        ("*.b", ["a.b"], ["b", "a.a.b"]),
        ("a.#.c+", ["a.c+", "a.b.b.c+"], ["a.cc"]),
    ],
)
def test_topic_keys_match_as_in_amqp(pattern: str, matching: list[str], others: list[str]) -> None:
    assert list(filter(Binding("e", "topic", pattern, "q").matches, matching + others)) == matching


@pytest.mark.parametrize(
    ("eta", "due_ms"),
    [
        ("1970-01-01T01:00:01.0001+01:00", 1001),
        ("1970-01-01T00:00:02", 2000),
        ("19700101T000003Z", 3000),
        (datetime(1970, 1, 1, 0, 0, 4, tzinfo=UTC), 4000),
        *(("soon", 0), (5, 0), (None, 0)),
    ],
)
def test_an_eta_is_read_as_a_worker_reads_it(eta: object, due_ms: int) -> None:
    task = TASK._replace(headers={"task": "add", "id": "1", "eta": eta})
    assert task.schedule == schedule_of(task.encode("", "celery")) == ("1", due_ms)


def test_an_absent_cluster_is_an_operational_error() -> None:
    url = f"kraft://127.0.0.1:{reserve_port()}"
    options = {"request_timeout_ms": 100}
    with Connection(url, transport_options=options) as connection, pytest.raises(OperationalError):
        connection.ensure_connection(max_retries=0)


@pytest.fixture
def connection(kraft_bootstrap: str, name: str) -> Iterator[Connection]:
    options = {"backoff": 0, "attempts": 3}
    with Connection(f"kraft://{kraft_bootstrap}/{name}", transport_options=options) as connection:
        yield connection


@pytest.mark.cluster
def test_a_message_arrives_whole_and_returns_until_it_is_rejected(
    connection: Connection, kraft_bootstrap: str, name: str
) -> None:
    headers = {"at": datetime(2030, 1, 1, tzinfo=UTC), "id": uuid.uuid4()}
    with connection.SimpleQueue("jobs") as queue, kraft.sync.connect(kraft_bootstrap) as k:
        queue.put(b"\xff\n\x00", headers=headers, compression="gzip")
        k.topic(f"{name}.jobs").send(b"foreign")
        first = queue.get(timeout=PATIENCE)
        assert (first.body, first.delivery_info["redelivered"]) == (b"\xff\n\x00", False)
        assert first.headers.items() >= headers.items()
        first.requeue()
        second = queue.get(timeout=PATIENCE)
        assert second.delivery_info["redelivered"]
        second.reject()

        def has_both() -> bool:
            with pytest.raises(TimeoutError):
                connection.drain_events(timeout=0)
            return len(k.topic(f"dlq.{name}").values()) == 2

        eventually(has_both)


@pytest.mark.cluster
def test_a_refused_message_raises_and_later_messages_are_stored(connection: Connection) -> None:
    with connection.SimpleQueue("jobs") as queue:
        queue.put(b"first")
        with pytest.raises(kraft.RecordTooLargeError):
            queue.put(bytes(2_000_000))
        queue.put(b"last")
        assert queue.qsize() == 2


@pytest.mark.cluster
def test_stops_never_use_up_the_attempts_of_a_task(connection: Connection) -> None:
    for number in range(5):
        with connection.channel() as channel:
            queue = connection.SimpleQueue("jobs", channel=channel)
            if not number:
                queue.put("patient")
            assert queue.get(timeout=PATIENCE).payload == "patient"


@pytest.mark.cluster
def test_a_private_queue_gets_only_later_messages_of_its_keys(connection: Connection) -> None:
    exchange = Exchange("news", "topic")
    producer = connection.Producer()
    producer.publish("earlier", "sport.a", exchange=exchange, declare=[exchange])
    queue = Queue("mine", exchange, "sport.#", auto_delete=True)(connection.default_channel)
    queue.declare()
    for key in ("weather", "sport.b"):
        producer.publish(key, key, exchange=exchange)
    assert eventually(queue.get).payload == "sport.b"


def _wipe(connection: Connection, bootstrap: str) -> None:
    """Delete the group's start and the topics, as a new cluster at the same address would."""
    client = connection.transport.shared
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    cluster = client.runtime.cluster
    group = 32
    delete = 1
    start = resource.AlterableConfig("share.auto.offset.reset", delete, None)
    request = IncrementalAlterConfigsRequest([resource(group, "wiped", [start])])
    client.call(cluster.call_any, ApiKey.INCREMENTAL_ALTER_CONFIGS, request, PATIENCE)

    def topic_ids() -> set[bytes]:
        response = client.call(cluster.metadata, ["wiped.jobs", "wiped-bindings", "kraft-delayed.wiped.jobs"])
        return {each.topic_id for each in describe_topics(response)}

    former = topic_ids()
    with kraft.sync.connect(bootstrap) as k:
        k.topic("wiped.jobs").delete()
        k.topic("wiped-bindings").delete()
    eventually(lambda: not former & topic_ids())


@pytest.mark.long
@pytest.mark.cluster
@pytest.mark.kafka(brokers=1)
def test_a_consumer_outlasts_the_loss_of_its_topics_and_settings(kafka: Cluster) -> None:
    url = f"kraft://{kafka.bootstrap_servers}/wiped"
    options = {"client_id": "sender"}
    with Connection(url) as connection, connection.SimpleQueue("jobs") as queue:
        with pytest.raises(queue.Empty):
            queue.get(timeout=0.01)
        _wipe(connection, kafka.bootstrap_servers)
        eta = (datetime.now(UTC) + timedelta(seconds=1)).isoformat()
        with Connection(url, transport_options=options) as sender, sender.SimpleQueue("jobs") as jobs:
            jobs.put("now")
            jobs.put("later", headers={"task": "add", "eta": eta})
        assert {queue.get(timeout=PATIENCE).payload for _ in range(2)} == {"now", "later"}
        queue.put("own")
        assert queue.get(timeout=PATIENCE).payload == "own"
