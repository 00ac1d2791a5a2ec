"""A new coordinator extends the first session of each loaded member by `takeover_grace`."""

from typing import Any

import pytest

from kafkawire.errors import ErrorCode

SESSION = 10
GRACE = 3


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
@pytest.mark.parametrize("sends_heartbeat", [False, True])
def test_the_takeover_grace_delays_expiry_until_the_first_heartbeat(
    make_groups: Any, protocol: str, sends_heartbeat: bool
) -> None:
    host = make_groups(takeover_grace=GRACE, consumer={"session_timeout_ms": SESSION * 1000})
    host.set_topics(t=1)
    if protocol == "classic":
        member, epoch = host.settle(session_timeout_ms=SESSION * 1000)
    else:
        member = "a"
        epoch = host.come("a").epoch
    host.pass_time(5)
    host.reload()
    if sends_heartbeat:
        host.pass_time(1)  # within the grace, so the heartbeat must shorten the deadline
        if protocol == "classic":
            assert host.heartbeat(member, epoch) is ErrorCode.NONE
        else:
            assert host.beat(member, epoch).epoch == epoch
    groups = getattr(host.shard, protocol).groups
    host.pass_time((SESSION if sends_heartbeat else SESSION + GRACE) - 0.5)
    assert member in groups["g"].members
    host.pass_time(1)
    assert not groups["g"].members
