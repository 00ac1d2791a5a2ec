"""ShareFetch (key 78): acknowledges records, and acquires further records. Versions 1-2.

1. The acknowledgements are stored, as in ShareAcknowledge.
2. The fetch acquires records, or waits for them. It responds as soon as it has any, so no lock runs out in a
   waiting request.

A *watch* is a fetch of no records that has MinBytes and MaxWaitMs. It waits until a record could be acquired.
Kafka answers such a fetch at once.
"""

import asyncio
from typing import Final

from coordinator.share.acquisition import Allowance
from coordinator.share.sessions import ShareSession
from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.share_responses import ShareResult
from kafkawire.protocol.share_groups.share_fetch import ShareFetchRequest
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.records.leader_hints import leader_hint
from kraft.server.broker.handlers.request_timeouts import MAX_TIMEOUT
from kraft.server.broker.handlers.shares.share_acknowledge import DelayedAcknowledge
from kraft.server.broker.network.dispatch import Request, close_after
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.broker.shares.leader.driver import SharePartitionDriver
from logstore.log import LogSlice

WAIT_AFTER_ERROR: Final = 0.1
"""Longest wait in seconds of a fetch whose errors the client knows already. New errors do not wait."""
LEASE_WAIT: Final = 2.0
"""Seconds for which any fetch may wait while records lack only the leader's lease, or their load."""
_RECORD_LIMIT: Final = 1
"""The acquire mode that obeys MaxRecords exactly (KIP-1206)."""


def longest_wait(message: ShareFetchRequest) -> float:
    """The seconds that a fetch asks to wait."""
    return min(max(message.max_wait_ms, 0) / 1000, MAX_TIMEOUT)


class DelayedShareFetch(DelayedAcknowledge):
    """One ShareFetch, which may acquire `max_bytes`; see `WaitingFetch`."""

    def __init__(
        self,
        context: BrokerContext,
        request: Request,
        session: ShareSession,
        slot: ResponseSlot,
        message: ShareFetchRequest,
        max_bytes: int,
    ) -> None:
        super().__init__(context, request, session, slot)
        self._max_bytes = max_bytes
        self._min_bytes = min(message.min_bytes, max_bytes)
        self._max_records = message.max_records
        self._is_exact = message.share_acquire_mode == _RECORD_LIMIT
        self._wait = longest_wait(message)
        if message.max_records > 0 and message.min_bytes <= 1:
            self._wait = min(self._wait, context.configuration.idle_fetch_limit)
        self._arrived = context.clock.monotonic()
        self._lacks_lease = False
        self.only_watches = message.max_records <= 0
        self._errors: dict[TopicIdPartition, ErrorCode] = {}
        self._drivers: list[SharePartitionDriver] = []
        self._watched: dict[SharePartitionDriver, None] = {}
        self._timer: asyncio.TimerHandle | None = None
        self.is_over = False
        self.successor: DelayedShareFetch | None = None
        """The connection's next fetch, whose response could not overtake this response."""
        slot.on_lost += (self._stop,)

    def name_all_partitions(self) -> None:
        """Put each partition of the share session into the response, also one without news."""
        self._results = {key: ShareResult() for key in self._session.partitions}

    def proceed(self) -> None:
        """Begin to acquire records, unless a write is awaited."""
        if self._awaited_writes:
            return
        if self._has_failed_acknowledgement:
            self._wait = 0.0
        self._session.fetches += 1
        self._slot.end_hold()
        self.attempt()

    def end_wait(self) -> None:
        """End the wait, because a later request of the connection needs its response."""
        self._wait = 0.0
        if self._timer is not None and not self.is_over:
            self._finish()

    def attempt(self) -> bool:
        """See `WaitingFetch`."""
        try:
            if not self.is_over:
                self._attempt()
        except Exception as error:  # noqa: BLE001 - the root of a deferred request
            self._stop()
            close_after(self._request.connection, error)
        return self.is_over

    def _attempt(self) -> None:
        session = self._session
        if not session.partitions or not self._may_read_group():
            self._finish()
            return
        self._errors = {}
        self._drivers = []
        self._lacks_lease = False
        for key in session.rotated():
            try:
                self._check_topic(key)
                self._drivers.append(self._manager.find_for_fetch(session, key))
            except KafkaError as error:
                self._errors[key] = error.code
        if self.only_watches:
            has_found = any(driver.has_records_for(session.member_id) for driver in self._drivers)
        else:
            has_found = self._has_enough() and self._acquire()
        wait = self._wait
        if not wait and (self._lacks_lease or any(driver.awaits_disk for driver in self._drivers)):
            wait = self._arrived + LEASE_WAIT - self._context.clock.monotonic()
        if has_found or wait <= 0 or (self._errors and not self._errors.items() <= session.reported.items()):
            self._finish()
            return
        for driver in self._drivers:
            driver.waiting[self] = None
            self._watched[driver] = None
        if self._timer is None:
            wait = min(wait, WAIT_AFTER_ERROR) if self._errors else wait
            self._timer = asyncio.get_running_loop().call_later(wait, self._expire)

    def _may_read_group(self) -> bool:
        """The ACLs may have changed during the wait. The next request then gets the error."""
        rights = self._context.rights
        group_id = self._session.group_id
        return not rights.enabled or rights.allows(
            self._request, AclOperation.READ, ResourceType.GROUP, group_id
        )

    def _has_enough(self) -> bool:
        enough = self._min_bytes
        return (
            enough <= 1
            or not self._wait
            or sum(driver.bytes_ahead(enough) for driver in self._drivers) >= enough
        )

    def _acquire(self) -> bool:
        allowance = Allowance(self._max_records, self._max_bytes, self._is_exact)
        for driver in self._drivers:
            if allowance.records <= 0 or allowance.size <= 0:
                break
            if driver.is_awake and driver.waiting and self._wait and self not in driver.waiting:
                continue  # older fetches are about to be served, and this fetch queues behind them
            if driver.lacks_lease(self, self._arrived):
                self._lacks_lease = True
                continue
            key = driver.replica.key
            try:
                found = driver.acquire(self._session.member_id, allowance)
            except KafkaError as error:
                self._errors[key] = error.code
                continue
            if found is not None:
                result = self._results.setdefault(key, ShareResult())
                result.acquired, result.batches = found
                result.size = sum(
                    [part.size if isinstance(part, LogSlice) else len(part) for part in found[1]]
                )
                self._context.traffic[key[0]].bytes_out += result.size
        return not allowance.is_untouched

    def _expire(self) -> None:
        self._wait = 0.0
        self._timer = None
        self.attempt()

    def _finish(self) -> None:
        errors = self._errors
        self._session.reported = errors
        for driver in self._drivers:
            if driver.load_error:
                errors[driver.replica.key] = driver.load_error
        for key, code in errors.items():
            result = self._results.setdefault(key, ShareResult())
            result.error_code = code
            self._count_error(code)
            result.leader = result.leader or leader_hint(self._context, *key, code)
        self._stop()
        self._respond()
        if self.successor is not None:
            asyncio.get_running_loop().call_soon(self.successor.proceed)
            self.successor = None

    def _stop(self) -> None:
        """Stop waiting, because the response is due or the client has left."""
        self.is_over = True
        if self._timer is not None:
            self._timer.cancel()
        for driver in self._watched:
            del driver.waiting[self]
            driver.unleased.pop(self, None)
        self._watched = {}
        self._drivers = []
