"""A waiting ShareFetch follows changes of the ACLs."""

import pytest

from kafkawire.apis import ApiKey
from tests.node.shares.share_members import Member, Queue
from tests.security.access.guarded import GROUP_DENIED, TOPIC_DENIED, GuardedNode, rule

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("guarded")]


@pytest.mark.parametrize("kind", ["TOPIC", "GROUP"])
def test_a_waiting_fetch_acquires_nothing_after_its_right_is_revoked(node: GuardedNode, kind: str) -> None:
    queue = Queue(node.admin).start_at(0)
    names = {"TOPIC": queue.topic, "GROUP": queue.group}
    user, wire = node.user(*(("READ", *each) for each in names.items()))
    member = Member(wire, queue)
    queue.send(b"allowed")
    assert member.acquire() == [(0, 0, 1)]
    number = member.send(ApiKey.SHARE_FETCH, max_wait_ms=120_000)
    node.revoke(rule(user, "READ", kind, names[kind]))
    queue.send(b"denied")
    response = wire.response(ApiKey.SHARE_FETCH, 2, number)
    assert not any(each.records for topic in response.responses for each in topic.partitions)
    assert member.acknowledge((0, 0, 1)) is {"TOPIC": TOPIC_DENIED, "GROUP": GROUP_DENIED}[kind]
