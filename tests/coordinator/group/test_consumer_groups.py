"""KIP-848 groups: replies, errors, timeouts, static members, topics and offsets."""

import itertools
from typing import Any
from uuid import UUID

import pytest

from coordinator.decision import LogRecord, TransactionOwner, size_of
from coordinator.group.commands import DeleteOffsets, FetchOffsets
from coordinator.group.consumer.commands import ConsumerHeartbeat
from coordinator.group.consumer.config import Timing
from coordinator.group.consumer.formats import encode
from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.members import ConsumerMember
from coordinator.group.consumer.records import MemberChange
from coordinator.group.formats import encode_group_key
from coordinator.group.topics import KnownTopics
from coordinator.work import at_once
from kafkawire.errors import ErrorCode, KafkaError
from metadata.delta import MetadataDelta
from metadata.image import MetadataImage, PartitionImage, TopicImage, TopicsImage
from metadata.records import PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord
from metadata.replay import replay

T_ID = UUID(int=7)
IDS = {"old": UUID(int=8), "new": UUID(int=9)}


@pytest.fixture
def host(make_groups: Any) -> Any:
    """A topic `t` of four partitions, and a topic `u` of two."""
    host = make_groups()
    host.set_topics(t=4, u=2)
    return host


def named(host: Any, assignment: Any) -> list[tuple[str, int]]:
    return sorted((host.topics.name_of(topic), number) for topic, number in assignment)


def settle(host: Any, *members: str, owned: dict[str, list[tuple[str, int]]] | None = None) -> dict[str, Any]:
    """Reconcile until the group is stable; return each member's epoch and partitions."""
    owned = {} if owned is None else owned
    group = host.shard.consumer.groups["g"]
    for _ in range(6):
        for member in members:
            epoch = host.shard.consumer.groups["g"].progress_of(member).epoch
            reply = host.beat(member, epoch, owned=owned.get(member, []))
            if reply.assignment is not None:
                owned[member] = named(host, reply.assignment)
        group = host.shard.consumer.groups["g"]
    assert group.state == "Stable"
    return {each: (group.progress_of(each).epoch, owned.get(each, [])) for each in members}


# -- assignment -----------------------------------------------------------------------------------


def test_the_first_member_gets_everything_at_once(host: Any) -> None:
    reply = host.come("a", topics=("t", "u", "none"))
    assert (reply.member_id, reply.epoch, reply.interval_ms) == ("a", 2, 5000)
    assert named(host, reply.assignment) == [("t", 0), ("t", 1), ("t", 2), ("t", 3), ("u", 0), ("u", 1)]
    assert host.beat("a", 2).assignment is None, "it knows"


def test_a_second_member_gets_what_the_first_gives_up(host: Any) -> None:
    host.come("a")
    second = host.come("b")
    assert second.assignment == frozenset()
    reconciled = host.beat("a", 2, owned=[("t", number) for number in range(4)])
    assert (reconciled.epoch, named(host, reconciled.assignment)) == (2, [("t", 0), ("t", 1)])
    assert host.beat("b", second.epoch).assignment is None, "the first still has them"
    assert host.beat("a", 2, owned=[("t", 0), ("t", 1)]).epoch == 3
    assert named(host, host.beat("b", 3).assignment) == [("t", 2), ("t", 3)]
    assert host.shard.consumer.groups["g"].state == "Stable"


def test_a_member_that_leaves_makes_room(host: Any) -> None:
    host.come("a")
    host.come("b")
    settle(host, "a", "b")
    gone = host.beat("b", -1)
    assert (gone.member_id, gone.epoch) == ("b", -1)
    assert settle(host, "a")["a"][1] == [("t", 0), ("t", 1), ("t", 2), ("t", 3)]


def test_a_member_may_want_nothing_until_it_says_otherwise(host: Any) -> None:
    first = host.come("a", topics=())
    assert (first.epoch, first.assignment) == (1, frozenset())
    second = host.come("b", topics=None, regex="")
    assert (second.epoch, second.assignment) == (1, frozenset())
    assert host.shard.consumer.groups["g"].state == "Stable"
    reconciled = host.beat("a", 1, topics=("t",), owned=[])
    assert (reconciled.epoch, len(reconciled.assignment)) == (2, 4)
    assert settle(host, "a", "b")["b"] == (2, [])


