"""Brokers: registration, heartbeats, fencing, controlled shutdown (KIP-631, KIP-841, KIP-966)."""

from collections.abc import Generator, Sequence
from typing import Final, assert_never

from kafkawire.errors import ErrorCode, KafkaError
from metadata.calls import copied_from, other_metadata
from metadata.controller.commands.all_commands import (
    BrokerHeartbeat,
    BrokerHeartbeatReply,
    EmptyReply,
    RegisterBroker,
    RegisterBrokerReply,
    UnregisterBroker,
)
from metadata.controller.decision import Decision, View
from metadata.controller.partitions.former_isr import has_directories
from metadata.controller.partitions.partitions import leads_anything, on_broker_unfenced, remove_brokers
from metadata.controller.partitions.reported_logs import offline_directories
from metadata.controller.sessions import Sessions
from metadata.controller.settings.cluster_version import check_broker_level
from metadata.image import BrokerImage, BrokerState, MetadataImage
from metadata.levels import Level, require
from metadata.machines import machines_of
from metadata.records import (
    BrokerRegistrationChangeRecord,
    LeaderEpochFloorRecord,
    MetadataRecord,
    NoOpRecord,
    ProducerIdsRecord,
    RegisterBrokerRecord,
    UnregisterBrokerRecord,
)

MAX_EPOCH_FLOOR: Final = 1 << 30
"""Leader epochs have 32 bits, and must have room to grow."""
DUPLICATE_WAIT: Final = 30.0
"""Seconds in which a restarting broker keeps its id from a process that may be its clone."""


def returns_with_its_node(image: MetadataImage, command: RegisterBroker) -> bool:
    """Whether the broker is a further process of a node that was not removed, and so may register again."""
    return command.process_of is not None and command.process_of not in image.unregistered_brokers


def check_machine(image: MetadataImage, command: RegisterBroker) -> None:
    """Raise KafkaError if the broker's id belongs to another machine, or the level allows no machines."""
    broker_id = command.broker_id
    machine = command.process_of
    existing = image.brokers.get(broker_id)
    if existing is not None and existing.process_of != machine:
        owner = "another node" if existing.process_of is None else f"a process of node {existing.process_of}"
        raise _refusal(
            f"the id {broker_id} belongs to {owner}. Choose another node.id, or unregister broker {broker_id}"
        )
    if machine is None:
        return
    require(image, Level.QUEUES, "--processes")
    if existing is None and broker_id in image.unregistered_brokers:
        for topic, number, partition in image.topics.partitions_of(broker_id):
            if machine in machines_of(image.brokers, partition.replicas):
                raise _refusal(
                    f"{topic.name}-{number} would have two replicas on machine {machine}. "
                    f"Move its replica off the unregistered broker {broker_id} first"
                )


def _refusal(reason: str) -> KafkaError:
    return KafkaError(ErrorCode.INVALID_REGISTRATION, f"{reason}.")


def check_epoch(view: View, broker_id: int, epoch: int) -> BrokerImage:
    """Return the broker if `epoch` is current. This is the only check for stale incarnations.

    Raises KafkaError(STALE_BROKER_EPOCH).
    """
    broker = view.image.brokers.get(broker_id)
    if broker is None:
        raise KafkaError(ErrorCode.STALE_BROKER_EPOCH, _why_not_registered(view, broker_id))
    if broker.epoch != epoch:
        raise KafkaError(
            ErrorCode.STALE_BROKER_EPOCH,
            f"Expected broker epoch {broker.epoch}, but got broker epoch {epoch}",
        )
    return broker


def _why_not_registered(view: View, broker_id: int) -> str:
    epoch = view.image.unregistered_brokers.get(broker_id)
    if epoch is None:
        return f"No broker registration found for broker id {broker_id}"
    return (
        f"broker {broker_id} was unregistered by an administrator. To let it rejoin, start it "
        f"with broker.rejoin.epoch={epoch}"
    )


