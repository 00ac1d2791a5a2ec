"""However a producer ends, it leaves no waiting callers and no running tasks."""

import asyncio
from typing import Any

import pytest

from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.cluster import ClusterClient, ClusterOptions
from kraft.client.connections import dial_tcp
from kraft.client.errors import OutcomeUnknownError, SecurityError
from kraft.client.producer import IdempotentProducer
from kraft.client.producing.lanes import ProducerOptions, closed

TOPIC = "t"
IMPATIENT = ClusterOptions(connect_timeout=0.5, metadata_timeout=0.1)
AT_ONCE = ProducerOptions(linger=0.0)


async def test_whoever_waits_hears_that_the_producer_is_closed(
    fake: Any, caplog: pytest.LogCaptureFixture
) -> None:
    asked = asyncio.Event()
    async with (
        ClusterClient(fake.bootstrap, ClusterOptions(request_timeout=0.1)) as cluster,
        asyncio.timeout(10),
    ):
        producer = IdempotentProducer(cluster, ProducerOptions(linger=0.0, buffer_size=10))
        await (await producer.send(TOPIC, b"0", partition=0))
        fake.before = lambda node_id, key: asked.set()
        fake.silent |= {1, 2}
        sent = await producer.send(TOPIC, b"1", partition=0)
        await asked.wait()
        late = asyncio.create_task(producer.send(TOPIC, b"2", partition=0))
        flushing = asyncio.create_task(producer.flush())
        await producer.__aexit__(ZeroDivisionError, ZeroDivisionError(), None)
        assert "unacknowledged records: 1" in caplog.text
        with pytest.raises(OutcomeUnknownError, match="closed"):
            await sent
        for waiting in (late, flushing):
            with pytest.raises(KafkaError, match="closed"):
                await waiting


async def test_closing_warns_only_after_a_record_has_failed(fake: Any, caplog: Any) -> None:
    fake.failures.append(ErrorCode.INVALID_RECORD)
    async with ClusterClient(fake.bootstrap) as cluster:
        for _ in range(2):
            producer = IdempotentProducer(cluster, AT_ONCE)
            await asyncio.gather(await producer.send(TOPIC, b"0", partition=0), return_exceptions=True)
            await producer.close(wait=False)
            assert caplog.text.count("closing the producer") == 1
    assert "after records have failed: INVALID_RECORD" in caplog.text


@pytest.mark.parametrize("partition", [0, 1])
async def test_a_closed_producer_takes_nothing(fake: Any, partition: int) -> None:
    async with ClusterClient(fake.bootstrap) as cluster, asyncio.timeout(10):
        async with IdempotentProducer(cluster, AT_ONCE) as producer:
            await producer.send(TOPIC, b"0", partition=0)
        with pytest.raises(KafkaError, match="closed"):
            await producer.send(TOPIC, b"1", partition=partition)


async def test_a_record_that_cannot_be_written_fails_instead_of_waiting(fake: Any) -> None:
    async with ClusterClient(fake.bootstrap) as cluster, asyncio.timeout(10):
        producer = IdempotentProducer(cluster, AT_ONCE)
        sent = await producer.send(TOPIC, b"0", partition=0, timestamp_ms=1 << 80)
        with pytest.raises(KafkaError, match="UNKNOWN_SERVER_ERROR") as raised:
            await sent
        assert raised.value.__cause__ is not None
        with pytest.raises(KafkaError, match="UNKNOWN_SERVER_ERROR"):
            await producer.flush()
        await producer.__aexit__(KafkaError, raised.value, None)


@pytest.mark.parametrize("record", [{"value": "text"}, {"value": b"", "key": "text"}])
async def test_text_is_refused_at_once_and_spoils_nothing(fake: Any, record: Any) -> None:
    async with (
        ClusterClient(fake.bootstrap) as cluster,
        asyncio.timeout(10),
        IdempotentProducer(cluster, AT_ONCE) as producer,
    ):
        with pytest.raises(TypeError, match="bytes"):
            await producer.send(TOPIC, partition=0, **record)
        assert await (await producer.send(TOPIC, b"0", partition=0)) == 0


async def test_a_producer_without_a_producer_id_gives_up_in_time_and_asks_no_more(fake: Any) -> None:
    before = asyncio.all_tasks()
    fake.silent |= {1, 2}
    async with ClusterClient(fake.bootstrap, IMPATIENT) as cluster, asyncio.timeout(10):
        producer = IdempotentProducer(cluster, ProducerOptions(linger=0.0, delivery_timeout=0.1))
        sent = await producer.send(TOPIC, b"0", partition=0)
        with pytest.raises(KafkaError, match="REQUEST_TIMED_OUT: no producer id within"):
            await sent
        with pytest.raises(KafkaError, match="REQUEST_TIMED_OUT"):
            await producer.__aexit__(None, None, None)
    left = {str(task.get_coro()) for task in asyncio.all_tasks() - before}
    assert not [each for each in left if "IdempotentProducer" in each]


async def test_a_refused_login_elsewhere_does_not_end_the_watch_over_a_silent_leader(fake: Any) -> None:
    async def dial(*arguments: Any) -> None:
        if fake.silent:
            fake.silent.clear()
            raise SecurityError("The token function failed.")
        await dial_tcp(*arguments)

    options = ProducerOptions(linger=0.0, stall_check=0.01)
    async with ClusterClient(fake.bootstrap, IMPATIENT, dial) as cluster, asyncio.timeout(10):
        producer = IdempotentProducer(cluster, options)
        await (await producer.send(TOPIC, b"0", partition=0))
        fake.silent.add(1)
        fake.move(0, 2)
        assert await (await producer.send(TOPIC, b"1", partition=0)) == 1
        await producer.close(wait=False)


async def test_a_cancelled_abort_ends_all_lanes(fake: Any) -> None:
    asked = asyncio.Event()
    async with ClusterClient(fake.bootstrap) as cluster, IdempotentProducer(cluster, AT_ONCE) as producer:
        await (await producer.send(TOPIC, b"0", partition=0))
        fake.before = lambda node_id, key: node_id == 1 and asked.set()
        fake.silent |= {1, 2}
        sent = [await producer.send(TOPIC, b"1", partition=each) for each in (0, 1)]
        await asked.wait()
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await producer.outbox.abandon(closed(), 30)
        assert [each.done for each in sent] == [True, True]