def test_the_assignor_that_most_ask_for_is_used(host: Any) -> None:
    host.come("a", ("t", "u"), assignor="range")
    host.come("b", ("t", "u"), assignor="range")
    host.come("c", ("t", "u"), assignor="uniform")
    assert host.shard.consumer.describe("g").assignor == "range"


def test_a_reply_that_was_lost_is_repeated(host: Any) -> None:
    host.come("a")
    host.come("b")
    host.beat("a", 2, owned=[])  # revoked everything; the response with epoch 3 is lost
    again = host.beat("a", 2, owned=[], topics=("t",), rebalance_timeout_ms=30_000)
    assert (again.epoch, len(again.assignment)) == (3, 2)


def test_a_new_topic_and_new_partitions_are_assigned(host: Any) -> None:
    host.come("a", topics=("t", "later"))
    host.set_topics(t=5)
    assert len(host.beat("a", 2, owned=[]).assignment) == 5
    host.set_topics(later=1)
    assert len(host.beat("a", 3, owned=[]).assignment) == 6
    host.set_topics(other=1)
    assert host.beat("a", 4).epoch == 4, "nobody wants it"


def test_a_heartbeat_that_cannot_be_written_hides_no_new_partition(host: Any) -> None:
    host.come("a")
    host.beat("a", 2)
    host.set_topics(t=5)
    too_large = ConsumerHeartbeat("g", "b", 0, topics=("t",), owned=frozenset(), rebalance_timeout_ms=1000)
    assert host.shard.consumer_heartbeat(too_large, host.clock.now, host.clock.now_ms).records
    reply = host.beat("a", 2, owned=[])
    assert (reply.epoch, len(reply.assignment)) == (3, 5)


def test_an_expression_stands_for_topics_as_they_come(host: Any) -> None:
    reply = host.come("a", topics=None, regex="t|x.*")
    assert {name for name, _ in named(host, reply.assignment)} == {"t"}
    host.set_topics(xyz=1, txyz=1)
    found = host.beat("a", 2, owned=[]).assignment
    assert {name for name, _ in named(host, found)} == {"t", "xyz"}
    reply = host.beat("a", 3, regex="", topics=("u",), owned=[])
    assert {name for name, _ in named(host, reply.assignment)} == {"u"}
    assert not host.shard.consumer.groups["g"].regexes
    assert not host.replayed().consumer.groups["g"].regexes


def test_a_new_coordinator_adds_no_match_until_it_knows_the_subscribers_rights(host: Any) -> None:
    def matched() -> tuple[str, ...]:
        return host.shard.consumer.groups["g"].regexes[".*"].topics

    def may_describe(name: str) -> bool:
        return name != "u"

    host.topics.has_acls = True
    epoch = host.come("a", topics=None, regex=".*", may_describe=may_describe).epoch
    assert matched() == ("t",)
    host.reload()
    host.set_topics(v=1)
    host.come("b", topics=("t",), may_describe=lambda _: True)
    assert matched() == ("t",)
    host.beat("a", epoch, may_describe=may_describe)
    assert matched() == ("t", "v")


def test_many_topics_are_filtered_between_heartbeats(host: Any) -> None:
    host.topics.has_acls = True
    host.set_topics(**{f"many-{number}": 1 for number in range(2000)})
    rights = {"may_describe": lambda name: name.endswith("00")}
    epoch = host.come("a", topics=None, regex="many-.*", **rights).epoch
    for _ in range(2):
        host.pass_time(0.5)
        epoch = host.beat("a", epoch, **rights).epoch
    host.pass_time(0.5)
    assert len(host.shard.consumer.groups["g"].targets["a"]) == 19


def test_a_consumer_subscribes_with_very_many_expressions(host: Any) -> None:
    """librdkafka joins the patterns into one regular expression."""
    host.set_topics(**{f"orders-{number:04d}": 1 for number in range(2000)})
    regex = "|".join(f"(^orders-{number:04d}.*$)" for number in range(0, 1600, 2))
    epoch = host.come("a", topics=None, regex=regex).epoch
    host.pass_time(0.5)
    reply = host.beat("a", epoch)
    assert len(reply.assignment) == 800
    host.set_topics(**{"orders-0000-new": 1, "others": 1})
    host.beat("a", reply.epoch)
    host.pass_time(0.5)
    assert len(host.beat("a", reply.epoch).assignment) == 801


