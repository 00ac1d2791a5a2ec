"""Describes the quorum for DescribeQuorum: voters, learners, and the brokers that observe."""

from collections.abc import Callable, Mapping
from uuid import UUID

from kraft.process.clock import Clock
from kraft.server.controller.service import ControllerService
from kraft.server.quorum.driver import QuorumDriver
from kraft.server.quorum.status import QuorumStatus, VoterStatus
from metadata.calls import QuorumDescription, QuorumReplica
from metadata.image import BrokerImage, MetadataImage


def present_learners(status: QuorumStatus, image: MetadataImage) -> list[VoterStatus]:
    """The learners, without the stopped nodes that were unregistered. The quorum forgets those only later."""
    return [
        learner
        for learner in status.learners
        if learner.is_linked or learner.node_id not in image.unregistered_brokers
    ]


class QuorumDescriber:
    """`addresses` returns the voters' addresses, which a static quorum has only in its configuration."""

    def __init__(
        self,
        driver: QuorumDriver,
        service: ControllerService,
        clock: Clock,
        addresses: Callable[[], Mapping[int, tuple[str, int]]],
        listener_name: str,
    ) -> None:
        self._driver = driver
        self._service = service
        self._clock = clock
        self._addresses = addresses
        self._listener_name = listener_name
        self._heard_at: dict[int, float] = {}
        self._caught_up_at: dict[int, float] = {}

    def note_heartbeat(self, broker_id: int) -> None:
        """Record a heartbeat that the active controller has accepted. It stands for a broker's fetch."""
        now = self._clock.monotonic()
        self._heard_at[broker_id] = now
        if self._service.metadata_offset(broker_id) >= self._service.image.offset:
            self._caught_up_at[broker_id] = now

    def describe(self) -> QuorumDescription:
        """See `metadata.calls.DESCRIBE_QUORUM`."""
        status = self._driver.status()
        addresses = self._addresses()
        offset = self._clock.wall_ms() - round(self._clock.monotonic() * 1000)

        def wall(seconds: float | None) -> int:
            return -1 if seconds is None else round(seconds * 1000) + offset

        def controller(member: VoterStatus, address: tuple[str, int], *, is_learner: bool) -> QuorumReplica:
            times = wall(member.last_response), wall(member.last_caught_up)
            directory_id = member.directory_id if self._driver.voters.is_dynamic else None  # as in Kafka
            return QuorumReplica(
                member.node_id,
                member.log_end_offset,
                *times,
                *address,
                directory_id,
                is_learner,
                member.is_live,
            )

        voters = [controller(voter, addresses[voter.node_id], is_learner=False) for voter in status.voters]
        learners = [
            controller(learner, (learner.host, learner.port), is_learner=True)
            for learner in present_learners(status, self._service.image)
        ]
        controllers = {node.node_id for node in (*voters, *learners)}
        brokers = self._service.image.brokers
        observers = [
            self._observer(broker, wall) for broker in brokers.values() if broker.broker_id not in controllers
        ]
        return QuorumDescription(
            -1 if status.leader_id is None else status.leader_id,
            status.term,
            status.high_watermark,
            tuple(voters),
            (*learners, *observers),
            self._listener_name,
        )

    def _observer(self, broker: BrokerImage, wall: Callable[[float | None], int]) -> QuorumReplica:
        """A broker's position at its last heartbeat. Brokers count records; voters count entries."""
        applied = self._service.metadata_offset(broker.broker_id)
        directory_id: UUID | None = next(iter(broker.log_dirs), None)
        return QuorumReplica(
            broker.broker_id,
            -1 if applied < 0 else self._driver.log_end_of(applied + 1),
            wall(self._heard_at.get(broker.broker_id)),
            wall(self._caught_up_at.get(broker.broker_id)),
            *broker.node_endpoint,
            directory_id,
        )
