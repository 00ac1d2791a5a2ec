"""Times single records while a large write hangs on FUSE: `python -m benchmarks.hanging_write DIRECTORY`."""

import asyncio
import statistics
import sys
from pathlib import Path

from benchmarks import clients, loads, rivals
from benchmarks.clients import Load
from benchmarks.comparison.steady import BULK_VALUE, bulk_process, send_during, start_bulk
from chaos.harness.power.mounting import enter_private_mounts
from chaos.launch import module_command
from kraft.launch.children import ManagedProcess

ROUNDS = 5
HANG = 2.0
ONE_BATCH = Load(9, BULK_VALUE)


def _print_waits(bootstrap: str) -> None:
    clients.create_topic(bootstrap, "steady")
    clients.create_topic(bootstrap, "bulk")
    longest = []
    with bulk_process() as process, loads.single_records(clients.quiet(bootstrap), "steady") as send:
        for _ in range(ROUNDS):
            send(HANG / 2, loads.SINGLE_RATE)
            bulk = start_bulk(process, bootstrap, "bulk", ONE_BATCH, 1)
            longest.append(max(send_during(bulk, send)) * 1000)
            print(f"the write took {bulk.result():.1f} s, and a single record at most {longest[-1]:.1f} ms")
    print(f"median: {statistics.median(longest):.1f} ms")


async def _measure(directory: Path) -> None:
    volume = directory / "volume"
    volume.mkdir()
    command = module_command("chaos.harness.power.server", str(volume), "--write-hang", str(HANG))
    disk = ManagedProcess("disk", command, directory / "disk.log")
    await disk.start()
    try:
        async with rivals.running(volume, 1, None, None) as node:
            await asyncio.to_thread(_print_waits, node.bootstrap)
    finally:
        await disk.kill()


if __name__ == "__main__":
    enter_private_mounts()
    asyncio.run(_measure(Path(sys.argv[1])))
