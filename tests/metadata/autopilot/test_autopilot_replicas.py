"""Growth, balance, replacement and drains, decided and carried out on a controller without a quorum."""

from collections import Counter
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from kafkawire.steps import run_to_end
from kraft.server.broker.configuration import BrokerConfiguration
from metadata.autopilot.decide import decide
from metadata.autopilot.obstacles import ObstacleKind
from metadata.autopilot.survey import MAX_COPIES, Load
from metadata.controller.commands.all_commands import CreatePartitions, NewPartitions
from metadata.controller.commands.autopilot_commands import ReleaseTopic, SetDrain, SetPaused
from metadata.controller.commands.partition_commands import AlterPartitionReassignments, Reassignment
from metadata.delta import local_changes
from metadata.disk_use import DiskUse
from metadata.image import IDLE_AUTOPILOT
from metadata.levels import CLUSTER_VERSION
from metadata.records import ConfigRecord, ConfigResourceType, FeatureLevelRecord, MoveReason
from metadata.snapshot import decode_snapshot, encode_snapshot
from replication.fetches.throttles import ThrottleRule
from tests.metadata.autopilot.cluster import GIB, AutopilotCluster


def obstacles(cluster: AutopilotCluster) -> list[tuple[ObstacleKind, int]]:
    return [(each.kind, each.node_id) for each in cluster.plan().obstacles]


def spread(counts: Counter[int]) -> int:
    return max(counts.values()) - min(counts.values())


def test_topics_without_a_named_factor_grow_with_the_third_broker() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 6)
    cluster.topic("named", 1, 1)
    cluster.topic("lax", 1, min_insync_replicas="1")
    cluster.topic("__consumer_offsets", 2, 1)
    cluster.start(2, 3)
    cluster.steer()
    assert cluster.min_isr("t") == 1
    cluster.rest()
    shapes = {
        each.name: (each.replication_factor, cluster.min_isr(each.name)) for each in cluster.image.topics
    }
    assert shapes == {"t": (3, 2), "named": (1, 1), "lax": (3, 1), "__consumer_offsets": (3, 2)}
    assert sorted(cluster.led().values()) == [3, 3, 4]


def test_the_topics_of_a_single_node_grow_after_its_crash() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 1)
    cluster.fence(1)
    cluster.restart(1, clean=False)
    cluster.heartbeat(1)
    assert cluster.partition().recovering
    cluster.start(2, 3)
    cluster.rest()
    assert len(cluster.partition().isr) == 3


def test_a_new_topic_starts_as_grown_and_its_user_has_the_last_word() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.topic("t", 1)
    assert (len(cluster.partition().replicas), cluster.min_isr("t")) == (3, 2)
    cluster.inherit(ConfigRecord(ConfigResourceType.TOPIC, "t", "min.insync.replicas", "1"))
    cluster.rest()
    assert cluster.min_isr("t") == 1


def test_a_topic_of_an_earlier_release_grows_if_it_has_one_replica() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.inherit(FeatureLevelRecord(CLUSTER_VERSION, 0))
    cluster.topic("one", 1, 1)
    cluster.topic("two", 1, 2)
    assert cluster.status().state == "waiting"
    cluster.inherit(FeatureLevelRecord(CLUSTER_VERSION, 5))
    cluster.rest()
    assert [(each.replication_factor, cluster.min_isr(each.name)) for each in cluster.image.topics] == [
        (3, 2),
        (2, 1),
    ]


def test_a_high_min_isr_is_lowered_for_the_move_even_across_a_failover() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 1, min_insync_replicas="3")
    cluster.start(2, 3)
    cluster.steer()
    assert cluster.min_isr("t") == 1
    assert decode_snapshot(encode_snapshot(cluster.image)) == cluster.image
    cluster.take_over()
    cluster.rest()
    assert (cluster.min_isr("t"), cluster.image.autopilot) == (3, IDLE_AUTOPILOT)


def test_new_brokers_get_their_share_of_each_topic_and_of_the_bytes() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.topic("small", 100)
    cluster.topic("large", 10, size=GIB)
    cluster.start(4, 5)
    moves = [each for each in cluster.rest() if each.reason is MoveReason.BALANCE]
    assert len(moves) <= 330 * 2 // 5
    assert all(set(each.target) - set(each.before) <= {4, 5} for each in moves)
    assert spread(cluster.held("large")) <= 2
    assert spread(cluster.held("small")) <= 15
    assert spread(cluster.led()) <= 3
    assert cluster.status().state == "resting"


