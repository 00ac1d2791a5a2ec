"""Loads in which each producer waits for the acknowledgement of a record before it sends the next."""

import contextlib
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Producer

from benchmarks import clients
from benchmarks.clients import TIMEOUT
from benchmarks.comparison.turns import Outcome, Side, Turn

SECONDS_PER_TURN = 1.0
SETTINGS = {"enable.idempotence": True, "linger.ms": 0}


@contextlib.contextmanager
def waiting_producers(side: Side, *, producers: int, partitions: int) -> Iterator[Turn]:
    """Records of 100 bytes. Each producer has a thread, and writes to the partitions in turn."""
    topic = side.new_topic(partitions)
    connected = [Producer({**side.client, **SETTINGS}) for _ in range(producers)]
    sent = 0

    def send_until(deadline: float, number: int) -> list[float]:
        producer = connected[number]
        waits: list[float] = []
        while (began := time.perf_counter()) < deadline:
            producer.produce(topic, bytes(100), partition=(number + len(waits)) % partitions)
            producer.flush(TIMEOUT)
            waits.append(time.perf_counter() - began)
        return waits

    def turn() -> Outcome:
        nonlocal sent
        with side.metered("produce") as measured:
            deadline = time.perf_counter() + SECONDS_PER_TURN
            senders = [threads.submit(send_until, deadline, number) for number in range(producers)]
            waits = [wait for sender in senders for wait in sender.result()]
        sent += len(waits)
        clients.require_stored(side.rival.bootstrap, topic, partitions, sent)
        return Outcome.of(measured, len(waits), "record", waits)

    with ThreadPoolExecutor(producers) as threads:
        yield turn
