"""The active controller: turns commands and time into records and replies.

The controller holds no metadata. Each decision receives the committed image with all in-flight records
applied. The caller applies a decision's records before requesting the next decision. The controller keeps
only liveness state, which is discarded when it loses the quorum leadership.
"""

from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager
from typing import Final, assert_never
from uuid import UUID

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import Done, advance
from metadata.controller import brokers
from metadata.controller.bucket.bucket import decide_bucket
from metadata.controller.bucket.restores import decide_restore
from metadata.controller.clocks import MachineClocks
from metadata.controller.commands.acl_commands import CreateAcls, DeleteAcls
from metadata.controller.commands.all_commands import (
    AllocateProducerIds,
    AllocateProducerIdsReply,
    AlterPartition,
    BrokerConnected,
    BrokerDisconnected,
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    Command,
    CreatePartitions,
    CreateTopics,
    DeleteTopics,
    ElectLeaders,
    EmptyReply,
    IncrementalAlterConfigs,
    RecordCleanings,
    RegisterBroker,
    RegisterBrokerReply,
    Reply,
    Tick,
    UnregisterBroker,
)
from metadata.controller.commands.autopilot_commands import (
    AutopilotCommand,
    ReleaseTopic,
    SetDrain,
    SetPaused,
    Steer,
)
from metadata.controller.commands.bucket_commands import BucketCommand
from metadata.controller.commands.client_commands import AlterClientQuotas, AlterUserScramCredentials
from metadata.controller.commands.feature_commands import SettleLevel, UpdateFeatures
from metadata.controller.commands.join_commands import AdmitNode, RotateJoinToken
from metadata.controller.commands.mirror_commands import MirrorCommand
from metadata.controller.commands.partition_commands import AlterPartitionReassignments
from metadata.controller.commands.restore_commands import RestoreCommand
from metadata.controller.commands.token_commands import (
    CreateDelegationToken,
    ExpireDelegationToken,
    RenewDelegationToken,
)
from metadata.controller.commands.voter_commands import MarkController
from metadata.controller.decision import (
    ITEMS_PER_STEP,
    ControllerConfig,
    Decision,
    DecisionSteps,
    RandomSource,
    View,
    check_items,
)
from metadata.controller.joining import JoinCommand, decide_joining
from metadata.controller.mirrors.mirrors import decide_mirrors
from metadata.controller.partitions.balance_timer import BalanceTimer
from metadata.controller.partitions.best_copy import BestCopies
from metadata.controller.partitions.broken_links import LinkReports, route_around
from metadata.controller.partitions.isr import alter_partition
from metadata.controller.partitions.last_cleanings import new_cleanings
from metadata.controller.partitions.offline_replicas import note_log_dirs
from metadata.controller.partitions.partitions import (
    balance_leaders,
    elect_for_leaderless,
    elect_leaders,
    ends_outage,
    has_many_leaderless,
    leads_anything,
    withdraw,
)
from metadata.controller.partitions.reassignments import alter_reassignments
from metadata.controller.partitions.reported_logs import note_missing_logs, note_shortened_logs
from metadata.controller.partitions.stalled_disks import leave_spared
from metadata.controller.sessions import Sessions
from metadata.controller.settings.acls import create_acls, delete_acls
from metadata.controller.settings.client_quotas import alter_quotas
from metadata.controller.settings.cluster_version import ControllerSupport, settle_level
from metadata.controller.settings.configs import alter_configs, min_isr_records
from metadata.controller.settings.features import update_features
from metadata.controller.settings.safe_defaults import with_safe_defaults
from metadata.controller.settings.scram import alter_credentials
from metadata.controller.settings.tokens import DelegationTokens, TokenCommand
from metadata.controller.stalled_brokers import others_can_take_over
from metadata.controller.steering import decide_autopilot, enabling_records
from metadata.controller.topics.topics import Topics
from metadata.disk_use import DiskUse
from metadata.first_ids import next_producer_id
from metadata.image import BrokerImage, MetadataImage
from metadata.records import MetadataIdRecord, MetadataRecord, ProducerIdsRecord
from metadata.replay import replay

