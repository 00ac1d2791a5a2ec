"""Clients that begin with Kafka, and go on with the nodes without a restart. All methods block."""

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.takeover.oracle.clients import Record, client_settings, new_producer, send, transactional_producer
from tests.waiting import PATIENCE, equal_to, eventually

TOPIC = "running"
GROUP = "running"
OTHER_GROUP = "running in a transaction"


def _records(tag: str) -> list[Record]:
    return [Record(TOPIC, 0, None, f"{tag} {number}".encode()) for number in range(10)]


class RunningClients:
    """An idempotent producer, a producer with an open transaction, and a member of a group."""

    def __init__(self, bootstrap: str, replication_factor: int, protocol: str) -> None:
        admin = AdminClient(client_settings(bootstrap, {}))
        admin.create_topics([NewTopic(TOPIC, 1, replication_factor)])[TOPIC].result(PATIENCE)
        self._idempotent = new_producer(bootstrap, {"enable.idempotence": True})
        self._transactional = transactional_producer(bootstrap, "running")
        member = {
            "group.id": GROUP,
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "max.poll.interval.ms": 1_800_000,
            **({"session.timeout.ms": 600_000} if protocol == "classic" else {}),
        }
        self._member = Consumer(client_settings(bootstrap, member))
        self._outsider = Consumer(client_settings(bootstrap, {"group.id": OTHER_GROUP}))
        self._values: list[bytes] = []

    def begin(self) -> None:
        send(self._idempotent, _records("before"))
        self._member.subscribe([TOPIC])
        self._expect("before")
        self._member.commit(asynchronous=False)
        self._transactional.begin_transaction()
        send(self._transactional, _records("opened"))
        metadata = self._outsider.consumer_group_metadata()
        self._transactional.send_offsets_to_transaction([TopicPartition(TOPIC, 0, 7)], metadata, PATIENCE)

    def go_on(self) -> None:
        """Demand that the open transaction commits, and that the member gets each record once."""
        send(self._transactional, _records("finished"))
        self._transactional.commit_transaction(PATIENCE)
        send(self._idempotent, _records("after"))
        self._expect("before", "opened", "finished", "after")
        self._member.commit(asynchronous=False)
        (committed,) = eventually(self._outsiders_offsets, bool)
        assert committed.offset == 7, f"the transaction's offset is {committed}"

    def _outsiders_offsets(self) -> list[TopicPartition]:
        """Empty if the idle client has asked its former coordinator. librdkafka leaves the retry to us."""
        try:
            return self._outsider.committed([TopicPartition(TOPIC, 0)], PATIENCE)
        except KafkaException as error:
            if error.args[0].code() != KafkaError.NOT_COORDINATOR:
                raise
            return []

    def close(self) -> None:
        self._member.close()
        self._outsider.close()

    def _expect(self, *tags: str) -> None:
        def values() -> list[bytes]:
            self._values += [each.value() for each in self._member.consume(100, 0.2) if not each.error()]
            return self._values

        eventually(values, equal_to([record.value for tag in tags for record in _records(tag)]))
