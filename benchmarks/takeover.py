"""Times the takeover of a directory that Apache Kafka has just written: `python -m benchmarks.takeover`.

The time runs from the node's start until every partition has acknowledged a record behind Kafka's last one.
Needs Java 25 and Maven.
"""

import argparse
import asyncio
import os
import signal
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import KafkaError, Message, Producer

from benchmarks import clients, rivals
from benchmarks.bench import CACHE
from interop import apache_kafka
from kraft.launch.children import ManagedProcess

TOPIC = "wide"
RECORD = os.urandom(10_000)
TIMEOUT = 600.0


def _write(bootstrap: str, partitions: int, records_each: int) -> set[int]:
    """Write to each partition. Returns the distinct end offsets of the partitions."""
    ends = dict.fromkeys(range(partitions), 0)

    def note(error: KafkaError | None, message: Message) -> None:
        if error is None:
            ends[message.partition() or 0] = (message.offset() or 0) + 1

    settings = {"enable.idempotence": True, "batch.size": 16_384, "queue.buffering.max.kbytes": 1 << 20}
    producer = Producer({**clients.quiet(bootstrap), **settings})
    for number in range(records_each):
        for partition in range(partitions):
            producer.produce(TOPIC, RECORD, partition=partition, on_delivery=note)
        if number % 10 == 9:
            producer.flush(TIMEOUT)
    producer.flush(TIMEOUT)
    return set(ends.values())


def _used_bytes(directory: Path) -> int:
    """The space of all files and folders, with each linked file once."""
    statuses = (each.lstat() for each in directory.rglob("*"))
    return sum({each.st_ino: 512 * getattr(each, "st_blocks", 0) for each in statuses}.values())


async def _measure(directory: Path, partitions: int, size: float, how: signal.Signals) -> None:
    records_each = round(size / partitions / len(RECORD))
    jars = apache_kafka.download(CACHE)
    properties = {"num.partitions": str(partitions)}
    async with rivals.running(directory, 1, None, jars, properties=properties) as kafka:
        if await asyncio.to_thread(_write, kafka.bootstrap, partitions, records_each) != {records_each}:
            raise SystemExit("Kafka has not taken all records")
        (process,) = kafka.processes.values()
        process.send_signal(how)
        await asyncio.to_thread(process.wait, TIMEOUT)
    data = kafka.logs[1].with_name("data")
    config = process.args[-1]  # type: ignore[index]
    words = [sys.executable, "-P", "-m", "kraft", "run", "--config", str(config), "--take-over"]
    node = ManagedProcess("node", words, directory / "node.log", os.environ)
    before = _used_bytes(data)
    began = time.perf_counter()
    try:
        await node.start(TIMEOUT)
        ready_in = time.perf_counter() - began
        added = _used_bytes(data) - before
        began = time.perf_counter()
        ends = await asyncio.to_thread(_write, kafka.bootstrap, partitions, 1)
        served_in = ready_in + time.perf_counter() - began
    finally:
        await node.kill()
    if ends != {records_each + 1}:
        raise SystemExit(f"the partitions end at {sorted(ends)}, not at {records_each + 1}")
    print(f"{before / 1e9:.1f} GB in {partitions:,} partitions, after {how.name}")
    print(f"the node is ready after {ready_in:.1f} s, and all partitions take writes after {served_in:.1f} s")
    print(f"extra space: {added / 1e6:.0f} MB, or {added / before:.2%}")


def main() -> None:
    """Run the measurement that the command line chooses."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.takeover", description=__doc__)
    parser.add_argument("--partitions", type=int, default=1000)
    parser.add_argument("--gigabytes", type=float, default=10)
    parser.add_argument("--kill", action="store_true", help="stop Kafka with SIGKILL instead of SIGTERM")
    chosen = parser.parse_args()
    how = signal.SIGKILL if chosen.kill else signal.SIGTERM
    with tempfile.TemporaryDirectory(prefix="kraft-bench-") as directory:
        asyncio.run(_measure(Path(directory), chosen.partitions, chosen.gigabytes * 1e9, how))


if __name__ == "__main__":
    main()
