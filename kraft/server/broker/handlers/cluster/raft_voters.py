"""AddRaftVoter (key 80), RemoveRaftVoter (81) and UnregisterController (94): forwarded to the controller.

AddRaftVoter has versions 0-1, the others version 0 (KIP-853, KIP-1312). A new voter keeps the address that
it has announced, so the request's listeners must only be present. Each response waits for the commit.
"""

from collections.abc import Awaitable
from typing import Final

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.cluster.add_raft_voter import AddRaftVoterRequest, AddRaftVoterResponse
from kafkawire.protocol.cluster.remove_raft_voter import RemoveRaftVoterRequest, RemoveRaftVoterResponse
from kafkawire.protocol.cluster.unregister_controller import (
    UnregisterControllerRequest,
    UnregisterControllerResponse,
)
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.broker.network.dispatch import Request
from metadata.calls import ADD_VOTER, REMOVE_VOTER, UNREGISTER_CONTROLLER, VoterChange
from metadata.serde import to_wire

TIMEOUT: Final = 20.0
"""Seconds that a change may take at most. Java's client gives up on a response after 30."""
SHORTEST_TIMEOUT: Final = 1.0
CONTROLLERS_SHARE: Final = 0.75
"""The part of the timeout that the controller may wait, so that its reason for a refusal arrives in time."""
_ALREADY_SO: Final = (ErrorCode.DUPLICATE_VOTER, ErrorCode.VOTER_NOT_FOUND)


class RaftVoterHandlers:
    """Handles the three requests."""

    def __init__(self, controller: ControllerClient, cluster_id: str) -> None:
        self._controller = controller
        self._cluster_id = cluster_id

    async def add(self, request: Request, message: AddRaftVoterRequest) -> AddRaftVoterResponse:
        """Handle AddRaftVoter."""
        timeout = min(max(message.timeout_ms / 1000, SHORTEST_TIMEOUT), TIMEOUT)
        return await _response(AddRaftVoterResponse, self._change(ADD_VOTER, message, timeout))

    async def remove(self, request: Request, message: RemoveRaftVoterRequest) -> RemoveRaftVoterResponse:
        """Handle RemoveRaftVoter."""
        return await _response(RemoveRaftVoterResponse, self._change(REMOVE_VOTER, message, TIMEOUT))

    async def unregister(
        self, request: Request, message: UnregisterControllerRequest
    ) -> UnregisterControllerResponse:
        """Handle UnregisterController."""
        call = self._controller.call_method(UNREGISTER_CONTROLLER, message.controller_id, TIMEOUT)
        return await _response(UnregisterControllerResponse, call)

    async def _change(
        self, method: str, message: AddRaftVoterRequest | RemoveRaftVoterRequest, timeout: float
    ) -> None:
        if message.cluster_id not in (None, self._cluster_id):
            raise KafkaError(
                ErrorCode.INCONSISTENT_CLUSTER_ID,
                f"This is cluster {self._cluster_id}, not {message.cluster_id}.",
            )
        if message.voter_id < 0 or message.voter_directory_id is None:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "A voter needs a node id and a directory id.")
        if isinstance(message, AddRaftVoterRequest) and not message.listeners:
            raise KafkaError(ErrorCode.INVALID_REQUEST, "A voter needs a listener.")
        change = VoterChange(message.voter_id, message.voter_directory_id, timeout * CONTROLLERS_SHARE)
        was_voter = await self._is_voter(change)
        try:
            await self._controller.call_method(method, to_wire(change), timeout)
        except KafkaError as error:
            # A call that is repeated after a failover may meet its own change.
            if error.code not in _ALREADY_SO or await self._is_voter(change) == was_voter:
                raise

    async def _is_voter(self, change: VoterChange) -> bool:
        quorum = await self._controller.describe_quorum(change.timeout)
        wanted = change.node_id, change.directory_id
        return any((voter.node_id, voter.directory_id) == wanted for voter in quorum.voters)


async def _response[R: (AddRaftVoterResponse, RemoveRaftVoterResponse, UnregisterControllerResponse)](
    make: type[R], work: Awaitable[object]
) -> R:
    try:
        await work
    except KafkaError as error:
        return make(error_code=error.code, error_message=error.message or None)
    return make(error_code=ErrorCode.NONE, error_message=None)  # null as in Kafka (KAFKA-18061)
