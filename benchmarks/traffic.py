"""A producer that keeps sending during faults and measures gaps in acknowledgements.

An idempotent confluent-kafka producer sends a small record every 2 ms from its own thread, and records
acknowledgement times.
"""

import asyncio
import threading
import time
from types import TracebackType
from typing import Self

from confluent_kafka import KafkaError, Message, Producer

from benchmarks.clients import ClientFailedError, Setting, quiet

PACE = 0.002
STEADY = 0.1
"""Maximum age in seconds of the last acknowledgement while traffic counts as flowing."""
TIMEOUT = 60.0


class Traffic:
    """Sends inside a `with` block.

    On exit, raises ClientFailedError if a record was rejected or never acknowledged. Times come from
    `time.perf_counter`. `pause` slows the producer down by so many seconds for each record.
    """

    def __init__(self, bootstrap: str, topic: str, settings: dict[str, Setting], pause: float = 0.0) -> None:
        self._pause = pause
        self._longest_wait = 0.0
        self._producer = Producer({**quiet(bootstrap), "enable.idempotence": True, **settings})
        self._topic = topic
        self._acknowledged: list[float] = []
        self._refused: list[KafkaError] = []
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._send)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stop.set()
        self._thread.join()
        left = self._producer.flush(10 if error is None else 0)
        if error is None and (left or self._refused):
            raise ClientFailedError(f"{left} records unacknowledged, refused: {self._refused[:3]}")

    @property
    def acknowledged(self) -> int:
        """Number of records acknowledged so far."""
        return len(self._acknowledged)

    def _send(self) -> None:
        number = 0
        while not self._stop.is_set():
            self._producer.produce(self._topic, b"%d" % number, on_delivery=self._reported)
            number += 1
            self._producer.poll(PACE)
            if self._pause:
                self._stop.wait(self._pause)

    def _reported(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self._acknowledged.append(time.perf_counter())
            self._longest_wait = max(self._longest_wait, message.latency() or 0.0)
        else:
            self._refused.append(error)

    async def flows(self, since: float) -> None:
        """Wait for steady acknowledgements of records sent after `since`."""
        deadline = time.perf_counter() + TIMEOUT
        steady_from = since
        while time.perf_counter() < deadline:
            await asyncio.sleep(0.02)
            now = time.perf_counter()
            if not self._acknowledged or now - self._acknowledged[-1] > STEADY:
                steady_from = now
            elif now - steady_from > 5 * STEADY:
                return
        raise ClientFailedError(f"nothing was acknowledged for {TIMEOUT:.0f} s")

    def take_longest_wait(self) -> float:
        """The longest time from a record's sending to its acknowledgement, since the last call."""
        longest = self._longest_wait
        self._longest_wait = 0.0
        return longest

    def longest_gap(self, since: float) -> float:
        """The longest acknowledgement gap that ended after `since`. The gap may have begun earlier."""
        times = self._acknowledged.copy()
        last = len(times) - 1
        longest = 0.0
        while last > 0 and times[last] > since:
            longest = max(longest, times[last] - times[last - 1])
            last -= 1
        return longest