def test_an_expression_that_would_backtrack_costs_nothing(host: Any) -> None:
    host.set_topics(**{"a" * 200: 1})
    assert host.come("a", regex="(a*)*b").assignment is not None


def test_an_expression_that_only_another_coordinator_understood_harms_nobody(host: Any) -> None:
    host.come("a")
    foreign = MemberChange("g", "b", ConsumerMember("b", regex="(?=t)", rebalance_timeout_ms=1000))
    host.log.append(LogRecord(*encode(foreign), host.clock.now_ms, len(host.log)))
    host.reload()
    host.pass_time(44)
    assert host.beat("a", 2, owned=[]).epoch == 2
    host.pass_time(2)
    assert set(host.shard.consumer.groups["g"].members) == {"a"}


def test_a_partition_comes_back_while_it_is_being_given_up(host: Any) -> None:
    host.come("a")
    host.come("b")
    reconciled = host.beat("a", 2, owned=[("t", number) for number in range(4)])
    assert len(reconciled.assignment) == 2
    host.beat("b", -1)
    again = host.beat("a", 2, owned=named(host, reconciled.assignment))
    assert len(again.assignment) == 4, "nobody else has the others"


def test_a_member_commits_under_its_last_epoch_the_partitions_it_owned_then(host: Any) -> None:
    host.come("a")
    host.come("b")
    host.beat("a", 2, owned=[("t", number) for number in range(4)])
    assert host.beat("a", 2, owned=[("t", 0), ("t", 1)]).epoch == 3
    taken = host.beat("b", 3, owned=[])
    assert named(host, taken.assignment) == [("t", 2), ("t", 3)]
    for _ in range(2):
        assert host.commit("t", 0, member_id="a", generation=2) is ErrorCode.NONE
        assert host.commit("t", 2, member_id="a", generation=2) is ErrorCode.STALE_MEMBER_EPOCH
        assert host.commit("t", 2, member_id="b", generation=2) is ErrorCode.STALE_MEMBER_EPOCH
        assert host.commit("t", 0, member_id="a", generation=4) is ErrorCode.STALE_MEMBER_EPOCH
        host.reload()


def test_an_administrator_takes_out_members(host: Any) -> None:
    host.come("a")
    host.come("b", instance_id="one")
    host.come("c", instance_id="two")
    left = host.leave(("", "one"), ("other", "two"), ("a", None), ("", "three"))
    assert [code for _, code in left.members] == [
        ErrorCode.NONE,
        ErrorCode.FENCED_INSTANCE_ID,
        ErrorCode.NONE,
        ErrorCode.UNKNOWN_MEMBER_ID,
    ]
    assert set(host.shard.consumer.groups["g"].members) == {"c"}


# -- refusals -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("fields", "code"),
    [
        ({"group_id": ""}, ErrorCode.INVALID_REQUEST),
        ({"member_id": ""}, ErrorCode.INVALID_REQUEST),
        ({"instance_id": ""}, ErrorCode.INVALID_REQUEST),
        ({"rack_id": ""}, ErrorCode.INVALID_REQUEST),
        ({"rebalance_timeout_ms": -1}, ErrorCode.INVALID_REQUEST),
        ({"owned": None}, ErrorCode.INVALID_REQUEST),
        ({"owned": [("t", 0)]}, ErrorCode.INVALID_REQUEST),
        ({"topics": None}, ErrorCode.INVALID_REQUEST),
        ({"epoch": -2}, ErrorCode.INVALID_REQUEST),
        ({"epoch": -3}, ErrorCode.INVALID_REQUEST),
        ({"epoch": -1}, ErrorCode.GROUP_ID_NOT_FOUND),
        ({"epoch": 1}, ErrorCode.GROUP_ID_NOT_FOUND),
        ({"assignor": "mine"}, ErrorCode.UNSUPPORTED_ASSIGNOR),
        ({"regex": "(a"}, ErrorCode.INVALID_REGULAR_EXPRESSION),
        ({"regex": r"(a)\1"}, ErrorCode.INVALID_REGULAR_EXPRESSION),
        ({"regex": "a" * 32_768}, ErrorCode.INVALID_REGULAR_EXPRESSION),
        ({"regex": "((a{100}){100}){100}"}, ErrorCode.INVALID_REGULAR_EXPRESSION),
    ],
)
def test_an_invalid_heartbeat_is_refused(host: Any, fields: dict[str, Any], code: ErrorCode) -> None:
    values = {"topics": ("t",), "owned": [], "rebalance_timeout_ms": 1000, **fields}
    assert host.beat(values.pop("member_id", "a"), values.pop("epoch", 0), **values) is code
    assert not host.log
    assert not host.shard.consumer.groups