def register(
    view: View, sessions: Sessions, command: RegisterBroker, now: float
) -> Decision[RegisterBrokerReply]:
    """Register a broker as fenced, with a new epoch. A known incarnation keeps its epoch and state.

    The same batch removes the previous incarnation from every ISR and leadership. After an unclean shutdown,
    the broker also leaves every ELR.
    """
    existing = view.image.brokers.get(command.broker_id)
    check_registration(view, sessions, command, existing, now)
    if existing is not None and existing.incarnation == command.incarnation_id:
        sessions.start(command.broker_id, existing.epoch, now)
        return Decision(_amendment(existing, command), RegisterBrokerReply(existing.epoch))
    epoch = view.image.next_offset
    lost = not stopped_cleanly(existing, command)
    records: list[MetadataRecord] = [_registration(command, existing, epoch, BrokerState.FENCED)]
    records += remove_brokers(view, frozenset({command.broker_id}), lost=lost)
    sessions.start(command.broker_id, epoch, now)
    is_comparable = command.log_dirs and not command.has_offline_log_dirs
    missing = set(existing.all_log_dirs) - set(command.log_dirs) if existing and is_comparable else ()
    is_older_copy = existing is not None and 0 <= command.previous_broker_epoch < existing.epoch
    return Decision(records, RegisterBrokerReply(epoch, len(missing), is_older_copy))


def catch_up(view: View, command: RegisterBroker) -> list[MetadataRecord]:
    """Skip past the producer ids and leader epochs in the broker's logs.

    This is needed after the metadata log was restored from an older backup.
    """
    image = view.image
    records: list[MetadataRecord] = []
    if command.next_producer_id > image.next_producer_id:
        records.append(ProducerIdsRecord(-1, -1, command.next_producer_id))
    if image.leader_epochs_end < command.leader_epochs_end < MAX_EPOCH_FLOOR:
        records.append(LeaderEpochFloorRecord(command.leader_epochs_end))
    return records


def raise_epoch_floor(view: View, command: BrokerHeartbeat) -> list[MetadataRecord]:
    """Records that keep new leader epochs above those in the broker's logs.

    `catch_up` compares offsets, so it misses a restored metadata log that has since grown past the original.
    """
    image = view.image
    if image.leader_epoch_floor <= command.unknown_leader_epoch < image.leader_epochs_end < MAX_EPOCH_FLOOR:
        return [LeaderEpochFloorRecord(image.leader_epochs_end)]
    return []


def stopped_cleanly(existing: BrokerImage | None, command: RegisterBroker) -> bool:
    """Whether the new incarnation has all data of the previous incarnation."""
    return (
        existing is not None
        and existing.epoch == command.previous_broker_epoch
        and has_directories(existing.log_dirs, command.log_dirs)
    )


def check_not_ahead(view: View, command: BrokerHeartbeat) -> Generator[Sequence[MetadataRecord], View]:
    """Raise KafkaError(STALE_BROKER_EPOCH) for a broker that knows more metadata than the quorum has.

    The error stops the broker, so a record is committed first. A controller that is behind because it was
    deposed cannot commit, and replies NOT_CONTROLLER.
    """
    known = max(command.broker_epoch, command.current_metadata_offset)
    if known > view.image.offset:
        yield [NoOpRecord()]
        raise KafkaError(
            ErrorCode.STALE_BROKER_EPOCH,
            "the controllers were recovered or restored, and may lack metadata that this broker has seen: "
            f"their log ends at offset {view.image.offset}, before {known}. Start this node again.",
        )


def heartbeat(
    view: View, sessions: Sessions, command: BrokerHeartbeat, now: float, *, led: bool = False
) -> Decision[BrokerHeartbeatReply]:
    """Record a heartbeat, and move the broker to its requested state if allowed.

    `led` means that the broker just gave up leaderships, which other brokers may not know yet.
    """
    broker = check_epoch(view, command.broker_id, command.broker_epoch)
    sessions.record_heartbeat(broker.broker_id, broker.epoch, command.current_metadata_offset, now)
    caught_up = command.current_metadata_offset >= broker.epoch
    target, may_stop = _target(view, sessions, broker, command, led=led)
    records: list[MetadataRecord] = []
    if target is not broker.state:
        match target:
            case BrokerState.FENCED:
                records = fence(view, frozenset({broker.broker_id}))
            case BrokerState.ACTIVE:
                records = _unfence(view, broker)
                sessions.connected(broker.broker_id, broker.epoch, now)
            case BrokerState.SHUTTING_DOWN:
                records = _begin_shutdown(view, broker)
                sessions.shutting_down(broker.broker_id, view.image.offset + len(records))
            case _:
                assert_never(target)
    is_fenced = target is BrokerState.FENCED
    reply = BrokerHeartbeatReply(caught_up, is_fenced, may_stop, metadata_offset=view.image.offset)
    return Decision(records, reply)


