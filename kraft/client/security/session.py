"""The SASL session of one connection, which is renewed before the broker lets it expire (KIP-368)."""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable
from typing import Any

from kafkawire.apis import ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.security.sasl_authenticate import SaslAuthenticateRequest
from kafkawire.protocol.security.sasl_handshake import SaslHandshakeRequest
from kraft.client.errors import LoginRateError, SecurityError
from kraft.client.security.options import LoginAges, SaslMechanism

_log = logging.getLogger("kraft.client.brokers")

RENEW_AFTER = 0.85
"""The share of a session's lifetime after which the next request starts a re-authentication."""
_REPLACE_AFTER = 0.81
"""The share for `LoginAges.replace_at`. It lies between the refresh of a token and RENEW_AFTER."""
_LAST_MARGIN = 30.0
"""Seconds before a session's end from which a request might reach the broker too late."""

_RATE_LIMIT = "Too many connects"
"""Amazon MSK's text for its limit of new connections. The error code is that of wrong credentials."""

_OWN_REQUESTS = frozenset({ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE})


class SaslSession:
    """Authenticates a connection, and holds back other requests during a re-authentication.

    An idle connection needs no timer: the broker accepts a re-authentication even after the session's end.
    """

    def __init__(
        self,
        mechanism: SaslMechanism,
        transport: asyncio.Transport,
        send: Callable[[ApiKey, Message], Awaitable[Any]],
    ) -> None:
        self._mechanism = mechanism
        self._transport = transport
        self._send = send
        self._loop = asyncio.get_running_loop()
        self._held: list[bytes] = []
        self.renewal: asyncio.Task[None] | None = None
        self.ages = LoginAges()
        self.may_renew = True

    def write(self, key: ApiKey, frame: bytes) -> None:
        """Write a request at once, or in order after the re-authentication that is due."""
        is_due = self.may_renew and self._loop.time() >= self.ages.renew_at
        if key in _OWN_REQUESTS or (self.renewal is None and not is_due):
            self._transport.write(frame)
            return
        self._held.append(frame)
        if self.renewal is None:
            self.renewal = asyncio.create_task(self._renew())

    async def _renew(self) -> None:
        try:
            await self._mechanism.prepare()
            await self.authenticate()
        except (OSError, KafkaError) as error:
            _log.info("a re-authentication has failed, so its connection is closed: %s", error)
            self._transport.abort()  # the next connection reports a permanent failure
            return
        held = self._held
        self._held = []
        self.renewal = None
        if not self._transport.is_closing():
            self._transport.writelines(held)

    async def authenticate(self) -> None:
        """Run the mechanism; raises SecurityError, or OSError if the connection closes."""
        name = self._mechanism.name
        response = await self._send(ApiKey.SASL_HANDSHAKE, SaslHandshakeRequest(name))
        if response.error_code:
            offered = ", ".join(sorted(response.mechanisms))
            raise SecurityError(
                f"The listener does not offer {name}. Set sasl_mechanism to one of {offered}."
                if offered
                else "The listener does not use SASL. Check the port and security_protocol.",
                ErrorCode.of(response.error_code),
            )
        await self._mechanism.authenticate(self._exchange)

    async def _exchange(self, message: bytes) -> bytes:
        sent_at = self._loop.time()
        response = await self._send(ApiKey.SASL_AUTHENTICATE, SaslAuthenticateRequest(message))
        if response.error_code:
            code = ErrorCode.of(response.error_code)
            reason = (response.error_message or code.name).rstrip(".")
            if _RATE_LIMIT in reason:
                raise LoginRateError(f"the broker limits the rate of new connections ({reason})")
            raise SecurityError(
                f"The broker refused the {self._mechanism.name} login: {reason}. Check the credentials.", code
            )
        lifetime = response.session_lifetime_ms / 1000 or math.inf
        renew_at = sent_at + lifetime * RENEW_AFTER
        usable_until = max(renew_at, sent_at + lifetime - _LAST_MARGIN)
        self.ages = LoginAges(sent_at + lifetime * _REPLACE_AFTER, renew_at, usable_until)
        return bytes(response.auth_bytes)
