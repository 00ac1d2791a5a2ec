"""Waits when the active controller is killed, with default broker and client settings.

Three controllers, three brokers, one partition with three replicas and min.insync.replicas=2. Between trials
the controller restarts. One figure is the longest gap in acknowledgements around the kill, for an idempotent
producer that sends every 2 ms. The other is the time from the kill until a topic creation is acknowledged.
`beside_kafka` measures a killed leader.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Sequence

from benchmarks.bench import Bench
from benchmarks.figures import Figure
from benchmarks.scene import Scene, figures, scene, trials


async def measure(bench: Bench) -> Sequence[Figure]:
    """Kill active controllers."""
    count = bench.rounds(30, 6)
    creations: list[float] = []
    async with scene(bench, {}) as setup:
        unseated = await trials(
            "kill the active controller", count, lambda: _kill_controller(setup, creations), bench
        )
    note = f"{setup.traffic.acknowledged:,} records acknowledged, none refused"
    return [
        *figures("active controller killed: wait for a new topic", creations, (1.5, 1.5)),
        *figures("active controller killed: a producer's wait", unseated, (1.5, 1.5), note),
    ]


async def _kill_controller(setup: Scene, creations: list[float]) -> float:
    controller = await setup.active_controller()
    await setup.traffic.flows(time.perf_counter())
    struck = time.perf_counter()
    controller.send_signal(signal.SIGKILL)
    creations.append(await setup.create_topic(f"created-{len(creations)}") - struck)
    await setup.traffic.flows(time.perf_counter())
    wait = setup.traffic.longest_gap(struck)
    await controller.wait()
    await controller.start()
    return wait
