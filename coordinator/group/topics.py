"""The topic metadata that groups need: names, ids and partition counts."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from hashlib import blake2b
from itertools import chain
from operator import attrgetter
from typing import Final, NamedTuple

from coordinator.patterns import matching
from coordinator.work import Work
from kafkawire.errors import ErrorCode, KafkaError
from metadata.delta import MetadataDelta
from metadata.image import TopicsImage

SPARE_NAMES: Final = 20_000
"""Names by which one subscription may exceed the number of topics in the cluster."""
_KEPT_EXPRESSIONS: Final = 256
_KEPT_HASHES: Final = 16
_MOST_KEPT_NAMES: Final = 50_000
"""Limit of the names in the subscriptions of one cached hash."""
_FEW: Final = 16
"""Number of deleted topic names that is too small to be worth a cleanup."""


TopicFilter = Callable[[str], bool]
"""Whether a client may describe the topic of this name."""


class KnownTopic(NamedTuple):
    """A topic; its id has 16 bytes."""

    name: str
    topic_id: bytes
    partitions: int


class _Resolved(NamedTuple):
    """An expression's matches among the first `arrivals` topics, cached for one topics `version`."""

    version: int | None
    arrivals: int
    names: tuple[str, ...]


_NOTHING_RESOLVED: Final = _Resolved(None, 0, ())


class KnownTopics:
    """Topics that every shard reads; the broker calls `changed`.

    `version` rises on topic creation, deletion and added partitions, not on leader changes. The broker hides
    new topics while it opens their logs. `every` includes hidden topics.

    With `has_acls`, an expression matches only what its subscriber may describe, and a change of the ACLs
    raises `version` too.

    `kept_ms` returns the time for which a topic now keeps its records, or None if no time limits them.
    """

    def __init__(
        self,
        every: Callable[[], TopicsImage] = TopicsImage,
        kept_ms: Callable[[str], int | None] = lambda _topic: 0,
    ) -> None:
        self.kept_ms = kept_ms
        self.version = -1
        self.has_acls = False
        self._every = every
        self._by_name: dict[str, KnownTopic] = {}
        self._names: dict[bytes, str] = {}
        self._arrivals: list[str] = []
        """Topic names in order of creation. A recreated topic's name is appended again."""
        self._resolved: dict[str, _Resolved] = {}
        self._hashes: dict[tuple[int, frozenset[tuple[str, ...]]], int] = {}
        """By `version` and subscriptions."""

    def changed(self, delta: MetadataDelta) -> None:
        """Apply the created, deleted and grown topics of a delta."""
        new_rights = self.has_acls and delta.old.acls is not delta.new.acls
        if not (delta.grown_topics or delta.deleted_topics or delta.created_topics or new_rights):
            return
        for deleted in delta.deleted_topics:
            self._names.pop(deleted.topic_id.bytes, None)
            known = self._by_name.get(deleted.name)
            if known is not None and known.topic_id == deleted.topic_id.bytes:
                del self._by_name[deleted.name]
        for image in (*delta.created_topics, *delta.grown_topics):
            self.put(KnownTopic(image.name, image.topic_id.bytes, len(image.partitions)))
        if len(self._arrivals) > 2 * len(self._by_name) + _FEW:
            self._forget_deleted_names()
        # While logs are being opened, several metadata images share one offset.
        self.version = max(delta.new.offset, self.version + 1)

    def _forget_deleted_names(self) -> None:
        """The cached matches go too, since they count positions in the list of names."""
        self._arrivals = list(self._by_name)
        self._resolved = {}

    def put(self, topic: KnownTopic) -> None:
        """Add or update a topic."""
        self._hashes.clear()
        if topic.name not in self._by_name:
            self._arrivals.append(topic.name)
        self._by_name[topic.name] = topic
        self._names[topic.topic_id] = topic.name

    def get(self, name: str) -> KnownTopic | None:
        return self._by_name.get(name)

    def has(self, name: str, topic_id: bytes | None = None) -> bool:
        """Whether a topic has this name and, if given, this id. Hidden topics count too."""
        present = self.id_of(name)
        return present is not None and topic_id in (None, present)

    def id_of(self, name: str) -> bytes | None:
        """The topic's id, even if the broker still hides the topic; None if it does not exist."""
        known = self._by_name.get(name)
        if known is not None:
            return known.topic_id
        image = self._every().get(name)
        return None if image is None else image.topic_id.bytes

    def awaits_groups(self, name: str) -> bool:
        """Whether the topic is being restored, and the positions of its groups are still to come."""
        image = self._every().get(name)
        return image is not None and image.awaits_groups

    def name_of(self, topic_id: bytes) -> str | None:
        """The topic's name; None if the topic was deleted."""
        return self._names.get(topic_id)

    def check_subscription(self, names: int) -> None:
        """Raise KafkaError(INVALID_REQUEST) for far more names than topics. Each name slows a join."""
        most = len(self._by_name) + SPARE_NAMES
        if names > most:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST,
                f"The subscription has {names} topic names, and the limit is {most}. "
                "Leave out topics that do not exist, or subscribe by regular expression.",
            )

    def existing(self, names: Iterable[str]) -> list[KnownTopic]:
        """The named topics that exist, sorted by name."""
        return sorted(filter(None, map(self._by_name.get, names)), key=attrgetter("name"))

    def matches(self, regexes: Iterable[str]) -> Work[dict[str, tuple[str, ...]]]:
        """The sorted names that each expression matches. Invalid expressions are left out."""
        found = {}
        for regex in regexes:
            with suppress(KafkaError):  # another version of the coordinator accepted the expression
                found[regex] = yield from self._matching(regex)
                yield 1 + 2 * len(found[regex])
        return found

    def _matching(self, regex: str) -> Work[tuple[str, ...]]:
        # Between two steps the topics may change, and the cache may be replaced.
        version = self.version
        arrivals = len(self._arrivals)
        cache = self._resolved
        known = cache.get(regex, _NOTHING_RESOLVED)
        if known.version != version:
            found = yield from matching(regex, self._arrivals[known.arrivals :])
            yield len(known.names) + len(found)
            names = tuple(
                sorted(name for name in dict.fromkeys((*known.names, *found)) if name in self._by_name)
            )
            if len(cache) >= _KEPT_EXPRESSIONS:
                del cache[next(iter(cache))]
            known = _Resolved(version, arrivals, names)
            cache[regex] = known
        return known.names

    def hash_of_subscriptions(self, subscriptions: Iterable[tuple[str, ...]]) -> int:
        """The `hash_of` all subscribed names. It is cached, since most joins and leaves do not change it."""
        distinct = frozenset(subscriptions)
        found = self._hashes.get((self.version, distinct))
        if found is None:
            found = self.hash_of(dict.fromkeys(chain(*distinct)))
            if sum(map(len, distinct)) <= _MOST_KEPT_NAMES:
                if len(self._hashes) >= _KEPT_HASHES:
                    del self._hashes[next(iter(self._hashes))]
                self._hashes[self.version, distinct] = found
        return found

    def hash_of(self, names: Iterable[str]) -> int:
        """A signed 64-bit hash of these topics' current state; 0 if none exists.

        The hash is only compared with earlier hashes, so it need not match Kafka's.
        """
        topics = self.existing(names)
        if not topics:
            return 0
        digest = blake2b(digest_size=8)
        for topic in topics:
            digest.update(topic.topic_id)
            digest.update(topic.partitions.to_bytes(4, "big"))
        return int.from_bytes(digest.digest(), "big", signed=True)
