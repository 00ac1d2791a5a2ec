"""The simulated disk pauses a job between its file operations, and a crash ends the job there."""

import random
import threading

import pytest

from chaos.cluster.machines.loops import Simulator
from chaos.simulation.disk import DiskConditions, PowerLossStorage, SimulatedDisk
from chaos.simulation.paused_jobs import JobPauses
from logstore.disk.files import write_whole

NAMES = ("a", "b", "c")


def names_seen_beside_a_job(seed: int, *, crashes: bool) -> list[tuple[str, ...]]:
    """The files that an event loop finds while a job creates three, and at last after the job."""
    simulator = Simulator()
    rng = random.Random(seed)
    storage = PowerLossStorage(rng)
    storage.make_directory("data/t-0")
    disk = SimulatedDisk(simulator, rng, storage, DiskConditions())
    disk.pauses = JobPauses(rng)
    seen = []

    def create_files() -> None:
        for name in NAMES:
            write_whole(storage, f"data/t-0/{name}", b"x")

    disk.run(create_files, lambda error: None)
    for _ in range(2000):
        simulator.run(simulator.now + 0.0005)
        seen.append(tuple(sorted(storage.list("data/t-0"))))
        if crashes and seen[-1] == NAMES[:1]:
            disk.crash(power_lost=False)
    return list(dict.fromkeys(seen))


@pytest.mark.parametrize(("crashes", "wanted"), [(False, [NAMES[:1], NAMES[:2], NAMES]), (True, [NAMES[:1]])])
def test_the_loop_sees_the_middle_of_a_job(crashes: bool, wanted: list) -> None:
    threads = threading.active_count()
    runs = [names_seen_beside_a_job(seed, crashes=crashes) for seed in range(30)]
    assert wanted in [[names for names in run if names] for run in runs]
    assert runs == [names_seen_beside_a_job(seed, crashes=crashes) for seed in range(30)]
    assert threading.active_count() == threads
