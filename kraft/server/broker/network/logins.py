"""The logins of one broker: begins one for each connection of a SASL listener, and ends revoked ones."""

import asyncio
from typing import Final

from kraft.process.clock import Clock
from kraft.server.broker.network.connection import Dispatch
from kraft.server.broker.network.dispatch import FrameHandler
from kraft.server.broker.network.login import Login, SharedByLogins
from kraft.server.broker.network.login_report import LoginReport
from kraft.server.broker.network.request_memory import RequestMemory
from kraft.server.security.audit import AuditLog
from kraft.server.security.sasl.authenticator import Authenticator
from kraft.server.stepping.fair_shares import WorkClass
from kraft.server.stepping.scheduler import Lane
from metadata.delta import MetadataDelta

STRANGERS_MEMORY: Final = 32 * 1024 * 1024
"""Bytes for the long requests of all who have not logged in. They take none of the other clients' memory."""
MAX_STRANGERS: Final = 1024
"""Connections that have not logged in. Further clients wait in the kernel's backlog."""
CONTENDED_TIMEOUT: Final = 2.0
"""Seconds that a client has for its login while further clients wait for room."""
_ROOM_CHECK_INTERVAL: Final = 0.02


class Logins:
    """`dispatch` serves a client after its login. `api_versions` is the only handler that runs before."""

    def __init__(
        self,
        authenticator: Authenticator,
        dispatch: Dispatch,
        api_versions: FrameHandler,
        clock: Clock,
        audit: AuditLog,
    ) -> None:
        self.report = LoginReport(authenticator.config.listeners, audit)
        self._authenticator = authenticator
        self._clock = clock
        self._shared = SharedByLogins(
            authenticator=authenticator,
            dispatch=dispatch,
            api_versions=api_versions,
            clock=clock,
            lane=Lane(WorkClass.RESPONSES, clock.monotonic),
            memory=RequestMemory(STRANGERS_MEMORY),
            report=self.report,
        )

    def begin(self, listener: str) -> Login:
        """The gate of a new connection."""
        return Login(self._authenticator.config.listeners[listener], self._shared)

    async def until_room(self) -> None:
        """Wait until a login may begin. Slow clients give way, so they cannot keep others out."""
        strangers = self._shared.strangers
        while len(strangers) >= MAX_STRANGERS:
            now = self._clock.monotonic()
            if slow := next(
                (stranger for stranger in strangers if stranger.client_seconds(now) >= CONTENDED_TIMEOUT),
                None,
            ):
                slow.displace()
            else:
                await asyncio.sleep(_ROOM_CHECK_INTERVAL)

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Close the connections of removed users and tokens."""
        old = delta.old
        new = delta.new
        if new.scram_credentials is old.scram_credentials and new.delegation_tokens is old.delegation_tokens:
            return
        admitted = self._shared.admitted
        for login in [login for login, who in admitted.items() if self._authenticator.is_revoked(who)]:
            login.revoke()
