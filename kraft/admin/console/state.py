"""A console's options, and the state that its requests share."""

import asyncio
import time
from typing import Final

import msgspec

from kraft.admin.console.guard import AccessRules, RequestSlots
from kraft.admin.console.login.brokers import BrokerLogin
from kraft.admin.console.permissions import ConsoleAuthenticator, ConsoleAuthorizer
from kraft.admin.console.plans import PlanStore
from kraft.admin.console.sampling import SharedSampling
from kraft.admin.operations.target import Target

MAX_SEARCHES: Final = 8
MAX_EXAMINATIONS: Final = 8
SAMPLING_LINGER: Final = 90.0
"""Seconds for which sampling continues after a page's last request. A page pauses for up to a minute."""


class ConsoleOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of a console. Without a login or an authenticator, every caller is `User:ANONYMOUS`."""

    name: str = ""
    """The cluster's name for people; by default its address."""
    colour: str | None = None
    protected: bool = False
    """Whether a plan or a tombstone needs the cluster's name."""
    writable: bool = False
    access: AccessRules | None = msgspec.field(default_factory=AccessRules)
    """None behind a node, which has checked each request. Only then are the node's headers trusted."""
    login: BrokerLogin | None = None
    """The listener to which each user logs in. The console's own target is then never opened."""
    authenticator: ConsoleAuthenticator | None = None
    authorizer: ConsoleAuthorizer | None = None

    @property
    def is_behind_node(self) -> bool:
        return self.access is None

    @property
    def how_to_enable_writes(self) -> str:
        if self.is_behind_node:
            return "Start the node with console.writes.enable=true."
        return "Start `kraft console` with --allow-writes."


class ConsoleState:
    """The cluster's connections, the previewed plans, and the samples. With a login, of one session."""

    def __init__(self, target: Target, options: ConsoleOptions) -> None:
        self.target = target
        self.options = options
        self.name = options.name or target.address
        self.plans = PlanStore(time.monotonic)
        self.searches = RequestSlots(MAX_SEARCHES, "searches")
        self.examinations = RequestSlots(MAX_EXAMINATIONS, "examinations of the whole cluster")
        self.sampling = SharedSampling(target, SAMPLING_LINGER)
        self._connecting = asyncio.Lock()

    def share_limits(self, other: ConsoleState) -> None:
        """Count searches and examinations together with those of another session of the same user."""
        self.searches = other.searches
        self.examinations = other.examinations

    async def connect(self) -> None:
        """Open the target. Attempts run one at a time, because a failed attempt closes all connections."""
        async with self._connecting:
            await self.target.open()

    async def close(self) -> None:
        """End the background work. The target stays open."""
        await self.sampling.close()
        await self.plans.close()
