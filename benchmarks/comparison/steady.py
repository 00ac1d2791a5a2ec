"""Loads of single records at a fixed rate, with which a product may fail to keep up."""

import contextlib
import multiprocessing
import os
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Executor, Future, ProcessPoolExecutor
from functools import partial

from benchmarks import clients, loads
from benchmarks.clients import Load
from benchmarks.comparison.turns import Outcome, Side, Turn
from benchmarks.figures import percentile

LONGEST_MEDIAN = 0.01
LONGEST_OVERRUN = 1.25
"""A product keeps up with a steady load if its p50 has at most LONGEST_MEDIAN seconds, and if the turn takes
at most LONGEST_OVERRUN times its planned duration."""
REPLICATED_RATE = 300
TAILED_RATE = 500
REPLICATED_TAILED_RATE = 100
"""Records a second with which Kafka's JVMs keep up on two cores."""
BULK_VALUE = 100_000
BULK_PARTITIONS = 8

Send = Callable[[float, int], list[float]]


def _waits(taken: Sequence[float]) -> dict[tuple[str, str], float]:
    return {("p50", "ms"): percentile(taken, 0.5) * 1000, ("p99", "ms"): percentile(taken, 0.99) * 1000}


def _is_replicated(side: Side) -> bool:
    return len(side.rival.processes) > 1


def paced_turn(side: Side, send: Send, seconds: float, rate: int) -> Outcome:
    """Send `rate` records a second."""
    with side.metered(f"at {rate}") as measured:
        taken = send(seconds, rate)
    values = {("CPU", "% of a core"): measured.total_cpu / len(taken) * rate * 100, **_waits(taken)}
    is_in_time = measured.seconds <= LONGEST_OVERRUN * seconds
    return Outcome(values, is_in_time and percentile(taken, 0.5) <= LONGEST_MEDIAN)


@contextlib.contextmanager
def single_records(side: Side) -> Iterator[Turn]:
    """One producer."""
    rate = REPLICATED_RATE if _is_replicated(side) else loads.SINGLE_RATE
    with loads.single_records(side.client, side.new_topic()) as send:
        yield partial(paced_turn, side, send, 2.0, rate)


@contextlib.contextmanager
def tailing_readers(side: Side) -> Iterator[Turn]:
    """One producer, and consumers that wait for each record."""
    rate = REPLICATED_TAILED_RATE if _is_replicated(side) else TAILED_RATE
    with loads.tailed_records(side.client, side.new_topic(), loads.READERS) as send:
        yield partial(paced_turn, side, send, 2.0, rate)


@contextlib.contextmanager
def one_reader(side: Side) -> Iterator[Turn]:
    """One producer and one consumer."""
    with loads.tailed_records(side.client, side.new_topic(), 1) as send:
        yield partial(paced_turn, side, send, 2.0, REPLICATED_RATE)


def bulk_process() -> ProcessPoolExecutor:
    """A process for `start_bulk`, so that single records do not wait for the bulk's interpreter."""
    return ProcessPoolExecutor(1, multiprocessing.get_context("spawn"))


def start_bulk(process: Executor, bootstrap: str, topic: str, load: Load, partitions: int) -> Future[float]:
    """Produce at full speed. The future has the seconds."""
    return process.submit(
        clients.produce, bootstrap, topic, load, partitions, queue_buffering_max_kbytes=64 * 1024
    )


def send_during(bulk: Future[float], send: Send) -> list[float]:
    """The seconds that each single record has waited, until the end of the bulk."""
    taken = send(0.1, loads.SINGLE_RATE)
    while not bulk.done():
        taken += send(0.1, loads.SINGLE_RATE)
    return taken


@contextlib.contextmanager
def beside_bulk(side: Side) -> Iterator[Turn]:
    """Single records, while another producer writes to another topic at full speed."""
    topic = side.new_topic(BULK_PARTITIONS)
    load = Load(side.scaled(3000), BULK_VALUE)

    def turn() -> Outcome:
        os.sync()  # no turn pays for the write-back of the turn before
        with side.metered("beside bulk") as measured:
            bulk = start_bulk(process, side.rival.bootstrap, topic, load, BULK_PARTITIONS)
            taken = send_during(bulk, send)
        values = {
            ("CPU", "s/GB"): measured.total_cpu / load.gigabytes,
            ("rate", "MB/s"): load.gigabytes * 1000 / bulk.result(),
        }
        return Outcome(values | _waits(taken))

    with bulk_process() as process, loads.single_records(side.client, side.new_topic()) as send:
        yield turn
