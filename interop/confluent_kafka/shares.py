"""The steps of share groups, with confluent-kafka's `ShareConsumer`."""

import contextlib
import secrets
from collections.abc import Iterator, Mapping, Sequence

from confluent_kafka import AcknowledgeType, Message, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourceType,
)

from interop.confluent_kafka.connections import Deliveries, checked, consumer, settings
from interop.shared.client import Where
from interop.shared.reporting import TIMEOUT, Deadline, Unexpected, expect

_QUIET = 1.0
"""Seconds for which no further delivery may come."""

LACKING = {
    "share_renew": "librdkafka speaks only version 1 of ShareAcknowledge",
    "share_record_limit": "librdkafka speaks only version 1 of ShareFetch",
    **dict.fromkeys(
        ("share_describe_group", "share_offsets", "share_reset_nonempty"),
        "the admin client has no calls for share groups",
    ),
}
"""The reason for each step that the library cannot do."""


def _delivery(message: Message) -> str:
    return f"{message.value().decode()}:{message.delivery_count()}"


def _create_topic(at: Where, admin: AdminClient, name: str, configs: Mapping[str, str]) -> None:
    topic = NewTopic(name, 1, at.replication_factor, config=dict(configs))
    admin.create_topics([topic])[name].result(TIMEOUT)


def _hold(worker: ShareConsumer) -> list[Message]:
    """Wait for the next records, and leave them unacknowledged."""
    deadline = Deadline()
    found = []
    while deadline.left("a record") and not (found := list(worker.poll(0.1))):
        pass
    return [checked(each) for each in found]


def _settle(worker: ShareConsumer, held: Sequence[Message], **verdicts: AcknowledgeType) -> None:
    """Acknowledge the records. `v1_2` names the second delivery of v1; other deliveries are accepted."""
    for each in held:
        worker.acknowledge(each, verdicts.get(_delivery(each).replace(":", "_"), AcknowledgeType.ACCEPT))
    for error in worker.commit_sync(TIMEOUT).values():
        if error is not None:
            raise error


class _Queue:
    """A share group that starts at the beginning of its topic. The topic has the group's name."""

    def __init__(self, at: Where, records: int, configs: Mapping[str, str] | None = None) -> None:
        self._at = at
        self.name = at.name(f"queue-{secrets.token_hex(4)}")
        entries = [
            ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET)
            for key, value in {"share.auto.offset.reset": "earliest", **(configs or {})}.items()
        ]
        group = ConfigResource(ResourceType.GROUP, self.name, incremental_configs=entries)
        admin = AdminClient(settings(at))
        admin.incremental_alter_configs([group])[group].result(TIMEOUT)
        _create_topic(at, admin, self.name, {})  # a broker that knows the topic knows the configs too
        self.send(*(f"v{number}" for number in range(records)))

    def send(self, *values: str, producer: Producer | None = None) -> None:
        deliveries = Deliveries(Producer(settings(self._at)) if producer is None else producer)
        for value in values:
            deliveries.send(self.name, value.encode())
        deliveries.flush()

    @contextlib.contextmanager
    def worker(self) -> Iterator[ShareConsumer]:
        explicit = settings(self._at, group_id=self.name, share_acknowledgement_mode="explicit")
        with ShareConsumer(explicit) as opened:
            opened.subscribe([self.name])
            yield opened

    def expect(self, wanted: str, **verdicts: AcknowledgeType) -> None:
        """Acknowledge deliveries with a new member, and expect exactly the given ones, in any order."""
        seen: list[Message] = []
        with self.worker() as worker:
            while len(seen) < len(wanted.split()):
                held = _hold(worker)
                _settle(worker, held, **verdicts)
                seen += held
            seen += worker.poll(_QUIET)
            expect("deliveries", sorted(map(_delivery, seen)), wanted.split())


def share_two_members(at: Where) -> None:
    """A second member gets later records while the first member holds one."""
    queue = _Queue(at, 1)
    with queue.worker() as first:
        held = _hold(first)
        queue.send("v1", "v2")
        queue.expect("v1:1 v2:1")
        _settle(first, held)


def share_release(at: Where) -> None:
    """A released record returns."""
    _Queue(at, 3).expect("v0:1 v1:1 v1:2 v2:1", v1_1=AcknowledgeType.RELEASE)


def share_reject(at: Where) -> None:
    """A rejected record does not return."""
    _Queue(at, 3).expect("v0:1 v1:1 v2:1", v1_1=AcknowledgeType.REJECT)


def share_delivery_limit(at: Where) -> None:
    """A record does not return after its last delivery."""
    queue = _Queue(at, 1, {"share.delivery.count.limit": "2"})
    queue.expect("v0:1 v0:2", v0_1=AcknowledgeType.RELEASE, v0_2=AcknowledgeType.RELEASE)


def share_close(at: Where) -> None:
    """Closing a member releases its record."""
    queue = _Queue(at, 1)
    with queue.worker() as worker:
        _hold(worker)
    queue.expect("v0:2")


def share_lock_expiry(at: Where) -> None:
    """A member acknowledges a record that has gone to another member."""
    queue = _Queue(at, 1, {"share.record.lock.duration.ms": "3000"})
    with queue.worker() as first:
        held = _hold(first)
        with queue.worker() as second:
            expect("the second delivery", _delivery(_hold(second)[0]), "v0:2")
            _settle(first, held)


def share_read_committed(at: Where) -> None:
    """The record of an aborted transaction is not delivered."""
    queue = _Queue(at, 0, {"share.isolation.level": "read_committed"})
    producer = Producer(settings(at, transactional_id=queue.name))
    producer.init_transactions(TIMEOUT)
    for value, end in (("aborted", producer.abort_transaction), ("committed", producer.commit_transaction)):
        producer.begin_transaction()
        queue.send(value, producer=producer)
        end(TIMEOUT)
    queue.expect("committed:1")


def share_dead_letter(at: Where) -> None:
    """A rejected record reaches the dead letter topic, with its origin."""
    dead = f"dlq.{at.name('dead')}"
    admin = AdminClient(settings(at))
    _create_topic(at, admin, dead, {"errors.deadletterqueue.group.enable": "true"})
    configs = {"errors.deadletterqueue.topic.name": dead, "errors.deadletterqueue.copy.record.enable": "true"}
    queue = _Queue(at, 2, configs)
    queue.expect("v0:1 v1:1", v1_1=AcknowledgeType.REJECT)
    with consumer(at) as reader:
        reader.assign([TopicPartition(dead, 0, 0)])
        if (letter := reader.poll(TIMEOUT)) is None:
            raise Unexpected("no dead letter came")
        headers = dict(checked(letter).headers())
        found = (letter.value(), headers["__dlq.errors.topic"], headers["__dlq.errors.offset"])
        expect("the dead letter", found, (b"v1", queue.name.encode(), b"1"))


STEPS = (
    share_two_members,
    share_release,
    share_reject,
    share_delivery_limit,
    share_close,
    share_lock_expiry,
    share_read_committed,
    share_dead_letter,
)
