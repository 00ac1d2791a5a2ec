"""Describes the controllers' quorum."""

from typing import Literal

import msgspec

from kafkawire.errors import ErrorCode
from kraft.admin.operations.cluster.diagnosis import is_down
from kraft.admin.operations.errors import FailureKind, OperationError, denial, translated
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import id_text
from kraft.client.admin import Admin, Quorum, Voter

QuorumRole = Literal["active", "voter", "down", "learner", "observer"]


class QuorumNode(msgspec.Struct, frozen=True):
    """A node that replicates the metadata log. None means unknown.

    `lag` counts the committed entries that the node lacks. `silent_ms` is the time since its last fetch.
    A learner is a controller without a vote. Apache Kafka's learners count as observers, like brokers.
    """

    node_id: int
    state: QuorumRole
    log_end_offset: int | None
    lag: int | None
    silent_ms: int | None
    address: str | None = None
    directory_id: str | None = None


class QuorumOverview(msgspec.Struct, frozen=True):
    """The quorum as its leader sees it. `spare_voters` more controllers may fail without an outage."""

    leader_id: int
    epoch: int
    high_watermark: int
    spare_voters: int
    voters: tuple[QuorumNode, ...]
    observers: tuple[QuorumNode, ...]


async def describe_quorum(target: Target) -> QuorumOverview:
    """Describe the quorum. Raises OperationError if no controller is active, or if there is no quorum."""
    return quorum_overview(await fetch_quorum(target))


async def fetch_quorum(target: Target) -> Quorum:
    """The quorum as the cluster reports it. Raises as `describe_quorum` does."""
    try:
        with translated():
            return await Admin(target.cluster, target.broker_timeout).quorum()
    except OperationError as error:
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise denial(error.code, "DESCRIBE") from error
        advice = {
            FailureKind.UNAVAILABLE: "Start a majority of the controllers, and see `kraft cluster`.",
            FailureKind.UNSUPPORTED: "A cluster with ZooKeeper has no quorum of controllers.",
        }.get(error.kind, error.next_step)
        raise OperationError(error.kind, error.reason, advice, error.code) from error


def quorum_overview(quorum: Quorum) -> QuorumOverview:
    """Derive each node's state and lag."""
    now = max(voter.last_fetch_ms for voter in quorum.voters)

    def node(member: Voter, state: QuorumRole) -> QuorumNode:
        end = member.log_end_offset if member.log_end_offset >= 0 else None
        lag = None if end is None else max(0, quorum.high_watermark - end)
        silence = max(0, now - member.last_fetch_ms) if member.last_fetch_ms >= 0 else None
        address = next(
            (f"{f'[{host}]' if ':' in host else host}:{port}" for _, host, port in member.listeners), None
        )
        directory = None if member.directory_id is None else id_text(member.directory_id.bytes)
        return QuorumNode(
            node_id=member.node_id,
            state=state,
            log_end_offset=end,
            lag=lag,
            silent_ms=silence,
            address=address,
            directory_id=directory,
        )

    voters = tuple(node(voter, _role(quorum, voter)) for voter in _by_id(quorum.voters))
    observers = tuple(
        node(observer, "learner" if observer.listeners else "observer")
        for observer in _by_id(quorum.observers)
    )
    spare = sum(voter.state != "down" for voter in voters) - (len(voters) // 2 + 1)
    return QuorumOverview(
        quorum.leader_id, quorum.epoch, quorum.high_watermark, max(0, spare), voters, observers
    )


def _role(quorum: Quorum, voter: Voter) -> QuorumRole:
    if voter.node_id == quorum.leader_id:
        return "active"
    return "down" if is_down(quorum, voter) else "voter"


def _by_id(nodes: tuple[Voter, ...]) -> list[Voter]:
    return sorted(nodes, key=lambda node: node.node_id)