def fence(view: View, broker_ids: frozenset[int]) -> list[MetadataRecord]:
    """The records that fence brokers together, so that no leadership passes between them."""
    records: list[MetadataRecord] = [
        BrokerRegistrationChangeRecord(broker_id, view.image.brokers[broker_id].epoch, fenced=True)
        for broker_id in sorted(broker_ids)
    ]
    records += remove_brokers(view, broker_ids)
    return records


def unregister(view: View, sessions: Sessions, command: UnregisterBroker) -> Decision[EmptyReply]:
    """Remove a broker's registration. Raises KafkaError(BROKER_ID_NOT_REGISTERED)."""
    broker = view.image.brokers.get(command.broker_id)
    if broker is None:
        raise KafkaError(
            ErrorCode.BROKER_ID_NOT_REGISTERED, f"Broker ID {command.broker_id} is not currently registered"
        )
    records: list[MetadataRecord] = [*remove_brokers(view, frozenset({broker.broker_id}), lost=True)]
    records.append(UnregisterBrokerRecord(broker.broker_id, broker.epoch))
    sessions.end(broker.broker_id)
    return Decision(records, EmptyReply())


def _target(
    view: View, sessions: Sessions, broker: BrokerImage, command: BrokerHeartbeat, *, led: bool
) -> tuple[BrokerState, bool]:
    """A broker's next state, and whether it may stop (Kafka's `calculateNextBrokerState`)."""
    match broker.state:
        case BrokerState.FENCED:
            caught_up = command.current_metadata_offset >= broker.epoch
            unfence = caught_up and not command.want_fence and not command.want_shutdown
            return BrokerState.ACTIVE if unfence else BrokerState.FENCED, command.want_shutdown
        case BrokerState.ACTIVE:
            if command.want_fence:
                return BrokerState.FENCED, command.want_shutdown
            if not command.want_shutdown:
                return BrokerState.ACTIVE, False
            if led or leads_anything(view, broker.broker_id):
                return BrokerState.SHUTTING_DOWN, False
            return BrokerState.FENCED, True
        case BrokerState.SHUTTING_DOWN:
            if leads_anything(view, broker.broker_id) or not sessions.may_stop(broker.broker_id, view.image):
                return BrokerState.SHUTTING_DOWN, False
            return BrokerState.FENCED, True
        case _:
            assert_never(broker.state)


def _unfence(view: View, broker: BrokerImage) -> list[MetadataRecord]:
    records: list[MetadataRecord] = [
        BrokerRegistrationChangeRecord(
            broker.broker_id, broker.epoch, fenced=False, in_controlled_shutdown=False
        )
    ]
    records += on_broker_unfenced(view, broker.broker_id)
    return records


def _begin_shutdown(view: View, broker: BrokerImage) -> list[MetadataRecord]:
    records: list[MetadataRecord] = [
        BrokerRegistrationChangeRecord(broker.broker_id, broker.epoch, in_controlled_shutdown=True)
    ]
    records += remove_brokers(view, frozenset({broker.broker_id}))
    return records


