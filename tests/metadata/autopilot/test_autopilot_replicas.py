"""Growth, balance, replacement and drains, decided and carried out on a controller without a quorum."""

from __future__ import annotations

from collections import Counter
from uuid import UUID

import pytest
from msgspec.structs import replace

from kafkawire.errors import ErrorCode
from kraft.server.broker.configuration import BrokerConfiguration
from metadata.autopilot.decide import decide
from metadata.autopilot.obstacles import ObstacleKind
from metadata.autopilot.survey import MAX_MOVES, Load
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
from tests.metadata.autopilot.world import GIB, World, finish


def obstacles(world: World) -> list[tuple[ObstacleKind, int]]:
    return [(each.kind, each.node_id) for each in world.plan().obstacles]


def spread(counts: Counter[int]) -> int:
    return max(counts.values()) - min(counts.values())


def test_topics_without_a_named_factor_grow_with_the_third_broker() -> None:
    world = World(1)
    world.topic("t", 6)
    world.topic("named", 1, 1)
    world.topic("lax", 1, min_insync_replicas="1")
    world.topic("__consumer_offsets", 2, 1)
    world.start(2, 3)
    world.steer()
    assert world.min_isr("t") == 1
    world.rest()
    shapes = {each.name: (each.replication_factor, world.min_isr(each.name)) for each in world.image.topics}
    assert shapes == {"t": (3, 2), "named": (1, 1), "lax": (3, 1), "__consumer_offsets": (3, 2)}
    assert sorted(world.led().values()) == [3, 3, 4]


def test_the_topics_of_a_single_node_grow_after_its_crash() -> None:
    world = World(1)
    world.topic("t", 1)
    world.fence(1)
    world.restart(1, clean=False)
    world.heartbeat(1)
    assert world.partition().recovering
    world.start(2, 3)
    world.rest()
    assert len(world.partition().isr) == 3


def test_a_new_topic_starts_as_grown_and_its_user_has_the_last_word() -> None:
    world = World(1, 2, 3)
    world.topic("t", 1)
    assert (len(world.partition().replicas), world.min_isr("t")) == (3, 2)
    world.inherit(ConfigRecord(ConfigResourceType.TOPIC, "t", "min.insync.replicas", None))
    world.rest()
    assert world.min_isr("t") == 1


def test_a_topic_of_an_earlier_release_grows_if_it_has_one_replica() -> None:
    world = World(1, 2, 3)
    world.inherit(FeatureLevelRecord(CLUSTER_VERSION, 0))
    world.topic("one", 1, 1)
    world.topic("two", 1, 2)
    assert world.status().state == "waiting"
    world.inherit(FeatureLevelRecord(CLUSTER_VERSION, 5))
    world.rest()
    assert [(each.replication_factor, world.min_isr(each.name)) for each in world.image.topics] == [
        (3, 2),
        (2, 1),
    ]


def test_a_high_min_isr_is_lowered_for_the_move_even_across_a_failover() -> None:
    world = World(1)
    world.topic("t", 1, min_insync_replicas="3")
    world.start(2, 3)
    world.steer()
    assert world.min_isr("t") == 1
    assert decode_snapshot(encode_snapshot(world.image)) == world.image
    world.take_over()
    world.rest()
    assert (world.min_isr("t"), world.image.autopilot) == (3, IDLE_AUTOPILOT)


def test_new_brokers_get_their_share_of_each_topic_and_of_the_bytes() -> None:
    world = World(1, 2, 3)
    world.topic("small", 100)
    world.topic("large", 10, size=GIB)
    world.start(4, 5)
    moves = [each for each in world.rest() if each.reason is MoveReason.BALANCE]
    assert len(moves) <= 330 * 2 // 5
    assert all(set(each.target) - set(each.before) <= {4, 5} for each in moves)
    assert spread(world.held("large")) <= 2
    assert spread(world.held("small")) <= 15
    assert spread(world.led()) <= 3
    assert world.status().state == "resting"