def test_a_client_of_version_0_is_given_its_id(host: Any) -> None:
    reply = host.come("", names_itself=False)
    assert reply.member_id == "id1"
    assert host.beat("", 2, names_itself=False) is ErrorCode.INVALID_REQUEST


def test_members_and_epochs_that_are_not_known(host: Any) -> None:
    host.come("a")
    host.come("b")
    before = host.log[:]
    assert host.beat("c", 2) is ErrorCode.UNKNOWN_MEMBER_ID
    assert host.beat("c", -1) is ErrorCode.UNKNOWN_MEMBER_ID
    assert host.beat("a", 3) is ErrorCode.FENCED_MEMBER_EPOCH
    assert host.beat("b", 2) is ErrorCode.FENCED_MEMBER_EPOCH
    assert host.log == before


def test_a_fenced_member_comes_back(host: Any) -> None:
    host.come("a")
    assert host.beat("a", 10) is ErrorCode.FENCED_MEMBER_EPOCH
    reply = host.come("a")
    assert (reply.epoch, len(reply.assignment)) == (2, 4)


def test_a_group_has_no_more_members_than_it_may(make_groups: Any) -> None:
    host = make_groups(consumer={"max_size": 2})
    host.set_topics(t=4)
    host.come("a")
    host.come("b")
    assert host.come("c") is ErrorCode.GROUP_MAX_SIZE_REACHED
    assert host.beat("b", 3).epoch == 3


# -- static members -------------------------------------------------------------------------------


def test_a_static_member_returns_to_its_assignment(host: Any) -> None:
    host.come("a", instance_id="one")
    host.come("b", instance_id="two")
    had = settle(host, "a", "b")
    assert host.come("c", instance_id="two") is ErrorCode.UNRELEASED_INSTANCE_ID
    away = host.beat("b", -2, instance_id="two")
    assert (away.member_id, away.epoch) == ("b", -2)
    back = host.come("c", instance_id="two")
    assert (back.epoch, named(host, back.assignment)) == (3, had["b"][1])
    assert host.beat("b", 3, instance_id="two") is ErrorCode.FENCED_INSTANCE_ID
    assert host.beat("b", 3) is ErrorCode.UNKNOWN_MEMBER_ID
    assert host.beat("c", -2, instance_id="three") is ErrorCode.UNKNOWN_MEMBER_ID
    assert host.beat("a", 3).assignment is None, "nobody else notices"


def test_a_static_member_that_stays_away_is_evicted(host: Any) -> None:
    host.come("a", instance_id="one")
    host.beat("a", -2, instance_id="one")
    host.pass_time(44)
    assert host.shard.consumer.groups["g"].members
    host.pass_time(2)
    assert not host.shard.consumer.groups["g"].members


# -- times ----------------------------------------------------------------------------------------


def test_a_silent_member_is_evicted_after_its_session(host: Any) -> None:
    host.come("a")
    host.come("b")
    settle(host, "a", "b")
    for _ in range(10):
        host.pass_time(4.4)
        host.beat("a", 3)
    assert set(host.shard.consumer.groups["g"].members) == {"a", "b"}
    host.pass_time(2)
    assert set(host.shard.consumer.groups["g"].members) == {"a"}
    assert host.beat("b", 3) is ErrorCode.UNKNOWN_MEMBER_ID


def test_a_member_that_does_not_revoke_is_evicted_after_its_rebalance_timeout(host: Any) -> None:
    had = [("t", number) for number in range(4)]
    host.come("a")
    host.come("b")
    for _ in range(10):
        assert host.beat("a", 2, owned=had).epoch == 2
        host.beat("b", 3)
        host.pass_time(2.9)
    assert "a" in host.shard.consumer.groups["g"].members
    host.pass_time(2)
    assert host.beat("a", 2, owned=had) is ErrorCode.UNKNOWN_MEMBER_ID
    assert len(host.beat("b", 3, owned=[]).assignment) == 4