BLOCK_LENGTH: Final = 1000
"""Ids in a block (Kafka's `ProducerIdsBlock.PRODUCER_ID_BLOCK_SIZE`)."""

_MAX_ID: Final = 2**63 - 1


def allocate_producer_ids(view: View, command: AllocateProducerIds) -> Decision[AllocateProducerIdsReply]:
    """The next block. Raises KafkaError(UNKNOWN_SERVER_ERROR) when the int64 range is exhausted."""
    first = max(next_producer_id(view.image), command.above + 1)
    if first > _MAX_ID - BLOCK_LENGTH:
        raise KafkaError(ErrorCode.UNKNOWN_SERVER_ERROR, "Exhausted all producer ids.")
    record = ProducerIdsRecord(command.broker_id, command.broker_epoch, first + BLOCK_LENGTH)
    return Decision((record,), AllocateProducerIdsReply(first, BLOCK_LENGTH))


class Deciding:
    """A command that is being decided, in one step or several.

    The caller applies the records of a step before it asks for the next, and may have other commands decided
    in between."""

    def __init__(self, steps: DecisionSteps[Reply], view: Callable[[MetadataImage], View]) -> None:
        self._steps = steps
        self._view = view
        self._begun = False
        self.reply: Reply | None = None
        """The reply to send once all records are committed; None while steps remain."""

    def step(self, image: MetadataImage) -> Sequence[MetadataRecord]:
        """The next step's records, decided on `image`; possibly empty.

        Raises KafkaError if the command is rejected. Earlier steps stay in effect.
        """
        view = self._view(image) if self._begun else None  # the first step has its view as an argument
        self._begun = True
        step = advance(self._steps, view)
        if isinstance(step, Done):
            self.reply = step.result.reply
            return step.result.records
        return step

    def stop(self) -> None:
        """Abandon the remaining steps."""
        self._steps.close()


