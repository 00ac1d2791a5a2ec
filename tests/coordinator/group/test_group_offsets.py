"""Committed offsets: validation, retention and transactions."""

import itertools
import struct
from typing import Any

import pytest

from coordinator.decision import TransactionOwner
from coordinator.group.commands import DeleteOffsets, NewOffset
from coordinator.group.formats import encode_offset_key
from coordinator.group.mirrored_offsets import DroppedOffsets, MirrorOffsets
from coordinator.group.moved_positions import Positions, compare_positions
from coordinator.group.topics import KnownTopic
from kafkawire.errors import ErrorCode
from kafkawire.records import ControlType

DAY = 86_400.0
RETENTION = 7 * DAY


def subscription(*topics: str) -> bytes:
    names = b"".join(struct.pack(">h", len(name)) + name.encode() for name in topics)
    return struct.pack(">hi", 0, len(topics)) + names + struct.pack(">i", -1)


def delete(groups: Any, *partitions: tuple[str, int], group_id: str = "g") -> Any:
    return groups.do(groups.shard.delete_offsets, DeleteOffsets(group_id, partitions)).reply


def test_a_consumer_without_a_group_commits_and_finds_its_offsets(groups: Any) -> None:
    assert groups.commit(offset=5, metadata="note") is ErrorCode.NONE
    assert groups.committed() == 5
    assert groups.committed(partition=1) == -1
    assert groups.committed(group_id="other") == -1
    assert groups.describe().state == "Empty"
    groups.reload()
    assert groups.committed() == 5


def test_nobody_commits_for_a_generation_of_a_group_that_is_not_there(groups: Any) -> None:
    assert groups.commit(generation=3, member_id="m") is ErrorCode.GROUP_ID_NOT_FOUND
    old_client = groups.commit(generation=3, member_id="m", tells_missing_group=False)
    assert old_client is ErrorCode.ILLEGAL_GENERATION
    assert groups.log == []


def test_metadata_that_is_too_long_is_refused(groups: Any) -> None:
    assert groups.commit(metadata="x" * 4097) is ErrorCode.OFFSET_METADATA_TOO_LARGE
    assert groups.commit(metadata="x" * 4096, partition=1) is ErrorCode.NONE
    assert groups.committed() == -1


def test_metadata_that_no_record_can_hold_is_refused_whatever_is_configured(make_groups: Any) -> None:
    groups = make_groups(offset_metadata_max_bytes=100_000)
    assert groups.commit(metadata="é" * 16_384) is ErrorCode.OFFSET_METADATA_TOO_LARGE
    assert groups.commit(metadata="é" * 16_383) is ErrorCode.NONE


def test_during_the_assignment_nobody_commits(groups: Any) -> None:
    member_id, joining = groups.enter()
    generation = joining.reply.generation
    assert groups.commit(member_id=member_id, generation=generation) is ErrorCode.REBALANCE_IN_PROGRESS
    groups.sync(member_id, generation, assignments={})
    assert groups.commit(member_id=member_id, generation=generation) is ErrorCode.NONE


def test_a_commit_keeps_a_session_alive(groups: Any) -> None:
    member_id, generation = groups.settle(session_timeout_ms=10_000)
    for _ in range(4):
        groups.pass_time(6)
        assert groups.commit(member_id=member_id, generation=generation) is ErrorCode.NONE
    assert groups.describe().state == "Stable"


def test_all_offsets_of_a_group_can_be_asked_for(groups: Any) -> None:
    from coordinator.group.commands import FetchOffsets

    groups.commit(topic="a", partition=1, offset=10)
    groups.commit(topic="b", partition=2, offset=20)
    found = groups.shard.fetch(FetchOffsets("g"), 0, 0)
    assert [(topic, [(each.partition, each.offset) for each in parts]) for topic, parts in found] == [
        ("a", [(1, 10)]),
        ("b", [(2, 20)]),
    ]


# -- transactions ---------------------------------------------------------------------------------


@pytest.mark.parametrize(("kind", "expected"), [(ControlType.COMMIT, 9), (ControlType.ABORT, 5)])
def test_a_transactions_offsets_count_when_it_commits(groups: Any, kind: ControlType, expected: int) -> None:
    groups.commit(offset=5)
    assert groups.commit(offset=9, producer=TransactionOwner(77, 0)) is ErrorCode.NONE
    assert groups.committed() == 5
    assert groups.committed(require_stable=True) == -1
    groups.end_transaction(kind, 77)
    assert groups.committed(require_stable=True) == expected
    groups.reload()
    assert groups.committed() == expected


