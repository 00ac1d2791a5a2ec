"""The collaborators of the registry."""

from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from kraft.server.broker.base import BrokerBase
from kraft.server.broker.coordination.internal_topics import InternalTopics
from kraft.server.security.access_control import AccessControl

EXECUTE: Final = "registry.execute"
"""The call that carries a command to the coordinator."""

RunJob = Callable[[bytes], Awaitable[bytes]]
"""Runs `jobs.perform` somewhere."""


class RegistryContext(msgspec.Struct, frozen=True):
    """Without `run_job`, child processes parse the schemas."""

    base: BrokerBase
    access: AccessControl
    internal_topics: InternalTopics
    is_isolated: Callable[[float], bool]
    run_job: RunJob | None
