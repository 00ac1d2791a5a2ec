"""The SASL mechanism OAUTHBEARER (RFC 7628, KIP-255), with tokens from a user's function."""

import asyncio
import base64
import inspect
import json
import math
import re
import time
from collections.abc import Callable, Mapping
from typing import NamedTuple

from kraft.client.errors import LoginDelayError, SecurityError
from kraft.client.events import RETRIES
from kraft.client.retries import HTTP_ATTEMPTS, HTTP_RETRIES, Backoff, is_passing_status, retry_after
from kraft.client.security.options import SaslExchange, TokenFunction

REFRESH_AFTER = 0.8
"""The share of a token's lifetime after which a new token is fetched. Sessions are renewed later."""

REFUSAL_GRACE = 15.0
"""Seconds for which a client that has logged in before answers refusals with new tokens."""

_EXPIRING_CREDENTIALS = "Session too short"
_LATEST_EXPIRY = 1e11
"""Seconds since the epoch in the year 5138. A larger expiry is in milliseconds, or in a smaller unit."""


class IssuerBusyError(SecurityError):
    """No token was issued, for a reason that may pass. The issuer asks for a pause of `wait` seconds."""

    def __init__(self, message: str, wait: float = 0.0) -> None:
        super().__init__(message)
        self.wait = wait


class _Token(NamedTuple):
    """A token. Times are seconds since the epoch; a token without a known expiry counts as expired."""

    text: str = ""
    expires_at: float = -math.inf
    extensions: Mapping[str, str] = {}


class TokenLogin:
    """Presents a bearer token, which all connections share until the token is about to expire.

    A synchronous `function` runs in a thread. Either kind of function may take `timeout` seconds, with its
    retries. A function is not called again before the pause after its failure is over.
    """

    name = "OAUTHBEARER"

    def __init__(
        self,
        function: TokenFunction,
        extensions: Mapping[str, str] | None = None,
        timeout: float = 30.0,
        clock: Callable[[], float] = time.time,
    ) -> None:
        self._function = function
        self._extensions = extensions or {}
        self._timeout = timeout
        self._clock = clock
        self._token = _Token()
        self._refresh_at = -math.inf
        self._fetching = asyncio.Lock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._backoff = Backoff(HTTP_RETRIES)
        self._was_accepted = False
        self._refused_since = math.inf
        self._failure = ""
        self._cause: BaseException | None = None

    async def prepare(self) -> None:
        """Fetch a token if a new token is due. If the function fails, a valid token stays in use."""
        loop = asyncio.get_running_loop()
        if self._loop is None or self._loop.is_closed():
            self._loop = loop
            self._fetching = asyncio.Lock()
        elif self._loop is not loop:
            return  # a heartbeat thread uses the current token: the function may need the client's loop
        async with self._fetching:
            if self._clock() < self._refresh_at:
                return
            try:
                self._token = await self._fetch()
            except SecurityError:
                if self._clock() >= self._token.expires_at:
                    raise
            else:
                now = self._clock()
                self._refresh_at = now + (self._token.expires_at - now) * REFRESH_AFTER

    async def _fetch(self) -> _Token:
        """Call the function. Only a login without a valid token waits for retries, early in an outage."""
        now = asyncio.get_running_loop().time
        deadline = now() + self._timeout
        is_needed = self._clock() >= self._token.expires_at
        attempts = max(1, HTTP_ATTEMPTS - self._backoff.failures) if is_needed else 1
        for _ in range(attempts):
            if pause := self._backoff.left(now()):
                if attempts == 1 or now() + pause >= deadline:
                    break
                await asyncio.sleep(pause)
            try:
                token = _parse_result(await self._call(deadline))
            except IssuerBusyError as error:
                self._failure = error.message
                self._cause = error.__cause__
                pause = self._backoff.fail(now(), error.wait)
                RETRIES.info("no token, and no new attempt for %.1f s. %s", pause, error)
            else:
                self._backoff.reset()
                return token
        raise SecurityError(self._failure) from self._cause

    async def _call(self, deadline: float) -> object:
        try:
            async with asyncio.timeout_at(deadline):
                if inspect.iscoroutinefunction(self._function):
                    return await self._function()
                result = await asyncio.to_thread(self._function)
                return await result if inspect.isawaitable(result) else result
        except SecurityError:
            raise
        except Exception as error:  # a user's function may raise anything
            reason = f"{type(error).__name__}({error})"  # the repr of an HTTP error may show request headers
            message = f"The token function failed with {reason}. Check sasl_oauth_token_provider."
            raise _failure_of(error, message) from error

    async def authenticate(self, exchange: SaslExchange) -> None:
        """Send the token. A refused token is forgotten. A refusal that may pass raises ConnectionError."""
        token = self._token
        pairs = {"auth": f"Bearer {token.text}", **self._extensions, **token.extensions}
        message = "".join(f"{key}={value}\1" for key, value in pairs.items())
        try:
            if await exchange(f"n,,\1{message}\1".encode()):
                await exchange(b"\1")  # acknowledges the refusal, which the broker then sends as an error
                raise SecurityError("The broker refused the token. Check sasl_oauth_token_provider.")  # noqa: TRY301
        except SecurityError as refusal:
            self._refresh_at = -math.inf
            self._refused_since = min(self._refused_since, self._clock())
            if self._may_pass(token, refusal.message):
                # A client that has never logged in would take a ConnectionError for a wrong address.
                passing = ConnectionError if self._was_accepted else LoginDelayError
                raise passing(refusal.message) from refusal
            raise
        self._was_accepted = True
        self._refused_since = math.inf

    def _may_pass(self, refused: _Token, reason: str) -> bool:
        """Whether a new token may succeed.

        Amazon MSK refuses a valid token while the credentials that signed it are about to be replaced. Wrong
        settings fail at the first login, unless MSK names that reason. A function that returns expired tokens
        will not do better.
        """
        now = self._clock()
        has_expired = -math.inf < refused.expires_at <= now
        are_settings_right = self._was_accepted or _EXPIRING_CREDENTIALS in reason
        return are_settings_right and not has_expired and now < self._refused_since + REFUSAL_GRACE


