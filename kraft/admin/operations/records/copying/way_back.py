"""Recognises the way back: a copy from a promoted mirror to the mirror's source.

Both topics have the same records at the same offsets up to the promotion. The copy's first journal entry
states those offsets as copied. So the copy continues behind them, and they translate to themselves.
"""

from collections.abc import Mapping
from typing import NamedTuple

from kafkawire.private.call import Nothing
from kafkawire.private.mirrors import LIST_MIRRORS, ListedTopic, MirrorState
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.private_calls import ask_private
from kraft.admin.operations.records.scanning.ranges import TopicRanges
from kraft.admin.operations.target import Target
from kraft.client.cluster import CachedTopic


class WayBack(NamedTuple):
    """The promotion's offset in each partition. Without offsets, `doubt` may give the reason."""

    offsets: dict[int, int]
    doubt: str = ""


class Promotions:
    """The mirrored topics of a copy's source. The source is asked at the first need."""

    def __init__(self, source: Target, receiver: Target) -> None:
        self._source = source
        self._receiver = receiver
        self._topics: dict[str, ListedTopic] | None = None
        self._is_denied = False

    async def way_back(self, topic: str, name: str, destination: CachedTopic | None) -> WayBack:
        """The offsets that `topic` shares with the destination `name`; raises OperationError."""
        cluster_id = self._receiver.cluster.cluster_id
        if name != topic or cluster_id == self._source.cluster.cluster_id:
            return WayBack({})
        if self._topics is None:
            self._topics = await self._list()
        listed = self._topics.get(topic)
        if listed is None:
            is_doubted = self._is_denied and destination is not None
            return WayBack(
                {},
                (
                    "without DESCRIBE on the source cluster, a mirror's promotion is not seen"
                    if is_doubted
                    else ""
                ),
            )
        other = f"the destination is not the source of mirror {listed.mirror!r}"
        if cluster_id not in listed.origins[:1]:
            return WayBack({}, f"{other}, but in another cluster")
        known_id = bytes.fromhex(listed.source_topic_id)
        if destination is None or (any(known_id) and known_id != destination.topic_id):
            return WayBack({}, f"{other}, but a new topic of that name")
        if listed.state is not MirrorState.STOPPED:
            reason = f"{topic} still mirrors the destination"
            raise OperationError(
                FailureKind.CONFLICT,
                reason,
                shell_safe(t"Run `kraft mirrors promote {listed.mirror}` first."),
            )
        return WayBack(listed.stop_offsets)

    def leads_back(self, topic: str, name: str) -> bool:
        """Whether a copy belongs to a way back, also of a topic that is younger than the promotion.

        Call `way_back` first.
        """
        cluster_id = self._receiver.cluster.cluster_id
        return name == topic and any(
            listed.state is MirrorState.STOPPED and cluster_id in listed.origins[:1]
            for listed in (self._topics or {}).values()
        )

    async def _list(self) -> dict[str, ListedTopic]:
        try:
            listing = await ask_private(self._source, LIST_MIRRORS, Nothing(), subject="mirrors")
        except OperationError as error:
            if error.kind is FailureKind.UNAVAILABLE:
                raise
            self._is_denied = error.kind is FailureKind.DENIED
            return {}
        return {topic.name: topic for topic in listing.topics}


def check_old_topic(held: TopicRanges, promoted: Mapping[int, int], *, append: bool) -> list[str]:
    """Raise OperationError unless the old topic ends at the promotion or, with `append`, behind it.

    Returns a note for each partition with late records.
    """
    notes = []
    for partition, kept in held.ranges.items():
        name = f"the destination {held.topic.name}-{partition}"
        offset = promoted.get(partition, 0)
        if kept.stop < offset:
            reason = f"{name} ends at offset {kept.stop}, before the promotion's offset {offset}"
            raise OperationError(FailureKind.CONFLICT, reason, "Copy to a new topic with --as.")
        if kept.stop > offset:
            late = f"{name} received writes after the promotion, at offsets {offset} to {kept.stop - 1}"
            if_carried = "records that you have carried over are not duplicated"
            if not append:
                advice = f"Stop its producers, and pass --append to copy after those records; {if_carried}."
                raise OperationError(FailureKind.CONFLICT, late, advice)
            notes.append(f"{late}, and the copy is appended after them; {if_carried}")
    return notes
