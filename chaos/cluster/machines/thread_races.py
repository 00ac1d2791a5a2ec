"""Lets the disk threads of a history race with the event loops.

Simulated batches are small, so without this module no thread would ever write one. And a job would be one
indivisible event, inside which no race could show.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from chaos.cluster.plan import Plan
from chaos.simulation.disk import SimulatedDisk
from chaos.simulation.paused_jobs import JobPauses
from chaos.simulation.planting import replaced
from kraft.server.broker import broker
from kraft.server.broker.disks import change_runner

RACING_SHARE: Final = 0.3
"""The share of the histories with such races. `--without thread-races` leaves them out."""
LARGE_APPEND_BYTES: Final = (1, 100, 200, change_runner.LARGE_APPEND_BYTES)
ALL_APPENDS_SHARE: Final = 0.6
"""The share of those histories in which threads write the small appends too, as with several disks."""


@contextmanager
def thread_races(plan: Plan, *, may_pause: bool = True) -> Iterator[None]:
    """In some histories, let threads write most batches, and let jobs pause between their file operations.

    `may_pause` must be false for a storage that holds a lock during its operations, as `WindowsStorage` does.
    The event loop would wait for the lock of a paused job, which only the event loop can resume.
    """
    rng = plan.chance("thread races")
    if rng.random() >= RACING_SHARE or not plan.has("thread-races"):
        yield
        return
    pauses = JobPauses(rng)
    large = rng.choice(LARGE_APPEND_BYTES)
    writes_all = rng.random() < ALL_APPENDS_SHARE or large == LARGE_APPEND_BYTES[-1]
    try:
        with replaced(
            [
                *([(broker, "must_use_threads", lambda *_: True)] if writes_all else ()),
                (SimulatedDisk, "pauses", pauses if may_pause else None),
                (change_runner, "LARGE_APPEND_BYTES", large),
            ]
        ):
            yield
    finally:
        pauses.end_all()
