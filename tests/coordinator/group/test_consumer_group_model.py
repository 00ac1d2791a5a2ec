"""Random event sequences for one KIP-848 group, checked against invariants.

Members join, stop, miss replies and crash; topics grow; the coordinator moves. Clients follow KIP-848 with
arbitrary delays.
"""

from dataclasses import dataclass, field
from itertools import islice
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    Bundle,
    RuleBasedStateMachine,
    initialize,
    invariant,
    rule,
    run_state_machine_as_test,
)

from coordinator import work
from coordinator.group.consumer import background
from coordinator.group.consumer.group import ConsumerGroup
from coordinator.group.consumer.members import LEAVING_TEMPORARILY, NOTHING, MemberState, PartitionSet
from kafkawire.errors import ErrorCode
from tests.example_counts import scaled

SUBSCRIPTIONS = st.sampled_from(
    [
        {"topics": ("t",)},
        {"topics": ("t", "u")},
        {"topics": ("u",)},
        {"topics": ("missing",)},
        {"topics": (), "regex": "[tv].*"},
        {"topics": ("u",), "regex": "v+"},
    ]
)
TINY_STEPS = 4
"""A step so small that every assignment is computed in the background."""
FENCED = {ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND}
OTHERS = {ErrorCode.FENCED_INSTANCE_ID, ErrorCode.UNRELEASED_INSTANCE_ID}


@dataclass(eq=False)
class Client:
    """A consumer's assigned partitions and owned partitions."""

    member_id: str
    subscription: dict[str, Any]
    instance_id: str | None
    epoch: int = 0
    given: PartitionSet = NOTHING
    owned: PartitionSet = NOTHING
    history: list[int] = field(default_factory=list)

    def drop_all(self, epoch: int) -> None:
        self.epoch = epoch
        self.given = NOTHING
        self.owned = NOTHING
        self.history.clear()


