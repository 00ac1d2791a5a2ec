"""Movable deadlines, checked against a dictionary model."""

from hypothesis import given
from hypothesis import strategies as st

from logstore.timers import Timers

STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("put"), st.integers(0, 5), st.integers(1, 50)),
        st.tuples(st.just("drop"), st.integers(0, 5), st.just(0)),
        st.tuples(st.just("due"), st.just(0), st.integers(0, 20)),
    ),
    max_size=300,
)


@given(STEPS)
def test_each_key_is_due_once_and_at_its_time(steps: list[tuple[str, int, int]]) -> None:
    timers: Timers[int] = Timers()
    model: dict[int, float] = {}
    now = 0.0
    for what, key, amount in steps:
        if what == "put":
            timers.put(key, now + amount)
            model[key] = now + amount
        elif what == "drop":
            timers.drop(key)
            model.pop(key, None)
        else:
            now += amount
            due = sorted(known for known, at in model.items() if at <= now)
            assert sorted(timers.due(now)) == due
            model = {known: at for known, at in model.items() if at > now}
        assert len(timers) == len(model)
        assert timers.earliest <= min(model.values(), default=float("inf"))


def test_dropped_timers_do_not_accumulate() -> None:
    timers: Timers[int] = Timers()
    for key in range(10_000):
        timers.put(key, 1000.0 + key)
        timers.drop(key)
    assert len(timers._heap) < 200


def test_postponed_deadlines_share_one_wake_up() -> None:
    timers: Timers[int] = Timers()
    for key in range(20):
        timers.put(key, 10.0 + key)
        timers.put(key, 50.0 + key)
    timers.drop(7)
    assert list(timers.due(10.0)) == []
    assert timers.earliest == 50.0
