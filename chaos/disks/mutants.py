"""Mutants that each let a slow or hanging disk do harm. The simulation must detect them."""

from collections.abc import Mapping

from chaos.disks.history import SLOW, SYNCS, WRITE_BACKS
from chaos.simulation.planting import Mutant
from chaos.simulation.scenario import Scenario
from kraft.server.broker.disks.disk_waits import DiskWaits
from kraft.server.broker.disks.stalls import DiskWork
from metadata.controller.decision import View


def _with(trial: str) -> Scenario:
    return Scenario({}, {"harms": (trial,), "every": {}})


MUTANTS: Mapping[str, Mutant] = {
    "hanging-thread-unnoticed": Mutant(
        "a broker goes on leading while a thread hangs in its disk",
        ((DiskWork, "check", lambda *_: 0.0),),
        _with(WRITE_BACKS),
    ),
    "sole-replica-shields-a-stall": Mutant(
        "a broker with a hanging disk keeps all partitions, because one partition needs the broker",
        ((View, "is_stalled", lambda *_: False),),
        _with(SYNCS),
    ),
    "bulk-outruns-the-disk": Mutant(
        "no writer waits for a slow disk, so the kernel would throttle the event loop",
        ((DiskWaits, "charge", lambda *_: None),),
        _with(SLOW),
    ),
}
