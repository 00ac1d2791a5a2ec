"""Routes that show the reassignments in progress, and preview their cancellation."""

from kafkawire.access.acls import AclOperation
from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import ResourceName, RouteArguments
from kraft.admin.console.permissions import ResourceAction
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.reassignment.moving import cancel_moves
from kraft.admin.operations.reassignment.status import MoveList, measure_moves, ongoing_moves, topics_of
from kraft.admin.operations.reassignment.throttling import release_throttles
from kraft.admin.operations.target import Target


class _Cancellation(RouteArguments, frozen=True):
    topic: ResourceName | None = None


async def get_moves(call: ApiCall) -> MoveList:
    """List the partitions that move between brokers, with the bytes copied so far."""
    return await measure_moves(call.target, await ongoing_moves(call.target))


async def preview_cancellation(call: ApiCall, given: _Cancellation) -> PlanPreview[MoveList]:
    """Preview the return of moving partitions to their former replicas, by default in all topics.

    The cancellation also removes the throttles of the moves, and so needs ALTER_CONFIGS on each topic.
    """
    moves = await ongoing_moves(call.target, [given.topic] if given.topic else [])
    for topic in topics_of(moves):
        call.require(ResourceAction(AclOperation.ALTER_CONFIGS, "TOPIC", topic))
    return call.preview(MoveList(tuple(moves)), _cancel)


async def _cancel(target: Target, plan: MoveList) -> MoveList:
    """Cancel the previewed moves. Returns the moves that had not finished."""
    previewed = {move.key: move for move in plan.moves}
    moves = [move for move in await ongoing_moves(target) if move.key in previewed]
    if any(move != previewed[move.key] for move in moves):
        reason = "a partition's replicas have changed since the preview"
        raise OperationError(FailureKind.CONFLICT, reason, "Nothing was cancelled. Make a new preview.")
    if moves:
        await cancel_moves(target, moves)
    if plan.moves:  # without topics, all throttles would be released
        await release_throttles(target, topics_of(plan.moves))
    return MoveList(tuple(moves))
