"""Holds a broker's clients to their quotas.

A throttled client gets its response at once, with `throttle_time_ms`. Its connection is then muted for that
time (KIP-219). A client that ignores the field, or gets no response, is thus slowed down all the same.

- Produce is charged when it arrives, because later requests do not wait for its replication.
- Fetch is checked before it reads, and charged for its response. A throttled fetch reads nothing.
  ShareFetch is treated alike; its acknowledgements are always applied.
- Request time is the time for which a request's handler, or its steps, hold the event loop.
- The active controller charges mutations, and its reply names the wait.

The handlers are wrapped when the first quota is stored. A broker without quotas pays nothing. Replicas fetch
over the links between nodes, and never pass here.
"""

import asyncio
import socket
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final

from kafkawire.apis import Api, ApiKey
from kafkawire.throttle_time import has_throttle_time, with_throttle_time
from kafkawire.versions.admin import refuses_beyond_mutation_quota
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.dispatch import Dispatcher, FrameHandler, Request
from kraft.server.broker.network.outgoing import ResponsePart
from kraft.server.broker.network.session import NO_FETCH_LIMIT
from kraft.server.broker.quotas.account import QuotaAccount
from kraft.server.broker.quotas.report import ThrottledClient, ThrottleReport, name_stored_quotas
from kraft.server.security.hindered_clients import HinderedClients
from kraft.server.stepping.turns import RequestOrigin, Turns
from metadata.controller.commands.topic_commands import MutationQuota
from metadata.quotas.buckets import Buckets, RateBucket, Windows, milliseconds
from metadata.quotas.rules import AddressLimits, Limit, QuotaKind, StoredQuotas

_PERCENT: Final = 100
_LONGEST_CHARGE: Final = 0.1
"""Seconds of one stretch of work. Requests work in far shorter turns, so more is a stall of the broker."""
_SIZE_BYTES: Final = 4
_FETCHES: Final = (ApiKey.FETCH, ApiKey.SHARE_FETCH)
_EXEMPT: Final = (ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE, ApiKey.WRITE_TXN_MARKERS)

_Response = Sequence[ResponsePart]

MAX_DELAYED: Final = 64
"""Refused sockets that wait to be closed. Further sockets are closed at once, to spare file descriptors."""


class ConnectionRates:
    """The connection rates of one broker. `now` gives monotonic seconds."""

    def __init__(self, windows: Windows, report: ThrottleReport, now: Callable[[], float]) -> None:
        self.limits = AddressLimits({})
        self.buckets = Buckets(RateBucket, windows)
        self._longest_delay = windows.seconds
        self._report = report
        self._now = now
        self._delayed: dict[socket.socket, asyncio.TimerHandle] = {}

    def admits(self, accepted: socket.socket, address: str) -> bool:
        """Count a new connection, or take over its socket and return False.

        A refused socket is closed after a delay, which slows a client that reconnects at once.
        """
        limit = self.limits.of(address)
        if limit is None:
            return True
        bucket = self.buckets[limit.bucket]
        now = self._now()
        wait = min(bucket.wait(limit.rate, now) + 1 / limit.rate, self._longest_delay)
        if not milliseconds(wait) or bucket.is_unused:
            bucket.record(1, limit.rate, now)
            return True
        self._report.note(QuotaKind.CONNECTION, limit, wait, ThrottledClient(address, address), now)
        if len(self._delayed) < MAX_DELAYED:
            self._delayed[accepted] = asyncio.get_running_loop().call_later(wait, self._close, accepted)
        else:
            accepted.close()
        return False

    def _close(self, refused: socket.socket) -> None:
        self._delayed.pop(refused).cancel()
        refused.close()

    def close(self) -> None:
        """Close all refused sockets."""
        for refused in tuple(self._delayed):
            self._close(refused)


