"""ShareAcknowledge (key 79): accepts, releases, rejects or renews acquired records. Versions 1-2.

The response leaves when the share coordinator has replicated the changes. A renewal needs no write.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from coordinator.share.acknowledgements import AcknowledgementBatch, ranges_of
from coordinator.share.sessions import ShareSession
from kafkawire.access.acls import AclOperation
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.share_responses import ShareResult, encode_share_response
from kraft.server.broker.handlers.records.leader_hints import endpoints_of_hints, leader_hint
from kraft.server.broker.network.dispatch import Request, close_after
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.broker.shares.leader.manager import SharePartitionManager

Acknowledgements = Mapping[TopicIdPartition, Sequence[AcknowledgementBatch]]


class ShareCall:
    """One request of a share session. `request` must not have the connection's buffer."""

    def __init__(
        self, leader: SharePartitionManager, request: Request, session: ShareSession, slot: ResponseSlot
    ) -> None:
        self._leader = leader
        self._context = leader.world.context
        self._request = request
        self._session = session
        self._slot = slot
        self._results: dict[TopicIdPartition, ShareResult] = {}
        self._unwritten = 0
        """Partitions whose acknowledgements await their write."""
        self._has_failed_acknowledgement = False

    def acknowledge(self, acknowledgements: Acknowledgements, *, may_renew: bool) -> None:
        """Apply the acknowledgements. Each of these partitions is in the response."""
        group_id, member_id = self._session.group_id, self._session.member_id
        for key, batches in acknowledgements.items():
            self._results[key] = ShareResult()
            try:
                ranges = ranges_of(batches, may_renew=may_renew)
                self._check_topic(key)
                led = self._leader.loaded(group_id, key)
                if led is not None:
                    self._unwritten += bool(ranges) and led.acknowledge(member_id, ranges, self)
                elif ranges:
                    self._refuse(key, ErrorCode.INVALID_RECORD_STATE, "no record is acquired")
            except KafkaError as error:
                self._refuse(key, error.code, error.message)

    def begin(self) -> None:
        """Go on now, or after the acknowledgements are stored."""
        if not self._unwritten:
            self._proceed()

    def stored(self, key: TopicIdPartition, code: ErrorCode) -> None:
        """See `AwaitedWrite`."""
        self._unwritten -= 1
        try:
            if code:
                self._refuse(key, code, "")
            self.begin()
        except Exception as error:  # noqa: BLE001 - the root of a deferred request
            close_after(self._request.connection, error)

    def _proceed(self) -> None:
        self._respond()

    def _check_topic(self, key: TopicIdPartition) -> None:
        rights = self._context.rights
        if rights.enabled and (code := rights.topic_refusal(self._request, AclOperation.READ, key[0])):
            raise KafkaError(code)

    def _refuse(self, key: TopicIdPartition, code: ErrorCode, message: str) -> None:
        result = self._results[key]
        result.acknowledge_error_code, result.acknowledge_error_message = code, message or None
        result.leader = leader_hint(self._context, *key, code)
        self._has_failed_acknowledgement = True

    def _respond(self) -> None:
        hints = [result.leader for result in self._results.values() if result.leader is not None]
        image, listener = self._context.metadata.image, self._request.connection.session.listener
        endpoints = endpoints_of_hints(image, listener, hints) if hints else ()
        lock_ms = self._leader.world.settings(self._session.group_id).record_lock_duration_ms
        results, self._results = self._results, {}
        response = encode_share_response(self._request.header[:3], lock_ms, results, endpoints)
        self._request.connection.send_at_once(self._slot, response)