def test_a_member_that_has_revoked_stays_while_the_coordinator_cannot_write(host: Any) -> None:
    host.come("a")
    host.come("b")
    kept = frozenset(host.beat("a", 2, owned=[("t", number) for number in range(4)]).assignment)
    for _ in range(12):
        for command in (ConsumerHeartbeat("g", "a", 2, owned=kept), ConsumerHeartbeat("g", "b", 3)):
            host.shard.consumer_heartbeat_unwritten(command, host.clock.now, host.clock.now_ms)
        host.pass_time(2.9)
    assert "a" in host.shard.consumer.groups["g"].members


def test_very_many_members_go_in_several_decisions(host: Any) -> None:
    for number in range(250):
        host.come(f"m{number}")
    host.clock.advance(46)
    left = []
    for decision in host.shard.tick(host.clock.now, host.clock.now_ms):
        host.apply(decision)
        left.append(len(host.shard.consumer.groups["g"].members))
    assert left == [150, 50, 0]


def test_members_that_expire_at_once_are_removed_together(host: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in "abcdefgh":
        host.come(name)
    epoch = host.shard.consumer.groups["g"].epoch
    copied: list[str] = []
    copy = ConsumerGroup.copy

    def counted(group: ConsumerGroup) -> ConsumerGroup:
        copied.append(group.group_id)
        return copy(group)

    monkeypatch.setattr(ConsumerGroup, "copy", counted)
    host.clock.advance(46)
    host.tick()
    assert copied == ["g"], "each look at a large group takes its time"
    for shard in (host.shard, host.replayed()):
        group = shard.consumer.groups["g"]
        assert (group.members, group.targets, group.owners, group.epoch) == ({}, {}, {}, epoch + 1)
    assert not host.shard.consumer.timeouts.timers


def test_as_many_go_together_as_fit_into_a_batch(make_groups: Any) -> None:
    host = make_groups(room=4000)
    host.set_topics(t=4)
    names = [f"{number:040}" for number in range(9)]
    for name in names:
        host.come(name)
    host.clock.advance(46)
    sizes = []
    left = []
    for decision in host.shard.tick(host.clock.now, host.clock.now_ms):
        for record in decision.records:
            host.shard.replay(record)
        sizes.append(size_of(decision.records))
        left.append(len(host.shard.consumer.groups["g"].members))
    assert max(sizes) <= host.room
    assert left == [7, 5, 3, 1, 0]


def test_times_begin_anew_under_another_coordinator(host: Any) -> None:
    had = [("t", number) for number in range(4)]
    host.come("a")
    host.come("b")
    host.beat("a", 2, owned=had)
    host.pass_time(20)
    host.reload()
    host.pass_time(29)
    assert host.beat("a", 2, owned=had).epoch == 2
    host.pass_time(2)
    assert host.beat("a", 2, owned=had) is ErrorCode.UNKNOWN_MEMBER_ID


# -- offsets and administration -------------------------------------------------------------------


def test_commits_need_the_members_epoch(host: Any) -> None:
    host.come("a")
    member = {"member_id": "a"}
    assert host.commit(generation=2, **member) is ErrorCode.NONE
    assert host.commit(generation=0, **member) is ErrorCode.STALE_MEMBER_EPOCH
    assert host.commit(generation=3, **member) is ErrorCode.STALE_MEMBER_EPOCH
    assert host.commit(generation=2, member_id="b") is ErrorCode.UNKNOWN_MEMBER_ID
    assert host.commit() is ErrorCode.UNKNOWN_MEMBER_ID
    old = host.commit(generation=2, tells_missing_group=False, **member)
    assert old is ErrorCode.UNSUPPORTED_VERSION
    host.beat("a", -1)
    assert host.commit(offset=5) is ErrorCode.NONE, "nobody is there"
    assert host.committed() == 5


def test_a_transaction_needs_the_members_epoch_too(host: Any) -> None:
    host.come("a")
    fields = {"member_id": "a", "producer": TransactionOwner(7, 0), "tells_missing_group": False}
    assert host.commit(generation=3, **fields) is ErrorCode.ILLEGAL_GENERATION
    assert host.commit(generation=2, **fields) is ErrorCode.NONE


def test_a_transaction_that_names_no_member_is_not_asked_for_its_epoch(host: Any) -> None:
    """Producers may know only the group id: `TxnOffsetCommit` has optional member fields from version 3."""
    host.come("a")
    fields = {"producer": TransactionOwner(7, 0), "tells_missing_group": False}
    assert host.commit(**fields) is ErrorCode.NONE
    assert host.commit(member_id="b", **fields) is ErrorCode.UNKNOWN_MEMBER_ID
    assert host.commit(generation=2, **fields) is ErrorCode.UNKNOWN_MEMBER_ID
    assert host.commit(instance_id="i", **fields) is ErrorCode.UNKNOWN_MEMBER_ID


def test_offsets_are_returned_to_members_of_the_epoch_and_to_administrators(host: Any) -> None:
    host.come("a")

    def code(member_id: str | None, epoch: int) -> ErrorCode:
        command = FetchOffsets("g", None, False, member_id, epoch)
        try:
            host.shard.fetch(command, host.clock.now, host.clock.now_ms)
        except KafkaError as error:
            return error.code
        return ErrorCode.NONE

    assert code(None, -1) is code("a", 2) is ErrorCode.NONE
    assert code("a", 3) is ErrorCode.STALE_MEMBER_EPOCH
    assert code("b", 2) is ErrorCode.UNKNOWN_MEMBER_ID


def test_only_offsets_of_unsubscribed_topics_are_deleted(host: Any) -> None:
    host.come("a")
    host.commit("t", member_id="a", generation=2)
    host.commit("u", member_id="a", generation=2)
    reply = host.do(host.shard.delete_offsets, DeleteOffsets("g", (("t", 0), ("u", 0)))).reply
    assert reply == (ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, ErrorCode.NONE)
    assert (host.committed("t"), host.committed("u")) == (1, -1)


def test_a_group_is_listed_described_and_deleted(host: Any) -> None:
    host.come("a")
    host.come("b")
    now = (host.clock.now, host.clock.now_ms)
    (listed,) = host.shard.listed(set(), {"consumer"}, *now)
    assert listed == ("g", "consumer", "Reconciling", "consumer")
    assert host.shard.listed(set(), {"classic"}, *now) == []
    assert host.describe().error is ErrorCode.GROUP_ID_NOT_FOUND, "of the classic kind"
    described = host.shard.describe_consumer("g", *now)
    assert (described.state, described.epoch, described.target_epoch) == ("Reconciling", 3, 3)
    assert [len(each.target) for each in described.members] == [2, 2]
    assert host.shard.describe_consumer("h", *now).error is ErrorCode.GROUP_ID_NOT_FOUND
    assert host.shard.describe_consumer("", *now).error is ErrorCode.INVALID_GROUP_ID
    assert host.do(host.shard.delete, "g").reply is ErrorCode.NON_EMPTY_GROUP
    host.beat("a", -1)
    host.beat("b", -1)
    host.commit()
    assert host.do(host.shard.delete, "g").reply is True
    assert not host.shard.consumer.groups
    assert host.committed() == -1
    assert not host.replayed().consumer.groups


def test_offsets_expire_unless_a_member_wants_their_topic(make_groups: Any) -> None:
    host = make_groups(offsets_retention_ms=1_000_000)
    host.set_topics(t=1)
    host.come("a")
    host.commit("t", member_id="a", generation=2)
    host.commit("u", member_id="a", generation=2)
    for _ in range(60):
        host.pass_time(30, step=30)
        host.beat("a", 2)
    assert (host.committed("t"), host.committed("u")) == (1, -1)
    host.beat("a", -1)
    host.pass_time(990, step=30)
    host.reload()
    host.pass_time(601, step=1)
    assert host.committed("t") == -1
    assert not host.shard.consumer.groups, "nothing is left of it"


def test_the_marks_of_replayed_dead_letters_do_not_expire(host: Any) -> None:
    host.set_topics(t=1)
    groups = ("g", "kraft-replay.t")
    for group in groups:
        host.commit(group_id=group)
    host.clock.advance(2 * host.config.offsets_retention_ms / 1000)
    host.pass_time(601, step=30)
    assert [host.committed(group_id=group) for group in groups] == [-1, 1]


def test_a_group_whose_members_are_away_for_a_moment_keeps_what_it_committed_long_ago(host: Any) -> None:
    host.set_topics(t=1)
    host.come("a")
    host.commit("t", offset=5, member_id="a", generation=2)
    host.clock.advance(2 * host.config.offsets_retention_ms / 1000)
    assert host.beat("a", 2).epoch == 2
    host.beat("a", -1)
    host.tick()
    assert host.committed("t") == 5
    host.reload()
    host.pass_time(601, step=1)
    assert host.committed("t") == 5


def test_members_are_scanned_once_for_all_offsets(host: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    host.come("a", topics=("t",))
    host.beat("a", 2)
    for number in range(10):
        host.commit("u", number, member_id="a", generation=2)
    looks: list[str] = []
    subscribed = ConsumerGroup.subscribed

    def counted(group: ConsumerGroup) -> set[str]:
        looks.append(group.group_id)
        return subscribed(group)

    monkeypatch.setattr(ConsumerGroup, "subscribed", counted)
    host.do(host.shard.delete_offsets, DeleteOffsets("g", tuple(("u", number) for number in range(5))))
    assert looks == ["g"]
    host.clock.advance(host.config.offsets_retention_ms / 1000)
    assert host.beat("a", 2).epoch == 2
    host.tick()
    assert looks == ["g"] * 2
    assert [host.committed("u", number) for number in range(10)] == [-1] * 10


def test_a_group_that_only_had_offsets_becomes_one_of_these(host: Any) -> None:
    host.commit(offset=3)
    host.come("a")
    assert host.log[1].key == encode_group_key("g")
    assert "g" not in host.shard.classic.groups
    for shard in (host.shard, host.replayed()):
        assert set(shard.consumer.groups["g"].members) == {"a"}
        assert "g" not in shard.classic.groups
    assert host.committed() == 3


def test_topics_come_grow_and_go_with_the_metadata() -> None:
    def after(old: MetadataImage, *records: Any) -> MetadataImage:
        return replay(old, records, old.offset + 1)

    def partition(number: int) -> PartitionRecord:
        return PartitionRecord(number, T_ID, (1,), (1,), 1, 0, 0)

    topics = KnownTopics()
    images = [MetadataImage()]
    for records in (
        [TopicRecord(name="t", topic_id=T_ID), partition(0)],
        [partition(1)],
        [PartitionChangeRecord(topic_id=T_ID, partition_id=0, leader=-1)],
        [RemoveTopicRecord(topic_id=T_ID)],
    ):
        images.append(after(images[-1], *records))
    seen = []
    for old, new in itertools.pairwise(images):
        topics.changed(MetadataDelta(old, new))
        found = topics.get("t")
        seen.append(
            (topics.version, found.partitions if found else 0, at_once(topics.matches(["t.*"]))["t.*"])
        )
    versions = [image.offset for image in images[1:]]
    assert seen == [
        (versions[0], 1, ("t",)),
        (versions[1], 2, ("t",)),
        (versions[1], 2, ("t",)),  # leader changes do not affect groups
        (versions[3], 0, ()),
    ]
    assert topics.hash_of({"t"}) == 0


def test_a_group_gets_topics_that_are_shown_one_by_one(host: Any) -> None:
    """A broker publishes each new topic once its logs are open, under the previous metadata offset."""

    def image(*names: str) -> MetadataImage:
        partition = PartitionImage((1,), (1,), 1, 0, 0)
        topics = [TopicImage(name, IDS[name], (partition,)) for name in names]
        found = TopicsImage.of(topics)
        return MetadataImage(offset=10, topics=found)

    host.topics.changed(MetadataDelta(MetadataImage(), image("old")))
    assert host.come("a", topics=("old", "new")).assignment == {(IDS["old"].bytes, 0)}
    assert host.beat("a", 2).assignment is None
    host.topics.changed(MetadataDelta(image("old"), image("old", "new")))
    assert host.beat("a", 2).assignment == {(each.bytes, 0) for each in IDS.values()}


def test_a_groups_own_times_count_from_the_next_heartbeat_on(host: Any) -> None:
    host.come("a")
    host.come("b", group_id="other")
    host.timings["g"] = Timing(
        heartbeat_interval_ms=6000, session_timeout_ms=60_000, assignment_interval_ms=0
    )
    assert host.come("a").interval_ms == 6000
    host.pass_time(50)
    assert "g" in host.shard.consumer.groups
    assert host.shard.consumer.groups["g"].members.keys() == {"a"}
    assert host.shard.consumer.groups["other"].members.keys() == set()
    host.pass_time(11)
    assert host.shard.consumer.groups["g"].members.keys() == set()
