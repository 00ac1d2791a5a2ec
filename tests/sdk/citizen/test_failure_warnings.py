"""A refused or lost request is reported as a warning, and the same program is silent once it succeeds."""

import asyncio
from contextlib import suppress

import pytest

import kraft
from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from tests.sdk.citizen.gateway import Gateway
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.cluster

HOUR_MS = 3_600_000


def lines_with(words: str, caplog: pytest.LogCaptureFixture) -> int:
    return sum(words in each.getMessage() for each in caplog.records if each.levelname == "WARNING")


async def test_a_queue_that_may_not_create_its_dead_letter_topic(gateway, numbers, name) -> None:
    def deny(response) -> None:
        for topic in response.topics:
            topic.error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED

    gateway.edits[ApiKey.CREATE_TOPICS] = deny
    with pytest.raises(kraft.SecurityError, match="would drop failed tasks"):
        async with numbers.queue(name, deliver_delayed=False):
            pass
    del gateway.edits[ApiKey.CREATE_TOPICS]
    async with numbers.queue(name, deliver_delayed=False) as queue:
        assert queue.dead_letter == f"dlq.{name}"


async def test_a_refused_automatic_commit(gateway: Gateway, numbers, name: str, caplog) -> None:
    async with numbers.read(group=name, auto_commit_interval_ms=50) as records:
        await anext(records)
        gateway.fail(ApiKey.OFFSET_COMMIT, ErrorCode.INVALID_COMMIT_OFFSET_SIZE)
        await anext(records)
        await until(lambda: lines_with(f"the automatic commit of group {name} failed", caplog))
        await records.commit()
    assert lines_with("the automatic commit", caplog) == 1


async def test_a_lasting_outage_gets_reminders_until_it_ends(gateway, numbers, caplog, monkeypatch) -> None:
    monkeypatch.setattr("kraft.client.reachability._REMINDER", 0)
    gateway.go_down()
    sending = asyncio.create_task(numbers.send(3))
    await until(lambda: lines_with("no broker has been reachable for", caplog))
    gateway.is_down = False
    await sending
    caplog.clear()
    await numbers.send(4)
    assert not lines_with("no broker", caplog)


async def test_a_last_commit_that_times_out(gateway: Gateway, numbers, name, caplog) -> None:
    for limit_ms, delays in ((1, {ApiKey.OFFSET_COMMIT: 0.1}), (HOUR_MS, {})):
        gateway.delays = delays
        with suppress(ZeroDivisionError):
            async with numbers.read(
                group=f"{name}-{limit_ms}", auto_commit_interval_ms=HOUR_MS, cleanup_timeout_ms=limit_ms
            ) as records:
                async for record in records:
                    _ = 1 / (record.value - 1)
        assert lines_with("the last commit of group", caplog) == 1


async def test_a_handlers_last_commit_that_is_refused(gateway, numbers, name, caplog) -> None:
    gateway.fail(ApiKey.OFFSET_COMMIT, ErrorCode.INVALID_COMMIT_OFFSET_SIZE, times=1000)
    for group in (f"{name}-refused", f"{name}-accepted"):
        with pytest.raises((kraft.HandlerError, kraft.KafkaError)):
            async with numbers.read(group=group, cleanup_timeout_ms=HOUR_MS) as records:
                await records.handle(lambda record: 1 / (record.value - 1))
        assert lines_with("the last commit failed", caplog) == 1
        gateway.edits.clear()


async def test_a_background_handler_that_cannot_close(gateway: Gateway, numbers, name: str, caplog) -> None:
    async def handle_and_close(group: str, *, is_refused: bool) -> None:
        seen: list[int] = []
        reader = numbers.read(group=group, auto_commit_interval_ms=HOUR_MS)
        gateway.responses.clear()
        async with reader.handle_in_background(lambda record: seen.append(record.offset)):
            # The first commit comes at once, and the next one at the close.
            await until(lambda: ApiKey.OFFSET_COMMIT in dict(gateway.responses))
            if is_refused:
                gateway.fail(ApiKey.OFFSET_COMMIT, ErrorCode.INVALID_COMMIT_OFFSET_SIZE)
            last = await numbers.send(3)
            await until(lambda: last.offset in seen)

    with suppress(kraft.KafkaError):
        await handle_and_close(f"{name}-refused", is_refused=True)
    assert lines_with("has not closed cleanly", caplog) == 1
    await handle_and_close(f"{name}-accepted", is_refused=False)
    assert lines_with("has not closed cleanly", caplog) == 1


async def test_a_relay_that_may_not_write(gateway: Gateway, numbers, name: str, caplog) -> None:
    async with kraft.connect(gateway.address) as k:
        await k.topic(name, value=int).send(3, after=0.01)
    gateway.fail(ApiKey.INIT_PRODUCER_ID, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, times=1000)
    async with kraft.connect(gateway.address) as k, k.topic(name).read():
        await until(lambda: lines_with("cannot deliver the delayed records", caplog))
    gateway.edits.clear()
    caplog.clear()
    async with asyncio.timeout(PATIENCE), numbers.read() as records:
        assert [(await anext(records)).value for _ in range(4)] == [0, 1, 2, 3]
    assert not lines_with("cannot deliver", caplog)


async def test_a_dead_letter_topic_whose_limit_may_not_be_raised(gateway, k, name: str, caplog) -> None:
    def deny(response) -> None:
        for resource in response.responses:
            resource.error_code = ErrorCode.TOPIC_AUTHORIZATION_FAILED

    await k.topic(name).create(partitions=1)
    await k.topic(name).send(bytes(10_000))
    gateway.edits[ApiKey.INCREMENTAL_ALTER_CONFIGS] = deny
    for failed in (f"{name}.denied", f"{name}.allowed"):
        await k.topic(failed).create(partitions=1, config={"max.message.bytes": 5000})
        with suppress(kraft.KafkaError, kraft.HandlerError):  # the first dead letter may not fit
            async with k.topic(name).read(group=failed, dead_letter=failed) as records:
                await records.handle(lambda record: record.reject(), until_end=True)
        assert lines_with("cannot follow that of", caplog) == 1
        gateway.edits.clear()


async def test_a_refused_record_that_a_failing_block_cannot_raise(gateway, numbers, name, caplog) -> None:
    gateway.fail(ApiKey.PRODUCE, ErrorCode.INVALID_RECORD)
    for _ in ("refused", "accepted"):
        with suppress(LookupError):
            async with kraft.connect(gateway.address) as k:
                await k.topic(name, value=int).send_soon(3)
                raise LookupError
        assert lines_with("of the earlier records of send_soon failed", caplog) == 1
