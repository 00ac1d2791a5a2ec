"""Logs in to the brokers with a user's credentials."""

import asyncio
import math
import time
from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from kafkawire.apis import ApiKey
from kafkawire.protocol.security.sasl_handshake import SaslHandshakeRequest
from kraft.admin.console.guard import ApiError
from kraft.admin.console.login.credentials import Credentials, login_needed
from kraft.admin.operations.errors import FAILURES, explain_failure, invalid
from kraft.admin.operations.target import Target
from kraft.client.cluster import ClusterClient
from kraft.client.errors import SecurityError
from kraft.client.security.options import Security

PASSWORD_MECHANISMS: Final = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN")
TOKEN_MECHANISM: Final = "OAUTHBEARER"
OFFER_SECONDS: Final = 60.0
"""Time for which the listener's mechanisms are remembered."""


class LoginProbe:
    """Repeats a target's login on a new connection. An open connection would outlive its password."""

    def __init__(self, target: Target) -> None:
        self._client = ClusterClient(target.address, target.cluster.options)

    async def is_accepted(self) -> bool:
        """Whether a broker accepts the login. Raises ApiError if no broker responds."""
        try:
            await self._client.metadata(())
        except SecurityError:
            return False
        except FAILURES as failure:
            raise _unchecked(failure) from None
        finally:
            await self._client.close()
        return True


class BrokerLogin:
    """A cluster's SASL listener. The SASL settings are dropped, so that nobody can act with them.

    Raises OperationError if the settings name a protocol without SASL, or are invalid.
    """

    def __init__(self, settings: Mapping[str, object], timeout: float) -> None:
        protocol = str(settings.get("security.protocol", "SASL_SSL")).upper()
        if not protocol.startswith("SASL_"):
            raise invalid(
                f"a login needs a listener with SASL, but security.protocol is {protocol}",
                "Pass the address of such a listener, and -X security.protocol=SASL_SSL.",
            )
        kept = {key: value for key, value in settings.items() if not key.startswith("sasl")}
        self._settings = kept | {"security.protocol": protocol}
        self._timeout = timeout
        self._usual = str(settings.get("sasl.mechanism", "")).upper()
        self.nobody = Target(kept | {"security.protocol": protocol.removeprefix("SASL_")}, timeout=timeout)
        """The cluster without a login."""
        self._offered: frozenset[str] = frozenset()
        self._offered_at = -math.inf
        self._asking = asyncio.Lock()

    async def mechanisms(self) -> frozenset[str]:
        """The mechanisms that the listener offers. Raises ApiError."""
        async with self._asking:
            if time.monotonic() - self._offered_at >= OFFER_SECONDS:
                self._offered = await self._ask_mechanisms()
                self._offered_at = time.monotonic()
        return self._offered

    async def _ask_mechanisms(self) -> frozenset[str]:
        options = self.nobody.cluster.options
        options = replace(options, security=Security(options.security.tls))
        try:
            async with ClusterClient(self.nobody.address, options) as client:
                request = SaslHandshakeRequest(self._usual or PASSWORD_MECHANISMS[0])
                response = await client.call_any(ApiKey.SASL_HANDSHAKE, request)
        except FAILURES as failure:
            raise _unchecked(failure) from None
        offered = frozenset(response.mechanisms) & {*PASSWORD_MECHANISMS, TOKEN_MECHANISM}
        if not offered:
            reason = "the brokers' listener offers neither SCRAM, PLAIN nor OAUTHBEARER"
            raise ApiError(503, "unavailable", reason, "Check the listener's port and its mechanisms.")
        return offered

    async def log_in(self, credentials: Credentials) -> Target:
        """An unopened target that acts as the user. Raises ApiError.

        A password is tried with each offered mechanism, since the brokers do not tell which one a user has.
        """
        noun = "token" if credentials.name is None else "password"
        possible = (TOKEN_MECHANISM,) if credentials.name is None else PASSWORD_MECHANISMS
        offered = await self.mechanisms()
        if offered.isdisjoint(possible):
            raise login_needed(
                f"the brokers do not accept {noun}s", f"They offer {', '.join(sorted(offered))}."
            )
        for mechanism in sorted(possible, key=lambda mechanism: mechanism != self._usual):
            if mechanism in offered:
                target = self._target(mechanism, credentials)
                if await LoginProbe(target).is_accepted():
                    return target
        if credentials.name is None:
            raise login_needed("the brokers refused the token", "Check its expiry, issuer and audience.")
        raise login_needed("wrong user or password", "Try again.")

    def _target(self, mechanism: str, credentials: Credentials) -> Target:
        login: dict[str, object] = (
            {"sasl.oauth.token.provider": lambda: credentials.secret}
            if credentials.name is None
            else {"sasl.username": credentials.name, "sasl.password": credentials.secret}
        )
        return Target({**self._settings, "sasl.mechanism": mechanism, **login}, timeout=self._timeout)


def _unchecked(failure: Exception) -> ApiError:
    reason = f"no broker can check a login: {explain_failure(failure).reason}"
    return ApiError(503, "unavailable", reason, "Check the brokers, and the settings for their listener.")
