"""The command that changes configs, and its reply. See also `all_commands`."""

from enum import IntEnum
from typing import NamedTuple

import msgspec

from kafkawire.errors import ErrorCode


class AlterConfigOp(IntEnum):
    """An operation on a config value (KIP-339). APPEND and SUBTRACT are for lists."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


class ConfigAlteration(NamedTuple):
    """A change of one key. DELETE ignores `value`. An unknown `op` fails the whole resource."""

    name: str
    op: int
    value: str | None = None


class AlterConfigsResource(msgspec.Struct, frozen=True):
    """The changes of one resource.

    A topic or group is identified by its name, a broker by its id as text, and all brokers by ''.
    """

    type: int
    name: str
    ops: tuple[ConfigAlteration, ...] = ()


class IncrementalAlterConfigs(msgspec.Struct, frozen=True):
    """Change configs, atomically for each resource.

    `replace` resets omitted keys to their defaults, as before KIP-339. `client` is the text of the
    `Sponsor` who asks, or empty without an authorizer. Releases before 0.6.0 ignore `client`.
    """

    resources: tuple[AlterConfigsResource, ...]
    validate_only: bool = False
    replace: bool = False
    client: str = ""


class AlterConfigsResult(msgspec.Struct, frozen=True):
    """The result for one resource."""

    type: int
    name: str
    error_code: ErrorCode = ErrorCode.NONE
    error_message: str | None = None


class IncrementalAlterConfigsReply(msgspec.Struct, frozen=True):
    """One result per resource, in the order of the command."""

    resources: tuple[AlterConfigsResult, ...]
