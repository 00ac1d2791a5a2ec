"""ShareAcknowledge (key 79): accepts, releases, rejects or renews acquired records. Versions 1-2.

The response leaves when the share coordinator has replicated the changes. A renewal needs no write.
A claim gets COORDINATOR_LOAD_IN_PROGRESS until a new leader has read the stored state.

1. `ShareRequestHandler` (`share_requests.py`) decodes the request, and advances its share session.
2. `DelayedAcknowledge.acknowledge` passes each partition's offsets to its `SharePartitionDriver`.
3. In the next pass of the event loop, the driver writes all its changes through the `StatePersister`.
4. The `ShareCoordinator`, on this or another broker, lets a `ShareStateShard` turn the write into a record.
5. `ShardHost` (`coordination/host.py`) appends the record to `__share_group_state`, and awaits the commit.
6. After the commit, the driver calls `DelayedAcknowledge.write_ended`. The last partition's call responds.
"""

from collections.abc import Mapping, Sequence

from coordinator.share.acknowledgements import AcknowledgementBatch, ranges_of
from coordinator.share.partition import CLAIM_GRACE
from coordinator.share.sessions import ShareSession
from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.aliases import TopicIdPartition
from kafkawire.apis import OWN_SOFTWARE
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.share_responses import ShareResult, encode_share_response
from kafkawire.task_errors import bounded_error
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.records.leader_hints import endpoints_of_hints, leader_hint
from kraft.server.broker.network.dispatch import Request, close_after
from kraft.server.broker.network.response_slot import ResponseSlot
from kraft.server.broker.shares.leader.driver import SharePartitionDriver

Acknowledgements = Mapping[TopicIdPartition, Sequence[AcknowledgementBatch]]


class DelayedAcknowledge:
    """The acknowledgements of one request, until the response.

    `request` has no body, because the connection reuses its buffer meanwhile.
    ShareFetch carries acknowledgements too. Its subclass overrides `proceed`.
    """

    def __init__(
        self, context: BrokerContext, request: Request, session: ShareSession, slot: ResponseSlot
    ) -> None:
        self._context = context
        self._manager = context.shares.manager
        self._request = request
        self._session = session
        self._slot = slot
        self._results: dict[TopicIdPartition, ShareResult] = {}
        self._awaited_writes = 0
        """One for each partition whose acknowledgements are not stored yet."""
        self._has_failed_acknowledgement = False

    def acknowledge(self, acknowledgements: Acknowledgements, *, may_renew: bool) -> None:
        """Pass the acknowledgements to their share partitions. Each of those is in the response."""
        group_id = self._session.group_id
        member_id = self._session.member_id
        for key, batches in acknowledgements.items():
            self._results[key] = ShareResult()
            try:
                ranges = ranges_of(batches, may_renew=may_renew)
                self._check_topic(key)
                if not ranges:
                    self._manager.find(group_id, key)  # raises unless this broker leads the partition
                    continue
                driver = self._manager.find_or_create(group_id, key)
                if driver.acknowledge(member_id, ranges, driver.claims_in(batches), self):
                    self._awaited_writes += 1
                    self._note_errors(driver, batches)
            except KafkaError as error:
                self._refuse(key, error.code, error.message)

    def _note_errors(self, driver: SharePartitionDriver, batches: Sequence[AcknowledgementBatch]) -> None:
        """Pass on the errors for dead letters. A worker's text gets only into a topic that it may write."""
        failed = [batch for batch in batches if batch.error]
        core = driver.core
        rights = self._context.rights
        if not failed or core is None or not (topic := core.settings.dead_letter_topic):
            return
        may_write = not rights.enabled or rights.would_allow(
            self._request, AclOperation.WRITE, ResourceType.TOPIC, topic
        )
        refusal = f"The error is left out, because the task's worker lacks WRITE on {topic}."
        for batch in failed:
            error = bounded_error(batch.error) if may_write else refusal
            core.note_error(self._session.member_id, batch.first_offset, batch.last_offset + 1, error)

    def write_ended(self, key: TopicIdPartition, code: ErrorCode) -> None:
        """A driver has stored the acknowledgements of one partition, or has failed with `code`."""
        self._awaited_writes -= 1
        try:
            if code:
                self._refuse(key, code, "")
            self.proceed()
        except Exception as error:  # noqa: BLE001 - the root of a deferred request
            close_after(self._request.connection, error)

    def proceed(self) -> None:
        """Respond, unless a write is awaited."""
        if not self._awaited_writes:
            self._respond()

    def _check_topic(self, key: TopicIdPartition) -> None:
        rights = self._context.rights
        if rights.enabled and (code := rights.topic_refusal(self._request, AclOperation.READ, key[0])):
            raise KafkaError(code)

    def _refuse(self, key: TopicIdPartition, code: ErrorCode, message: str) -> None:
        result = self._results[key]
        result.acknowledge_error_code = code
        result.acknowledge_error_message = message or None
        result.leader = leader_hint(self._context, *key, code)
        self._has_failed_acknowledgement = True
        self._count_error(code)

    def _count_error(self, code: ErrorCode) -> None:
        self._context.traffic.errors[self._request.header.api_key, code] += 1

    def _respond(self) -> None:
        hints = [result.leader for result in self._results.values() if result.leader is not None]
        image = self._context.metadata.image
        client = self._request.connection.session
        endpoints = endpoints_of_hints(image, client.listener, hints) if hints else ()
        grace_ms = round(CLAIM_GRACE * 1000) if OWN_SOFTWARE in client.software[:1] else 0
        lock_ms = self._manager.context.settings(self._session.group_id).record_lock_duration_ms
        results = self._results
        self._results = {}
        response = encode_share_response(
            self._request.header[:3], lock_ms, results, endpoints, None, grace_ms
        )
        self._request.connection.send_at_once(self._slot, response)
