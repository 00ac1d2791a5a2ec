"""Measures a node on a FUSE volume that delays each read: `python -m benchmarks.slow_disk DIRECTORY`.

A mount namespace needs a process of its own. Prints the p99 in seconds without and beside a reader of a
backlog, and the reader's MB/s.
"""

import asyncio
import statistics
import sys
from pathlib import Path

from benchmarks import backlog, clients, loads, rivals
from benchmarks.figures import percentile
from chaos.harness.power.mounting import enter_private_mounts
from chaos.launch import module_command
from kraft.launch.children import ManagedProcess

READ_DELAY = 0.01
RECORDS = 1000
ROUNDS = 3


async def _measure(directory: Path) -> None:
    volume = directory / "volume"
    volume.mkdir()
    command = module_command("chaos.harness.power.server", str(volume), "--read-delay", str(READ_DELAY))
    disk = ManagedProcess("disk", command, directory / "disk.log")
    await disk.start()
    try:
        async with rivals.running(volume, 1, None, None) as node:
            print(*await asyncio.to_thread(_medians, node.bootstrap, volume))
    finally:
        await disk.kill()


def _medians(bootstrap: str, volume: Path) -> list[float]:
    backlog.write(bootstrap, RECORDS)
    clients.create_topic(bootstrap, "paced")
    rounds = []
    with loads.single_records(clients.quiet(bootstrap), "paced") as send:
        for _ in range(ROUNDS):
            alone = send(2, loads.SINGLE_RATE)
            backlog.evict(volume)
            beside, rate = backlog.beside_reader(bootstrap, RECORDS, send)
            rounds.append((percentile(alone, 0.99), percentile(beside, 0.99), rate))
    return [statistics.median(each) for each in zip(*rounds, strict=True)]


if __name__ == "__main__":
    enter_private_mounts()
    asyncio.run(_measure(Path(sys.argv[1])))
