"""A fetch stops waiting when another request waits behind it, but no client spins.

A poll that fails to end outlasts the wire's timeout.
"""

from collections.abc import Callable
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kraft.server.broker.handlers.records.fetch import MANY_PARTITIONS
from kraft.server.broker.network.session import MAX_EARLY_RESPONSES

Batch = Callable[..., bytes]
LONG = 600_000


def let_the_broker_read(other: Any) -> None:
    for _ in range(20):
        other.call(ApiKey.API_VERSIONS, 1)


def end_a_poll(wire: Any, topic: str, offset: int = 0) -> None:
    poll = wire.send_fetch([(topic, 0, offset)], max_wait_ms=LONG)
    behind = wire.request(ApiKey.API_VERSIONS, 1)
    assert [result.error_code for result in wire.fetched(poll).results] == [ErrorCode.NONE]
    assert wire.response(ApiKey.API_VERSIONS, 1, behind).error_code == ErrorCode.NONE


def assert_that_a_poll_waits(wire: Any, writer: Any, topic: str, offset: int, record: bytes) -> None:
    poll = wire.send_fetch([(topic, 0, offset)], max_wait_ms=LONG)
    behind = wire.request(ApiKey.API_VERSIONS, 1)
    let_the_broker_read(writer)
    writer.produce(topic, record)
    assert wire.fetched(poll).results[0].records.size == len(record)
    wire.response(ApiKey.API_VERSIONS, 1, behind)


@pytest.mark.parametrize("is_late", [False, True])
@pytest.mark.parametrize("partitions", [1, MANY_PARTITIONS + 1])
def test_the_fetch_that_closes_a_session_ends_the_poll(
    connect: Any, make_topic: Any, partitions: int, is_late: bool
) -> None:
    wire = connect()
    topic = make_topic(partitions=partitions)
    opened = wire.fetch(*[(topic, index, 0) for index in range(partitions)], session=(0, 0))
    poll = wire.send_fetch([], max_wait_ms=LONG, session=(opened.session_id, 1))
    if is_late:
        let_the_broker_read(connect())
    closing = wire.send_fetch([], session=(opened.session_id, -1))
    assert [wire.fetched(each).error_code for each in (poll, closing)] == [ErrorCode.NONE] * 2


def test_a_poll_that_is_decoded_in_steps_ends(wire: Any, make_topic: Any) -> None:
    topic = make_topic(partitions=3)
    poll = wire.send_fetch([(topic, index % 3, 0) for index in range(3000)], max_wait_ms=LONG)
    behind = wire.request(ApiKey.API_VERSIONS, 1)
    assert {result.error_code for result in wire.fetched(poll).results} == {ErrorCode.NONE}
    wire.response(ApiKey.API_VERSIONS, 1, behind)


def test_a_request_that_exceeds_the_buffer_ends_the_poll(wire: Any, topic: str, batch: Batch) -> None:
    poll = wire.send_fetch([(topic, 0, 0)], max_wait_ms=LONG)
    behind = wire.send_produce([(topic, 0, batch(bytes(900_000)))])
    assert wire.fetched(poll).error_code == ErrorCode.NONE
    assert wire.produced(behind)[0].error_code == ErrorCode.NONE


@pytest.mark.parametrize("has_joined", [False, True])
def test_a_poll_that_collects_bytes_goes_on(connect: Any, topic: str, batch: Batch, has_joined: bool) -> None:
    wire = connect()
    writer = connect()
    record = batch(b"x")
    for each in (connect(), wire) if has_joined else (wire,):
        poll = each.send_fetch([(topic, 0, 0)], max_wait_ms=LONG, min_bytes=2 * len(record))
        let_the_broker_read(writer)
    wire.request(ApiKey.API_VERSIONS, 1)
    for _ in range(2):
        let_the_broker_read(writer)
        writer.produce(topic, record)
    assert wire.fetched(poll).results[0].records.size == 2 * len(record)


@pytest.mark.parametrize("has_joined", [False, True])
def test_a_poll_of_an_old_version_goes_on(connect: Any, topic: str, batch: Batch, has_joined: bool) -> None:
    wire = connect()
    writer = connect()
    for reader in (connect(), wire) if has_joined else (wire,):
        poll = reader.send_fetch([(topic, 0, 0)], max_wait_ms=LONG, version=10)
        let_the_broker_read(writer)
    wire.request(ApiKey.API_VERSIONS, 1)
    let_the_broker_read(writer)
    writer.produce(topic, batch(b"x"))
    assert wire.fetched(poll, 10).results[0].records.size == len(batch(b"x"))


@pytest.mark.parametrize("hurried", range(3))
def test_equal_polls_go_on_when_one_ends(connect: Any, topic: str, batch: Batch, hurried: int) -> None:
    writer = connect()
    polls = []
    for wire in (connect(), connect(), connect()):
        polls.append((wire, wire.send_fetch([(topic, 0, 0)], max_wait_ms=LONG)))
        let_the_broker_read(writer)
    wire, poll = polls.pop(hurried)
    wire.request(ApiKey.API_VERSIONS, 1)
    assert wire.fetched(poll).error_code == ErrorCode.NONE
    writer.produce(topic, batch(b"x"))
    assert [wire.fetched(poll).results[0].records.size for wire, poll in polls] == [len(batch(b"x"))] * 2


def test_beyond_a_few_early_responses_each_needs_a_response_with_records(
    connect: Any, topic: str, batch: Batch
) -> None:
    wire = connect()
    writer = connect()
    for _ in range(MAX_EARLY_RESPONSES):
        end_a_poll(wire, topic)
    assert_that_a_poll_waits(wire, writer, topic, 0, batch(b"x"))
    end_a_poll(wire, topic, 1)
    assert_that_a_poll_waits(wire, writer, topic, 1, batch(b"y"))


def test_a_busy_reader_saves_up_only_a_few_early_responses(connect: Any, topic: str, batch: Batch) -> None:
    wire = connect()
    writer = connect()
    writer.produce(topic, batch(b"x"))
    for _ in range(3 * MAX_EARLY_RESPONSES):
        assert wire.read(topic)
    for _ in range(MAX_EARLY_RESPONSES):
        end_a_poll(wire, topic, 1)
    assert_that_a_poll_waits(wire, writer, topic, 1, batch(b"y"))
