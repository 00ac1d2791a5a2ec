"""Free memory between live blocks goes back to the operating system."""

import platform
import subprocess
import sys

import pytest

FRAGMENTING = """
import asyncio
from kraft.server.system import long_lived

def resident_mib():
    return int(open("/proc/self/statm").read().split()[1]) * 4096 / 2**20

async def take_steps(steps):
    list(steps)

async def main():
    long_lived.THAW_INTERVAL = 0.01
    running = asyncio.create_task(long_lived.LongLived().run(take_steps))
    pairs = [(b"x" * (100_000 + number), b"x" * (1000 + number)) for number in range(1000)]
    live = [small for _, small in pairs]
    del pairs
    before = resident_mib()
    async with asyncio.timeout(60):
        while resident_mib() > before - 50:
            await asyncio.sleep(0.01)

asyncio.run(main())
"""


@pytest.mark.cluster
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="other allocators have no malloc_trim")
def test_a_node_releases_the_gaps_in_its_heap() -> None:
    finished = subprocess.run(
        [sys.executable, "-c", FRAGMENTING], capture_output=True, text=True, check=False
    )
    assert finished.returncode == 0, finished.stderr
