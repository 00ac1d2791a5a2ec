"""All private calls."""

from collections.abc import Mapping
from typing import Any, Final

from kafkawire.private.autopilot import DESCRIBE_AUTOPILOT, DRAIN_BROKER, PAUSE_AUTOPILOT, RELEASE_TOPIC
from kafkawire.private.backups import (
    CHECK_BACKUPS,
    CREATE_BACKUP,
    DESCRIBE_BACKUPS,
    GLANCE_AT_BACKUPS,
    RESTORE_TOPIC,
)
from kafkawire.private.call import PrivateCall
from kafkawire.private.clients import LIST_HINDERED_CLIENTS, LIST_UNSUPPORTED_CLIENTS
from kafkawire.private.disks import (
    DESCRIBE_DAMAGE,
    DESCRIBE_SPACE,
    DISCARD_DAMAGE,
    LIST_STRAYS,
    REMOVE_STRAYS,
)
from kafkawire.private.iceberg import ICEBERG_CALLS
from kafkawire.private.joining import ROTATE_JOIN_TOKEN
from kafkawire.private.load import DESCRIBE_LOAD
from kafkawire.private.mirrors import MIRROR_CALLS
from kafkawire.private.queues import DESCRIBE_TASKS, FINISHED_TASKS
from kafkawire.private.registry import ASK_REGISTRY
from kafkawire.private.restore_points import POINT_CALLS

_CALLS: Final[list[PrivateCall[Any, Any]]] = [
    # the autopilot
    DESCRIBE_AUTOPILOT,
    PAUSE_AUTOPILOT,
    DRAIN_BROKER,
    RELEASE_TOPIC,
    # backups
    *POINT_CALLS,
    GLANCE_AT_BACKUPS,
    DESCRIBE_BACKUPS,
    CHECK_BACKUPS,
    CREATE_BACKUP,
    RESTORE_TOPIC,
    # clients
    LIST_UNSUPPORTED_CLIENTS,
    LIST_HINDERED_CLIENTS,
    # joining
    ROTATE_JOIN_TOKEN,
    # disks
    DESCRIBE_SPACE,
    LIST_STRAYS,
    REMOVE_STRAYS,
    DESCRIBE_DAMAGE,
    DISCARD_DAMAGE,
    # load
    DESCRIBE_LOAD,
    # queues
    DESCRIBE_TASKS,
    FINISHED_TASKS,
    *MIRROR_CALLS,
    *ICEBERG_CALLS,
    ASK_REGISTRY,
]

PRIVATE_CALLS: Final[Mapping[str, PrivateCall[Any, Any]]] = {call.name: call for call in _CALLS}
