"""A timeout that is noticed late waits for unread messages, but only once."""

from kraft.server.system.stall_grace import LONGEST_GRACE, StallGrace


def test_a_punctual_timeout_takes_effect_at_once() -> None:
    assert not StallGrace().postpones(10.0, 10.001)


def test_each_stall_gets_a_limited_grace() -> None:
    grace = StallGrace()
    for due in (10.0, 100.0):
        assert grace.postpones(due, due + 30)
        assert grace.postpones(due, due + 30 + LONGEST_GRACE / 2)
        assert not grace.postpones(due, due + 30 + LONGEST_GRACE)


def test_a_node_that_is_always_late_still_notices_a_dead_peer() -> None:
    grace = StallGrace()
    assert grace.postpones(10.0, 15.0)
    assert not grace.postpones(grace.ends, grace.ends + 5)
