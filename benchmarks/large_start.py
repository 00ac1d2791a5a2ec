"""Times one start of three nodes with many partitions: `python -m benchmarks.large_start [--kafka]`.

The start is that of `large_restarts`, with the same properties for kraft-node and for Apache Kafka. Kafka
needs a descriptor and two mappings for each replica: see `ulimit -Hn` and `vm.max_map_count`.
"""

import argparse
import asyncio
import os
import signal
import tempfile
import time
from pathlib import Path

from benchmarks import rivals
from benchmarks.bench import CACHE
from benchmarks.machine import CpuMeter
from benchmarks.wide_cluster import NODES, TIMEOUT, WideTopics
from interop import apache_kafka


async def _stop(rival: rivals.Rival, how: signal.Signals) -> float:
    began = time.perf_counter()
    for process in rival.processes.values():
        process.send_signal(how)
    for process in rival.processes.values():
        await asyncio.to_thread(process.wait, 3 * TIMEOUT)
    return time.perf_counter() - began


async def _measure(directory: Path, jars: Path | None, partitions: int, how: signal.Signals) -> None:
    async with rivals.running(directory, NODES, None, jars) as first:
        ports = (int(address.rpartition(":")[2]) for address in first.bootstrap.split(","))
        topics = WideTopics(dict(zip(first.processes, ports, strict=True)), partitions)
        created = await topics.create() + await topics.write() + await topics.settle()
        print(f"{first.title}, {partitions:,} partitions: created and written in {created:.1f} s", flush=True)
        print(f"all nodes stop in {await _stop(first, how):.1f} s", flush=True)
    async with rivals.started_again(first) as second:
        written = await topics.write()
        print(f"all start and take writes in {second.started_in + written:.1f} s", end="")
        print(f"; they accept clients after {second.started_in:.1f} s", flush=True)
        print(f"all replicas are in sync {await topics.settle():.1f} s later")
        meter = CpuMeter(second.pids)
        await asyncio.sleep(10)
        print(
            f"in the next 10 s the nodes use {sum(each.total for each in meter.read().values()):.1f} s of CPU"
        )


def main() -> None:
    """Run the measurement that the command line chooses."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.large_start", description=__doc__)
    parser.add_argument("--partitions", type=int, default=40_000, help="a multiple of 100")
    parser.add_argument("--kafka", action="store_true", help="start Apache Kafka; needs Java 25 and Maven")
    parser.add_argument("--kill", action="store_true", help="stop the nodes with SIGKILL instead of SIGTERM")
    chosen = parser.parse_args()
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # an installed node has cached bytecode
    jars = apache_kafka.download(CACHE) if chosen.kafka else None
    how = signal.SIGKILL if chosen.kill else signal.SIGTERM
    with tempfile.TemporaryDirectory(prefix="kraft-bench-") as directory:
        asyncio.run(_measure(Path(directory), jars, chosen.partitions, how))


if __name__ == "__main__":
    main()
