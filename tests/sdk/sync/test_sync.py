"""The synchronous client does everything that the asynchronous client does, and leaves no thread."""

import asyncio
import re
import signal
import sqlite3
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import islice

import pytest

import kraft
from kraft.sdk.workers import WorkerThreads

Numbers = kraft.sync.Topic[int, int]


@pytest.fixture
def k(bootstrap: str) -> Iterator[kraft.sync.Client]:
    of_other_tests = set(threading.enumerate())
    with kraft.sync.connect(bootstrap, fetch_max_wait_ms=20) as client:
        yield client
    left = set(threading.enumerate()) - of_other_tests
    assert "kraft-client" not in [each.name for each in left]
    for worker in [each for each in left if each.name == "kraft-worker"]:
        worker.join(30)
        assert not worker.is_alive()


@pytest.fixture
def numbers(k: kraft.sync.Client, name: str) -> Numbers:
    topic = k.topic(name, value=int, key=int)
    topic.create()
    topic.send_many(range(10), key=lambda number: number % 2)
    return topic


def first(topic: Numbers, count: int, group: str | None = None) -> list[int]:
    with topic.read(group=group) as records:
        return [record.value for record in islice(records, count)]


def test_sending_and_managing(k: kraft.sync.Client, numbers: Numbers) -> None:
    numbers.send_soon(10, headers={"a": "b"})
    assert numbers.send(11).offset == 11
    with closing(sqlite3.connect(":memory:")) as database, pytest.raises(kraft.SerializationError):
        numbers.send_many(row[0] for row in database.execute("values (12), ('text')"))
    numbers.send(13, after=0.01)
    assert first(numbers, 14) == list(range(14))
    assert (numbers.partitions(), numbers.name in k.topics()) == (1, True)
    numbers.delete()


def test_threads_share_a_client(k: kraft.sync.Client, numbers: Numbers) -> None:
    def send(thread: int) -> None:
        for number in range(10 + thread, 8010, 4):
            numbers.send_soon(number)
        k.flush()

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(send, range(4)))
    found = first(numbers, 8010)
    for rest in range(4):
        assert [each for each in found if each % 4 == rest] == list(range(rest, 8010, 4))


def test_moving_through_a_topic(k: kraft.sync.Client, numbers: Numbers, name: str) -> None:
    with k.read([numbers], group=name) as records:
        (partition,) = records.assigned()
        assert next(records.batches(3)).values() == [0, 1, 2]
        records.commit()
        assert records.committed() == records.positions == {partition: 3}
        records.pause()
        assert (records.paused, records.poll(0)) == (records.assignment, [])
        records.resume()
        records.seek(records.end_offsets()[partition] - 1)
        assert next(records).value == 9
        records.rewind()
        assert next(records).value == 3
        records.seek_time(0)
        assert next(records).value == 0
    with k.read(re.compile(name), value=int) as records:
        assert next(records).value == 0


def test_a_failed_record_is_read_again(numbers: Numbers, name: str) -> None:
    with suppress(KeyboardInterrupt), numbers.read(group=name) as records:
        for record in records:
            if record.value == 4:
                raise KeyboardInterrupt
    assert first(numbers, 1, name) == [4]


def test_callbacks_run_on_the_reading_thread_and_may_use_the_reader(numbers: Numbers, name: str) -> None:
    threads = []

    def assigned(partitions: tuple[kraft.TopicPartition, ...]) -> None:
        threads.append(threading.current_thread())
        records.seek(7, *partitions)

    with numbers.read(
        group=name, enable_auto_commit=False, on_assigned=assigned, on_revoked=lambda _: records.commit()
    ) as records:
        for record in records:
            assert record.value == 7
            break
    assert threads == [threading.current_thread()]
    assert first(numbers, 1, name) == [8]


@pytest.mark.parametrize("error", [ZeroDivisionError, KeyboardInterrupt])
def test_an_exception_of_a_callback_reaches_the_caller(numbers: Numbers, error: type[BaseException]) -> None:
    def fail(_: object) -> None:
        raise error

    with pytest.raises(error), numbers.read(group=numbers.name, on_assigned=fail) as records:
        next(records)


def test_a_callback_may_close_its_reader(numbers: Numbers) -> None:
    def close(_: object) -> None:
        records.close()

    with numbers.read(group=numbers.name, on_assigned=close, on_revoked=close) as records:
        assert list(records) == []


def test_a_callback_cannot_close_its_client(k: kraft.sync.Client, numbers: Numbers) -> None:
    reader = numbers.read(group=numbers.name, on_assigned=lambda _: k.close())
    with reader as records, pytest.raises(kraft.UsageError, match="cannot close its client"):
        next(records)