def test_a_later_plain_commit_is_newer_than_the_transaction(groups: Any) -> None:
    groups.commit(offset=9, producer=TransactionOwner(77, 0))
    groups.commit(offset=12)
    groups.end_transaction(ControlType.COMMIT, 77)
    assert groups.committed() == 12


def test_a_mirror_does_not_undo_the_first_transaction_of_a_moved_group(groups: Any) -> None:
    groups.commit(offset=9, producer=TransactionOwner(77, 0))
    groups.do(groups.shard.mirror, MirrorOffsets("g", (NewOffset("t", 0, 5, -1, ""),), {"t": 0}))
    groups.end_transaction(ControlType.COMMIT, 77)
    assert groups.committed() == 9


def copy_two_offsets(groups: Any) -> None:
    offsets = tuple(NewOffset("t", index, 5, -1, "") for index in range(2))
    groups.do(groups.shard.mirror, MirrorOffsets("g", offsets, {"t": 0}))


def drop(groups: Any, *indexes: int, since_ms: int = 0) -> list[int]:
    command = DroppedOffsets("g", frozenset(("t", index) for index in indexes), {"t": since_ms})
    groups.do(lambda *_: groups.shard.drop_copied(command), command)
    return [groups.committed(partition=index) for index in range(2)]


def test_a_copied_group_follows_deletions_at_the_source(groups: Any) -> None:
    copy_two_offsets(groups)
    assert drop(groups, 1) == [5, -1]
    assert drop(groups, 0) == [-1, -1]
    assert groups.describe().state == "Dead"


@pytest.mark.parametrize("producer", [None, TransactionOwner(77, 0)])
def test_a_moved_group_keeps_also_the_offsets_of_its_idle_partitions(groups: Any, producer: Any) -> None:
    copy_two_offsets(groups)
    groups.commit(offset=5, producer=producer)
    assert drop(groups, 0, 1) == [5, 5]


def test_a_group_whose_members_have_moved_and_never_committed_keeps_its_offsets(groups: Any) -> None:
    copy_two_offsets(groups)
    groups.settle(session_timeout_ms=10_000)
    assert drop(groups, 0, 1) == [5, 5]
    groups.pass_time(60)
    groups.reload()
    assert groups.describe().state == "Empty"
    assert drop(groups, 0, 1) == [5, 5]


@pytest.mark.parametrize(("offset", "kept"), [(9, -1), (0, 0)])
def test_a_group_from_before_a_reversal_follows_a_deletion(groups: Any, offset: int, kept: int) -> None:
    groups.commit(offset=offset)
    assert drop(groups, 0, since_ms=2**62) == [kept, -1]


@pytest.mark.parametrize(
    ("rounds", "is_stale"),
    [
        ([(11, 10), (50, 10)], False),  # a move
        ([(11, 1000)], True),
        ([(900, 10), (900, 20), (900, 20)], True),  # a trial has read ahead of the real consumers
        ([(900, 10), (900, 20), (901, 20)], False),
        ([(900, 10), (900, 900)], False),
    ],
)
def test_an_own_offset_is_stale_if_the_sources_is_higher_or_newer(rounds: Any, is_stale: bool) -> None:
    compared: Any = {}
    for here, source in rounds:
        compared = compare_positions({("t", 0): Positions(here, source)}, compared)
    assert compared["t", 0].is_stale == is_stale


def test_a_group_that_only_transactions_know_appears_with_the_commit(groups: Any) -> None:
    groups.commit(offset=9, producer=TransactionOwner(77, 0))
    groups.end_transaction(ControlType.COMMIT, 77)
    assert groups.describe().state == "Empty"


# -- expiry and deletion --------------------------------------------------------------------------


def test_offsets_of_consumers_without_a_group_expire_after_the_commit(groups: Any) -> None:
    groups.commit()
    groups.clock.advance(RETENTION - 1)
    groups.tick()
    assert groups.committed() == 1
    groups.pass_time(601, step=100)
    assert groups.committed() == -1
    assert groups.describe().error is ErrorCode.GROUP_ID_NOT_FOUND
    groups.reload()
    assert groups.shard.classic.groups == {}


def test_a_coordinator_that_keeps_moving_still_expires_offsets(groups: Any) -> None:
    groups.commit()
    groups.clock.advance(RETENTION)
    groups.reload()
    groups.pass_time(60, step=10)
    assert groups.committed() == -1


def test_offsets_of_a_group_expire_after_its_last_member_left(groups: Any) -> None:
    member_id, generation = groups.settle()
    groups.commit(member_id=member_id, generation=generation)
    for _ in range(9):
        groups.clock.advance(DAY)
        groups.heartbeat(member_id, generation)
        groups.tick()
    assert groups.committed() == 1
    groups.leave((member_id, None))
    groups.clock.advance(RETENTION - 1)
    groups.tick()
    assert groups.committed() == 1
    groups.pass_time(601, step=100)
    assert groups.committed() == -1


