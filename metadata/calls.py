"""Names and values of the metadata calls between nodes, shared by both sides."""

from collections.abc import Mapping
from uuid import UUID

import msgspec

from kafkawire.errors import ErrorCode, KafkaError

COMMAND_PREFIX = "controller."
"""Precedes a command's class name in its method. See `metadata.controller.commands.all_commands`."""

LONG_COMMAND_PREFIX = "controller.long."
"""Replaces COMMAND_PREFIX when the command and its reply are coded by `metadata.pieces`."""

COMMAND_NUMBER = "#"
"""A key beside the fields of a command. It has the same number in each attempt; see `CommandId`."""

PRIVATE_PREFIX = "controller.private."
"""Precedes the name of a call of `kafkawire.private`. Argument and reply are the bytes of their JSON."""

REPLICA_SIZES = "autopilot.sizes"
"""A broker sends its `SizeReport` to the active controller."""

METADATA_FEED = "metadata.feed"
"""A stream from the offset given as argument. Each item is a map with one of these sets of keys:

- `snapshot`, `next_offset`
- `first_offset`, `term`, `records`
- `leader` (None without a leader), `term`, and in a dynamic quorum `voters`, as for QUORUM_VOTERS
"""

KNOWN_QUORUM = "quorum.whereabouts"
"""Call without an argument; every controller replies with its `quorum_entry.KnownQuorum`."""

QUORUM_VOTERS = "quorum.voters"
"""Call without an argument; every controller replies with a list of [node id, host, port].

The list has the voters, and the replying controller.
"""

DESCRIBE_QUORUM = "quorum.describe"
"""Call without an argument; the active controller replies with a QuorumDescription."""

ADD_VOTER = "quorum.add"
REMOVE_VOTER = "quorum.remove"
"""Calls with a VoterChange; the active controller replies without a value."""

UNREGISTER_CONTROLLER = "quorum.unregister"
"""Call with a node id; the active controller replies without a value."""


class VoterChange(msgspec.Struct, frozen=True):
    """A controller to add or to remove. `timeout` limits the wait for the change, in seconds."""

    node_id: int
    directory_id: UUID
    timeout: float


class QuorumReplica(msgspec.Struct, frozen=True):
    """A node's position in the metadata log. Times are wall-clock milliseconds, -1 if unknown."""

    node_id: int
    log_end_offset: int
    last_fetch_ms: int = -1
    last_caught_up_ms: int = -1
    host: str = ""
    port: int = 0
    directory_id: UUID | None = None
    is_learner: bool = False
    is_live: bool = True
    """False for a controller that is behind, or has no link. Releases before 0.4.0 do not say."""


class QuorumDescription(msgspec.Struct, frozen=True):
    """The quorum as the active controller knows it."""

    leader_id: int
    term: int
    high_watermark: int
    voters: tuple[QuorumReplica, ...]
    observers: tuple[QuorumReplica, ...]
    listener_name: str = "NODE"
    is_changing: bool = False
    """Whether a change of the voters is under way, or a learner is due a vote."""


class SizeReport(msgspec.Struct, frozen=True):
    """The bytes of a broker's replicas, by topic and partition. Small replicas may be missing."""

    sizes: Mapping[str, Mapping[int, int]]


def not_controller(leader_id: int | None) -> KafkaError:
    """The error of an inactive controller. The message names the active controller, if known."""
    return KafkaError(ErrorCode.NOT_CONTROLLER, "" if leader_id is None else str(leader_id))


def other_metadata(broker_id: int) -> KafkaError:
    """The error for a broker whose logs belong to another metadata log than the controllers'."""
    return KafkaError(
        ErrorCode.INCONSISTENT_CLUSTER_ID,
        f"broker {broker_id} holds logs of another cluster: these controllers have begun a new one (were all "
        "their directories empty, or did metadata.log.dir or the first of log.dirs change?). The logs are "
        "left as they are: start the controllers with their own directories, or this broker with an "
        "empty directory",
    )


def leader_named_by(error: KafkaError) -> int | None:
    """The controller that a NOT_CONTROLLER error names."""
    return int(error.message) if error.message.isdigit() else None


COPIED = "another machine has this node's id"
"""Begins the message of a DUPLICATE_BROKER_REGISTRATION that no retry mends."""


def copied_from(node_id: int, host: str, port: int) -> str:
    """The reason why a clone must stop."""
    return f"{COPIED}: node {node_id} runs at {host}:{port}"
