"""Rotates the token with which nodes join a cluster."""

from kafkawire.private.call import Nothing
from kafkawire.private.joining import ROTATE_JOIN_TOKEN, Rotation
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.target import Target


async def rotate_join_token(target: Target) -> Rotation:
    """Replace the join token. Each node writes the new token to its own disk. Raises OperationError."""
    return await ask_private(target, ROTATE_JOIN_TOKEN, Nothing(), subject="join token")
