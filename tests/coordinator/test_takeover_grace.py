"""A new coordinator extends the first session of each loaded member by `takeover_grace`."""

from __future__ import annotations

from typing import Any

import pytest

from kafkawire.errors import ErrorCode

SESSION, GRACE = 10, 3


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
@pytest.mark.parametrize("sends_heartbeat", [False, True])
def test_the_takeover_grace_delays_expiry_until_the_first_heartbeat(
    make_groups: Any, protocol: str, sends_heartbeat: bool
) -> None:
    world = make_groups(takeover_grace=GRACE, consumer={"session_timeout_ms": SESSION * 1000})
    world.set_topics(t=1)
    if protocol == "classic":
        member, epoch = world.settle(session_timeout_ms=SESSION * 1000)
    else:
        member, epoch = "a", world.come("a").epoch
    world.pass_time(5)
    world.reload()
    if sends_heartbeat:
        world.pass_time(1)  # within the grace, so the heartbeat must shorten the deadline
        if protocol == "classic":
            assert world.heartbeat(member, epoch) is ErrorCode.NONE
        else:
            assert world.beat(member, epoch).epoch == epoch
    groups = getattr(world.shard, protocol).groups
    world.pass_time((SESSION if sends_heartbeat else SESSION + GRACE) - 0.5)
    assert member in groups["g"].members
    world.pass_time(1)
    assert not groups["g"].members
