"""The marker's `secure=True`: its users, its faults, and the cleaning between tests."""

import pytest
from aiokafka import AIOKafkaProducer
from confluent_kafka import Consumer

import kraft
from kraft.testing import Cluster, ClusterError
from tests.admin.support import CommandRunner

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("secure-kit"), pytest.mark.kafka(secure=True)]

cli = CommandRunner()


async def test_the_writer_writes_and_the_reader_reads_with_each_library(kafka: Cluster) -> None:
    topic = await kafka.topic()
    async with kraft.connect(kafka.settings("writer")) as k, k.transaction() as tx:
        await tx.send(k.topic(topic), b"tea")
    async with AIOKafkaProducer(**kafka.settings("writer", "aiokafka"), enable_idempotence=True) as producer:
        await producer.send_and_wait(topic, b"milk")
    group = {"group.id": "any", "auto.offset.reset": "earliest"}
    with Consumer(kafka.settings("reader", "confluent-kafka") | group) as consumer:
        consumer.subscribe([topic])
        assert [each.value() for each in consumer.consume(2, 60)] == [b"tea", b"milk"]
        assert consumer.commit(asynchronous=False)[0].error is None


@pytest.mark.parametrize(
    ("user", "line"),
    [
        ("reader", "produce orders tea"),
        ("writer", "consume orders --from start --exit"),
        ("writer", "users list"),
    ],
)
def test_a_user_may_do_nothing_else(kafka: Cluster, user: str, line: str) -> None:
    kafka.topic("orders")
    cli("produce orders tea --command-config", kafka.client_file("writer"))
    cli(line, "--command-config", kafka.client_file(user), status=5)
    cli(line, "--command-config", kafka.client_file("admin"))


def test_a_service_changes_its_password_by_way_of_a_second_user(kafka: Cluster) -> None:
    topic = kafka.topic("orders")
    admin = "--command-config", kafka.client_file("admin")
    assert "old password" not in cli("users set second", *admin, input="second secret\n").stderr
    cli("acls create --principal second --operation producer --topic orders", *admin)
    second = kafka.settings("writer") | {
        "sasl_username": "second",
        "sasl_password": "second secret",
    }
    with kraft.sync.connect(kafka.settings("writer")) as old, kraft.sync.connect(second) as new:
        old.topic(topic).send(b"before")
        new.topic(topic).send(b"beside")
        assert "old password" in cli("users set writer", *admin, input="unused\n").stderr
        cli("users delete writer", *admin)
        kafka.leader(topic).restart()
        new.topic(topic).send(b"after")


def test_a_read_to_the_end_fails_if_it_may_not_look_for_due_records(kafka: Cluster) -> None:
    topic = kafka.topic("orders")
    with kraft.sync.connect(kafka.settings("admin")) as client:
        client.topic(topic, value=str).send("tea")
        client.topic(topic, value=str).send("milk", after=3600)
    denial = "acls create --deny --principal User:reader --operation read --topic kraft-delayed.orders"
    cli(denial, "--command-config", kafka.client_file("admin"))
    with kraft.sync.connect(kafka.settings("reader")) as client:
        orders = client.topic(topic, value=str)
        with pytest.raises(kraft.SecurityError, match="deliver_delayed=False"):
            list(orders.read(until_end=True))
        assert [record.value for record in orders.read(until_end=True, deliver_delayed=False)] == ["tea"]


@pytest.mark.linux
async def test_faults_work_as_without_security(kafka: Cluster) -> None:
    topic = await kafka.topic()
    async with kraft.connect(kafka.settings()) as k:
        orders = k.topic(topic, value=str)
        first = kafka.leader(topic)
        first.kill()
        await orders.send("tea")
        first.restart()
        second = kafka.leader(topic)
        second.cut()
        assert kafka.leader(topic) is not second
        kafka.heal()
        await orders.send("milk")
        async with orders.read() as records:
            assert [(await anext(records)).value for _ in range(2)] == ["tea", "milk"]


def test_a_reset_restores_users_acls_and_quotas(kafka: Cluster) -> None:
    admin = ("--command-config", kafka.client_file())

    def state() -> list[object]:
        return [cli.json(f"{noun} list", *admin) for noun in ("users", "acls", "quotas")]

    before = state()
    cli("users set intruder", *admin, input="secret\n")
    cli("users set writer --iterations 4096", *admin, input="changed\n")
    cli("acls create --deny --principal User:* --operation all --topic *", *admin)
    cli("acls delete --principal User:reader --execute", *admin)
    cli("quotas set --user writer producer_byte_rate=1", *admin)
    cli("acls create --principal User:reader --operation all --cluster", *admin)
    cli("users delete admin", "--command-config", kafka.client_file("reader"))
    kafka.reset()
    assert state() == before
    cli("produce", kafka.topic(), "tea", "--command-config", kafka.client_file("writer"))


def test_mistakes_name_the_choices(kafka: Cluster) -> None:
    with pytest.raises(ValueError, match="Choose from admin, writer, reader"):
        kafka.settings("root")
    with pytest.raises(ValueError, match="Choose from kraft, confluent-kafka"):
        kafka.settings("admin", "sarama")
    with pytest.raises(ValueError, match="Pass true or false"):
        Cluster(secure="perhaps")


@pytest.mark.kafka(secure=False)
def test_a_plain_cluster_has_settings_and_no_users(kafka: Cluster) -> None:
    assert kafka.settings("writer", "confluent-kafka") == {"bootstrap.servers": kafka.bootstrap_servers}
    assert kafka.settings() == {"bootstrap_servers": kafka.bootstrap_servers}
    with pytest.raises(ClusterError, match="secure=True"):
        kafka.client_file()
