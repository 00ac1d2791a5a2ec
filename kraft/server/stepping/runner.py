"""The one runner for work whose steps may wait for a disk or for the bucket.

`logstore.steps` has the closed set of these steps. `run_steps` tells them apart, and a `StepPolicy` says how
each kind is carried out. The default policy is correct for every kind. A caller overrides only what it
does differently: when the work pauses, which threads it uses, and when it gives up.
"""

import asyncio
from collections.abc import Iterator
from typing import Any, assert_never, overload

from kafkawire.steps import Done, advance
from kraft.server.stepping.disk_threads import in_disk_thread, read_in_background
from kraft.server.stepping.loading import in_read_thread, loaded
from kraft.server.stepping.log_waits import until_ready
from kraft.system.shielding import shielded
from logstore.busy import Busy
from logstore.segments.loads import DiskLoad
from logstore.steps import BlockingCall, BlockingRead, LogStep, LogSteps, RemoteLoad


class StepPolicy:
    """Carries out the steps of one piece of work. A method may raise to end the work."""

    async def next_step(self, steps: Iterator[LogStep]) -> LogStep | Done[Any]:
        """Run the work on the event loop, up to its next step."""
        return advance(steps)

    async def pause(self) -> None:
        """Let the event loop serve others."""
        await asyncio.sleep(0)

    async def call(self, step: BlockingCall[Any]) -> None:
        """Run work that may change files."""
        await run_blocking(step)

    async def read(self, step: BlockingRead[Any]) -> None:
        """Run work that only reads the disk."""
        if isinstance(step, DiskLoad):
            await in_read_thread(step)
        else:
            await read_in_background(step)

    async def load_remote(self, step: RemoteLoad) -> None:
        """Wait for a request to the bucket."""
        await loaded(step)

    async def wait_for_log(self, step: Busy) -> None:
        """Wait for a queued change of the log. A pause afterwards would let the next change go first."""
        await until_ready(step)


@overload
async def run_steps[T](steps: LogSteps[T], policy: StepPolicy) -> T: ...
@overload
async def run_steps(steps: Iterator[LogStep], policy: StepPolicy) -> object: ...
async def run_steps(steps: Iterator[LogStep], policy: StepPolicy) -> Any:
    """Take all steps, and return the work's result. Exceptions of the work and of the policy propagate.

    The steps stay open after an exception, since some callers must finish them even when they are cancelled.
    """
    while True:
        step = await policy.next_step(steps)
        match step:
            case None:
                await policy.pause()
            case Done():
                return step.result
            case BlockingCall():
                await policy.call(step)
            case BlockingRead():
                await policy.read(step)
            case RemoteLoad():
                await policy.load_remote(step)
            case Busy():
                await policy.wait_for_log(step)
            case _:
                assert_never(step)


async def run_blocking(step: BlockingCall[Any]) -> None:
    """Run work in a thread. Waits for its end even when cancelled, so that its file stays open."""
    work = in_disk_thread(step)
    try:
        await shielded(work)
    finally:
        if not work.done():
            await asyncio.wait((work,))
