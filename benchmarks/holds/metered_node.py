"""Runs a node that reports long passes of its event loop: `python -m benchmarks.holds.metered_node run …`.

Passes are measured in CPU time of the loop's thread, so other processes do not count, and garbage collection
does. Each long pass is a line in the node's output.
"""

import asyncio
import re
import runpy
import sys
import time
from pathlib import Path
from typing import Any
from unittest.mock import patch

from kraft.server.node_process import run_node

PROGRAM = (sys.executable, "-m", "benchmarks.holds.metered_node")
TICK = 0.001
"""Seconds between readings. A pass is overestimated by up to this much."""
REPORTED_FROM = 0.002
_STARTED = "loop passes are metered"


async def _run_metered(*arguments: Any, **keywords: Any) -> None:
    print(_STARTED, flush=True)
    _tick(time.thread_time())
    await run_node(*arguments, **keywords)


def _tick(before: float) -> None:
    now = time.thread_time()
    if now - before >= REPORTED_FROM:
        print(f"loop pass of {(now - before) * 1000:.1f} ms", flush=True)
    asyncio.get_running_loop().call_later(TICK, _tick, now)


class PassReports:
    """Follows the output of a metered node."""

    def __init__(self, path: Path) -> None:
        assert _STARTED.encode() in path.read_bytes(), f"{path} is not the output of a metered node"
        self._path = path
        self._read = 0

    def longest(self) -> float:
        """The longest pass since the last call, in CPU milliseconds."""
        output = self._path.read_bytes()[self._read :]
        self._read += len(output)
        return max(map(float, re.findall(rb"loop pass of ([\d.]+) ms", output)), default=0.0)


if __name__ == "__main__":
    with patch("kraft.server.node_process.run_node", _run_metered):
        runpy.run_module("kraft", run_name="__main__")
