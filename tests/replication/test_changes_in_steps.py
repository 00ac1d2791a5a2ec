"""An image that changes thousands of partitions is applied in steps, with other events in between."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from kafkawire.errors import ErrorCode
from logstore.steps import run
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from metadata.records import CLUSTER_DEFAULT, ConfigRecord, ConfigResourceType
from replication.follower import FollowerRole
from replication.leader import LeaderRole
from replication.replicas import OPENED_TOGETHER
from tests.counted_calls import calls_of

MANY = 3 * OPENED_TOGETHER

Refused = Callable[..., ErrorCode]
Make = Callable[..., Any]


def begin(bench: Any, *numbers: int) -> None:
    """Give brokers the latest image without running any step."""
    for number in numbers:
        bench.brokers[number].replicas.begin(bench.image, bench.now)


def finish(bench: Any, *numbers: int) -> None:
    for number in numbers:
        replicas = bench.brokers[number].replicas
        run(replicas.change_roles())
        run(replicas.open_logs())


def take(steps: Iterator[Any], count: int) -> None:
    """Run the given number of steps, including their off-loop work."""
    for _ in range(count):
        step = next(steps)
        if step is not None:
            step()


@pytest.fixture
def many(make_bench: Make) -> Any:
    """Topic t with many partitions, all led by broker 1, and u with one."""
    bench = make_bench()
    bench.create(*[(1, 2, 3)] * MANY)
    bench.create((1, 2, 3), name="u")
    return bench


def test_partitions_in_use_change_first(many: Any) -> None:
    many.fetch(2, 1)
    many.fetch(3, 1)
    many.produce(1, index=MANY - 1)
    many.fetch(2, 1)
    many.fetch(3, 1)
    many.fence(1)
    begin(many, 2, 3)
    for number, role in ((2, LeaderRole), (3, FollowerRole)):
        replicas = many.brokers[number].replicas
        take(replicas.change_roles(), 1)
        changed = [partition.index for partition in replicas if partition.leader_epoch == 1]
        assert changed == [MANY - 1]
        assert isinstance(replicas._by_ref["t", MANY - 1].role, role)


def test_a_follower_turns_to_its_new_leader_before_idle_partitions_change(make_bench: Make) -> None:
    bench = make_bench()
    bench.create(*[(1, 2, 3)] * MANY)
    bench.create((1, 3, 2), name="u")
    bench.fence(1)
    begin(bench, 2)
    replicas = bench.brokers[2].replicas
    take(replicas.change_roles(), 1)
    assert [(each.topic, each.role.leader_id) for each in replicas if each.leader_epoch == 1] == [("u", 3)]


def test_new_leaders_are_asked_for_records_after_each_slice_of_changes(many: Any) -> None:
    many.fence(1)
    begin(many, 3)
    notified = many.brokers[3].notified_fetchers
    notified.clear()
    steps = many.brokers[3].replicas.change_roles()
    take(steps, 5)
    steps.close()
    assert [fetcher.leader_id for fetcher in notified] == [1, 2]


def test_a_request_applies_the_pending_change_of_its_partition(many: Any, refused: Refused) -> None:
    many.fetch(2, 1)
    many.fence(1)
    begin(many, 1, 2, 3)
    replicas = many.brokers[2].replicas
    assert isinstance(replicas.find("t", 7).role, LeaderRole)
    assert isinstance(replicas.up_to_date(replicas._by_ref["t", 8].key).role, LeaderRole)
    assert replicas._by_ref["t", 9].role == FollowerRole(1, 0)
    many.produce(2, acks=1, index=9)
    assert refused(many.produce, 1, index=9) is ErrorCode.NOT_LEADER_OR_FOLLOWER
    finish(many, 1, 2, 3)
    assert [many.partition(2, index).log.end_offset for index in (8, 9)] == [0, 1]


def test_min_insync_replicas_changes_before_the_isr_that_it_explains(make_bench: Make) -> None:
    bench = make_bench()
    bench.create((1, 2), min_insync_replicas=1)
    bench.fetch(2, 1)
    bench.configure(min_insync_replicas=2)
    bench.fence(2)
    begin(bench, 1)
    with pytest.raises(Exception, match="NOT_ENOUGH_REPLICAS"):
        bench.produce(1)


def test_a_newer_image_replaces_a_pending_change(many: Any) -> None:
    many.fetch(2, 1)
    many.fetch(3, 1)
    many.fence(1)
    begin(many, 3)
    steps = many.brokers[3].replicas.change_roles()
    take(steps, 5)
    many.fence(2)
    begin(many, 3)
    run(steps)
    assert {partition.leader_epoch for partition in many.brokers[3].replicas} == {2}
    assert all(isinstance(partition.role, LeaderRole) for partition in many.brokers[3].replicas)


def test_a_deleted_topic_is_unknown_before_its_pending_change_is_applied(many: Any, refused: Refused) -> None:
    many.delete_topic()
    begin(many, 1)
    assert refused(many.produce, 1) is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert many.brokers[1].host.journal.count("delete t-0") == 1
    finish(many, 1)
    assert [partition.topic for partition in many.brokers[1].replicas] == ["u"]
    assert len([call for call in many.brokers[1].host.journal if call.startswith("delete")]) == MANY


def test_a_topic_that_is_created_anew_before_the_old_one_has_gone(many: Any) -> None:
    many.produce(1)
    many.delete_topic()
    begin(many, 1)
    many.create(*[(1, 2, 3)] * MANY, is_applied=False)
    begin(many, 1)
    replicas = many.brokers[1].replicas
    run(replicas.open_logs())
    run(replicas.change_roles())
    assert len(replicas) == MANY + 1
    assert many.partition(1).log.end_offset == 0
    journal = many.brokers[1].host.journal
    assert [call for call in journal if call.endswith(" t-5")] == ["open t-5", "delete t-5", "open t-5"]


def test_a_topic_that_is_deleted_while_its_logs_are_opened_leaves_nothing(make_bench: Make) -> None:
    bench = make_bench()
    bench.create(*[(1, 2, 3)] * MANY, is_applied=False)
    begin(bench, 1)
    replicas = bench.brokers[1].replicas
    steps = replicas.open_logs()
    opening = next(steps)
    bench.delete_topic()
    bench.create((1, 2, 3), is_applied=False)
    begin(bench, 1)
    opening()
    run(steps)
    assert [partition.index for partition in replicas] == [0]
    assert isinstance(bench.partition(1).role, LeaderRole)
    journal = bench.brokers[1].host.journal
    assert len([call for call in journal if call.startswith("open")]) == OPENED_TOGETHER + 1
    assert len([call for call in journal if call.startswith("delete")]) == OPENED_TOGETHER


def test_a_log_that_is_being_opened_gets_the_latest_role(make_bench: Make) -> None:
    bench = make_bench()
    bench.create((1, 2, 3), is_applied=False)
    begin(bench, 1)
    steps = bench.brokers[1].replicas.open_logs()
    opening = next(steps)
    bench.fence(1)
    begin(bench, 1)
    opening()
    run(steps)
    assert bench.partition(1).role == FollowerRole(2, 1)


def test_a_replica_that_leaves_and_comes_back_before_its_turn_keeps_its_log(bench: Any) -> None:
    """The result is as if the broker had received both changes at once."""
    bench.produce(1, acks=1)
    replicas = bench.brokers[1].replicas
    log = bench.partition(1).log
    for targets in ((2, 3), (2, 3, 1)):
        move = AlterPartitionReassignments((Reassignment("t", 0, targets),))
        bench.controller.ask(move, bench.now)
        begin(bench, 1)
    run(replicas.change_roles())
    assert bench.partition(1).log is log


def test_topics_are_unopened_until_the_last_log_is_open(make_bench: Make) -> None:
    bench = make_bench()
    bench.create(*[(1, 2, 3)] * MANY, is_applied=False)
    begin(bench, 1)
    replicas = bench.brokers[1].replicas
    steps = replicas.open_logs()
    take(steps, 2)
    assert (len(replicas), replicas.unopened_topics()) == (OPENED_TOGETHER, {"t"})
    run(steps)
    assert (len(replicas), replicas.unopened_topics()) == (MANY, set())


def test_a_cluster_wide_setting_is_queued_without_work_for_each_replica(make_bench):
    bench = make_bench()
    bench.create(*[(1, 2)] * 100, (1, 3))
    replicas = bench.brokers[1].replicas
    bench.fence(3)
    replicas.begin(bench.image, bench.now)
    bench.controller.commit(
        [ConfigRecord(ConfigResourceType.BROKER, CLUSTER_DEFAULT, "min.insync.replicas", "3")]
    )
    assert calls_of(lambda: replicas.begin(bench.image, bench.now)) < 100
    bench.fence(2)
    bench.apply_metadata(1)
    for replica in replicas:
        assert replica.settings.min_insync_replicas == 3
        assert replica.partition_epoch == bench.state(replica.index).partition_epoch
