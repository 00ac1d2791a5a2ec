"""DeleteRecords: the leader advances its log start, and the followers follow and report back."""

from collections.abc import Callable
from typing import Any
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from metadata.controller.commands.all_commands import LogDirsReport, OfflineReplica
from replication.log_starts import HIGH_WATERMARK, delete_records, low_watermark

Refused = Callable[..., ErrorCode]


@pytest.fixture
def replicated(bench: Any) -> Any:
    """Three committed records on all three brokers."""
    for _ in range(3):
        bench.produce(1)
    for follower in (2, 3, 2):
        bench.fetch(follower, 1, times=3)
    assert [bench.partition(number).high_watermark for number in (1, 2, 3)] == [3, 3, 3]
    return bench


def starts(bench: Any) -> list[int]:
    return [bench.partition(number).log.start_offset for number in (1, 2, 3)]


def test_followers_adopt_the_log_start_and_report_it(replicated: Any) -> None:
    leader = replicated.partition(1)
    assert low_watermark(leader) == 0
    assert delete_records(leader, 2) == 2
    assert (low_watermark(leader), starts(replicated)) == (0, [2, 0, 0])
    replicated.fetch(2, 1, times=2)
    assert (low_watermark(leader), starts(replicated)) == (0, [2, 2, 0])
    replicated.fetch(3, 1, times=2)
    assert (low_watermark(leader), starts(replicated)) == (2, [2, 2, 2])


def test_deleting_up_to_the_high_watermark_keeps_uncommitted_records(replicated: Any) -> None:
    replicated.produce(1)
    assert delete_records(replicated.partition(1), HIGH_WATERMARK) == 3
    for follower in (2, 3, 2):
        replicated.fetch(follower, 1, times=3)
    assert starts(replicated) == [3, 3, 3]
    assert [replicated.partition(number).high_watermark for number in (1, 2, 3)] == [4, 4, 4]
    assert [replicated.log_of(number) for number in (1, 2, 3)] == [[(3, 0)]] * 3


def test_a_follower_in_sync_keeps_its_log_when_the_start_passes_its_high_watermark(replicated: Any) -> None:
    """A new log would lack the state of the producers."""
    replicated.produce(1)
    replicated.fetch(2, 1)
    replicated.fetch(3, 1, times=2)
    replicated.ask(2, 1)
    replicated.lose_connection(2, 1)
    follower = replicated.partition(2)
    assert (follower.high_watermark, delete_records(replicated.partition(1), HIGH_WATERMARK)) == (3, 4)
    replicated.fetch(2, 1)
    assert (follower.log.start_offset, follower.log.view.segments[0].base_offset) == (4, 0)


def test_deleting_records_that_are_already_deleted_is_no_error(replicated: Any) -> None:
    leader = replicated.partition(1)
    delete_records(leader, 2)
    assert delete_records(leader, 1) == 1
    assert leader.log.start_offset == 2


@pytest.mark.parametrize("offset", [4, -2, 2**62])
def test_only_committed_records_are_deleted(replicated: Any, refused: Refused, offset: int) -> None:
    assert refused(delete_records, replicated.partition(1), offset) is ErrorCode.OFFSET_OUT_OF_RANGE
    assert starts(replicated) == [0, 0, 0]


def test_a_follower_deletes_nothing_by_itself(replicated: Any, refused: Refused) -> None:
    assert refused(delete_records, replicated.partition(2), 1) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert refused(low_watermark, replicated.partition(2)) is ErrorCode.NOT_LEADER_OR_FOLLOWER


@pytest.mark.parametrize(("policy", "allowed"), [("compact", False), ("compact,delete", True), ("", True)])
def test_records_that_are_only_compacted_are_not_deleted(
    replicated: Any, refused: Refused, policy: str, allowed: bool
) -> None:
    leader = replicated.partition(1)
    leader.log.config = replace(leader.log.config, cleanup_policy=policy)
    if allowed:
        assert delete_records(leader, 2) == 2
    else:
        assert refused(delete_records, leader, 2) is ErrorCode.POLICY_VIOLATION
    assert starts(replicated) == [2 if allowed else 0, 0, 0]


def test_a_fenced_follower_is_not_waited_for_and_catches_up_later(replicated: Any) -> None:
    leader = replicated.partition(1)
    replicated.fence(3)
    replicated.apply_metadata(1, 2)
    delete_records(leader, 3)
    replicated.fetch(2, 1, times=2)
    assert low_watermark(leader) == 3
    replicated.restart(3)
    replicated.apply_metadata()
    replicated.fetch(3, 1, times=3)
    assert starts(replicated) == [3, 3, 3]


def test_a_follower_behind_deleted_records_restarts_at_the_leaders_log_start(replicated: Any) -> None:
    replicated.fence(3)
    replicated.apply_metadata(1, 2)
    for _ in range(3):
        replicated.produce(1)
    replicated.fetch(2, 1, times=3)
    delete_records(replicated.partition(1), 5)
    replicated.restart(3)
    replicated.apply_metadata()
    replicated.fetch(3, 1, times=4)
    assert replicated.log_of(3) == [(5, 0)]


def test_the_log_start_is_sent_again_after_a_lost_reply(replicated: Any) -> None:
    leader = replicated.partition(1)
    delete_records(leader, 2)
    replicated.ask(2, 1)
    replicated.lose_connection(2, 1)
    replicated.fetch(2, 1, times=2)
    assert replicated.partition(2).log.start_offset == 2
    assert leader.leads().followers[2].log_start == 2


def test_nobody_waits_for_an_offline_replica(replicated: Any) -> None:
    leader = replicated.partition(1)
    failed = OfflineReplica(UUID(bytes=leader.key[0]), 0, replicated.state().leader_epoch)
    replicated.heartbeat(3, log_dirs_report=LogDirsReport((), (), (failed,)))
    replicated.apply_metadata(1, 2)
    assert replicated.state().offline == (3,)
    delete_records(leader, 2)
    replicated.fetch(2, 1, times=3)
    assert low_watermark(leader) == 2