def test_topics_of_one_partition_are_spread_by_their_size() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.topic("many", 60)
    for number in range(8):
        cluster.topic(f"large-{number}", 1, size=GIB // 20)
    cluster.start(4)
    cluster.rest()
    assert spread(cluster.used()) <= GIB // 20


def test_no_broker_gives_more_than_its_share_for_a_few_bytes() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.topic("t", 4)
    cluster.sizes["t"][0] = 100
    cluster.start(4)
    cluster.steer()
    cluster.copy()
    assert cluster.held() == {1: 3, 2: 3, 3: 3, 4: 3}


def test_replicas_move_into_a_new_rack() -> None:
    cluster = AutopilotCluster(1, 2, 3, racks={1: "a", 2: "a", 3: "b"})
    cluster.topic("t", 4)
    cluster.start(4, racks={4: "c"})
    cluster.rest()
    assert cluster.held() == {1: 2, 2: 2, 3: 4, 4: 4}


def test_a_crowded_disk_is_relieved_and_gets_nothing_back() -> None:
    cluster = AutopilotCluster(1, 2, 3, 4)
    cluster.topic("t", 12, size=GIB)
    cluster.capacities = {1: 9 * GIB, 2: 100 * GIB, 3: 100 * GIB, 4: 100 * GIB}
    assert {each.reason for each in cluster.plan().moves} == {MoveReason.DISK}
    cluster.rest()
    assert cluster.used()[1] == 7 * GIB


def test_a_replica_does_not_return_to_the_broker_that_it_has_left() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 4, 1)
    cluster.start(2)
    left = {(cluster.image.topics.by_name["t"].topic_id, number, 2): 0.0 for number in range(4)}
    assert cluster.plan().moves
    assert not run_to_end(decide(replace(cluster.situation(), departures=left)))[0].moves


def test_a_lost_broker_is_replaced_and_a_broker_that_is_down_is_awaited() -> None:
    cluster = AutopilotCluster(1, 2, 3, 4)
    cluster.topic("t", 8)
    cluster.fence(4)
    assert cluster.rest() == []
    assert cluster.status().waits == (
        "Broker 4 is down. Balancing waits, and its replicas are replaced in 15 min.",
    )
    cluster.lost.add(4)
    cluster.rest()
    assert cluster.held() == {1: 8, 2: 8, 3: 8}


def test_nothing_happens_while_many_are_down_until_an_operator_gives_one_up() -> None:
    cluster = AutopilotCluster(1, 2, 3, 4, 5)
    cluster.topic("t", 10)
    cluster.lose(4, 5)
    assert (cluster.plan().outage, cluster.rest()) == ((4, 5), [])
    cluster.ask(SetDrain(4))
    cluster.rest()
    assert cluster.held().keys() == {1, 2, 3}


def test_replicas_that_were_placed_on_dead_brokers_make_no_outage() -> None:
    cluster = AutopilotCluster(1, 2, 3, 4)
    cluster.lose(3, 4)
    cluster.topic("t", 4, 3)
    assert cluster.held().keys() == {1, 2, 3, 4}
    cluster.start(5)
    cluster.rest()
    assert cluster.held().keys() == {1, 2, 5}


def test_the_last_good_replica_stays() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 1, 1)
    cluster.start(2, 3)
    cluster.lose(1)
    cluster.ask(SetDrain(1))
    assert (cluster.rest(), obstacles(cluster)) == ([], [(ObstacleKind.NO_REPLICA_UP, 1)])
    cluster.heartbeat(1)
    cluster.steer()
    assert (cluster.partition().replicas, cluster.partition().isr) == ((2, 1), (1,))


def test_a_move_whose_target_is_lost_finds_another() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 1, 1)
    cluster.start(2, 3)
    cluster.ask(SetDrain(1))
    cluster.steer()
    cluster.lose(2)
    cluster.rest()
    assert cluster.partition().replicas == (3,)


def test_a_plan_is_void_where_the_cluster_has_changed() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 1)
    cluster.start(2, 3)
    plan = cluster.plan()
    cluster.ask(AlterPartitionReassignments((Reassignment("t", 0, (1,)),)))
    assert plan.moves
    assert cluster.steer(plan).moves == ()


def test_placed_replicas_stay_until_their_user_lets_them_go() -> None:
    cluster = AutopilotCluster(1, 2)
    cluster.create("t", (1,), (1,), (1,), (1,))
    cluster.ask(SetDrain(1))
    assert (cluster.rest(), obstacles(cluster)) == ([], [(ObstacleKind.PLACED, 1)])
    assert decode_snapshot(encode_snapshot(cluster.image)) == cluster.image
    cluster.ask(SetDrain(1, moves_placed=True))
    cluster.rest()
    cluster.ask(SetDrain(1, is_drained=False))
    assert (cluster.rest(), cluster.held()) == ([], {2: 4})
    cluster.ask(ReleaseTopic("t"))
    cluster.rest()
    assert cluster.held() == {1: 2, 2: 2}


