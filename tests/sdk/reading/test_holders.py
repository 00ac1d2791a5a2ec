"""Only the task or thread that took a record finishes the record, in each way of reading."""

import asyncio
import signal
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, suppress
from itertools import islice

import pytest

import kraft
from kraft.sdk.reading import unwinding
from tests.sdk.flows.stored import values
from tests.sdk.reading.steps import Numbers, stored, take
from tests.waiting import PATIENCE, eventually


async def singly(records: kraft.Reader) -> AsyncIterator[int]:
    async for record in records:
        yield record.value


async def in_batches(records: kraft.Reader) -> AsyncIterator[int]:
    async for batch in records.batches(1):
        yield batch[0].value


async def by_polls(records: kraft.Reader) -> AsyncIterator[int]:
    while polled := await asyncio.wait_for(records.poll(PATIENCE, 1), PATIENCE):
        yield polled[0].value


each_way = pytest.mark.parametrize("way", [singly, in_batches, by_polls])


class Worker:
    """A task that loops over numbers, and stays in the body of the number 2 until `resumed` has a result."""

    def __init__(self, numbers: AsyncIterator[int], catches: tuple[type[BaseException], ...] = ()) -> None:
        self.seen: list[int] = []
        self.resumed = asyncio.get_running_loop().create_future()
        self._arrived = asyncio.Event()
        self.task = asyncio.create_task(self._run(numbers, catches))

    async def _run(self, numbers: AsyncIterator[int], catches: tuple[type[BaseException], ...]) -> None:
        with suppress(*catches):
            async for number in numbers:
                self.seen.append(number)
                if number == 2:
                    self._arrived.set()
                    await self.resumed

    async def arrive(self) -> Worker:
        await asyncio.wait_for(self._arrived.wait(), PATIENCE)
        return self

    async def end(self, ending: str) -> None:
        if ending == "cancel":
            self.task.cancel()
        else:
            self.resumed.set_exception(LookupError())
        await asyncio.gather(self.task, return_exceptions=True)


@each_way
@pytest.mark.parametrize("ending", ["cancel", "raise"])
@pytest.mark.parametrize("catches", [(), (BaseException,)], ids=["escapes", "caught"])
async def test_the_block_does_not_finish_the_record_of_another_task(numbers: Numbers, way, ending, catches):
    async with numbers.read(group=numbers.name) as records:
        await (await Worker(way(records), catches).arrive()).end(ending)
    assert await stored(numbers) == 2


async def test_a_caught_cancellation_does_not_finish_the_record(numbers: Numbers) -> None:
    async def service() -> None:
        async with numbers.read(group=numbers.name) as records:
            with suppress(asyncio.CancelledError):
                await take(records, 3)
                asyncio.current_task().cancel()
                await asyncio.Event().wait()

    await asyncio.create_task(service())
    assert await stored(numbers) == 2


async def test_no_call_of_another_task_finishes_the_record(numbers: Numbers) -> None:
    async with numbers.read(group=numbers.name) as records:
        worker = await Worker(singly(records)).arrive()
        assert await take(records, 3) == [3, 4, 5]
        await records.commit()
        assert await stored(numbers) == 2
    await worker.end("cancel")
    assert await stored(numbers) == 2


@each_way
@pytest.mark.parametrize("ending", ["cancel", "raise"])
async def test_the_next_task_gets_the_record_of_a_failed_task(numbers: Numbers, way, ending, caplog) -> None:
    async with numbers.read(group=numbers.name) as records:
        await (await Worker(way(records)).arrive()).end(ending)
        assert await take(records, 2) == [2, 3]
    assert await stored(numbers) == 4
    assert "is read again: task" in caplog.text


async def test_a_seek_skips_the_record_of_a_failed_task(numbers: Numbers) -> None:
    async with numbers.read(group=numbers.name) as records:
        await (await Worker(singly(records)).arrive()).end("raise")
        await records.seek(3, 0)
        assert await take(records, 1) == [3]


