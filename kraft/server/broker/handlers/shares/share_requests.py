"""Checks each ShareFetch and ShareAcknowledge, finds its share session, and starts it.

A waiting fetch does not hold its connection. A later request with acknowledgements ends the wait, so that its
own response can leave. A later fetch that only wants to wait starts after the earlier fetch.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final, cast
from uuid import UUID
from weakref import ref

from coordinator.share.acknowledgements import AcknowledgementBatch
from coordinator.share.sessions import CLOSING_EPOCH, OPENING_EPOCH, ShareSession
from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.aliases import TopicIdPartition
from kafkawire.codec.declarations import Message
from kafkawire.codec.primitives import invalid
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.share_responses import encode_share_response
from kafkawire.messages import LONG_REQUEST, decode_request, decode_request_in_steps
from kafkawire.protocol.share_groups.share_acknowledge import ShareAcknowledgeRequest
from kafkawire.protocol.share_groups.share_fetch import ShareFetchRequest
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.shares.share_acknowledge import DelayedAcknowledge
from kraft.server.broker.handlers.shares.share_fetch import DelayedShareFetch, longest_wait
from kraft.server.broker.network.connection import ClientConnection
from kraft.server.broker.network.dispatch import Request, admit_long, continue_in_turns
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.broker.network.unread_responses import LARGE_BACKLOG
from kraft.server.broker.network.working_memory import Reservation
from metadata.image import RELAY_LISTENER
from metadata.levels import require_share_groups

MAX_MEMBER_ID_LENGTH: Final = 36
MAX_RESPONSE_BYTES: Final = 8 * 1024 * 1024
"""Limit of a response's batches beside the first batch. Small batches wait in memory for a slow client."""
_NO_BODY: Final = memoryview(b"")
_NO_TOPIC_ID: Final = bytes(16)

_ShareRequest = ShareFetchRequest | ShareAcknowledgeRequest
_Listed = dict[TopicIdPartition, Sequence[AcknowledgementBatch]]


