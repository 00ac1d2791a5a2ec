"""A broker starts only if most machines have its time."""

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.clocks import TOLERANCE_MS, MachineClocks

NOW_MS = 1_700_000_000_000
RIGHT = NOW_MS
AHEAD = NOW_MS + 300 * TOLERANCE_MS
BEHIND = 0


def starts(
    clocks: MachineClocks, machine: int, wall_ms: int | None, controller: int, now: float = 0.0
) -> bool:
    try:
        clocks.check(machine, wall_ms, now, controller)
    except KafkaError:
        return False
    return True


@pytest.mark.parametrize(
    ("own", "controller", "running", "expected"),
    [
        (RIGHT + TOLERANCE_MS, RIGHT, [], True),
        (None, RIGHT, [RIGHT], True),
        (AHEAD, RIGHT, [], False),
        (BEHIND, RIGHT, [RIGHT, RIGHT], False),
        (AHEAD, AHEAD, [RIGHT, RIGHT], False),
        (RIGHT, RIGHT, [AHEAD], True),
        (RIGHT, AHEAD, [RIGHT], True),
        (RIGHT, AHEAD, [AHEAD, RIGHT], True),
    ],
)
def test_most_machines_decide(own: int | None, controller: int, running: list[int], expected: bool) -> None:
    clocks = MachineClocks(10.0)
    for machine, wall_ms in enumerate(running, 2):
        clocks.note(machine, wall_ms, 0.0, controller)
    assert starts(clocks, 1, own, controller) == expected


def test_waiting_brokers_outvote_a_wrong_controller() -> None:
    clocks = MachineClocks(10.0)
    assert [starts(clocks, machine, RIGHT, AHEAD) for machine in (1, 1, 2, 1)] == [False, False, True, True]


def test_a_silent_machine_has_no_vote() -> None:
    clocks = MachineClocks(10.0)
    assert not starts(clocks, 1, AHEAD, RIGHT)
    assert not starts(clocks, 2, AHEAD, RIGHT, now=10.0)


def test_the_controller_refuses_the_registration_and_names_the_remedy(cluster) -> None:
    error = cluster.refused(replace(cluster.registration(9), wall_ms=AHEAD))
    assert error.code is ErrorCode.INVALID_TIMESTAMP
    assert "days ahead of the other nodes. Correct the wrong clock" in error.message
    assert 9 not in cluster.image.brokers