async def test_a_handler_gets_the_record_of_a_failed_task(numbers: Numbers) -> None:
    seen = []
    async with numbers.read(group=numbers.name) as records:
        await (await Worker(singly(records)).arrive()).end("raise")
        await records.handle(lambda record: seen.append(record.value), until_end=True)
    assert seen == list(range(2, 10))


async def test_a_call_that_runs_in_a_new_task_counts_for_its_caller(numbers: Numbers) -> None:
    async with numbers.read(group=numbers.name) as records:
        assert [await asyncio.create_task(take(records, 1)) for _ in range(2)] == [[0], [1]]
        await anext(records)
        await asyncio.shield(records.commit())
        assert await stored(numbers) == 3
        await asyncio.ensure_future(anext(records))
        await records.commit()
    assert await stored(numbers) == 4


@pytest.mark.parametrize("way", [singly, in_batches])
@pytest.mark.parametrize(("fails", "committed"), [(False, 3), (True, 2)])
async def test_close_waits_for_the_outcome_of_the_record(numbers: Numbers, way, fails, committed) -> None:
    async with numbers.read(group=numbers.name) as records:
        worker = await Worker(way(records)).arrive()
        closing = asyncio.create_task(records.close())
        await stored(numbers)  # a round trip, in which `close` could commit
        if fails:
            await worker.end("raise")
        else:
            worker.resumed.set_result(None)
        await closing
        assert (worker.seen, await stored(numbers)) == ([0, 1, 2], committed)


@pytest.mark.parametrize(("fails", "committed"), [(False, 3), (True, 2)])
async def test_the_body_may_close_its_reader(numbers: Numbers, fails: bool, committed: int) -> None:
    with suppress(LookupError):
        async with numbers.read(group=numbers.name) as records:
            async for record in records:
                if record.value == 2:
                    await records.close()
                    if fails:
                        raise LookupError
    assert await stored(numbers) == committed


async def test_a_handler_that_catches_the_last_cancellation_has_not_finished(numbers: Numbers) -> None:
    async def handler(record: kraft.Record) -> None:
        if record.value == 2:
            asyncio.current_task().cancel()  # `asyncio.run` cancels all tasks, and they wake in any order
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            asyncio.get_running_loop().call_soon(handling.cancel)

    async with numbers.read(group=numbers.name) as records:
        handling = asyncio.create_task(records.handle(handler))
        await asyncio.wait([handling])
    assert await stored(numbers) == 2


async def transfers(processor: kraft.Processor, ledger: kraft.Topic) -> AsyncIterator[int]:
    async for tx in processor:
        await tx.send(ledger, -tx.record.value)
        yield tx.record.value
        await tx.send(ledger, tx.record.value)


@pytest.fixture
async def ledger(k: kraft.Client, name: str) -> kraft.Topic:
    topic = k.topic(f"{name}.ledger", value=int)
    await topic.create(partitions=1)
    return topic


@pytest.mark.parametrize("ending", ["cancel", "raise"])
async def test_half_of_an_output_is_dropped(
    numbers: Numbers, ledger: kraft.Topic, ending: str, caplog
) -> None:
    async with numbers.process(group=numbers.name) as processor:
        await (await Worker(transfers(processor, ledger)).arrive()).end(ending)
    assert (await values(ledger), await stored(numbers)) == ([0, 0, -1, 1], 2)
    assert "call stop() and wait for the loop" in caplog.text


async def test_the_next_task_repeats_an_interrupted_transaction(numbers: Numbers, ledger) -> None:
    async with numbers.process(group=numbers.name, until_end=True) as processor:
        worker = await Worker(transfers(processor, ledger)).arrive()
        with pytest.raises(kraft.UsageError, match="has not finished"):
            await anext(processor)
        await worker.end("cancel")
        assert [each async for each in transfers(processor, ledger)] == list(range(2, 10))
    assert await values(ledger) == [sign * number for number in range(10) for sign in (-1, 1)]