def test_a_drain_works_without_the_autopilot_and_keeps_new_replicas_off() -> None:
    cluster = AutopilotCluster(1, 2, 3, autopilot_enable="false")
    cluster.topic("t", 6, 2)
    cluster.topic("single", 1, 1)
    cluster.ask(SetDrain(3))
    assert {each.reason for each in cluster.rest()} == {MoveReason.DRAIN}
    cluster.topic("later", 6, 1)
    assert cluster.held().keys() == {1, 2}
    assert [each.state for each in cluster.status().nodes] == ["up", "up", "drained"]


def test_an_undone_drain_takes_its_moves_back() -> None:
    cluster = AutopilotCluster(1, 2, 3, 4, autopilot_enable="false")
    cluster.topic("t", 4, 3)
    before = [each.partition.replicas for each in cluster.image.topics.partitions()]
    cluster.ask(SetDrain(1))
    assert cluster.steer().moves
    cluster.ask(SetDrain(1, is_drained=False))
    cluster.steer()
    assert [each.partition.replicas for each in cluster.image.topics.partitions()] == before
    assert cluster.image.autopilot == IDLE_AUTOPILOT


@pytest.mark.parametrize(
    ("broker_id", "words"), [(9, "broker 9 does not exist"), (1, "t-0 has 3 replicas, and only 2 brokers")]
)
def test_an_impossible_drain_is_refused(broker_id: int, words: str) -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.topic("t", 1)
    error = cluster.refused(SetDrain(broker_id))
    assert (error.code, words in error.message) == (ErrorCode.INVALID_REQUEST, True)


def test_a_pause_shows_the_next_moves_and_begins_none() -> None:
    cluster = AutopilotCluster(1)
    cluster.topic("t", 1)
    cluster.start(2, 3)
    plan = cluster.plan()
    cluster.ask(SetPaused(is_paused=True))
    assert (cluster.steer(plan).moves, cluster.rest()) == ((), [])
    status = cluster.status()
    assert (status.state, [each.why for each in status.planned]) == (
        "paused",
        ["the topic grows to three replicas"],
    )


def test_brokers_throttle_a_move_for_as_long_as_it_is_recorded() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    configuration = BrokerConfiguration(1, {})
    cluster.topic("t", 1)
    cluster.start(4)
    cluster.ask(SetDrain(3))
    before = cluster.image
    cluster.steer()
    settings = configuration.replication_settings(cluster.image, "t", 0)
    assert settings.leader_throttle == settings.follower_throttle == ThrottleRule(1024, frozenset({0}))
    assert configuration.replication_settings(cluster.image, "t", 1).leader_throttle is None
    changes = local_changes(before, cluster.image, 1)
    assert ([each.partition for each in changes.rethrottled], changes.topic_configs) == ([0], ())
    cluster.copy()
    before = cluster.image
    cluster.take_over()
    cluster.steer()
    assert local_changes(before, cluster.image, 1).rethrottled == changes.rethrottled
    assert configuration.replication_settings(cluster.image, "t", 0).leader_throttle is None


def test_a_partition_that_is_added_during_a_move_has_the_usual_replicas() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.topic("t", 1)
    cluster.start(4)
    cluster.ask(SetDrain(3))
    cluster.steer()
    cluster.ask(CreatePartitions((NewPartitions("t", 2),)))
    assert [len(cluster.partition("t", number).replicas) for number in (0, 1)] == [4, 3]


def test_a_decision_over_ten_thousand_partitions_goes_in_steps_and_plans_one_wave() -> None:
    cluster = AutopilotCluster(1, 2, 3)
    cluster.controller._observe = lambda old, new: None
    cluster.topic("t", 10_000)
    cluster.start(4)
    assert sum(1 for _ in decide(cluster.situation())) > 200
    assert len(cluster.plan().moves) == MAX_COPIES


def test_a_replica_must_fit_into_one_directory() -> None:
    broker = AutopilotCluster(1).image.brokers[1]
    load = Load(broker, [DiskUse(UUID(int=each), 100 * GIB, 51 * GIB, GIB, False) for each in (101, 102)])
    assert (load.fits(40 * GIB), load.fits(80 * GIB)) == (True, False)
