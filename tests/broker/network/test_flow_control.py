"""The gates of a connection, for every short sequence of events."""

import itertools

import pytest

from kraft.server.broker.network.flow_control import ENDED_BY_BROKER, WITHOUT_SOCKET, FlowControl, Pause, Turn


def test_the_gates_depend_on_the_state_and_not_on_the_order_of_events() -> None:
    for events in itertools.permutations(("close", "lose", "hold", "release", "pause", "resume")):
        if events.index("release") < events.index("hold") or events.index("resume") < events.index("pause"):
            continue
        flow = FlowControl()
        seen = set()
        for event in events:
            getattr(flow, event)(*([Pause.LONG_REQUEST] if event in ("pause", "resume") else []))
            seen.add(event)
            flow.switch_reading(has_room=True)
            is_held = seen & {"hold", "release"} == {"hold"}
            is_paused = seen & {"pause", "resume"} == {"pause"}
            assert flow.may_start == (not (is_held or is_paused or seen & {"close", "lose"})), events
            assert flow.is_reading == (not is_paused), events
            assert (flow.life in WITHOUT_SOCKET) == ("lose" in seen), events
            assert (flow.life in ENDED_BY_BROKER) == ("close" in seen), events


@pytest.mark.parametrize(("has_room", "turn"), [(False, Turn.IDLE), (True, Turn.YIELDED)])
def test_the_socket_is_told_of_each_change_once(has_room: bool, turn: Turn) -> None:
    flow = FlowControl()
    flow.turn = turn
    assert [flow.switch_reading(has_room=has_room) for _ in range(2)] == [True, False]
    assert not flow.is_reading
    assert flow.may_start
    flow.turn = Turn.IDLE
    assert [flow.switch_reading(has_room=True) for _ in range(2)] == [True, False]
    assert flow.is_reading
