"""The sessions of logged-in users. Each has its own connections, samples and plans."""

import asyncio
import hmac
import secrets
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from aiohttp import web

from kraft.admin.console.guard import ApiError, disconnect
from kraft.admin.console.login.attempts import LoginAttempts
from kraft.admin.console.login.brokers import BrokerLogin, LoginProbe
from kraft.admin.console.login.credentials import Credentials, credentials_of_header, login_needed
from kraft.admin.console.state import ConsoleOptions, ConsoleState
from kraft.process.events import Events
from kraft.process.line_budget import LineBudget

MAX_SESSIONS: Final = 64
MAX_SESSIONS_OF_USER: Final = 8
IDLE_SECONDS: Final = 1800.0
LIFE_SECONDS: Final = 12 * 3600.0
CHECK_SECONDS: Final = 10.0
"""Age of a login after which the brokers are asked again whether the credentials are still good."""
_SWEEP_SECONDS: Final = 1.0


class UserSession:
    """One login. `confirmed_at` is when a broker last accepted the credentials."""

    def __init__(self, key: bytes, principal: str, console: ConsoleState, now: float) -> None:
        self.key = key
        self.principal = principal
        self.console = console
        self.began_at = now
        self.checked_at = now
        self.confirmed_at = now
        self.probe = LoginProbe(console.target)
        self.checking = asyncio.Lock()
        self.requests: dict[int, web.BaseRequest] = {}
        """The requests in progress, by their ids."""

    def has_expired(self, now: float) -> bool:
        """Only a session in use is confirmed, so one limit ends idle sessions and those without brokers."""
        return now - self.began_at >= LIFE_SECONDS or now - self.confirmed_at >= IDLE_SECONDS


class SessionStore:
    """Finds sessions by a cookie or by an Authorization header. Only keyed hashes of both are kept."""

    def __init__(
        self, brokers: BrokerLogin, options: ConsoleOptions, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        self.brokers = brokers
        self._options = options
        self._monotonic = monotonic
        self._digest = partial(hmac.digest, secrets.token_bytes(32), digest="sha256")
        self._sessions: dict[bytes, UserSession] = {}
        self._attempts = LoginAttempts[UserSession]()
        self._sweeping: asyncio.Task[None] | None = None
        self._closing: set[asyncio.Task[None]] = set()
        self._events = Events("console")
        self._failures = LineBudget()

    async def log_in(self, credentials: Credentials, address: str) -> tuple[str, UserSession]:
        """Begin a session, and return its cookie too. Raises ApiError."""
        cookie = secrets.token_urlsafe(32)
        begin = partial(self._begin, self._key("cookie", cookie), credentials, address)
        return cookie, await self._attempts.run(address, begin)

    def of_cookie(self, cookie: str | None) -> UserSession | None:
        return self._current(self._key("cookie", cookie)) if cookie else None

    async def of_header(self, authorization: str, address: str) -> UserSession:
        """The session of an API caller, which the first request begins. Raises ApiError."""
        credentials = credentials_of_header(authorization)
        key = self._key("header", authorization)

        # A known header waits for its turn too. Otherwise guesses could be tested against the sessions.
        async def find() -> UserSession:
            return self._current(key) or await self._begin(key, credentials, address)

        return await self._attempts.run(address, find)

    async def confirm(self, session: UserSession) -> None:
        """Raise ApiError if the session has ended, or the brokers no longer accept its credentials."""
        async with session.checking:
            if self._monotonic() - session.checked_at >= CHECK_SECONDS and self._current(session.key):
                with suppress(ApiError):  # the console must show a cluster that is down
                    if await session.probe.is_accepted():
                        session.confirmed_at = self._monotonic()
                    else:
                        self.end(session, "the brokers refuse the credentials")
                session.checked_at = self._monotonic()
        if self._current(session.key) is not session:
            raise login_needed("the session has ended", "Log in again.")

    def end(self, session: UserSession, reason: str) -> None:
        """Forget a session, and disconnect its searches. Running plans finish."""
        if self._sessions.get(session.key) is not session:
            return
        del self._sessions[session.key]
        self._events.info("console.logout", user=session.principal, reason=reason)
        for request in list(session.requests.values()):
            disconnect(request)
        closing = asyncio.create_task(_close(session.console))
        self._closing.add(closing)
        closing.add_done_callback(self._closing.discard)

    async def close(self) -> None:
        """End all sessions."""
        await self._attempts.close()
        if self._sweeping is not None:
            self._sweeping.cancel()
            await asyncio.wait([self._sweeping])
        for session in list(self._sessions.values()):
            self.end(session, "the console is shutting down")
        await asyncio.gather(*self._closing)

    def _key(self, kind: str, secret: str) -> bytes:
        return self._digest(f"{kind} {secret}".encode(errors="backslashreplace"))

    def _current(self, key: bytes) -> UserSession | None:
        session = self._sessions.get(key)
        if session is not None and session.has_expired(self._monotonic()):
            self.end(session, "expired")
        return self._sessions.get(key)

    async def _begin(self, key: bytes, credentials: Credentials, address: str) -> UserSession:
        try:
            target = await self.brokers.log_in(credentials)
        except ApiError as error:
            if (more := self._failures.take(self._monotonic(), address)) is not None:
                # Without the name, which may be a password in the wrong field.
                self._events.warning("console.login_failed", address=address, reason=str(error), **more)
            raise
        if (known := self._current(key)) is not None:  # the same header came from two addresses
            return known
        session = UserSession(
            key, credentials.principal, ConsoleState(target, self._options), self._monotonic()
        )
        self._make_room(session.principal)
        for other in self._sessions.values():
            if other.principal == session.principal:
                session.console.share_limits(other.console)
        self._sessions[key] = session
        self._events.info("console.login", user=session.principal, address=address)
        if self._sweeping is None:
            self._sweeping = asyncio.create_task(self._sweep())
        return session

    def _make_room(self, principal: str) -> None:
        """End the idlest session of this user, or of the users with the most sessions."""
        counts = Counter(session.principal for session in self._sessions.values())
        if counts[principal] >= MAX_SESSIONS_OF_USER:
            candidates = [session for session in self._sessions.values() if session.principal == principal]
        elif len(self._sessions) >= MAX_SESSIONS:
            candidates = list(self._sessions.values())
        else:
            return
        idlest = min(candidates, key=lambda session: (-counts[session.principal], session.checked_at))
        self.end(idlest, "too many sessions")

    async def _sweep(self) -> None:
        """End expired sessions, and check those with a long request, such as a live tail."""
        while True:
            await asyncio.sleep(_SWEEP_SECONDS)
            busy = [
                current
                for key in list(self._sessions)
                if (current := self._current(key)) and current.requests
            ]
            await asyncio.gather(*map(self.confirm, busy), return_exceptions=True)


async def _close(console: ConsoleState) -> None:
    await console.close()
    await console.target.close(failing=True)
