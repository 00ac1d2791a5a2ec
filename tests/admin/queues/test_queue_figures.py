"""The arithmetic of a queue's figures, and the doctor's rules, on given groups."""

from typing import Any

import pytest
from msgspec.structs import replace

from cli.commands.clients.queue_views import depth_view, list_view
from cli.terminal.tables import render
from kafkawire.private.queues import TaskCounts
from kraft.admin.operations.doctor.examination import apply_rules
from kraft.admin.operations.groups.ages import _needs_age
from kraft.admin.operations.groups.members import GroupMember
from kraft.admin.operations.groups.progress import GroupDetails, PartitionLag, with_offsets
from kraft.admin.operations.groups.stalls import may_be_stuck
from kraft.admin.operations.queues.depths import _depth, depth_list
from kraft.admin.operations.queues.figures import DeadLetterTopic, QueueDetails, queue_of
from tests.admin.cluster.test_doctor_rules import evidence

WORKER = GroupMember("m", None, "client", "host", {"images": (0,)})
BUSY = PartitionLag("images", 0, 2, 9, 4, ("m",), lag_ms=300_000, tasks=TaskCounts(2, 0, 0, 1, 0, 0))
ON_KAFKA = replace(BUSY, tasks=None, lag_ms=None)


def group(*partitions: PartitionLag, **changes: Any) -> GroupDetails:
    return with_offsets(
        replace(GroupDetails("-a b", "share", "Stable", 1, members=(WORKER,)), **changes), partitions
    )


def row(queue: QueueDetails) -> list[str]:
    return render(list_view([queue]), styled=False).splitlines()[1].split()[2:8]


def test_unknown_numbers_are_dashes_and_partial_sums_are_bounds() -> None:
    silent = PartitionLag("images", 1, 5, 9, None, tasks=TaskCounts())
    assert row(queue_of(group(BUSY), {})) == ["1", "4", "5m", "2", "1", "off"]
    assert row(queue_of(group(ON_KAFKA))) == ["1", "4", "-", "-", "-", "-"]
    shared = DeadLetterTopic("dlq", 3, 0, is_shared=True)
    partial = queue_of(group(BUSY, silent, gaps=("broker 2 is down",)), {}, shared)
    assert row(partial) == ["1", ">=4", ">=5m", ">=2", ">=1", "<=3"]
    unlisted = queue_of(group(BUSY, members=(), gaps=("the coordinator is silent",)))
    assert (unlisted.workers, unlisted.note) == (None, "")


@pytest.mark.parametrize(("known_age", "shown"), [(0, "-"), (300_000, ">=5m")])
def test_tasks_of_an_unknown_age_make_the_oldest_task_of_a_topic_a_bound(known_age: int, shown: str) -> None:
    urgent = replace(BUSY, topic="images.priority-plus-1", lag=int(known_age > 0), lag_ms=known_age)
    depth = _depth(queue_of(group(replace(BUSY, lag_ms=None), urgent)), "images", {}, [], 0)
    assert render(depth_view(depth_list([depth], ())), styled=False).split()[-1] == shown


def test_a_start_offset_that_may_trail_gives_neither_an_age_nor_a_stuck_task() -> None:
    assert not _needs_age(group(), ON_KAFKA)
    assert _needs_age(group(), replace(ON_KAFKA, lag=7))
    assert [may_be_stuck(group(), each, 1, 1) for each in (BUSY, ON_KAFKA)] == [True, False]


def test_each_trouble_has_one_finding() -> None:
    def found(
        shares: GroupDetails, dead_letter_topic: DeadLetterTopic | None = None
    ) -> list[tuple[str, str]]:
        findings = apply_rules(evidence(groups=[shares], queues=[queue_of(shares, {}, dead_letter_topic)]))
        assert all(each.command.endswith(" -- '-a b'") for each in findings)
        return [(each.rule, each.severity) for each in findings]

    empty = {"state": "Empty", "members": ()}
    assert found(group(BUSY), DeadLetterTopic("dlq", 3, 0)) == []
    assert found(group(replace(BUSY, lag=0, lag_ms=0), **empty)) == []
    assert found(group(replace(BUSY, lag_ms=5), **empty)) == [("queue-without-workers", "note")]
    assert found(group(replace(BUSY, lag=10**6), **empty)) == [("queue-without-workers", "warning")]
    assert found(group(replace(BUSY, stuck=True))) == [("queue-task-stuck", "warning")]
    assert found(group(BUSY), DeadLetterTopic("dlq", 3, 1)) == [("dead-letters-grow", "note")]
    refused = replace(BUSY, tasks=TaskCounts(dead_letter_problem="the letter is too large"))
    assert found(group(refused), DeadLetterTopic("dlq", 0, 0)) == [("dead-letters-blocked", "warning")]


def test_the_doctor_warns_before_and_after_retention_deletes_tasks() -> None:
    def rules(partition: PartitionLag, **changes: str) -> list[str]:
        configs = {"retention.ms": "500000", "cleanup.policy": "delete"}
        configs |= {key.replace("_", "."): value for key, value in changes.items()}
        found = evidence(queues=[queue_of(group(partition))], configs={"images": configs})
        return [each.rule for each in apply_rules(found)]

    assert rules(BUSY) == ["queue-tasks-expire"]
    assert rules(BUSY, retention_ms="600000") == rules(BUSY, retention_ms="-1") == []
    assert rules(BUSY, cleanup_policy="compact") == rules(BUSY, retention_keep_unfinished_tasks="true") == []
    assert rules(BUSY, retention_ms="200000", retention_keep_unfinished_tasks="true") == ["queue-tasks-kept"]
    emptied = replace(BUSY, lag=0, lag_ms=0, tasks=TaskCounts(0, 0, deleted=5))
    assert (rules(emptied), queue_of(group(emptied)).note) == (["queue-tasks-deleted"], "tasks deleted")