def test_another_thread_ends_the_iteration(k: kraft.sync.Client, numbers: Numbers) -> None:
    with ThreadPoolExecutor(2) as threads, numbers.read() as records, numbers.read() as others:
        reading = threads.submit(list, records)
        interrupted = threads.submit(list, others.batches())
        records.close()
        reading.result(30)
        k.close()
        assert isinstance(interrupted.exception(30), kraft.ClientClosedError)
    for call in (k.flush, k.__enter__, numbers.read, lambda: numbers.send_soon(1), lambda: numbers.send(1)):
        with pytest.raises(kraft.ClientClosedError, match="connect again"):
            call()


def test_handlers_run_on_threads(k: kraft.sync.Client, numbers: Numbers, name: str) -> None:
    both_keys = threading.Barrier(2, timeout=30)
    seen = []

    def handle(record: kraft.Record[int, int]) -> None:
        if record.value < 2:
            both_keys.wait()
        seen.append(record.value)
        assert record.value != 4

    with numbers.read(group=name, retries=1, backoff=0, dead_letter=f"{name}.failed") as records:
        records.handle(handle, concurrency=2, until_end=True)
    assert [each for each in seen if each % 2 == 0] == [0, 2, 4, 4, 6, 8]
    failed = k.topic(f"{name}.failed", value=int, key=int)
    assert first(failed, 1) == [4]
    assert failed.replay() == 1


def test_a_handler_may_close_its_reader_and_must_not_be_async(numbers: Numbers) -> None:
    async def never_awaited(_: object) -> None: ...

    with numbers.read() as records:
        with pytest.raises(kraft.UsageError, match="plain function"):
            records.handle(never_awaited)
        with pytest.raises(kraft.HandlerError, match="plain function"):
            records.handle(lambda record: never_awaited(record.value))
    with numbers.read() as records:
        records.handle(lambda _: records.close())


async def test_a_cancelled_handler_ends_only_with_its_thread_or_its_client() -> None:
    workers = WorkerThreads()
    released = threading.Event()
    hanging = threading.Event()
    slow, hung = (asyncio.create_task(workers.run(each.wait, 30)) for each in (released, hanging))
    for _ in range(5):
        await asyncio.sleep(0)
        assert slow.cancel()
    released.set()
    await asyncio.wait([slow])
    workers.stop()
    hung.cancel()
    await asyncio.wait([hung])
    hanging.set()
    assert (slow.cancelled(), hung.cancelled()) == (True, True)


def test_transactions_and_processing(k: kraft.sync.Client, numbers: Numbers, name: str) -> None:
    out = k.topic(f"{name}.out", value=int, key=int)
    out.create()
    with suppress(KeyboardInterrupt), k.transaction() as aborted:
        aborted.send(out, -2)
        raise KeyboardInterrupt
    with k.transaction() as committed:
        committed.send(out, -1)
    for tx in numbers.process(group=name):
        tx.send(out, tx.record.value)
        if tx.record.value == 3:
            break
    with numbers.process(group=name) as processor:
        for tx in processor:
            tx.send(out, tx.record.value)
            tx.commit()
            processor.stop()
    for tx in numbers.process(group=name, until_end=True):
        tx.send(out, tx.record.value)
    assert first(out, 11) == list(range(-1, 10))


def test_a_handler_that_exits_leaves_its_record_uncommitted(numbers: Numbers, name: str) -> None:
    def leave(_: object) -> None:
        raise SystemExit(3)

    with pytest.raises(SystemExit, match="3"), numbers.read(group=name, dead_letter=f"{name}.f") as records:
        records.handle(leave, concurrency=2, until_end=True)
    with numbers.read(group=name) as records:
        assert next(records).offset == 0


def test_a_generator_is_no_handler(numbers: Numbers) -> None:
    def generator(record: object):
        yield record

    with numbers.read() as records, pytest.raises(kraft.HandlerError, match="yield"):
        records.handle(lambda record: generator(record.value), until_end=True)
    with numbers.read() as records, pytest.raises(kraft.UsageError, match="yield"):
        records.handle(generator, until_end=True)


def test_a_signal_handler_closes_a_handling_reader_with_a_callback(numbers: Numbers, name: str) -> None:
    def interrupt(record: kraft.Record) -> None:
        while not interrupted.wait(0.01):  # Python can miss a signal that comes just before a wait
            signal.pthread_kill(reading, signal.SIGUSR1)

    def close(*_: object) -> None:
        if once.acquire(blocking=False):
            interrupted.set()
            records.close()

    reading = threading.get_ident()
    revoking = []
    once = threading.Lock()
    interrupted = threading.Event()
    before = signal.signal(signal.SIGUSR1, close)
    try:
        with numbers.read(group=name, on_revoked=lambda _: revoking.append(threading.get_ident())) as records:
            records.handle(interrupt)
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert revoking == [reading]
