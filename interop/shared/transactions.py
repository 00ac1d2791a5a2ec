"""Steps with transactional producers."""

import contextlib

from interop.shared.client import Client, Member, MemberSettings
from interop.shared.data import make_topic, read_numbers, send_numbers
from interop.shared.groups import poll_until
from interop.shared.reporting import Deadline, expect, refused

COUNT = 30
BATCH = 10
COPY = "copy"
"""The transactional id and group id of `transactions_copy`."""


def transactions_copy(client: Client) -> None:
    """Copy values doubled, with one transaction per batch and its offsets. Abort the second batch once."""
    how = MemberSettings(client.at.name(COPY), make_topic(client, "source"))
    target = make_topic(client, "target")
    send_numbers(client, how.topic, range(COUNT))
    with (
        contextlib.closing(client.transactional(client.at.name(COPY))) as producer,
        contextlib.closing(client.join(how)) as reader,
    ):
        poll_until([reader], lambda: len(reader.values) >= COUNT, "records to copy")
        expect("records read", reader.values, list(range(COUNT)))
        for start, good in ((0, True), (BATCH, False), (BATCH, True), (2 * BATCH, True)):
            producer.begin()
            producer.send(target, [2 * number for number in reader.values[start : start + BATCH]])
            producer.send_offset(reader, how, start + BATCH)
            if good:
                producer.commit()
            else:
                producer.abort()
            # The EndTxn response does not wait for the markers.
            _wait_for_offset(reader, start + BATCH if good else start)
    doubled = [2 * number for number in range(COUNT)]
    expect("copy", read_numbers(client, target, COUNT, committed=True), doubled)


def _wait_for_offset(reader: Member, offset: int) -> None:
    deadline = Deadline()
    while reader.committed() != offset and deadline.left(f"the committed offset {offset}"):
        pass


def transaction_abort(client: Client) -> None:
    """Abort five records, and commit five records."""
    topic = make_topic(client, "abort")
    with contextlib.closing(client.transactional(client.at.name("abort"))) as producer:
        for first, end in ((0, producer.abort), (5, producer.commit)):
            producer.begin()
            producer.send(topic, range(first, first + 5))
            end()
    expect("read_committed", read_numbers(client, topic, 5, committed=True), list(range(5, 10)))
    expect("read_uncommitted", read_numbers(client, topic, 10, committed=False), list(range(10)))


def read_committed(client: Client) -> None:
    """Records after an open transaction stay invisible until it ends."""
    topic = make_topic(client, "open")
    with contextlib.closing(client.transactional(client.at.name("open"))) as producer:
        producer.begin()
        producer.send(topic, range(3))
        send_numbers(client, topic, range(3, 5))
        stable = client.stable_offset(topic)
        if stable is not None:
            expect("last stable offset", stable, 0)
        expect("read while it is open", read_numbers(client, topic, 0, committed=True), [])
        producer.commit()
    expect("read afterwards", read_numbers(client, topic, 5, committed=True), list(range(5)))


def fenced_producer(client: Client) -> None:
    """A second producer with the same transactional id fences the first."""
    topic = make_topic(client, "fenced")
    name = client.at.name("fenced")
    with contextlib.closing(client.transactional(name)) as first:
        first.begin()
        first.send(topic, [1])
        with contextlib.closing(client.transactional(name)):
            first.commit()
    raise refused("the first producer's commit")


STEPS = (transactions_copy, transaction_abort, read_committed, fenced_producer)