@pytest.mark.parametrize("way", ["read", "process"])
async def test_a_block_that_is_closed_in_finally_sees_the_exception(numbers: Numbers, way: str) -> None:
    stack = AsyncExitStack()
    records = await stack.enter_async_context(getattr(numbers, way)(group=numbers.name))
    with suppress(LookupError):
        try:
            for _ in range(3):
                await anext(records)
            raise LookupError
        finally:
            await stack.aclose()
    assert await stored(numbers) == 2


@pytest.mark.parametrize("way", ["read", "process"])
async def test_a_block_in_the_cleanup_of_a_cancelled_task_finishes_its_record(numbers: Numbers, way) -> None:
    async def service() -> None:
        try:
            asyncio.current_task().cancel()
            await asyncio.Event().wait()
        finally:
            async with getattr(numbers, way)(group=numbers.name) as records:
                async for _ in records:
                    break

    await asyncio.wait([asyncio.create_task(service())])
    assert await stored(numbers) == 1


@pytest.mark.parametrize("error", [asyncio.CancelledError, LookupError])
async def test_a_commit_in_finally_keeps_the_interrupted_record(numbers: Numbers, error) -> None:
    with suppress(error):
        async with numbers.read(group=numbers.name, enable_auto_commit=False) as records:
            try:
                await take(records, 3)
                raise error
            finally:
                await records.commit()
    assert await stored(numbers) == 2


# -- exceptions that are caught inside the block ------------------------------------------------------

each_loop = pytest.mark.parametrize("way", ["read", "batches", "process"])


def opened(topic: kraft.Topic | kraft.sync.Topic, way: str):
    return topic.process(group=topic.name) if way == "process" else topic.read(group=topic.name)


def items_of(source, way: str):
    return source.batches(1) if way == "batches" else source


def fail() -> None:
    raise LookupError


def offset_of(item) -> int:
    return getattr(item, "record", item).offset


@each_loop
@pytest.mark.parametrize(
    ("ending", "committed"), [("break", 3), ("timeout", 2), ("raise", 2), ("timeout, commit", 2), ("skip", 3)]
)
async def test_a_caught_exception_is_no_break(numbers: Numbers, way, ending, committed) -> None:
    async with opened(numbers, way) as source:
        try:
            async with asyncio.timeout(None) as timeout:
                async for item in items_of(source, way):
                    if offset_of(item) < 2:
                        continue
                    if ending == "break":
                        break
                    if ending.startswith("timeout"):
                        timeout.reschedule(0)
                        await asyncio.Event().wait()
                    fail()
        except TimeoutError:
            if ending == "timeout, commit" and way != "process":
                await source.commit()
        except LookupError:
            if ending == "skip":
                await (item if way == "process" else source).commit()
    assert await stored(numbers) == committed


@each_loop
async def test_the_next_loop_gets_the_record_of_a_failed_loop(numbers: Numbers, way: str, caplog) -> None:
    seen = []
    async with opened(numbers, way) as source:
        for last in (1, 2):
            with suppress(LookupError):
                async for item in items_of(source, way):
                    seen.append(offset_of(item))
                    if seen[-1] == last:
                        raise LookupError
    assert (seen, await stored(numbers)) == ([0, 1, 1, 2], 2)
    assert "is read again: an exception has left the loop" in caplog.text


async def passed_on(items):
    async for item in items:
        yield item


@each_loop
@pytest.mark.parametrize("taking", ["anext", "generator"])
@pytest.mark.parametrize("commits", [False, True], ids=["caught", "committed"])
async def test_an_unseen_ending_leaves_the_record_unfinished(numbers, way, taking, commits, caplog) -> None:
    async with opened(numbers, way) as source:
        items = items_of(source, way) if taking == "anext" else passed_on(items_of(source, way))
        with suppress(LookupError):
            item = [await anext(items) for _ in range(3)][-1]
            await (item if way == "process" else source).commit() if commits else fail()
    assert (await stored(numbers), "commit()" in caplog.text) == ((3, False) if commits else (2, True))


