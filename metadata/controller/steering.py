"""Turns the autopilot's commands into records.

A plan was made on an older image, so each of its parts is checked again here. A move is an ordinary
reassignment: the old replica leaves in the record that brings the new replica into the ISR.

`min.insync.replicas` is capped at the number of replicas, and new replicas count at once. So a move would
stop the writes to a partition with fewer replicas than `min.insync.replicas`. The topic's value is therefore
lowered to the value in effect. It rises as new replicas catch up, and is restored when the moves have ended.
"""

from collections import defaultdict
from typing import assert_never
from uuid import UUID

from kafkawire.errors import ErrorCode, KafkaError
from metadata.autopilot.settings import is_enabled, is_newly_grown, is_true, min_isr_falls, min_isr_rises
from metadata.configs.autopilot_keys import ENABLE, PAUSED
from metadata.configs.keys import ConfigLayers, value_of
from metadata.controller.commands.all_commands import EmptyReply
from metadata.controller.commands.autopilot_commands import (
    AutopilotCommand,
    Move,
    ReleaseTopic,
    SetDrain,
    SetPaused,
    Steer,
    SteerReply,
    Withdrawal,
)
from metadata.controller.decision import Decision, View
from metadata.controller.drains import set_drain
from metadata.controller.partitions.broken_links import is_reached_by_replicas
from metadata.controller.partitions.election import Change, Election, change_partition
from metadata.controller.partitions.former_isr import brokers_of
from metadata.controller.partitions.replica_moves import ReplicaSets, assignment_of, towards, until_synced
from metadata.controller.settings.min_isr import lowered_defaults, with_cleared_elrs
from metadata.durability import MIN_ISR
from metadata.image import PartitionEntry, TopicImage
from metadata.levels import Level, allows, require
from metadata.machines import machine_of, machines_of, on_one_machine
from metadata.new_replicas import takes_new_replicas
from metadata.records import (
    CLUSTER_DEFAULT,
    AutopilotRecord,
    ConfigRecord,
    ConfigResourceType,
    DefaultMinIsrRecord,
    LoweredMinIsr,
    MetadataRecord,
    MoveReason,
    RunningMove,
    TopicOrigin,
    TopicPlacementRecord,
)
from metadata.replay import replay
from metadata.topic_image import GROWN_MIN_ISR


def enabling_records(view: View) -> list[MetadataRecord]:
    """The record that makes this node's `autopilot.enable=true` the cluster's value, if it has none."""
    is_wanted = value_of(ENABLE, ConfigLayers(static=view.config.static))
    if is_wanted and ENABLE.name not in view.image.configs.cluster_defaults:
        return [ConfigRecord(ConfigResourceType.BROKER, CLUSTER_DEFAULT, ENABLE.name, "true")]
    return []


def decide_autopilot(view: View, command: AutopilotCommand) -> Decision[SteerReply | EmptyReply]:
    """Decide a command in one step. Raises KafkaError."""
    require(view.image, Level.SELF_MANAGEMENT, "The autopilot")
    match command:
        case Steer():
            return _Steering(view).steer(command)
        case SetDrain():
            return Decision(set_drain(view.image, command), EmptyReply())
        case SetPaused():
            value = "true" if command.is_paused else None
            record = ConfigRecord(ConfigResourceType.BROKER, CLUSTER_DEFAULT, PAUSED.name, value)
            return Decision(
                [] if is_true(view.image, PAUSED) == command.is_paused else [record], EmptyReply()
            )
        case ReleaseTopic():
            topic = view.image.topics.get(command.name)
            if topic is None:
                raise KafkaError(
                    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"topic {command.name!r} does not exist"
                )
            return Decision(
                [TopicPlacementRecord(topic.topic_id, is_released=True)] if topic.placed else [], EmptyReply()
            )
        case _:
            assert_never(command)