class ConsumerGroupModel(RuleBasedStateMachine):
    """`host` has the coordinator; every client is in `clients` until it has left for good."""

    make_groups: Any
    clients: Bundle[Client] = Bundle("clients")

    @initialize(assignor=st.sampled_from(["uniform", "range"]), interval_ms=st.sampled_from([0, 1000]))
    def begin(self, assignor: str, interval_ms: int) -> None:
        consumer = {"assignors": (assignor,), "assignment_interval_ms": interval_ms}
        self.host = type(self).make_groups(consumer=consumer)
        self.owner_in_epoch: dict[tuple[Any, int], str] = {}
        self.partitions = {"t": 3, "u": 2}
        self.host.set_topics(**self.partitions)
        self.epoch = 0
        self.count = 0
        self.alive: list[Client] = []

    def group(self) -> ConsumerGroup | None:
        found: ConsumerGroup | None = self.host.shard.consumer.groups.get("g")
        return found

    def send(self, client: Client, *, full: bool = True, missed: bool = False) -> None:
        """Send one heartbeat and apply the response."""
        fields: dict[str, Any] = {"instance_id": client.instance_id}
        joins = client.epoch == 0
        if joins or full:
            fields.update(client.subscription, rebalance_timeout_ms=20_000)
        if joins:
            client.drop_all(0)
        if joins or full:
            fields["owned"] = []
        reply = self.beat(client, fields, client.owned if joins or full else None)
        if missed:
            return
        if isinstance(reply, ErrorCode):
            assert reply in FENCED | OTHERS, reply
            client.drop_all(0)
            return
        client.epoch = reply.epoch
        client.history.append(reply.epoch)
        if reply.assignment is not None:
            client.given = reply.assignment

    def beat(self, client: Client, fields: dict[str, Any], owned: PartitionSet | None) -> Any:
        if owned is not None:
            names = {self.host.shard.consumer.topics.name_of(each): each for each, _ in owned}
            fields["owned"] = [
                (name, number) for name, at in names.items() for each, number in owned if each == at
            ]
        return self.host.beat(client.member_id, client.epoch, **fields)

    def finish_assigning(self) -> None:
        """Run the rounds that were asked for, while no session ages."""
        rounds = self.host.shard.consumer.background
        while "g" in rounds:
            now = max(rounds.next_deadline(), self.host.clock.now)
            for decision in filter(None, rounds.tick(now, self.host.clock.now_ms)):
                self.host.apply(decision)

    def members(self) -> set[str]:
        group = self.group()
        return set(group.members) if group is not None else set()

    # -- rules ------------------------------------------------------------------------------------

    @rule(target=clients, subscription=SUBSCRIPTIONS, instance=st.sampled_from([None, None, "i", "j"]))
    def appear(self, subscription: dict[str, Any], instance: str | None) -> Client:
        self.count += 1
        client = Client(f"m{self.count}", subscription, instance)
        self.alive.append(client)
        self.send(client)
        client.owned = client.given
        return client

    @rule(
        client=clients,
        full=st.booleans(),
        missed=st.sampled_from([False, False, False, True]),
        does=st.sampled_from(["nothing", "gives up", "takes"]),
    )
    def heartbeat(self, client: Client, full: bool, missed: bool, does: str) -> None:
        if client not in self.alive:
            return
        self.send(client, full=full, missed=missed)
        if does != "nothing":
            client.owned &= client.given
        if does == "takes" and not missed:
            # A member that reported its partitions and missed the response must not act on an older response.
            # The coordinator trusts the report, as in Kafka (docs/reliability.md).
            client.owned = client.given

    @rule()
    def everybody_sends_heartbeats(self) -> None:
        for client in self.alive:
            self.send(client)
            self.no_partition_has_two_owners()

    @rule(client=clients, subscription=SUBSCRIPTIONS)
    def subscribe(self, client: Client, subscription: dict[str, Any]) -> None:
        client.subscription = {"regex": "", **subscription}

    @rule(client=clients, epoch=st.sampled_from([-1, -2]))
    def leave(self, client: Client, epoch: int) -> None:
        if client not in self.alive:
            return
        if epoch == -2 and client.instance_id is None:
            epoch = -1
        was = client.member_id in self.members()
        client.epoch = epoch
        reply = self.beat(client, {"instance_id": client.instance_id}, None)
        assert was == (not isinstance(reply, ErrorCode)), reply
        assert epoch == -2 or client.member_id not in self.members()
        client.drop_all(0)
        self.alive.remove(client)

    @rule(client=clients, epoch=st.integers(1, 30))
    def lie(self, client: Client, epoch: int) -> None:
        before = self.host.log[:]
        group = self.group()
        progress = None if group is None else group.progress.get(client.member_id)
        if progress is None or epoch in (progress.epoch, progress.previous_epoch):
            return
        reply = self.host.beat(client.member_id, epoch)
        assert reply is ErrorCode.FENCED_MEMBER_EPOCH
        assert self.host.log == before

    @rule(seconds=st.sampled_from([1.0, 10.0, 21.0, 46.0]))
    def wait(self, seconds: float) -> None:
        self.host.pass_time(seconds, step=1.0)

    @rule(name=st.sampled_from(["t", "u", "v", "vv"]))
    def grow(self, name: str) -> None:
        self.partitions[name] = self.partitions.get(name, 0) + 1
        self.host.set_topics(**{name: self.partitions[name]})

    @rule(steps=st.integers(1, 30))
    def assign_a_little(self, steps: int) -> None:
        self.host.clock.advance(background.DELAY)
        for decision in islice(self.host.shard.tick(self.host.clock.now, self.host.clock.now_ms), steps):
            if decision is not None:
                self.host.apply(decision)

    @rule()
    def move_coordinator(self) -> None:
        self.host.reload()

    @rule()
    def converge(self) -> None:
        """With all members alive and cooperating, the group converges within a few heartbeats."""
        for _ in range(8):
            for client in self.alive:
                client.owned = client.given
                self.send(client)
                client.owned &= client.given
                self.finish_assigning()
        group = self.group()
        if group is None or not group.members:
            return
        members = {each.member_id: each for each in self.alive if each.member_id in group.members}
        gone = set(group.members) - set(members)
        if gone:
            return  # a member that left temporarily keeps its place until it times out
        assert group.state == "Stable"
        for member_id, client in members.items():
            assert client.owned == group.targets[member_id], member_id
        wanted = {
            (topic.topic_id, number)
            for topic in self.host.topics.existing(group.subscribed())
            for number in range(topic.partitions)
        }
        assert set(group.owners) == wanted

    # -- invariants -------------------------------------------------------------------------------

    @invariant()
    def no_partition_has_two_owners(self) -> None:
        group = self.group()
        if group is None:
            return
        owned = [each for progress in group.progress.values() for each in progress.owned]
        assert len(owned) == len(set(owned))
        assert group.owners.keys() == set(owned)
        members = [each for each in self.alive if each.member_id in group.progress and each.epoch > 0]
        for client in members:
            assert client.owned <= group.progress_of(client.member_id).owned, "it has what it was not given"

    @invariant()
    def no_partition_has_two_owners_in_one_epoch(self) -> None:
        group = self.group()
        if group is None or work.STEP_COST == TINY_STEPS:  # a half-written target has no epoch yet
            return
        for member_id, progress in group.progress.items():
            owner = group.members[member_id].instance_id or member_id
            if progress.epoch > 0:
                for partition in progress.owned:
                    assert self.owner_in_epoch.setdefault((partition, progress.epoch), owner) == owner

    @invariant()
    def members_are_assigned_only_subscribed_topics(self) -> None:
        group = self.group()
        if group is None or work.STEP_COST == TINY_STEPS:  # an expression may wait to be matched
            return
        for member_id, progress in group.progress.items():
            names = {self.host.topics.name_of(topic_id) for topic_id, _ in progress.assigned}
            assert names <= group.topics_of(group.members[member_id])

    @invariant()
    def epochs_never_go_back(self) -> None:
        group = self.group()
        if group is None:
            return
        assert group.epoch >= self.epoch
        self.epoch = group.epoch
        assert group.target_epoch <= group.epoch
        for progress in group.progress.values():
            assert progress.epoch <= group.target_epoch
        for client in self.alive:
            assert client.history == sorted(client.history)

    @invariant()
    def the_group_makes_sense(self) -> None:
        group = self.group()
        if group is None:
            return
        assert set(group.progress) <= set(group.members)
        assert set(group.targets) <= set(group.members)
        assert set(group.static.values()) <= set(group.members)
        used = {each.regex for each in group.members.values() if each.regex}
        assert set(group.regexes) <= used == set(group.regex_users)
        assert set(group.regexes) == used or work.STEP_COST == TINY_STEPS
        for progress in group.progress.values():
            gives_up = progress.state is MemberState.UNREVOKED_PARTITIONS
            assert gives_up == bool(progress.revoking) or progress.epoch == LEAVING_TEMPORARILY

    @invariant()
    def another_coordinator_would_know_the_same(self) -> None:
        for from_checkpoint in (False, True):
            self.check_copy(self.host.replayed(from_checkpoint=from_checkpoint).consumer.groups.get("g"))

    def check_copy(self, copy: Any) -> None:
        group = self.group()
        if group is None:
            assert copy is None
            return
        assert copy is not None
        for attribute in ("epoch", "metadata_hash", "target_epoch", "members", "static", "progress"):
            assert getattr(copy, attribute) == getattr(group, attribute), attribute
        assert (copy.targets, copy.owners, copy.regexes) == (group.targets, group.owners, group.regexes)

    @invariant()
    def nobody_waits_without_an_end(self) -> None:
        if self.members():
            assert self.host.shard.consumer.timeouts.timers.earliest < float("inf")


@pytest.mark.parametrize(("step_cost", "examples"), [(work.STEP_COST, 100), (TINY_STEPS, 50)])
def test_random_events_of_a_group(
    make_groups: Any, monkeypatch: pytest.MonkeyPatch, step_cost: int, examples: int
) -> None:
    monkeypatch.setattr(work, "STEP_COST", step_cost)
    # The model follows one life of the group. An empty group that expires would begin its epochs anew.
    monkeypatch.setattr("coordinator.group.housekeeping.FIRST_EXPIRY_CHECK", float("inf"))
    monkeypatch.setattr(ConsumerGroupModel, "make_groups", staticmethod(make_groups), raising=False)
    run_state_machine_as_test(
        ConsumerGroupModel,
        settings=settings(
            max_examples=scaled(examples),
            stateful_step_count=40,
            deadline=None,
            report_multiple_bugs=False,
            suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
        ),
    )