def test_topics_of_one_partition_are_spread_by_their_size() -> None:
    world = World(1, 2, 3)
    world.topic("many", 60)
    for number in range(8):
        world.topic(f"large-{number}", 1, size=GIB // 20)
    world.start(4)
    world.rest()
    assert spread(world.used()) <= GIB // 20


def test_no_broker_gives_more_than_its_share_for_a_few_bytes() -> None:
    world = World(1, 2, 3)
    world.topic("t", 4)
    world.sizes["t"][0] = 100
    world.start(4)
    world.steer()
    world.copy()
    assert world.held() == {1: 3, 2: 3, 3: 3, 4: 3}


def test_replicas_move_into_a_new_rack() -> None:
    world = World(1, 2, 3, racks={1: "a", 2: "a", 3: "b"})
    world.topic("t", 4)
    world.start(4, racks={4: "c"})
    world.rest()
    assert world.held() == {1: 2, 2: 2, 3: 4, 4: 4}


def test_a_crowded_disk_is_relieved_and_gets_nothing_back() -> None:
    world = World(1, 2, 3, 4)
    world.topic("t", 12, size=GIB)
    world.capacities = {1: 9 * GIB, 2: 100 * GIB, 3: 100 * GIB, 4: 100 * GIB}
    assert {each.reason for each in world.plan().moves} == {MoveReason.DISK}
    world.rest()
    assert world.used()[1] == 7 * GIB


def test_a_replica_does_not_return_to_the_broker_that_it_has_left() -> None:
    world = World(1)
    world.topic("t", 4, 1)
    world.start(2)
    left = {(world.image.topics.by_name["t"].topic_id, number, 2): 0.0 for number in range(4)}
    assert world.plan().moves
    assert not finish(decide(replace(world.situation(), departures=left)))[0].moves


def test_a_lost_broker_is_replaced_and_a_broker_that_is_down_is_awaited() -> None:
    world = World(1, 2, 3, 4)
    world.topic("t", 8)
    world.fence(4)
    assert world.rest() == []
    assert world.status().waits == (
        "Broker 4 is down. Balancing waits, and its replicas are replaced in 15 min.",
    )
    world.lost.add(4)
    world.rest()
    assert world.held() == {1: 8, 2: 8, 3: 8}


def test_nothing_happens_while_many_are_down_until_an_operator_gives_one_up() -> None:
    world = World(1, 2, 3, 4, 5)
    world.topic("t", 10)
    world.lose(4, 5)
    assert (world.plan().outage, world.rest()) == ((4, 5), [])
    world.ask(SetDrain(4))
    world.rest()
    assert world.held().keys() == {1, 2, 3}


def test_replicas_that_were_placed_on_dead_brokers_make_no_outage() -> None:
    world = World(1, 2, 3, 4)
    world.lose(3, 4)
    world.topic("t", 4, 3)
    assert world.held().keys() == {1, 2, 3, 4}
    world.start(5)
    world.rest()
    assert world.held().keys() == {1, 2, 5}


def test_the_last_good_replica_stays() -> None:
    world = World(1)
    world.topic("t", 1, 1)
    world.start(2, 3)
    world.lose(1)
    world.ask(SetDrain(1))
    assert (world.rest(), obstacles(world)) == ([], [(ObstacleKind.NO_REPLICA_UP, 1)])
    world.heartbeat(1)
    world.steer()
    assert (world.partition().replicas, world.partition().isr) == ((2, 1), (1,))


def test_a_move_whose_target_is_lost_finds_another() -> None:
    world = World(1)
    world.topic("t", 1, 1)
    world.start(2, 3)
    world.ask(SetDrain(1))
    world.steer()
    world.lose(2)
    world.rest()
    assert world.partition().replicas == (3,)


def test_a_plan_is_void_where_the_cluster_has_changed() -> None:
    world = World(1)
    world.topic("t", 1)
    world.start(2, 3)
    plan = world.plan()
    world.ask(AlterPartitionReassignments((Reassignment("t", 0, (1,)),)))
    assert plan.moves
    assert world.steer(plan).moves == ()


def test_placed_replicas_stay_until_their_user_lets_them_go() -> None:
    world = World(1, 2)
    world.create("t", (1,), (1,), (1,), (1,))
    world.ask(SetDrain(1))
    assert (world.rest(), obstacles(world)) == ([], [(ObstacleKind.PLACED, 1)])
    assert decode_snapshot(encode_snapshot(world.image)) == world.image
    world.ask(SetDrain(1, moves_placed=True))
    world.rest()
    world.ask(SetDrain(1, is_drained=False))
    assert (world.rest(), world.held()) == ([], {2: 4})
    world.ask(ReleaseTopic("t"))
    world.rest()
    assert world.held() == {1: 2, 2: 2}


def test_a_drain_works_without_the_autopilot_and_keeps_new_replicas_off() -> None:
    world = World(1, 2, 3, autopilot_enable="false")
    world.topic("t", 6, 2)
    world.topic("unnamed", 1)
    world.ask(SetDrain(3))
    assert {each.reason for each in world.rest()} == {MoveReason.DRAIN}
    world.topic("later", 6, 1)
    assert world.held().keys() == {1, 2}
    assert [each.state for each in world.status().nodes] == ["up", "up", "drained"]


def test_an_undone_drain_takes_its_moves_back() -> None:
    world = World(1, 2, 3, 4, autopilot_enable="false")
    world.topic("t", 4, 3)
    before = [each.partition.replicas for each in world.image.topics.partitions()]
    world.ask(SetDrain(1))
    assert world.steer().moves
    world.ask(SetDrain(1, is_drained=False))
    world.steer()
    assert [each.partition.replicas for each in world.image.topics.partitions()] == before
    assert world.image.autopilot == IDLE_AUTOPILOT


@pytest.mark.parametrize(
    ("broker_id", "words"), [(9, "broker 9 does not exist"), (1, "t-0 has 3 replicas, and only 2 brokers")]
)
def test_an_impossible_drain_is_refused(broker_id: int, words: str) -> None:
    world = World(1, 2, 3)
    world.topic("t", 1)
    error = world.refused(SetDrain(broker_id))
    assert (error.code, words in error.message) == (ErrorCode.INVALID_REQUEST, True)


def test_a_pause_shows_the_next_moves_and_begins_none() -> None:
    world = World(1)
    world.topic("t", 1)
    world.start(2, 3)
    plan = world.plan()
    world.ask(SetPaused(is_paused=True))
    assert (world.steer(plan).moves, world.rest()) == ((), [])
    status = world.status()
    assert (status.state, [each.why for each in status.planned]) == (
        "paused",
        ["the topic grows to three replicas"],
    )


def test_brokers_throttle_a_move_for_as_long_as_it_is_recorded() -> None:
    world, configuration = World(1, 2, 3), BrokerConfiguration(1, {})
    world.topic("t", 1)
    world.start(4)
    world.ask(SetDrain(3))
    before = world.image
    world.steer()
    settings = configuration.replication_settings(world.image, "t")
    assert settings.leader_throttle == settings.follower_throttle == ThrottleRule(1024, frozenset({0}))
    assert local_changes(before, world.image, 1).topic_configs == ("t",)
    world.copy()
    before = world.image
    world.take_over()
    world.steer()
    assert local_changes(before, world.image, 1).topic_configs == ("t",)
    assert configuration.replication_settings(world.image, "t").leader_throttle is None


def test_a_partition_that_is_added_during_a_move_has_the_usual_replicas() -> None:
    world = World(1, 2, 3)
    world.topic("t", 1)
    world.start(4)
    world.ask(SetDrain(3))
    world.steer()
    world.ask(CreatePartitions((NewPartitions("t", 2),)))
    assert [len(world.partition("t", number).replicas) for number in (0, 1)] == [4, 3]


def test_a_decision_over_ten_thousand_partitions_goes_in_steps_and_plans_one_wave() -> None:
    world = World(1, 2, 3)
    world.controller._observe = lambda old, new: None
    world.topic("t", 10_000)
    world.start(4)
    assert sum(1 for _ in decide(world.situation())) > 200
    assert len(world.plan().moves) == MAX_MOVES


def test_a_replica_must_fit_into_one_directory() -> None:
    broker = World(1).image.brokers[1]
    load = Load(broker, [DiskUse(UUID(int=each), 100 * GIB, 51 * GIB, GIB, False) for each in (101, 102)])
    assert (load.fits(40 * GIB), load.fits(80 * GIB)) == (True, False)
