"""Builds the requests of one share session, and counts its epochs."""

from collections.abc import Iterable, Iterator, Mapping
from functools import partial
from itertools import groupby
from types import MappingProxyType
from uuid import UUID

from kafkawire.protocol.share_groups.share_acknowledge import ShareAcknowledgeRequest
from kafkawire.protocol.share_groups.share_fetch import ShareFetchRequest
from kafkawire.task_errors import bounded_error
from kraft.client.sharing.acknowledgements import RENEW, Acknowledgement, Acknowledgements, merged
from kraft.client.sharing.capacity import Ask
from kraft.client.sharing.deliveries import Outcome, PartitionId

_OPENING = 0
_CLOSING = -1
_LAST_EPOCH = 2**31 - 1
_NO_REPORT = ("", 0)
"""A report has the id of the group member, and the number of its locks."""
_FAILURES = (Outcome.RELEASE, Outcome.REJECT)
_RECORD_LIMIT = 1
"""The acquire mode in which a broker obeys the number of records exactly (KIP-1206)."""


class SessionRequests:
    """The state that a broker keeps for a share session: the next epoch, and the partitions."""

    def __init__(self, group_id: str, member_id: str, max_bytes: int) -> None:
        self._group_id = group_id
        self._member_id = member_id
        self._max_bytes = max_bytes
        self._epoch = _OPENING
        self.partitions: tuple[PartitionId, ...] = ()

    @property
    def is_open(self) -> bool:
        """Whether a fetch has opened the share session."""
        return self._epoch > _OPENING

    def reset(self) -> None:
        """Let the next fetch open a new share session."""
        self._epoch = _OPENING
        self.partitions = ()

    def _next_epoch(self) -> int:
        epoch = self._epoch
        self._epoch = self._epoch % _LAST_EPOCH + 1
        return epoch

    def fetch(
        self,
        wanted: Mapping[PartitionId, object],
        ask: Ask,
        acknowledgements: Acknowledgements,
        reports: Mapping[PartitionId, tuple[str, int]] = MappingProxyType({}),
    ) -> ShareFetchRequest:
        """Make a fetch from the `wanted` partitions, to which acknowledgements and reports must belong."""
        topic = ShareFetchRequest.FetchTopic
        known = self.partitions
        partition = topic.FetchPartition
        batch = topic.FetchPartition.AcknowledgementBatch
        self.partitions = tuple(wanted)
        is_same = self.partitions == known
        added = {} if is_same else dict.fromkeys(sorted(wanted.keys() - set(known)))
        listed = [
            topic(
                topic_id,
                [
                    partition(
                        place.partition,
                        [batch(*run) for run in _batches(acknowledgements.get(place, []))],
                        *reports.get(place, _NO_REPORT),
                    )
                    for place in places
                ],
            )
            for topic_id, places in _by_topic({**added, **reports, **acknowledgements})
        ]
        forgotten = [
            ShareFetchRequest.ForgottenTopic(topic_id, [place.partition for place in places])
            for topic_id, places in _by_topic(
                place for place in (() if is_same else known) if place not in wanted
            )
        ]
        return ShareFetchRequest(
            group_id=self._group_id,
            member_id=self._member_id,
            share_session_epoch=self._next_epoch(),
            max_wait_ms=round(ask.wait * 1000),
            min_bytes=1,
            max_bytes=self._max_bytes,
            max_records=ask.records,
            batch_size=max(1, ask.records),
            share_acquire_mode=_RECORD_LIMIT,
            topics=listed,
            forgotten_topics_data=forgotten,
        )

    def acknowledge(self, acknowledgements: Acknowledgements) -> ShareAcknowledgeRequest:
        """Make a request that only acknowledges."""
        topic = ShareAcknowledgeRequest.AcknowledgeTopic
        partition = topic.AcknowledgePartition
        batch = topic.AcknowledgePartition.AcknowledgementBatch
        listed = [
            topic(
                topic_id,
                [
                    partition(place.partition, [batch(*run) for run in _batches(acknowledgements[place])])
                    for place in places
                ],
            )
            for topic_id, places in _by_topic(acknowledgements)
        ]
        renews = any(
            acknowledgement.kind == RENEW
            for of_one in acknowledgements.values()
            for acknowledgement in of_one
        )
        return ShareAcknowledgeRequest(self._group_id, self._member_id, self._next_epoch(), renews, listed)

    def close(self) -> ShareAcknowledgeRequest:
        """Make the request that ends the share session."""
        self.reset()
        return ShareAcknowledgeRequest(self._group_id, self._member_id, _CLOSING)


def _batches(listed: list[Acknowledgement]) -> Iterator[tuple[int, int, list[int], int, int, bool, int, str]]:
    """The fields of each AcknowledgementBatch. Only a broker that knows the tags gets them."""
    now = next(
        (
            acknowledgement.delivery.clock()
            for acknowledgement in listed
            if acknowledgement.delivery is not None
        ),
        0.0,
    )
    for (count, epoch, lock_epoch, error), alike in groupby(listed, partial(_tags_of, now)):
        for first, last, kinds in merged(list(alike)):
            if kinds[0] == Outcome.GIVE_BACK:
                yield first, last, [Outcome.RELEASE], count, epoch, count > 0, lock_epoch, ""
            else:
                yield first, last, kinds, count, epoch, False, lock_epoch, error


def _tags_of(now: float, acknowledgement: Acknowledgement) -> tuple[int, int, int, str]:
    """The three fields of a claim, and the error."""
    delivery = acknowledgement.delivery
    if delivery is None or not delivery.can_claim:
        return 0, 0, -1, ""
    lock_epoch = delivery.lock_epoch if now >= delivery.late_from else -1
    error = bounded_error(delivery.error) if delivery.error and acknowledgement.kind in _FAILURES else ""
    return delivery.count, delivery.batch_epoch, lock_epoch, error


def _by_topic(places: Iterable[PartitionId]) -> Iterable[tuple[UUID, list[PartitionId]]]:
    topics: dict[UUID, list[PartitionId]] = {}
    for place in places:
        topics.setdefault(place.topic_id, []).append(place)
    return topics.items()
