"""Share groups in the group coordinator's core."""

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from coordinator.group.config import GroupConfig
from coordinator.group.consumer.commands import ConsumerHeartbeat
from coordinator.group.shard import GroupShard
from coordinator.group.share import groups
from coordinator.group.share.assignor import assign
from coordinator.group.share.commands import ShareHeartbeat
from coordinator.group.topics import KnownTopic, KnownTopics
from kafkawire.errors import ErrorCode, KafkaError
from tests.example_counts import scaled

JOBS = b"j" * 16


class Coordinator:
    """A shard and its log. The test plays the share coordinator."""

    def __init__(self, partitions=2, **config):
        self.config = GroupConfig(**config)
        self.log = []
        self.now = 0.0
        self.topics = KnownTopics()
        self.grow(partitions)
        self.reload()

    def grow(self, partitions):
        self.topics.put(KnownTopic("jobs", JOBS, partitions))
        self.topics.version += 1

    def reload(self):
        """Load the compacted log."""
        self.shard = GroupShard(self.config, str, self.topics)
        last = {each.key: each for each in self.log}
        for record in self.log:
            if last[record.key] is record:
                self.shard.replay(record)
        self.shard.loaded(self.now, 0)
        self.shares = self.shard.shares

    def apply(self, decision):
        self.log += decision.records
        for record in decision.records:
            self.shard.replay(record)
        return decision.reply

    def beat(self, member, epoch=0, topics=None, group="g"):
        command = ShareHeartbeat(group, member, epoch, topics or (None if epoch else ("jobs",)))
        return self.apply(self.shares.heartbeat(command, self.now, 1 + int(self.now * 1000)))

    def work_off(self):
        work = self.shares.pending_changes("g")
        self.apply(self.shares.finish("g", work))
        return work

    def join(self, member):
        epoch = self.beat(member).epoch
        self.work_off()
        return self.beat(member, epoch, ("jobs",))

    def tick(self, seconds):
        self.now += seconds
        return [self.apply(each) for each in self.shard.tick(self.now, 0) if each is not None]


def refusal(act):
    with pytest.raises(KafkaError) as refused:
        act()
    return refused.value.code


def test_a_partition_is_assigned_once_its_state_exists():
    node = Coordinator()
    joined = node.beat("a")
    assert (joined.epoch, joined.assignment, joined.has_pending, joined.interval_ms) == (2, set(), True, 250)
    assert node.work_off().initialize == {JOBS: {0: -1, 1: -1}}
    reply = node.beat("a", 2)
    assert (reply.epoch, reply.assignment, reply.interval_ms) == (3, {(JOBS, 0), (JOBS, 1)}, 5000)
    written = len(node.log)
    assert node.beat("a", 3).assignment is None
    assert len(node.log) == written


def test_a_second_member_does_not_wait_for_the_assignment_interval():
    node = Coordinator()
    first = node.join("a")
    second = node.beat("b")
    assert len(second.assignment) == 1
    assert node.beat("a", first.epoch).assignment == first.assignment - second.assignment


def test_an_added_partition_starts_at_zero_also_after_a_failover():
    """KAFKA-20742."""
    node = Coordinator()
    epoch = node.join("a").epoch
    node.grow(3)
    epoch = node.beat("a", epoch).epoch
    node.reload()
    assert "g" in node.tick(2)
    assert node.work_off().initialize == {JOBS: {2: 0}}
    assert len(node.beat("a", epoch).assignment) == 3


def test_epochs_of_a_member():
    """A fenced member joins again with epoch 0 (KAFKA-19233)."""
    node = Coordinator()
    reply = node.join("a")
    assert node.beat("a", reply.epoch - 1).assignment == reply.assignment
    for wrong in (reply.epoch + 1, reply.epoch - 2):
        assert refusal(lambda wrong=wrong: node.beat("a", wrong)) is ErrorCode.FENCED_MEMBER_EPOCH
    assert node.beat("a") == reply
    assert refusal(lambda: node.beat("b", 3)) is ErrorCode.UNKNOWN_MEMBER_ID
    assert refusal(lambda: node.beat("a", 3, group="forgotten")) is ErrorCode.UNKNOWN_MEMBER_ID


@pytest.mark.parametrize(
    "command",
    [
        ShareHeartbeat("", "a", 0, ("jobs",)),
        ShareHeartbeat("g", "", 0, ("jobs",)),
        ShareHeartbeat("g", "a" * 37, 0, ("jobs",)),
        ShareHeartbeat("g", "a", 0, ()),
        ShareHeartbeat("g", "a", -2),
        ShareHeartbeat("g", "a", 0, ("jobs",), rack_id=""),
        ShareHeartbeat("g", "a", 0, ("jobs",) * 20_002),
    ],
)
def test_bad_heartbeats(command):
    assert refusal(lambda: Coordinator().shares.heartbeat(command, 0, 0)) is ErrorCode.INVALID_REQUEST