def test_offsets_that_are_committed_after_the_last_member_left_get_the_full_retention(groups: Any) -> None:
    member_id, _ = groups.settle()
    groups.leave((member_id, None))
    groups.clock.advance(RETENTION - 1)
    groups.commit(offset=8)
    groups.pass_time(601, step=100)
    assert groups.committed() == 8


def test_offsets_of_topics_that_nobody_subscribes_to_expire(groups: Any) -> None:
    protocols = {"range": subscription("used")}
    member_id, generation = groups.settle(protocols=protocols, session_timeout_ms=1_800_000)
    for topic in ("used", "left"):
        groups.commit(topic=topic, member_id=member_id, generation=generation)
    for _ in range(8):
        groups.clock.advance(DAY)
        groups.heartbeat(member_id, generation)
        groups.tick()
    assert groups.committed("used") == 1
    assert groups.committed("left") == -1


def test_a_subscription_that_does_not_parse_keeps_every_offset(groups: Any) -> None:
    protocols = {"range": b"\x00\x00\x7f\xff\xff\xff"}
    member_id, generation = groups.settle(protocols=protocols)
    groups.commit(member_id=member_id, generation=generation)
    for _ in range(8):
        groups.clock.advance(DAY)
        groups.heartbeat(member_id, generation)
        groups.tick()
    assert groups.committed() == 1
    assert delete(groups, ("t", 0)) == (ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC,)


def test_a_commit_may_bring_its_own_retention(groups: Any) -> None:
    groups.commit(retention_ms=60_000)
    groups.commit(partition=1)
    groups.pass_time(700, step=100)
    assert groups.committed() == -1
    assert groups.committed(partition=1) == 1


def test_an_open_transaction_keeps_what_it_is_about_to_change(groups: Any) -> None:
    groups.commit()
    groups.commit(offset=9, producer=TransactionOwner(77, 0))
    groups.clock.advance(RETENTION + 601)
    groups.tick()
    assert groups.committed() == 1


def make_again(groups: Any, name: str, number: int = 2) -> None:
    """Delete the topic and recreate it under the same name."""
    groups.topics.put(KnownTopic(name, bytes([number]) * 16, 1))
    groups.topics.version += 1


@pytest.mark.parametrize("retention_ms", [-1, 1_000_000])
def test_offsets_of_a_topic_do_not_apply_to_the_next_one_of_its_name(groups: Any, retention_ms: int) -> None:
    """The group had no coordinator when the topic was deleted."""
    groups.set_topics(t=1, u=1)
    for topic in ("t", "u"):
        groups.commit(topic, offset=5, retention_ms=retention_ms)
    make_again(groups, "t")
    groups.reload()
    assert (groups.committed("t"), groups.committed("u")) == (-1, 5)
    written = len(groups.log)
    groups.tick()
    assert [(each.key, each.value) for each in groups.log[written:]] == [
        (encode_offset_key("g", "t", 0), None)
    ]
    groups.commit("t", offset=1)
    groups.reload()
    groups.tick()
    assert (groups.committed("t"), groups.committed("u")) == (1, 5)


def test_an_offset_without_a_topic_id_goes_if_its_topic_is_gone(groups: Any) -> None:
    """Earlier releases wrote no ids."""
    for name in ("gone", "there"):
        groups.commit(name, offset=5)
    groups.set_topics(there=1)
    groups.reload()
    groups.tick()
    assert (groups.committed("gone"), groups.committed("there")) == (-1, 5)


def test_a_commit_for_a_recreated_topic_stays(groups: Any) -> None:
    groups.set_topics(t=1)
    groups.commit("t", offset=5)
    groups.commit("t", partition=1, offset=5)
    make_again(groups, "t")
    groups.shard.topics_deleted({"t"})
    groups.commit("t", offset=1)
    groups.commit("t", partition=2, offset=1, retention_ms=1_000_000)
    groups.tick()
    assert [groups.committed("t", partition) for partition in range(3)] == [1, -1, 1]


def test_a_transaction_commits_for_the_next_topic_of_a_name(groups: Any) -> None:
    groups.set_topics(t=1)
    groups.commit("t", offset=5)
    make_again(groups, "t")
    groups.shard.topics_deleted({"t"})
    groups.commit("t", offset=1, producer=TransactionOwner(77, 0))
    groups.tick()
    assert groups.committed("t") == -1
    groups.end_transaction(ControlType.COMMIT, 77)
    assert groups.committed("t") == 1