class Controller:
    """The controller for one term as quorum leader.

    `now` is always monotonic seconds, `now_ms` wall-clock milliseconds.
    """

    def __init__(
        self,
        config: ControllerConfig,
        image: MetadataImage,
        term: int,
        now: float,
        random: RandomSource,
        controller_support: Callable[[], ControllerSupport] = dict,
    ) -> None:
        self.config = config
        self.term = term
        self._sessions = Sessions(config, image, now)
        self._topics = Topics(random, config.quota_windows)
        self._tokens = DelegationTokens(config, image, now)
        self._random = random
        self._balance = BalanceTimer(config.leader_balance_interval, now)
        self._leaving: set[int] = set()
        """Brokers that stay active while they are being removed from their partitions."""
        self._links = LinkReports(image)
        self._stalled: dict[int, int] = {}
        self._copies = BestCopies()
        self._clocks = MachineClocks(config.session_timeout)
        self.controller_support = controller_support
        """Returns the levels of the other controllers."""

    def begin(self, image: MetadataImage) -> Deciding:
        """The first decision of this term."""
        return Deciding(self._begin(self._view(image)), self._view)

    def decide(self, image: MetadataImage, command: Command, now: float, now_ms: int) -> Deciding:
        """Start deciding a command.

        Run the first step at once, on the same image. An error in that step rejects the whole command.
        """
        return Deciding(self._steps(self._view(image), command, now, now_ms), self._view)

    def _view(self, image: MetadataImage) -> View:
        return View(self.config, image, self._leaving, self._links.confirmed, self._stalled)

    def _begin(self, view: View) -> DecisionSteps[Reply]:
        records = self._settle_level(view)
        records += min_isr_records(self._view(replay(view.image, records, view.image.next_offset)))
        records += enabling_records(view)
        if view.image.offset < 0:
            records.insert(0, MetadataIdRecord(UUID(int=self._random.getrandbits(128), version=4)))
            records += self.config.initial_records
        view = yield records
        # The previous controller may have stopped in the middle of leader elections.
        yield from elect_for_leaderless(view)
        return Decision((), EmptyReply())

    def _settle_level(self, view: View) -> list[MetadataRecord]:
        return with_safe_defaults(view, settle_level(view.image, self.controller_support()))

    def _steps(self, view: View, command: Command, now: float, now_ms: int) -> DecisionSteps[Reply]:
        if not isinstance(command, BrokerHeartbeat):
            check_items(command)
        if isinstance(command, RestoreCommand):
            return (yield from decide_restore(view, command, self._topics))
        if isinstance(command, MirrorCommand):
            return (yield from decide_mirrors(view, command, self._topics, now, now_ms))
        match command:
            case BrokerHeartbeat():
                return (yield from self._heartbeat(view, command, now, now_ms))
            case AlterPartition():
                brokers.check_epoch(view, command.broker_id, command.broker_epoch)
                decision = yield from alter_partition(view, command)
                if any(partition.hands_over for partition in command.partitions):
                    self._balance.note_hand_over()
                self._balance.note_isr_change(now)
                return decision
            case RegisterBroker():
                return (yield from self._register(view, command, now, now_ms))
            case UnregisterBroker():
                view = yield from self._withdraw(view, frozenset({command.broker_id}), lost=True)
                return brokers.unregister(view, self._sessions, command)
            case CreateTopics():
                return (yield from self._topics.create(view, command, now))
            case CreatePartitions():
                return (yield from self._topics.create_partitions(view, command, now))
            case DeleteTopics():
                return (yield from self._topics.delete(view, command, now))
            case IncrementalAlterConfigs():
                return (yield from alter_configs(view, command, self.controller_support()))
            case ElectLeaders():
                return (yield from elect_leaders(view, command, self._copies))
            case AlterPartitionReassignments():
                return (yield from alter_reassignments(view, command))
            case AlterClientQuotas():
                return (yield from alter_quotas(view, command))
            case AlterUserScramCredentials():
                return (yield from alter_credentials(view, command))
            case CreateAcls():
                return (yield from create_acls(view, command))
            case DeleteAcls():
                return (yield from delete_acls(view, command))
            case MarkController():
                return Decision([command.record], EmptyReply())
            case RecordCleanings():
                return Decision(new_cleanings(view.image, command.cleanings), EmptyReply())
            case SettleLevel():
                return Decision(self._settle_level(view), EmptyReply())
            case Tick():
                return (yield from self._tick(view, now, now_ms))
            case _:
                return self._at_once(view, command, now, now_ms)

    def _at_once(
        self,
        view: View,
        command: BrokerConnected
        | BrokerDisconnected
        | AllocateProducerIds
        | UpdateFeatures
        | TokenCommand
        | AutopilotCommand
        | BucketCommand
        | JoinCommand,
        now: float,
        now_ms: int,
    ) -> Decision[Reply]:
        """Decide commands that always fit into one step."""
        if isinstance(command, BucketCommand):
            return decide_bucket(view, command)
        match command:
            case BrokerConnected():
                brokers.check_epoch(view, command.broker_id, command.broker_epoch)
                self._sessions.connected(command.broker_id, command.broker_epoch, now)
                return Decision((), EmptyReply())
            case BrokerDisconnected():
                self._sessions.disconnected(command.broker_id, command.broker_epoch, now)
                return Decision((), EmptyReply())
            case AllocateProducerIds():
                brokers.check_epoch(view, command.broker_id, command.broker_epoch)
                return allocate_producer_ids(view, command)
            case UpdateFeatures():
                levels = update_features(view.image, command, self.controller_support()).records
                return Decision(with_safe_defaults(view, levels), EmptyReply())
            case Steer() | SetDrain() | SetPaused() | ReleaseTopic():
                return decide_autopilot(view, command)
            case AdmitNode() | RotateJoinToken():
                return decide_joining(view.image, command)
            case CreateDelegationToken() | RenewDelegationToken() | ExpireDelegationToken():
                return self._tokens.decide(view.image, command, now, now_ms)
            case _:
                assert_never(command)

    def _heartbeat(
        self, view: View, command: BrokerHeartbeat, now: float, now_ms: int
    ) -> DecisionSteps[BrokerHeartbeatReply]:
        yield from brokers.check_not_ahead(view, command)
        if records := brokers.raise_epoch_floor(view, command):
            view = yield records
        if (
            command.shortened_logs
            and brokers.check_epoch(view, command.broker_id, command.broker_epoch).fenced
        ):
            view = yield from note_shortened_logs(view, command)
        if command.log_dirs_report is not None:
            view = yield from note_log_dirs(view, command)
        broker = brokers.check_epoch(view, command.broker_id, command.broker_epoch)
        self._clocks.note(_machine_of(broker), command.wall_ms, now, now_ms)
        self._sessions.record_disks(broker.broker_id, command.disks)
        reporters = self._links.note(view, command)
        view, command = yield from self._note_stall(view, command)
        broker = brokers.check_epoch(view, command.broker_id, command.broker_epoch)
        led = False
        if broker.active and (command.want_fence or command.want_shutdown):
            self._sessions.record_heartbeat(
                broker.broker_id, broker.epoch, command.current_metadata_offset, now
            )
            if broker.broker_id in self._leaving:  # requested by an earlier heartbeat
                return Decision((), BrokerHeartbeatReply(True, False, False))
            led = leads_anything(view, broker.broker_id)
            view = yield from self._withdraw(view, frozenset({broker.broker_id}))
        decision = brokers.heartbeat(view, self._sessions, command, now, led=led)
        self._copies.note(command)
        is_unfenced = broker.fenced and bool(decision.records)
        if is_unfenced and view.image.topics.has(broker.broker_id):
            self._balance.note_return((broker.broker_id,), now)
        if is_unfenced and ends_outage(view, broker.broker_id):
            self._balance.note_end_of_outage(now)
        has_many = is_unfenced and has_many_leaderless(view, broker.broker_id)
        if decision.records and (has_many or command.log_ends):
            view = yield decision.records
            decision = Decision((), decision.reply)
        if has_many:
            view = yield from elect_for_leaderless(view, broker.broker_id)
        if elected := self._copies.elect(
            view, command, lambda broker_id: self._sessions.occupied(broker_id, now)
        ):
            view = yield elected
            # The brokers may have returned under another controller.
            self._balance.note_return(_leaders_of(view, command), now)
            self._balance.note_end_of_outage(now)
        if not self._links.confirmed:
            return decision
        if not decision.records:
            for reporter in reporters:
                view = yield from route_around(view, reporter, self._links.unreached_by(view, reporter))
        sources = self._links.unreachable_from(view, broker)
        return Decision(decision.records, replace(decision.reply, unreachable_from=sources))

    def _note_stall(
        self, view: View, command: BrokerHeartbeat
    ) -> Generator[Sequence[MetadataRecord], View, tuple[View, BrokerHeartbeat]]:
        """Have a broker with a hanging disk fenced, or removed from the partitions that can spare it."""
        if not command.limps:
            self._stalled.pop(command.broker_id, None)
            return view, command
        self._stalled[command.broker_id] = command.broker_epoch
        view, can_be_spared = yield from others_can_take_over(view, command.broker_id)
        if can_be_spared:
            return view, replace(command, want_fence=True)
        if not view.image.is_active(command.broker_id):
            return view, command
        return (yield from leave_spared(view, command.broker_id)), command

    def _register(
        self, view: View, command: RegisterBroker, now: float, now_ms: int
    ) -> DecisionSteps[RegisterBrokerReply]:
        existing = view.image.brokers.get(command.broker_id)
        brokers.check_registration(view, self._sessions, command, existing, now)
        is_starting = existing is None or existing.incarnation != command.incarnation_id
        if is_starting:
            self._clocks.check(_machine_of(command), command.wall_ms, now, now_ms)
        if records := brokers.catch_up(view, command):
            view = yield records
        waiting = 0
        if is_starting:
            lost = not brokers.stopped_cleanly(existing, command)
            leaving = frozenset({command.broker_id})
            with self._as_leaving(leaving):
                view = yield from withdraw(view, leaving, lost=lost)
                view, waiting = yield from note_missing_logs(view, existing, command, unclean=lost)
        try:
            decision = brokers.register(view, self._sessions, command, now)
        except KafkaError:
            # The previous incarnation made contact meanwhile, and keeps leading.
            yield from elect_for_leaderless(view)
            raise
        return Decision(decision.records, replace(decision.reply, waiting_partitions=waiting))

    def _withdraw(
        self, view: View, leaving: frozenset[int], *, lost: bool = False
    ) -> Generator[Sequence[MetadataRecord], View, View]:
        """Remove brokers from most of their partitions, so that little is left to the last step."""
        with self._as_leaving(leaving):
            return (yield from withdraw(view, leaving, lost=lost))

    @contextmanager
    def _as_leaving(self, leaving: frozenset[int]) -> Generator[None]:
        """Keep these brokers from leading and from joining an ISR."""
        new = leaving - self._leaving
        self._leaving |= new
        try:
            yield
        finally:
            self._leaving -= new

    def _tick(self, view: View, now: float, now_ms: int) -> DecisionSteps[EmptyReply]:
        """Handle expired deadlines."""
        gives_way = self._balance.begin_round(now)
        expired = frozenset(self._sessions.expired(now))
        for broker_id in expired:
            self._sessions.end(broker_id)
        if unfenced := _unfenced(view, expired):
            view = yield from self._withdraw(view, unfenced)
            # One of these brokers may have registered a new incarnation.
            view = yield brokers.fence(view, _unfenced(view, unfenced))
        if removals := self._tokens.sweep(view.image, now, now_ms):
            view = yield removals
        if gives_way is None:
            return Decision((), EmptyReply())
        elections, more, had_candidates = balance_leaders(view, gives_way)
        self._balance.end_round(now, is_cut_short=more, had_candidates=had_candidates)
        return Decision(elections, EmptyReply())

    def was_paused(self, now: float, paused: float) -> None:
        """Report that this process did not run for the `paused` seconds before `now`. Call before `tick`."""
        self._sessions.extend_after_pause(now, paused)

    def metadata_offset(self, broker_id: int) -> int:
        """The last applied metadata offset that the broker reported, or -1."""
        return self._sessions.metadata_offset(broker_id)

    def disks(self, broker_id: int) -> tuple[DiskUse, ...]:
        """The disk use that the broker reported last; empty if unknown."""
        return self._sessions.disks(broker_id)

    def next_deadline(self, now: float) -> float:
        """The time of the next `tick`: `now` if overdue, infinity if nothing is scheduled."""
        return max(now, min(self._sessions.next_deadline(), self._balance.due, self._tokens.next_sweep))


def _unfenced(view: View, broker_ids: frozenset[int]) -> frozenset[int]:
    """The given brokers that are registered and unfenced."""
    known = view.image.brokers
    return frozenset(
        broker_id for broker_id in broker_ids if broker_id in known and not known[broker_id].fenced
    )


def _leaders_of(view: View, heartbeat: BrokerHeartbeat) -> Iterator[int]:
    """The leaders of the partitions for which a broker has reported its logs."""
    for topic_id, number, *_ in heartbeat.log_ends[:ITEMS_PER_STEP]:
        topic = view.image.topics.by_id.get(topic_id)
        if topic is not None and (partition := topic.partition(number)) is not None:
            yield partition.leader


def _machine_of(broker: BrokerImage | RegisterBroker) -> int:
    return broker.broker_id if broker.process_of is None else broker.process_of
