"""Adds a voter to a dynamic quorum, or removes a voter (KIP-853)."""

from collections.abc import Callable
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.cluster.add_raft_voter import AddRaftVoterRequest, AddRaftVoterResponse
from kafkawire.protocol.cluster.remove_raft_voter import RemoveRaftVoterRequest, RemoveRaftVoterResponse
from kraft.admin.operations.cluster.diagnosis import is_down
from kraft.admin.operations.cluster.quorum import QuorumOverview, fetch_quorum, quorum_overview
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, refusal
from kraft.admin.operations.requests import ask_controller, repeat_until, timeout_ms
from kraft.admin.operations.target import Target
from kraft.client.admin import Quorum, Voter

LEARNER_TIMEOUT: Final = 3.0
"""Seconds to wait for a controller that has just started."""
_SEE_QUORUM: Final = "See `kraft quorum`."


async def add_voter(target: Target, node_id: int, address: str | None = None) -> QuorumOverview:
    """Plan and promote at once, and return the quorum afterwards. Raises OperationError."""
    return await promote_learner(target, await plan_addition(target, node_id, address))


async def plan_addition(target: Target, node_id: int, address: str | None = None) -> AddRaftVoterRequest:
    """The request that promotes a running controller. Raises OperationError.

    Only Apache Kafka needs `address`, the controller's listener as HOST:PORT.
    """
    given = None if address is None else _parse_address(address)

    def is_decided(quorum: Quorum) -> bool:
        is_ready = _learner(quorum, node_id, given) is not None
        return is_ready or _is_static(quorum) or _voter(quorum, node_id) is not None

    timeout = min(LEARNER_TIMEOUT, target.timeout)
    quorum = await repeat_until(lambda: fetch_quorum(target), is_decided, timeout)
    _check_dynamic(quorum)
    if _voter(quorum, node_id) is not None:
        raise OperationError(FailureKind.CONFLICT, "the controller is already a voter", _SEE_QUORUM)
    learner = _learner(quorum, node_id, given)
    if learner is None:
        advice = "Start the node with the controller role and controller.quorum.bootstrap.servers."
        if any(observer.node_id == node_id for observer in quorum.observers):
            advice += " For a controller of Apache Kafka, pass --address."
        raise OperationError(FailureKind.NOT_FOUND, f"node {node_id} is not a learner", advice)
    names = [
        name for voter in quorum.voters if voter.node_id == quorum.leader_id for name, *_ in voter.listeners
    ]
    listeners = learner.listeners or [(name, *given) for name in names[:1] if given]
    return AddRaftVoterRequest(
        cluster_id=None,
        timeout_ms=timeout_ms(target),
        voter_id=node_id,
        voter_directory_id=learner.directory_id,
        listeners=[AddRaftVoterRequest.Listener(*listener) for listener in listeners],
    )


async def promote_learner(target: Target, request: AddRaftVoterRequest) -> QuorumOverview:
    """Add the planned voter, and return the quorum afterwards. Raises OperationError."""
    response = await ask_controller(
        target, ApiKey.ADD_RAFT_VOTER, request, AddRaftVoterResponse, codes=lambda got: [got.error_code]
    )
    return await _outcome(target, response, lambda after: _voter(after, request.voter_id) is not None)


async def plan_removal(target: Target, node_id: int) -> Voter:
    """The voter to remove. Raises OperationError if the others would have no live majority.

    Apache Kafka does not check that, and would lose its quorum.
    """
    quorum = await fetch_quorum(target)
    _check_dynamic(quorum)
    voter = _voter(quorum, node_id)
    if voter is None:
        raise OperationError(FailureKind.NOT_FOUND, f"node {node_id} is not a voter", _SEE_QUORUM)
    others = [other for other in quorum.voters if other is not voter]
    if not others:
        raise OperationError(
            FailureKind.CONFLICT, "the controller is the last voter", "Add another voter first."
        )
    down = sorted(other.node_id for other in others if is_down(quorum, other))
    if len(others) - len(down) <= len(others) // 2:
        raise OperationError(
            FailureKind.CONFLICT,
            f"the other voters would have no live majority without {', '.join(map(str, down))}",
            "Start or remove the voters that are down first.",
        )
    return voter


async def remove_voter(target: Target, voter: Voter) -> QuorumOverview:
    """Remove the voter, and return the quorum afterwards. Raises OperationError."""
    request = RemoveRaftVoterRequest(None, voter.node_id, voter.directory_id)
    response = await ask_controller(
        target, ApiKey.REMOVE_RAFT_VOTER, request, RemoveRaftVoterResponse, codes=lambda got: [got.error_code]
    )
    return await _outcome(target, response, lambda after: _voter(after, voter.node_id) is None)


async def _outcome(
    target: Target,
    response: AddRaftVoterResponse | RemoveRaftVoterResponse,
    is_done: Callable[[Quorum], bool],
) -> QuorumOverview:
    """The quorum after a change. A request that was repeated after a failover finds its own change."""
    code = response.error_code
    if code in (ErrorCode.NONE, ErrorCode.DUPLICATE_VOTER, ErrorCode.VOTER_NOT_FOUND):
        quorum = await fetch_quorum(target)
        if code == ErrorCode.NONE or is_done(quorum):
            return quorum_overview(quorum)
    raise refusal(code, response.error_message, _SEE_QUORUM, needs="ALTER")


def _voter(quorum: Quorum, node_id: int) -> Voter | None:
    return next((voter for voter in quorum.voters if voter.node_id == node_id), None)


def _learner(quorum: Quorum, node_id: int, address: tuple[str, int] | None) -> Voter | None:
    """The observer to promote. Apache Kafka also lists the earlier directories of a node."""
    found = (
        observer
        for observer in quorum.observers
        if observer.node_id == node_id and (observer.listeners or address)
    )
    return max(found, key=lambda observer: observer.last_fetch_ms, default=None)


def _is_static(quorum: Quorum) -> bool:
    return all(voter.directory_id is None for voter in quorum.voters)


def _check_dynamic(quorum: Quorum) -> None:
    if _is_static(quorum):
        raise OperationError(
            FailureKind.CONFLICT,
            "the quorum is static",
            "Make the quorum dynamic with `kraft features upgrade kraft.version --execute`.",
        )


def _parse_address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    if not (0 < len(host) <= 255 and port.isdecimal() and len(port) <= 5 and 0 < int(port) < 2**16):
        raise invalid("the address is not HOST:PORT", "Correct --address.")
    return host.strip("[]"), int(port)
