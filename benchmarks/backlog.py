"""A backlog that is not cached, and a producer's latency beside its reader. Everything here blocks.

The reader is a process of its own, so that the producer does not wait for the reader's interpreter.
"""

import os
import select
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, TopicPartition

from benchmarks import clients
from benchmarks.clients import ClientFailedError, Load
from benchmarks.loads import SINGLE_RATE

TOPIC = "backlog"
PARTITIONS = 8
VALUE_SIZE = 100_000
ROOT = Path(__file__).parents[1]


def write(bootstrap: str, records: int) -> None:
    """Create and fill the topic."""
    clients.create_topic(bootstrap, TOPIC, PARTITIONS)
    load = Load(records, VALUE_SIZE)
    clients.produce(bootstrap, TOPIC, load, PARTITIONS, queue_buffering_max_kbytes=65_536)


def evict(directory: Path) -> None:
    """Drop the topic's files below `directory` from the page cache."""
    for path in directory.rglob(f"{TOPIC}-*/0*"):
        with path.open("rb") as file:
            os.fsync(file.fileno())
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def beside_reader(
    bootstrap: str, records: int, send: Callable[[float, int], list[float]]
) -> tuple[list[float], float]:
    """Send while the topic is read. Returns the seconds until each acknowledgement, and the reader's MB/s."""
    command = [sys.executable, "-m", "benchmarks.backlog", bootstrap, str(records)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, bufsize=0, cwd=ROOT) as reader:
        assert reader.stdout is not None
        reader.stdout.readline()
        taken = send(0.1, SINGLE_RATE)
        while not select.select([reader.stdout], [], [], 0)[0]:
            taken += send(0.1, SINGLE_RATE)
        seconds = reader.stdout.readline()
    if reader.returncode:
        raise ClientFailedError("the reader of the backlog has failed")
    return taken, records * VALUE_SIZE / 1e6 / float(seconds)


def _read(bootstrap: str, records: int) -> None:
    """Print a line when connected, and the seconds at the end."""
    # By default the client rests for a second whenever its queue is full.
    settings = {"group.id": TOPIC, "enable.auto.commit": False, "fetch.queue.backoff.ms": 5}
    consumer = Consumer({**clients.quiet(bootstrap), **settings})
    consumer.list_topics(TOPIC, clients.TIMEOUT)
    print(flush=True)
    began = time.perf_counter()
    consumer.assign([TopicPartition(TOPIC, index, 0) for index in range(PARTITIONS)])
    for _ in range(records):
        if (message := consumer.poll(clients.TIMEOUT)) is None:
            raise ClientFailedError("records are missing")
        if (error := message.error()) is not None:
            raise KafkaException(error)
    print(time.perf_counter() - began, flush=True)
    consumer.close()


if __name__ == "__main__":
    _read(sys.argv[1], int(sys.argv[2]))