class ShareRequestHandler:
    """Handles the ShareFetch and ShareAcknowledge requests of one broker."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context
        self._manager = context.shares.manager
        self._max_bytes = min(context.configuration.number("fetch.max.bytes"), MAX_RESPONSE_BYTES)
        self._latest: dict[ClientConnection, ref[DelayedShareFetch] | None] = {}
        """The latest fetch of each connection whose loss is watched. A finished fetch is not kept."""

    def __call__(self, request: Request) -> None:
        """Decode a request, in steps if it is long, and start the request."""
        connection = request.connection
        header = request.header
        bodiless = Request(connection, header, _NO_BODY)
        if len(request.body) < LONG_REQUEST:
            self._start(bodiless, None, decode_request(header.api_key, header.api_version, request.body))
        else:
            admit_long(request, self._decode_long)

    def _decode_long(self, request: Request, slot: ResponseSlot, reservation: Reservation) -> None:
        connection = request.connection
        header = request.header

        def start(decoded: Message) -> None:
            reservation.release(0)  # a fetch that waits for records must not keep others from starting
            self._start(Request(connection, header, _NO_BODY), slot, decoded)

        steps = decode_request_in_steps(header.api_key, header.api_version, request.body)
        continue_in_turns(self._context.turns, connection, steps, start)

    def _response_limit(self, request: Request) -> int:
        """Responses are small while the memory budget has no room for unread ones."""
        has_room = request.connection.shared.memory.budget.unread.has_room()
        return self._max_bytes if has_room else min(self._max_bytes, LARGE_BACKLOG)

    def _start(self, request: Request, slot: ResponseSlot | None, decoded: Message) -> None:
        """Reserve the response's slot, and apply the acknowledgements. The delayed request responds."""
        message = cast("_ShareRequest", decoded)
        listed = _listed(message)
        earlier = self._fetch_to_follow(request, message, listed)
        slot = slot or request.connection.defer(hold=earlier is not None)
        try:
            session = self._advance_session(request, message, listed)
        except KafkaError as error:
            self._refuse(request, slot, message, error)
            return
        if isinstance(message, ShareFetchRequest):
            self._note_reports(request, session, message)
        delayed: DelayedAcknowledge
        if isinstance(message, ShareFetchRequest) and _wants_records(request, message):
            delayed = self._new_fetch(request, session, slot, message)
            fetch = delayed
            if earlier is not None:
                earlier.successor = fetch  # this fetch acknowledges nothing
                return
        else:
            delayed = DelayedAcknowledge(self._context, request, session, slot)
        if isinstance(message, ShareFetchRequest):  # a fetch also lists partitions only to add them
            listed = {key: batches for key, batches in listed.items() if batches}
        delayed.acknowledge(listed, may_renew=message.is_renew_ack)
        if message.share_session_epoch == CLOSING_EPOCH:
            self._manager.close_session(session)
        delayed.proceed()

    def _note_reports(self, request: Request, session: ShareSession, message: ShareFetchRequest) -> None:
        rights = self._context.rights
        for topic in message.topics:
            for part in topic.partitions:
                if not 0 < len(part.reporter) <= MAX_MEMBER_ID_LENGTH:
                    continue
                key = _bytes_of(topic.topic_id), part.partition_index
                is_refused = rights.enabled and rights.topic_refusal(request, AclOperation.READ, key[0])
                if key in session.partitions and not is_refused:
                    with suppress(KafkaError):  # a fetch of records gets the error
                        self._manager.note_report(session, key, part.reporter, part.reported_locks)

    def _fetch_to_follow(
        self, request: Request, message: _ShareRequest, listed: _Listed
    ) -> DelayedShareFetch | None:
        """The connection's waiting fetch, if the request only waits too. Any other request ends that wait."""
        latest = self._latest.get(request.connection)
        earlier = None if latest is None else latest()
        if earlier is not None and (earlier.is_over or not _only_waits(request, message, listed)):
            earlier.end_wait()
            return None
        return earlier

    def _new_fetch(
        self, request: Request, session: ShareSession, slot: ResponseSlot, message: ShareFetchRequest
    ) -> DelayedShareFetch:
        connection = request.connection
        max_bytes = min(message.max_bytes, self._response_limit(request), connection.session.fetch_limit)
        fetch = DelayedShareFetch(self._context, request, session, slot, message, max_bytes)
        self._watch(connection)
        self._latest[connection] = ref(fetch)
        if message.share_session_epoch == OPENING_EPOCH and not fetch.only_watches:
            fetch.name_all_partitions()
        return fetch

    def _advance_session(self, request: Request, message: _ShareRequest, listed: _Listed) -> ShareSession:
        """Check the request, and bring its share session up to date. Raises KafkaError."""
        group_id, member_id = self._check(request, message)
        manager = self._manager
        epoch = message.share_session_epoch
        if not isinstance(message, ShareFetchRequest):
            return manager.sessions.advance(group_id, member_id, epoch)
        if message.is_renew_ack and (
            message.max_wait_ms or message.min_bytes or message.max_bytes or message.max_records
        ):
            raise invalid("with IsRenewAck, MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0")
        if epoch != OPENING_EPOCH:
            session = manager.sessions.advance(group_id, member_id, epoch)
        elif any(listed.values()):
            raise invalid("the request that opens a share session cannot acknowledge records")
        else:
            session = manager.open_session(group_id, member_id, request.connection)
            self._watch(request.connection)
        try:
            manager.sessions.add(session, listed)
        except KafkaError:
            manager.close_session(session)
            raise
        for topic in message.forgotten_topics_data:
            for index in topic.partitions:
                manager.forget_partition(session, (_bytes_of(topic.topic_id), index))
        return session

    def _check(self, request: Request, message: _ShareRequest) -> tuple[str, str]:
        """The ids of the group and the member, after Kafka's checks in Kafka's order. Raises KafkaError."""
        require_share_groups(self._context.metadata.image)
        group_id = message.group_id
        member_id = message.member_id
        rights = self._context.rights
        if group_id is None:
            raise invalid("Invalid group id in the request.")
        if rights.enabled and not rights.allows(request, AclOperation.READ, ResourceType.GROUP, group_id):
            raise KafkaError(ErrorCode.GROUP_AUTHORIZATION_FAILED)
        if not member_id or len(member_id) > MAX_MEMBER_ID_LENGTH:
            raise invalid("Invalid member id in the request.")
        return group_id, member_id

    def _refuse(
        self, request: Request, slot: ResponseSlot, message: _ShareRequest, error: KafkaError
    ) -> None:
        """Refuse a whole request. A full broker lets the fetch wait, so that the client does not spin."""
        self._context.traffic.errors[request.header.api_key, error.code] += 1
        response = encode_share_response(request.header[:3], 0, {}, error=error)
        is_full = error.code is ErrorCode.SHARE_SESSION_LIMIT_REACHED
        if is_full and isinstance(message, ShareFetchRequest) and (wait := longest_wait(message)):
            slot.on_lost += (asyncio.get_running_loop().call_later(wait, slot.send, response).cancel,)
        else:
            slot.send(response)

    def _watch(self, connection: ClientConnection) -> None:
        if connection not in self._latest:
            self._latest[connection] = None
            connection.on_lost.append(partial(self._lost, connection))

    def _lost(self, connection: ClientConnection) -> None:
        del self._latest[connection]
        for session in self._manager.sessions.of_origin(connection):
            if connection.session.listener == RELAY_LISTENER:  # a broker is lost, and its workers go on
                self._manager.remove_session(session)
            else:
                self._manager.close_session(session, is_lost=True)


def _bytes_of(topic_id: UUID | None) -> bytes:
    return _NO_TOPIC_ID if topic_id is None else topic_id.bytes


def _listed(message: _ShareRequest) -> _Listed:
    """The request's partitions with their acknowledgements. librdkafka may list a topic several times."""
    listed: dict[TopicIdPartition, list[AcknowledgementBatch]] = {}
    for topic in message.topics:
        topic_id = _bytes_of(topic.topic_id)
        for part in topic.partitions:
            listed.setdefault((topic_id, part.partition_index), []).extend(part.acknowledgement_batches)
    return cast("_Listed", listed)


def _wants_records(request: Request, message: ShareFetchRequest) -> bool:
    """Whether the fetch acquires records or watches for them. A throttled fetch does neither."""
    return (
        message.share_session_epoch != CLOSING_EPOCH
        and message.max_bytes > 0
        and request.connection.session.fetch_limit > 0
        and (message.max_records > 0 or (message.min_bytes > 0 and message.max_wait_ms > 0))
    )


def _only_waits(request: Request, message: _ShareRequest, listed: _Listed) -> bool:
    return (
        isinstance(message, ShareFetchRequest)
        and message.max_wait_ms > 0
        and _wants_records(request, message)
        and not any(listed.values())
    )