async def test_a_caught_exception_leaves_a_whole_poll_unfinished(numbers: Numbers) -> None:
    async with numbers.read(group=numbers.name) as records:
        await records.poll(PATIENCE, 2)
        with suppress(LookupError):
            for _ in await records.poll(PATIENCE, 3):
                fail()
    assert await stored(numbers) == 2


@each_loop
async def test_an_earlier_break_does_not_finish_a_later_record(numbers: Numbers, way: str) -> None:
    async with opened(numbers, way) as source:
        async for _ in items_of(source, way):
            break
        await anext(items_of(source, way))
    assert await stored(numbers) == 1


@each_loop
async def test_a_generator_that_breaks_has_finished_its_record(numbers: Numbers, way: str, caplog) -> None:
    async def first(items):
        async for item in items:
            yield offset_of(item)
            break

    async with opened(numbers, way) as source:
        assert [each for _ in range(3) async for each in first(items_of(source, way))] == [0, 1, 2]
    assert (await stored(numbers), caplog.text) == (3, "")


@each_loop
async def test_the_next_loop_gets_the_record_of_a_generator(numbers: Numbers, way: str) -> None:
    seen = []
    async with opened(numbers, way) as source:
        for last in (1, 2):
            with suppress(LookupError):
                async for item in passed_on(items_of(source, way)):
                    seen.append(offset_of(item))
                    if seen[-1] == last:
                        fail()
    assert (seen, await stored(numbers)) == ([0, 1, 1, 2], 2)


async def test_a_body_that_catches_its_exception_goes_on(numbers: Numbers) -> None:
    async with numbers.read(group=numbers.name, enable_auto_commit=False) as records:
        async for record in records:
            try:
                fail()
            except LookupError:
                if record.value == 2:
                    break
            finally:
                await records.commit()
    assert await stored(numbers) == 3


