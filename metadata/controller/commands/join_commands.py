"""The commands that admit a joining node and rotate the join token. See also `all_commands`."""

import msgspec

from metadata.records import PeerEndpoint


class AdmitNode(msgspec.Struct, frozen=True):
    """Give a joining node its id. Raises INVALID_REQUEST with a line for the operator, UNSUPPORTED_VERSION.

    DUPLICATE_BROKER_REGISTRATION means that the node should wait, and ask again.

    The sender has verified the token of `token_generation`, and that `node_endpoint` leads to the node.
    """

    node_endpoint: PeerEndpoint
    token_generation: int
    wanted_id: int | None = None
    has_data: bool = False
    """Whether the node has directories that were formatted for `wanted_id`."""
    voter_ids: tuple[int, ...] = ()
    """The image does not list the controllers that were configured by hand."""
    is_only_controller: bool = False
    """Such a node also sends this command itself, to record its present address. Needs level 18."""


class AdmitNodeReply(msgspec.Struct, frozen=True):
    """The id of the admitted node."""

    node_id: int


class RotateJoinToken(msgspec.Struct, frozen=True):
    """Replace the join token. `salt` is random and secret. Raises UNSUPPORTED_VERSION."""

    salt: bytes


class RotateJoinTokenReply(msgspec.Struct, frozen=True):
    """The new token's generation, and the offset of its record."""

    generation: int
    offset: int
