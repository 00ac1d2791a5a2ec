"""Static members that restart together do not hold the event loop."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from coordinator.group.config import GroupConfig
from kafkawire.protocol.groups.join_group import JoinGroupRequest
from kraft.server.broker.coordination.runtime import RuntimeContext
from kraft.server.broker.groups.coordinator import GroupCoordinator
from kraft.server.broker.handlers.groups.join_group import JoinGroupHandler
from kraft.server.broker.network.session import ClientSession


async def test_one_static_member_gets_its_id_in_each_pass(make_replica: Any, clock: Any) -> None:
    replica = make_replica("offsets")
    replica.lead()
    ids = list("abcde")
    context = RuntimeContext(clock, lambda: [replica.partition], pytest.fail)
    groups = GroupCoordinator(GroupConfig(), context, lambda: 1, ids.pop)
    groups.runtime.reconcile()
    handler = JoinGroupHandler(SimpleNamespace(groups=groups))
    request: Any = SimpleNamespace(
        version=9,
        header=SimpleNamespace(client_id="app"),
        connection=SimpleNamespace(session=ClientSession("PLAINTEXT", ("host", 1))),
    )
    fields: dict[str, Any] = {
        "group_id": "g",
        "session_timeout_ms": 10_000,
        "protocol_type": "consumer",
        "protocols": [JoinGroupRequest.JoinGroupRequestProtocol("range", b"")],
    }
    joins = asyncio.gather(
        *(handler(request, JoinGroupRequest(group_instance_id=each, **fields)) for each in ids)
    )
    left = set()
    for _ in range(30):
        await asyncio.sleep(0)
        left.add(len(ids))
    groups.runtime.close()
    await joins
    assert left >= {4, 3, 2, 1, 0}