def test_housekeeping_continues_where_it_was_interrupted(groups: Any) -> None:
    for number in range(20):
        groups.commit("gone", group_id=f"g{number}")
    groups.shard.topics_deleted({"gone"})
    interruptions = 0
    while groups.shard.next_deadline() <= groups.clock.now:
        for decision in itertools.islice(groups.shard.tick(groups.clock.now, groups.clock.now_ms), 3):
            if decision is not None:
                groups.apply(decision)
        interruptions += 1
    assert interruptions > 5
    assert {groups.committed("gone", group_id=f"g{number}") for number in range(20)} == {-1}


def test_offsets_go_with_their_topic(groups: Any) -> None:
    groups.commit(topic="gone")
    groups.commit(topic="there")
    groups.shard.topics_deleted({"gone"})
    assert groups.shard.next_deadline() <= groups.clock.now
    groups.tick()
    assert groups.committed("gone") == -1
    assert groups.committed("there") == 1


def test_offsets_go_with_their_topic_each_time_that_it_is_deleted(groups: Any) -> None:
    for _ in range(2):
        groups.commit("t")
        groups.shard.topics_deleted({"t"})
        groups.tick()
        assert groups.committed("t") == -1


def test_a_deleted_offset_does_not_come_back_with_a_transaction(groups: Any) -> None:
    groups.commit(topic="t", offset=5)
    groups.commit(topic="t", offset=9, producer=TransactionOwner(77, 0))
    assert delete(groups, ("t", 0)) == (ErrorCode.NONE,)
    groups.end_transaction(ControlType.COMMIT, 77)
    assert groups.committed("t") == -1
    groups.reload()
    assert groups.committed("t") == -1


def test_offsets_can_be_deleted_unless_they_are_in_use(groups: Any) -> None:
    protocols = {"range": subscription("used")}
    member_id, generation = groups.settle(protocols=protocols)
    for topic in ("used", "left"):
        groups.commit(topic=topic, member_id=member_id, generation=generation)
    codes = delete(groups, ("used", 0), ("left", 0), ("never", 3))
    assert codes == (ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, ErrorCode.NONE, ErrorCode.NONE)
    assert (groups.committed("used"), groups.committed("left")) == (1, -1)


def test_offsets_of_members_that_are_no_consumers_stay(groups: Any) -> None:
    groups.settle(protocol_type="connect")
    assert delete(groups, ("t", 0)) is ErrorCode.NON_EMPTY_GROUP
    assert delete(groups, ("t", 0), group_id="none") is ErrorCode.GROUP_ID_NOT_FOUND


def test_a_deleted_topic_takes_the_offsets_of_open_transactions_with_it(groups: Any) -> None:
    groups.commit(topic="gone", offset=9, producer=TransactionOwner(77, 0))
    groups.commit(topic="kept", offset=9, producer=TransactionOwner(77, 0))
    groups.shard.topics_deleted({"gone"})
    groups.tick()
    groups.end_transaction(ControlType.COMMIT, 77)
    assert groups.committed(topic="gone") == -1
    assert groups.committed(topic="kept") == 9
    groups.reload()
    assert groups.committed(topic="gone") == -1


def test_a_pending_offset_that_is_deleted_does_not_come_with_the_commit(groups: Any) -> None:
    groups.commit(partition=1)
    groups.commit(offset=9, producer=TransactionOwner(77, 0))
    assert delete(groups, ("t", 0)) == (ErrorCode.NONE,)
    groups.end_transaction(ControlType.COMMIT, 77)
    assert groups.committed() == -1


def test_a_deleted_group_does_not_come_back_with_a_transaction(groups: Any) -> None:
    groups.commit(partition=1)
    groups.commit(offset=9, producer=TransactionOwner(77, 0))
    assert groups.do(groups.shard.delete, "g").reply is True
    groups.end_transaction(ControlType.COMMIT, 77)
    assert groups.describe().state == "Dead"
    assert groups.committed() == -1
    groups.reload()
    assert groups.describe().state == "Dead"


def test_a_check_for_expiry_passes_over_idle_groups_until_they_are_due(groups: Any) -> None:
    for number in range(50):
        groups.commit(group_id=f"idle{number}")
    groups.pass_time(601, step=100)
    groups.clock.advance(DAY)
    groups.commit(group_id="idle0", offset=2)
    assert len(list(groups.shard.tick(groups.clock.now, groups.clock.now_ms))) == 1
    groups.clock.advance(RETENTION - DAY)
    groups.tick()
    assert list(groups.shard.classic.groups) == ["idle0"]
    groups.clock.advance(DAY)
    groups.tick()
    assert groups.shard.classic.groups == {}
