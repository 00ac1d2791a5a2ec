"""kafka-python's consumer in its own thread, as in a real program."""

import queue
import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from kafka import KafkaConsumer, TopicPartition

from interop.shared.reporting import TIMEOUT

_SETTLED_MS = 50
_JOINING_MS = 1000


class ConsumerThread:
    """Polls continuously and runs submitted calls between polls.

    The library drops the result of a join or sync that completes between two polls. Members polled in turn by
    one thread hit this in nearly every round, and never stabilise on a slow machine.
    """

    def __init__(self, consumer: KafkaConsumer) -> None:
        """`consumer` must be subscribed, and from now on used only through this object."""
        for topic in consumer.subscription():
            # A group leader that discovers partitions after its first join would rejoin.
            consumer.partitions_for_topic(topic)
        self._consumer = consumer
        self._calls: queue.SimpleQueue[Callable[[], bool]] = queue.SimpleQueue()
        self._arrived: queue.SimpleQueue[Any] = queue.SimpleQueue()
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        keep_polling = True
        while keep_polling:
            try:
                keep_polling = self._calls.get_nowait()()
            except queue.Empty:
                self._poll()

    def _poll(self) -> None:
        # A member without partitions is joining. No calls are waiting, and the join must not be interrupted.
        timeout_ms = _SETTLED_MS if self.partitions else _JOINING_MS
        try:
            for records in self._consumer.poll(timeout_ms=timeout_ms).values():
                for record in records:
                    self._arrived.put(record)
        except Exception as error:  # noqa: BLE001 - `records` re-raises the error
            self._arrived.put(error)

    @property
    def partitions(self) -> set[int]:
        """The assigned partitions of the topic."""
        assigned: set[TopicPartition] = self._consumer.assignment()
        return {each.partition for each in assigned}

    def records(self, timeout: float) -> list[Any]:
        """Return the received records, waiting the given seconds for the first. Re-raises poll errors."""
        try:
            found = [self._arrived.get(timeout=timeout)]
        except queue.Empty:
            return []
        while not self._arrived.empty():
            found.append(self._arrived.get())
        for each in found:
            if isinstance(each, Exception):
                raise each
        return found

    def do[T](self, call: Callable[[KafkaConsumer], T], keep_polling: bool = True) -> T:
        """Run `call` in the thread, between polls or as its last action. Returns its result or re-raises."""
        result: Future[T] = Future()

        def run_call() -> bool:
            try:
                result.set_result(call(self._consumer))
            except Exception as error:  # noqa: BLE001 - the caller gets the error
                result.set_exception(error)
            return keep_polling

        self._calls.put(run_call)
        return result.result(TIMEOUT)

    def close(self) -> None:
        """Leave the group, and end the thread."""
        self.do(lambda consumer: consumer.close(), keep_polling=False)