def test_limits_of_members_and_groups(monkeypatch):
    monkeypatch.setattr(groups, "MAX_GROUPS", 1)
    node = Coordinator(share_max_size=1)
    node.join("a")
    assert refusal(lambda: node.beat("b")) is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert refusal(lambda: node.beat("b", group="other")) is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert node.beat("a").assignment


def test_a_silent_member_expires_also_after_a_failover_and_the_group_stays():
    node = Coordinator()
    node.join("a")
    epoch = node.beat("b").epoch
    before = node.shares.describe("g")
    node.reload()
    assert node.shares.describe("g") == before
    node.tick(44)
    assert node.shares.heartbeat_unwritten(ShareHeartbeat("g", "b", epoch), node.now).epoch == epoch
    node.tick(2)
    assert len(node.beat("b", epoch).assignment) == 2
    node.tick(30 * 86_400)
    assert [(each.state, each.kind) for each in node.shard.listed((), ("share",), 0, 0)] == [
        ("Empty", "share")
    ]


def test_a_group_is_deleted_after_its_state():
    node = Coordinator()
    node.join("a")
    assert refusal(lambda: node.shares.begin_deletion("g", None)) is ErrorCode.NON_EMPTY_GROUP
    assert refusal(lambda: node.shares.begin_reset("g", [])) is ErrorCode.NON_EMPTY_GROUP
    node.beat("a", -1)
    node.apply(node.shares.begin_deletion("g", None))
    node.reload()
    for early in (lambda: node.shares.delete("g"), lambda: node.beat("a")):
        assert refusal(early) is ErrorCode.COORDINATOR_LOAD_IN_PROGRESS
    assert node.work_off().delete == {JOBS: 2}
    node.apply(node.shares.delete("g"))
    assert not any({each.key: each.value for each in node.log}.values())


def test_a_topic_that_is_created_again_is_new_to_the_group():
    node = Coordinator()
    epoch = node.join("a").epoch
    node.topics.put(KnownTopic("jobs", b"k" * 16, 1))
    node.topics.version += 1
    node.shard.topics_deleted(["jobs"])
    node.tick(2)
    assert node.shares.stored("g").names() == {}
    assert node.beat("a", epoch).assignment == set()
    assert node.work_off().initialize == {b"k" * 16: {0: -1}}


def test_an_id_belongs_to_one_type_of_group():
    node = Coordinator()
    node.join("a")

    def consume(group):
        command = ConsumerHeartbeat(group, "c", 0, None, None, 1000, ("jobs",), owned=frozenset())
        node.apply(node.shard.consumer_heartbeat(command, 0, 0))

    assert refusal(lambda: consume("g")) is ErrorCode.GROUP_ID_NOT_FOUND
    consume("readers")
    assert refusal(lambda: node.beat("a", group="readers")) is ErrorCode.GROUP_ID_NOT_FOUND


@settings(max_examples=scaled(60), deadline=None)
@given(st.lists(st.tuples(st.sets(st.integers(0, 11), min_size=1), st.integers(1, 12)), max_size=4))
def test_the_assignor_is_even_covers_all_and_moves_nothing_without_need(rounds):
    current = {}
    for members, count in rounds:
        subscriptions = {str(each): ("jobs",) for each in sorted(members)}
        partitions = {"jobs": [(JOBS, index) for index in range(count)]}
        current = assign(subscriptions, partitions, current)
        loads = [len(each) for each in current.values()]
        holders = Counter(partition for each in current.values() for partition in each)
        assert 1 <= min(loads) <= max(loads) <= min(loads) + 1
        assert holders.keys() == set(partitions["jobs"])
        assert max(holders.values()) <= -(-len(members) // count)
        again = assign(subscriptions, partitions, current)
        assert all(again[member] >= held for member, held in current.items())


def test_the_assignor_keeps_to_subscriptions():
    partitions = {"x": [(b"x", 0)], "y": [(b"y", 0), (b"y", 1)]}
    assigned = assign({"a": ("x",), "b": ("x", "y"), "c": ("missing",)}, partitions, {})
    assert assigned == {"a": {(b"x", 0)}, "b": {(b"x", 0), (b"y", 0), (b"y", 1)}, "c": set()}


@pytest.mark.parametrize("toucher", ["worker", "operator"])
def test_a_mirrors_queue_is_a_copy_until_somebody_touches_it(toucher):
    coordinator = Coordinator()
    wanted = [(coordinator.topics.get("jobs"), [0, 1])]
    coordinator.shares.check_unchanged("g", None)
    coordinator.apply(coordinator.shares.begin_reset("g", wanted, is_copy=True))
    coordinator.work_off()
    coordinator.reload()
    group = coordinator.shares.groups["g"]
    seen = group.epoch
    assert group.is_copy
    if toucher == "worker":
        coordinator.beat("a")
        coordinator.beat("a", -1)
    else:
        coordinator.apply(coordinator.shares.begin_reset("g", wanted))
    coordinator.reload()
    assert not coordinator.shares.groups["g"].is_copy
    with pytest.raises(KafkaError, match="changed in the meantime"):
        coordinator.shares.check_unchanged("g", seen)