def check_registration(
    view: View, sessions: Sessions, command: RegisterBroker, existing: BrokerImage | None, now: float
) -> None:
    """Raise KafkaError for a registration that is refused."""
    if command.cluster_id != view.config.cluster_id:
        raise KafkaError(
            ErrorCode.INCONSISTENT_CLUSTER_ID,
            f"Expected cluster ID {view.config.cluster_id}, but got cluster ID {command.cluster_id}",
        )
    if command.metadata_id not in (None, view.image.metadata_id):
        raise other_metadata(command.broker_id)
    check_broker_level(view.image, command)
    is_removed = view.image.unregistered_brokers.get(command.broker_id) not in (None, command.rejoin_epoch)
    if is_removed and not returns_with_its_node(view.image, command):
        raise KafkaError(ErrorCode.BROKER_ID_NOT_REGISTERED, _why_not_registered(view, command.broker_id))
    check_machine(view.image, command)
    if command.has_offline_log_dirs:
        require(view.image, Level.SELF_MANAGEMENT, "A start with a failed log directory")
    listeners = [endpoint.listener for endpoint in command.endpoints]
    if command.broker_id < 0 or not listeners or len(set(listeners)) < len(listeners):
        raise KafkaError(
            ErrorCode.INVALID_REGISTRATION,
            "A broker needs a non-negative id, and listeners with distinct names.",
        )
    if existing is not None:
        _check_not_cloned(sessions, command, existing, now)
    if command.broker_id in view.leaving:
        raise KafkaError(
            ErrorCode.DUPLICATE_BROKER_REGISTRATION,
            f"The previous process of broker {command.broker_id} is still being removed from its partitions.",
        )
    if (
        existing is not None
        and existing.incarnation != command.incarnation_id
        and existing.state is not BrokerState.SHUTTING_DOWN
        and sessions.occupied(command.broker_id, now)
    ):
        raise KafkaError(
            ErrorCode.DUPLICATE_BROKER_REGISTRATION,
            f"Another broker is registered with the id {command.broker_id}. If it was restarted, this "
            f"resolves itself once its session expires.{_other_machine(existing, command)}",
        )


def _other_machine(existing: BrokerImage, command: RegisterBroker) -> str:
    """Advice for a node whose id has passed to another machine, as with a recycled address."""
    held = existing.node_endpoint
    if held == command.node_endpoint:
        return ""
    return (
        f" Otherwise the node at {held.host}:{held.port} has the id now: stop that node, "
        "or add this machine as a new node, with empty directories."
    )


def _check_not_cloned(sessions: Sessions, command: RegisterBroker, existing: BrokerImage, now: float) -> None:
    """Refuse a process that has met a live broker with the same directories at another address.

    Such a process would take the id at the broker's next restart, with the logs of an earlier moment.
    """
    is_elsewhere = existing.node_endpoint != command.node_endpoint
    has_same_disk = not set(existing.log_dirs).isdisjoint(command.log_dirs)
    if existing.incarnation == command.incarnation_id or not (is_elsewhere and has_same_disk):
        return
    duplicate = sessions.duplicate(command.broker_id, command.incarnation_id, now)
    host = existing.node_endpoint.host
    port = existing.node_endpoint.port
    if duplicate is not None and duplicate.is_clone:
        raise KafkaError(ErrorCode.DUPLICATE_BROKER_REGISTRATION, copied_from(command.broker_id, host, port))
    if duplicate is not None and now - duplicate.since < DUPLICATE_WAIT:
        raise KafkaError(
            ErrorCode.DUPLICATE_BROKER_REGISTRATION,
            f"Broker {command.broker_id} has just run at {host}:{port} with the same directories. "
            f"This process takes its place if it stays silent for {DUPLICATE_WAIT:.0f} s.",
        )


def _amendment(existing: BrokerImage, command: RegisterBroker) -> list[MetadataRecord]:
    """Handle a repeated registration of the same incarnation, whose endpoints may differ."""
    record = _registration(command, existing, existing.epoch, existing.state)
    same = (
        existing.endpoints == record.end_points
        and existing.node_endpoint == record.node_endpoint
        and existing.rack == record.rack
        and existing.features == record.features
        and existing.log_dirs == record.log_dirs
    )
    return [] if same else [record]


def _registration(
    command: RegisterBroker, previous: BrokerImage | None, epoch: int, state: BrokerState
) -> RegisterBrokerRecord:
    """The record of a registration. Cordons stay until the broker has read its dynamic configuration."""
    cordoned = () if previous is None else previous.cordoned_log_dirs
    return RegisterBrokerRecord(
        broker_id=command.broker_id,
        incarnation_id=command.incarnation_id,
        broker_epoch=epoch,
        end_points=command.endpoints,
        node_endpoint=command.node_endpoint,
        rack=command.rack,
        features=command.features,
        fenced=state is BrokerState.FENCED,
        in_controlled_shutdown=state is BrokerState.SHUTTING_DOWN,
        log_dirs=command.log_dirs,
        secured_listeners=command.secured_listeners,
        offline_log_dirs=offline_directories(previous, command),
        cordoned_log_dirs=tuple(directory for directory in command.log_dirs if directory in cordoned),
        process_of=command.process_of,
        disposable_log_dirs=command.disposable_log_dirs,
    )