class _Steering:
    """Collects the records of one `Steer`. `_view` has the effect of all records so far."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._records: list[MetadataRecord] = []
        state = view.image.autopilot
        self._moves = {(move.topic_id, move.partition): move for move in state.moves}
        self._lowered = {lowered.topic_id: lowered for lowered in state.lowered}

    def steer(self, command: Steer) -> Decision[SteerReply]:
        if is_true(self._view.image, PAUSED):
            command = Steer(command.rate)
        withdrawn = {
            withdrawal: record
            for withdrawal in command.withdrawals
            if (record := self._withdrawal(withdrawal))
        }
        self._add(list(withdrawn.values()))
        moves = [move for move in command.moves if self._applies(move)]
        self._lower_min_isr(moves)
        self._add([record for move in moves if (record := self._begin(move))])
        self._forget_ended_moves()
        self._restore_min_isr()
        secured = self._secure(command.grown)
        state = self._state(command.rate)
        if state != self._view.image.autopilot:
            self._records.append(state)
        return Decision(self._records, SteerReply(tuple(moves), tuple(withdrawn), secured))

    def _add(self, records: list[MetadataRecord]) -> None:
        view = self._view
        self._records += records
        image = replay(view.image, records, view.image.next_offset)
        self._view = View(view.config, image, view.leaving, view.unreachable)

    def _find(self, topic_id: UUID, number: int) -> PartitionEntry | None:
        topic = self._view.image.topics.by_id.get(topic_id)
        partition = None if topic is None else topic.partition(number)
        return None if topic is None or partition is None else PartitionEntry(topic, number, partition)

    def _unchanged(self, action: Move | Withdrawal) -> PartitionEntry | None:
        """The partition, if it is as the plan saw it, and has a leader to copy from."""
        entry = self._find(action.topic_id, action.partition)
        is_same = entry is not None and entry.partition.partition_epoch == action.partition_epoch
        return entry if entry is not None and is_same and entry.partition.has_leader else None

    def _change(self, entry: PartitionEntry, change: Change) -> MetadataRecord | None:
        rules = self._view.rules(entry.topic.name)
        brokers = brokers_of(self._view)
        return change_partition(entry.topic.topic_id, entry.number, entry.partition, change, rules, brokers)

    # -- moves ------------------------------------------------------------------------------------

    def _withdrawal(self, action: Withdrawal) -> MetadataRecord | None:
        entry = self._unchanged(action)
        if entry is None or (action.topic_id, action.partition) not in self._moves:
            return None
        partition = entry.partition
        gone = action.broker_id
        if gone not in partition.adding or gone in partition.isr or gone in partition.elr:
            return None
        brokers = self._view.image.brokers
        taken = machines_of(brokers, set(assignment_of(partition).target) - {gone})
        free = (broker_id for broker_id in partition.removing if machine_of(brokers, broker_id) not in taken)
        stays = min(free, key=lambda broker_id: broker_id not in partition.isr, default=None)
        replicas = [
            stays if broker_id == gone else broker_id
            for broker_id in partition.replicas
            if broker_id != stays
        ]
        assignment = ReplicaSets(
            tuple(broker_id for broker_id in replicas if broker_id is not None),
            tuple(broker_id for broker_id in partition.adding if broker_id != gone),
            tuple(broker_id for broker_id in partition.removing if broker_id != stays),
        )
        if self._view.rules(entry.topic.name).awaits_survivor:
            assignment = until_synced(assignment, partition)
        return self._change(entry, Change(partition.isr, assignment=assignment))

    def _applies(self, move: Move) -> bool:
        entry = self._unchanged(move)
        image = self._view.image
        if entry is None or on_one_machine(image.brokers, move.target):
            return False
        if move.reason is MoveReason.DRAIN:
            drains = [
                image.autopilot.drain_of(broker_id)
                for broker_id in move.before
                if broker_id not in move.target
            ]
            is_wanted = all(
                drain and (drain.moves_placed or move.partition not in entry.topic.placed) for drain in drains
            )
        else:
            is_allowed = is_enabled(image) or (move.reason is MoveReason.GROW and entry.topic.is_growing)
            is_wanted = is_allowed and move.partition not in entry.topic.placed
        return is_wanted and all(
            self._view.is_active(broker_id) and takes_new_replicas(image, image.brokers[broker_id])
            for broker_id in move.target
            if broker_id not in move.before
        )

    def _begin(self, move: Move) -> MetadataRecord | None:
        entry = self._find(move.topic_id, move.partition)
        assert entry is not None
        self._moves[move.topic_id, move.partition] = RunningMove(move.topic_id, move.partition, move.reason)
        elects = move.reason is MoveReason.LEADERS and is_reached_by_replicas(
            self._view, entry.partition, move.target[0]
        )
        election = Election.PREFERRED if elects else Election.ONLINE
        assignment = towards(entry.partition, move.target, self._view.image.brokers)
        return self._change(entry, Change(entry.partition.isr, election, assignment=assignment))

    def _forget_ended_moves(self) -> None:
        for key in list(self._moves):
            entry = self._find(*key)
            if entry is None or not (entry.partition.adding or entry.partition.removing):
                del self._moves[key]

    def _state(self, rate: int) -> AutopilotRecord:
        """The new state. The drain of an unregistered broker ends, so that its id can be used again."""
        image = self._view.image
        drains = tuple(
            drain
            for drain in image.autopilot.drains
            if drain.broker_id in image.brokers or image.topics.has(drain.broker_id)
        )
        moves = tuple(self._moves.values())
        lowered = tuple(self._lowered.values())
        return AutopilotRecord(drains, moves, lowered, rate if moves else 0)

    # -- min.insync.replicas ----------------------------------------------------------------------

    def _lower_min_isr(self, moves: list[Move]) -> None:
        view = self._view
        values = dict[str, int]()
        for move in moves:
            replicas = len(move.before)
            if not set(move.target) <= set(move.before) and replicas < view.rules(move.topic).min_isr:
                values[move.topic] = min(replicas, values.get(move.topic, replicas))
        growing: list[MetadataRecord] = []
        for name, value in values.items():
            topic_id = view.image.topics.by_name[name].topic_id
            override = self._override(name)
            known = self._lowered.get(topic_id)
            is_own = known is not None and override == str(known.value)
            self._lowered[topic_id] = LoweredMinIsr(
                topic_id, value, known.override if known and is_own else override
            )
        for name in dict.fromkeys(move.topic for move in moves if move.reason is MoveReason.GROW):
            topic = view.image.topics.by_name[name]
            if topic.origin is TopicOrigin.UNKNOWN:  # its replication factor will no longer tell
                growing.append(TopicPlacementRecord(topic.topic_id, TopicOrigin.UNNAMED))
        self._add(
            [
                *with_cleared_elrs(view, [_min_isr(name, str(value)) for name, value in values.items()]),
                *growing,
            ]
        )

    def _restore_min_isr(self) -> None:
        records: list[ConfigRecord] = []
        moving = defaultdict[UUID, list[int]](list)
        if self._lowered:
            for topic_id, number in self._moves:
                moving[topic_id].append(number)
        for lowered in list(self._lowered.values()):
            topic = self._view.image.topics.by_id.get(lowered.topic_id)
            if topic is not None and self._override(topic.name) == str(lowered.value):
                limit = self._limit_of_moves(topic, moving[topic.topic_id], lowered.override)
                if limit is not None:
                    if limit > lowered.value:
                        self._lowered[topic.topic_id] = LoweredMinIsr(topic.topic_id, limit, lowered.override)
                        records.append(_min_isr(topic.name, str(limit)))
                    continue
                records.append(_min_isr(topic.name, lowered.override))
            del self._lowered[lowered.topic_id]
        self._add(with_cleared_elrs(self._view, records))

    def _limit_of_moves(self, topic: TopicImage, numbers: list[int], override: str | None) -> int | None:
        """The highest value at which no move stops writes; None if the topic's own value stops none."""
        wanted = self._view.rules_with({} if override is None else {MIN_ISR: override}, topic.name).min_isr
        moving = (topic.partitions[number] for number in numbers)
        limit = min(
            (max(len(assignment_of(partition).original), len(partition.isr)) for partition in moving),
            default=wanted,
        )
        return limit if limit < wanted else None

    def _secure(self, grown: tuple[UUID, ...]) -> tuple[str, ...]:
        """Give grown topics `min.insync.replicas=2`, once. A value that a user chose stays."""
        view = self._view
        found = (view.image.topics.by_id.get(topic_id) for topic_id in grown if topic_id not in self._lowered)
        topics = [topic for topic in found if topic is not None]
        has_defaults = allows(view.image, Level.SAFE_DEFAULTS)
        if not has_defaults and not is_enabled(view.image):
            return ()
        newly_grown = list(filter(is_newly_grown, topics))
        names = self._settle_defaults(topics) if has_defaults else self._secure_by_override(newly_grown)
        self._records += [TopicPlacementRecord(topic.topic_id, TopicOrigin.GROWN) for topic in newly_grown]
        return names

    def _settle_defaults(self, topics: list[TopicImage]) -> tuple[str, ...]:
        """Change the topics' default minimums. Returns the topics whose minimum in effect has risen."""
        rising = list(filter(min_isr_rises, topics))
        if falling := list(filter(min_isr_falls, topics)):
            self._add(lowered_defaults(self._view, falling))
        self._records += [DefaultMinIsrRecord(topic.topic_id, GROWN_MIN_ISR) for topic in rising]
        if MIN_ISR in self._view.image.configs.cluster_defaults:
            return ()
        return tuple(topic.name for topic in rising if self._override(topic.name) is None)

    def _secure_by_override(self, topics: list[TopicImage]) -> tuple[str, ...]:
        """Raise the minimums below level 18, where a topic has no default of its own."""
        names = tuple(
            topic.name
            for topic in topics
            if self._override(topic.name) is None and self._view.rules(topic.name).min_isr < GROWN_MIN_ISR
        )
        self._records += [_min_isr(name, str(GROWN_MIN_ISR)) for name in names]
        return names

    def _override(self, topic: str) -> str | None:
        return self._view.image.configs.topic(topic).get(MIN_ISR)


def _min_isr(topic: str, value: str | None) -> ConfigRecord:
    return ConfigRecord(ConfigResourceType.TOPIC, topic, MIN_ISR, value)