async def test_a_commit_in_finally_drops_half_of_an_output(numbers: Numbers, ledger: kraft.Topic) -> None:
    with suppress(ZeroDivisionError):
        async with numbers.process(group=numbers.name) as processor:
            async for tx in processor:
                try:
                    await tx.send(ledger, tx.record.value)
                    await tx.send(ledger, 10 // (1 - tx.record.value))
                finally:
                    await tx.commit()
    assert (await values(ledger), await stored(numbers)) == ([0, 10], 1)


# -- a Python that the tests do not cover -------------------------------------------------------------


@pytest.fixture
def untested_python(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(unwinding, "READS_FRAMES", False)


@each_loop
@pytest.mark.usefixtures("untested_python")
@pytest.mark.parametrize(
    ("ending", "committed"), [("break", 2), ("raise", 2), ("skip", 2), ("commit, break", 3)]
)
async def test_an_untested_python_repeats_the_last_record(numbers: Numbers, way, ending, committed) -> None:
    async with opened(numbers, way) as source:
        try:
            async for item in items_of(source, way):
                if offset_of(item) < 2:
                    continue
                if ending == "commit, break":
                    await (item if way == "process" else source).commit()
                if ending.endswith("break"):
                    break
                fail()
        except LookupError:
            if ending == "skip":
                await (item if way == "process" else source).commit()
    assert await stored(numbers) == committed


@pytest.mark.usefixtures("untested_python")
async def test_an_untested_python_commits_a_job_that_has_reached_its_end(numbers: Numbers) -> None:
    async with numbers.read(group=numbers.name, until_end=True) as records:
        async for record in records:
            last = record.offset
    assert await stored(numbers) == last + 1


# -- threads ------------------------------------------------------------------------------------------


@pytest.fixture
def blocking(bootstrap: str, name: str) -> Iterator[kraft.sync.Topic]:
    with kraft.sync.connect(bootstrap, fetch_max_wait_ms=20) as client:
        topic = client.topic(name, value=int)
        topic.create(partitions=1)
        topic.send_many(range(10))
        yield topic


def next_offset(topic: kraft.sync.Topic) -> int:
    with topic.read(group=topic.name) as records:
        return next(records).offset


def loop_until_two(records: Iterator, at_two: Callable[[], object] = lambda: 1 / 0) -> None:
    for number, _ in enumerate(records):
        if number == 2:
            at_two()


@pytest.mark.parametrize("way", ["read", "process"])
def test_the_block_does_not_finish_the_record_of_another_thread(blocking, way: str) -> None:
    with ThreadPoolExecutor(1) as threads, getattr(blocking, way)(group=blocking.name) as records:
        assert isinstance(threads.submit(loop_until_two, records).exception(PATIENCE), ZeroDivisionError)
    assert next_offset(blocking) == 2


def test_the_next_thread_gets_the_record_of_an_ended_thread(blocking) -> None:
    with blocking.read(group=blocking.name) as records:
        with ThreadPoolExecutor(1) as threads:
            threads.submit(loop_until_two, records)
        assert next(records).offset == 2


@pytest.mark.parametrize(("fails", "committed"), [(False, 3), (True, 2)])
def test_a_signal_handler_closes_the_reader_during_a_record(blocking, fails: bool, committed: int) -> None:
    def body() -> None:
        signal.raise_signal(signal.SIGUSR1)
        if fails:
            raise LookupError

    assert threading.current_thread() is threading.main_thread()
    before = signal.signal(signal.SIGUSR1, lambda *_: records.close())
    try:
        with suppress(LookupError), blocking.read(group=blocking.name) as records:
            loop_until_two(records, body)
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert next_offset(blocking) == committed


@pytest.mark.parametrize("way", ["read", "process"])
def test_a_blocking_block_that_is_closed_in_finally_sees_the_exception(blocking, way: str) -> None:
    stack = ExitStack()
    with suppress(ZeroDivisionError):
        try:
            loop_until_two(stack.enter_context(getattr(blocking, way)(group=blocking.name)))
        finally:
            stack.close()
    assert next_offset(blocking) == 2


def test_a_commit_after_ctrl_c_keeps_the_interrupted_record(blocking) -> None:
    with suppress(KeyboardInterrupt), blocking.read(group=blocking.name) as records:
        try:
            loop_until_two(records, lambda: signal.default_int_handler(signal.SIGINT, None))
        finally:
            records.commit()
    assert next_offset(blocking) == 2


def test_offsets_finish_the_records_that_a_thread_pool_has_polled(blocking, caplog) -> None:
    with ThreadPoolExecutor(1) as threads, blocking.read(group=blocking.name) as records:
        last = threads.submit(records.poll, PATIENCE, 3).result()[-1]
        records.commit()
        records.commit()
        assert caplog.text.count("pass their offsets") == 1
        records.commit({last.topic_partition: last.offset + 1})
    assert next_offset(blocking) == 3

    with ThreadPoolExecutor(1) as threads, blocking.read(group=blocking.name) as records:
        last = threads.submit(records.poll, PATIENCE, 3).result()[-1]
        records.commit({last.topic_partition: last.offset + 1})
    assert (next_offset(blocking), caplog.text.count("pass their offsets")) == (last.offset + 1, 1)


@each_loop
@pytest.mark.parametrize(("ending", "committed"), [("break", 3), ("raise", 2), ("skip", 3), ("finally", 2)])
def test_a_caught_exception_is_no_break_of_a_blocking_loop(blocking, way, ending, committed) -> None:
    with opened(blocking, way) as source:
        try:
            for item in items_of(source, way):
                commit = (item if way == "process" else source).commit
                try:
                    if offset_of(item) == 2:
                        if ending == "break":
                            break
                        fail()
                finally:
                    if ending == "finally":
                        commit()
        except LookupError:
            if ending == "skip":
                commit()
    assert next_offset(blocking) == committed


each_wrapper = pytest.mark.parametrize(
    "wrap",
    [lambda items: islice(items, 100), lambda items: (item for _, item in enumerate(items)), iter],
    ids=["islice", "enumerate", "iter"],
)


@each_loop
@each_wrapper
def test_a_wrapped_loop_never_skips_a_failed_record(blocking, way: str, wrap) -> None:
    seen = []
    with opened(blocking, way) as source:
        for last in (1, 2):
            with suppress(LookupError):
                for item in wrap(items_of(source, way)):
                    seen.append(offset_of(item))
                    if seen[-1] == last:
                        fail()
    assert (seen, next_offset(blocking)) == ([0, 1, 1, 2], 2)


@pytest.mark.parametrize("way", ["read", "process"])
def test_a_wrapped_loop_that_reaches_the_end_commits_all_in_silence(blocking, way: str, caplog) -> None:
    with getattr(blocking, way)(group=blocking.name, until_end=True) as source:
        assert len(list(enumerate(source))) == 10
    blocking.send(10)
    assert (caplog.text, next_offset(blocking)) == ("", 10)


def test_one_iterator_goes_on_through_several_loops(blocking, caplog) -> None:
    with blocking.read(group=blocking.name) as records:
        rest = iter(records)
        seen = [next(rest).value, *(each.value for _ in range(2) for each in islice(rest, 2))]
        for record in rest:
            seen.append(record.value)
            break
    assert (seen, caplog.text, next_offset(blocking)) == ([0, 1, 2, 3, 4, 5], "", 6)


def test_the_body_of_a_loop_may_take_further_records(blocking, caplog) -> None:
    with blocking.read(group=blocking.name, until_end=True) as records:
        parts = []
        for head in records:
            parts += [[each.value for each in (head, *islice(records, 4))]]
    assert (parts, caplog.text) == ([[0, 1, 2, 3, 4], [5, 6, 7, 8, 9]], "")


def test_a_wrapped_loop_that_waits_has_finished_its_last_record(blocking) -> None:
    def loop() -> None:
        for _number, _record in enumerate(records):
            pass

    reader = blocking.read(group=blocking.name, auto_commit_interval_ms=10)
    with reader as records, ThreadPoolExecutor(1) as threads:
        threads.submit(loop)
        try:
            eventually(lambda: [*records.committed().values()] == [10])
        finally:
            records.close()


@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("way", ["list", "loop"])
def test_slices_follow_each_other(blocking, size: int, way: str, caplog) -> None:
    seen = []
    with blocking.read(group=blocking.name, until_end=True) as records:
        for _ in range(11):
            for record in list(islice(records, size)) if way == "list" else islice(records, size):
                seen += [record.value]
    assert (seen, caplog.text) == ([*range(10)], "")


@pytest.mark.parametrize("way", ["list", "loop"])
def test_a_failure_within_a_wrapper_does_not_use_it_up(blocking, way: str) -> None:
    def work(record: kraft.Record) -> None:
        seen.append(record.offset)
        if seen == [0, 1]:
            fail()

    seen = []
    with blocking.read(group=blocking.name) as records:
        for _ in range(2):
            with suppress(LookupError):
                if way == "list":
                    list(map(work, islice(records, 2)))
                else:
                    for _ in map(work, islice(records, 2)):
                        pass
    assert seen == [0, 1, 1, 2]


def test_a_commit_ends_the_warnings_of_a_wrapped_loop(blocking, caplog) -> None:
    for commits in (False, True):
        caplog.clear()
        with blocking.read(group=f"{blocking.name}-{commits}") as records:
            for _ in range(2):
                for _ in enumerate(records):
                    break
                if commits:
                    records.commit()
        assert caplog.text.count("call commit()") == (0 if commits else 2)


@pytest.mark.usefixtures("untested_python")
def test_an_untested_python_repeats_the_last_record_of_a_used_up_wrapper(blocking) -> None:
    with blocking.read(group=blocking.name) as records:
        parts = [[record.value for record in islice(records, 3)] for _ in range(2)]
    assert parts == [[0, 1, 2], [2, 3, 4]]
