"""Loads of single records at a steady rate. Everything here blocks: call it in a thread.

The clients sleep between records, so that they leave the cores to the nodes.
"""

import contextlib
import struct
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from benchmarks.clients import TIMEOUT, ClientFailedError, Setting

SINGLE_RATE = 1000
READERS = 10

_VALUE = struct.Struct(">d92x")
"""100 bytes that begin with the time of sending."""

Client = Mapping[str, Setting]
"""The settings with which a client reaches a cluster."""


def _age(message: Message) -> float:
    return time.perf_counter() - float(_VALUE.unpack(message.value() or b"")[0])


@contextlib.contextmanager
def single_records(client: Client, topic: str) -> Iterator[Callable[[float, int], list[float]]]:
    """Connect a producer that sends each record to partition 0 at once, with acks=all.

    Yields a function that sends for some seconds at some rate, and returns the seconds until each
    acknowledgement.
    """
    producer = Producer({**client, "acks": "all", "linger.ms": 0})
    taken: list[float] = []
    refused: list[KafkaError] = []
    is_over = threading.Event()

    def reported(error: KafkaError | None, message: Message) -> None:
        taken.append(_age(message))
        if error is not None:
            refused.append(error)

    def take_reports() -> None:
        while not is_over.is_set():
            producer.poll(0.1)

    def send(seconds: float, rate: int) -> list[float]:
        taken.clear()
        count = max(1, round(seconds * rate))
        started = time.perf_counter()
        for number in range(count):
            if (left := started + number / rate - time.perf_counter()) > 0:
                time.sleep(left)
            producer.produce(topic, _VALUE.pack(time.perf_counter()), partition=0, on_delivery=reported)
        wait_until(lambda: len(taken) == count, "acknowledgements are missing")
        if refused:
            raise ClientFailedError(f"{len(refused)} records were refused: {refused[0]}")
        return taken.copy()

    reporter = threading.Thread(target=take_reports)
    reporter.start()
    try:
        send(0, 1)  # connects
        yield send
    finally:
        is_over.set()
        reporter.join()


def wait_until(condition: Callable[[], bool], failure: str) -> None:
    """Raise ClientFailedError unless the condition holds within TIMEOUT."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        if time.monotonic() > deadline:
            raise ClientFailedError(failure)
        time.sleep(0.002)


class _Reader:
    """A consumer with default settings. Only a timed reader wakes Python for each record."""

    def __init__(self, client: Client, topic: str, *, is_timed: bool) -> None:
        self._consumer = Consumer({**client, "group.id": "tailing", "enable.auto.commit": False})
        self._consumer.assign([TopicPartition(topic, 0, 0)])
        self._is_timed = is_timed
        self.count = 0
        self.ages: list[float] = []

    def read(self, is_over: threading.Event) -> None:
        with contextlib.closing(self._consumer):
            while not is_over.is_set():
                messages = self._consumer.consume(1 if self._is_timed else 10_000, 0.02)
                if messages and (error := messages[-1].error()) is not None:
                    raise KafkaException(error)
                if self._is_timed:
                    self.ages += map(_age, messages)
                self.count += len(messages)


@contextlib.contextmanager
def tailed_records(
    client: Client, topic: str, readers: int, reader: Client | None = None
) -> Iterator[Callable[[float, int], list[float]]]:
    """As `single_records`, while consumers read the topic, which must be new. `reader` is their client.

    The function returns once every consumer has every record. Its result has the seconds from the sending of
    each record until one of the consumers has got the record.
    """
    is_over = threading.Event()
    with ThreadPoolExecutor(readers) as threads, single_records(client, topic) as produce:
        crowd = [
            _Reader(reader or client, topic, is_timed=number == readers // 2) for number in range(readers)
        ]
        reading = [threads.submit(reader.read, is_over) for reader in crowd]
        timed = crowd[readers // 2]
        sent = 1

        def have_all() -> bool:
            for each in reading:
                if each.done():
                    each.result()
            return all(reader.count >= sent for reader in crowd)

        def send(seconds: float, rate: int) -> list[float]:
            nonlocal sent
            timed.ages.clear()
            sent += len(produce(seconds, rate))
            wait_until(have_all, "a reader lacks records")
            return timed.ages.copy()

        try:
            wait_until(have_all, "a reader has not started")
            yield send
        finally:
            is_over.set()