def _failure_of(error: Exception, message: str) -> SecurityError:
    """Classify a function's exception. Errors of urllib, aiohttp, requests and httpx carry their response."""
    response = error if getattr(error, "response", None) is None else getattr(error, "response")  # noqa: B009
    status = getattr(response, "status_code", None) or getattr(response, "status", None)
    if isinstance(status, int) and not is_passing_status(status):
        return SecurityError(message)
    headers = getattr(response, "headers", None)
    header = headers.get("Retry-After") if headers is not None and hasattr(headers, "get") else None
    return IssuerBusyError(message, retry_after(header, time.time()))


def _parse_result(result: object) -> _Token:
    """Read a token function's result. confluent-kafka's `oauth_cb` may add a principal and extensions."""
    match result:
        case str(text):
            token = _Token(text, _jwt_expiry(text))
        case (str(text), int(expiry) | float(expiry), _, dict(extensions)):
            token = _Token(text, expiry, extensions)
        case (str(text), int(expiry) | float(expiry), *_):
            token = _Token(text, expiry)
        case _:
            token = _Token()
    if not re.fullmatch(r"[!-~]+", token.text):
        raise SecurityError(
            "The token function returned no token. "
            "Return text without white space, or the pair (text, expiry in seconds since the epoch)."
        )
    expires_at = token.expires_at
    while _LATEST_EXPIRY < expires_at < math.inf:  # AWS's signer for MSK gives milliseconds
        expires_at /= 1000
    return token._replace(expires_at=expires_at)


def _jwt_expiry(text: str) -> float:
    try:
        return float(json.loads(base64.urlsafe_b64decode(text.split(".")[1] + "=="))["exp"])
    except LookupError, TypeError, ValueError:
        return -math.inf