class ClientQuotas:
    """The quotas of one broker. `now` gives monotonic seconds."""

    def __init__(
        self,
        configuration: BrokerConfiguration,
        turns: Turns,
        hindered: HinderedClients,
        now: Callable[[], float],
    ) -> None:
        windows = Windows(
            configuration.number("quota.window.num"), configuration.number("quota.window.size.seconds")
        )
        self._windows = windows
        self._turns = turns
        self._now = now
        self._stored: StoredQuotas = {}
        self._has_started = False
        self._has_wrapped = False
        self._handled: ClientConnection | None = None
        """The connection whose handler is running, and being timed."""
        self._produced = Buckets(RateBucket, windows)
        self._fetched = Buckets(RateBucket, windows)
        self._worked = Buckets(RateBucket, windows)
        self.report = ThrottleReport(hindered)
        self.connection_rates = ConnectionRates(windows, self.report, now)
        self.buckets = {
            QuotaKind.PRODUCE: self._produced,
            QuotaKind.FETCH: self._fetched,
            QuotaKind.REQUEST: self._worked,
            QuotaKind.CONNECTION: self.connection_rates.buckets,
        }

    def update(
        self, stored: StoredQuotas, dispatcher: Dispatcher, connections: Iterable[ClientConnection]
    ) -> None:
        """Follow the published metadata. A muted connection whose quotas have changed goes on at once."""
        if stored and not self._has_started:
            name_stored_quotas(stored)
        self._has_started = True
        if stored is self._stored or not (stored or self._stored):
            return
        self._stored = stored
        self.connection_rates.limits.follow(stored)
        self.report.forget_removed(stored)
        if not self._has_wrapped:
            self._has_wrapped = True
            dispatcher.wrap_handlers(self._wrap)
            self._turns.observers.append(self._charge_steps)
        for connection in connections:
            account = connection.session.quota_account
            if account is None or not (connection.is_muted or not stored):
                continue
            if account.look_up(stored, account.principal, account.client_id):
                account.muted_until = 0.0
                account.has_fetch_waited = False
                connection.unmute()
        if not stored:
            for buckets in self.buckets.values():
                buckets.clear()

    def forget_idle(self, now: float) -> None:
        """Forget the rates of clients that have been gone for long."""
        if self._stored:
            for buckets in self.buckets.values():
                buckets.forget_idle(now)

    # -- requests ---------------------------------------------------------------------------------

    def _wrap(self, api: Api, version: int, handler: FrameHandler) -> FrameHandler:  # noqa: ARG002
        return handler if api.key in _EXEMPT else partial(self._handle, handler)

    def _handle(self, handler: FrameHandler, request: Request) -> _Response | None:
        connection = request.connection
        header = request.header
        session = connection.session
        account = session.quota_account
        if account is None:
            account = QuotaAccount()
            session.quota_account = account
        if (
            account.stored is not self._stored
            or account.client_id != header.client_id
            or account.principal != session.principal
        ):
            account.look_up(self._stored, session.principal, header.client_id)
        if not account.is_limited:
            session.fetch_limit = NO_FETCH_LIMIT
            return handler(request)
        began = self._now()
        if header.api_key in _FETCHES:
            session.fetch_limit = self._fetch_limit(connection, account, began)
        elif header.api_key == ApiKey.PRODUCE and not self._admit_produce(request, account, began):
            return None
        earlier = connection.last_deferred()
        finish = partial(self._finish, connection, account, header[:2])
        connection.before_sending += (finish,)
        self._handled = connection
        try:
            response = handler(request)
        finally:
            self._handled = None
            connection.before_sending = connection.before_sending[:-1]
        is_unanswered = header.api_key == ApiKey.PRODUCE and connection.last_deferred() is earlier
        if response is not None or not is_unanswered:  # as in Kafka, acks=0 costs no request time
            self._charge_time(account, self._now() - began)
        return None if response is None else finish(response)

    def _admit_produce(self, request: Request, account: QuotaAccount, now: float) -> bool:
        """Charge a Produce request. Returns False if the request was put back, and starts after a wait."""
        limit = account.produce
        connection = request.connection
        if limit is None:
            return True
        bucket = self._produced[limit.bucket]
        size = _SIZE_BYTES + request.header.body + len(request.body)
        if not account.has_produced:
            account.has_produced = True
            wait = bucket.wait_to_start(limit.rate, now)
            if milliseconds(wait) and connection.put_back(size):
                self._mute(connection, QuotaKind.PRODUCE, limit, wait, now)
                return False
        bucket.record(size, limit.rate, now)
        self._mute(connection, QuotaKind.PRODUCE, limit, bucket.wait(limit.rate, now), now)
        return True

    def _fetch_limit(self, connection: ClientConnection, account: QuotaAccount, now: float) -> int:
        """The bytes that a fetch may read, as `ClientSession.fetch_limit`. Mutes a throttled consumer."""
        limit = account.fetch
        room = float(NO_FETCH_LIMIT)
        may_throttle = not account.has_fetch_waited
        account.has_fetch_waited = False
        if limit is not None:
            wait = self._fetched[limit.bucket].wait(limit.rate, now)
            room = min(room, -wait * limit.rate)
            if may_throttle:
                self._mute(connection, QuotaKind.FETCH, limit, wait, now)
        if may_throttle:
            self._mute_for_time(connection, account, now)
            account.has_fetch_waited = connection.is_muted
        return 0 if account.has_fetch_waited else int(max(1.0, room))

    def _finish(
        self, connection: ClientConnection, account: QuotaAccount, api: tuple[int, int], parts: _Response
    ) -> _Response:
        """Charge a response, and write the connection's wait into the response."""
        if not parts:
            return parts
        now = self._now()
        if api[0] not in _FETCHES:
            self._mute_for_time(connection, account, now)
        elif not account.has_fetch_waited:
            if (limit := account.fetch) is not None:
                size = sum([len(part) if isinstance(part, bytes) else part.size for part in parts])
                self._fetched[limit.bucket].record(size, limit.rate, now)
            return parts
        if not connection.is_muted or not has_throttle_time(*api):
            return parts
        return with_throttle_time(*api, parts, max(1, milliseconds(account.muted_until - now)))

    # -- request time -----------------------------------------------------------------------------

    def _charge_steps(self, client: RequestOrigin, seconds: float) -> None:
        if self._stored and client is not self._handled and isinstance(client, ClientConnection):
            account = client.session.quota_account
            if account is not None:
                self._charge_time(account, seconds)

    def _charge_time(self, account: QuotaAccount, seconds: float) -> None:
        if (limit := account.request) is not None:
            amount = min(seconds, _LONGEST_CHARGE) * _PERCENT
            self._worked[limit.bucket].record(amount, limit.rate, self._now())

    def _mute_for_time(self, connection: ClientConnection, account: QuotaAccount, now: float) -> None:
        """The wait is at most one window, as in Kafka."""
        if (limit := account.request) is not None:
            wait = min(self._worked[limit.bucket].wait(limit.rate, now), self._windows.seconds)
            self._mute(connection, QuotaKind.REQUEST, limit, wait, now)

    # -- mutations --------------------------------------------------------------------------------

    def mutation_quota(self, request: Request) -> MutationQuota | None:
        """The quota that the controller charges for this request's partitions; None without a quota."""
        account = request.connection.session.quota_account
        if account is None or (limit := account.mutation) is None:
            return None
        return MutationQuota(limit.bucket, limit.rate, refuses_beyond_mutation_quota(*request.header[:2]))

    def throttle_mutations(self, request: Request, throttle_ms: int) -> None:
        """Mute the client for the wait that the controller has replied."""
        account = request.connection.session.quota_account
        if account is not None and (limit := account.mutation) is not None:
            self._mute(request.connection, QuotaKind.MUTATION, limit, throttle_ms / 1000, self._now())

    # -- muting -----------------------------------------------------------------------------------

    def _mute(
        self, connection: ClientConnection, kind: QuotaKind, limit: Limit, wait: float, now: float
    ) -> None:
        """Mute a connection for `wait` seconds, unless the connection is muted for longer."""
        account = connection.session.quota_account
        if wait <= 0 or account is None or not (wait := milliseconds(wait) / 1000):
            return
        added = now + wait - (max(now, account.muted_until) if connection.is_muted else now)
        if added > 0 and not connection.has_left:
            account.muted_until = now + wait
            connection.mute(wait)
            session = connection.session
            client = ThrottledClient(session.peer, session.address[0], session.principal, account.client_id)
            self.report.note(kind, limit, added, client, now)
            if kind in self.buckets:
                self.buckets[kind][limit.bucket].note_wait(wait)
