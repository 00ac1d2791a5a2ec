"""The input and result types shared by the parts of the controller."""

from collections.abc import Collection, Generator, Iterable, Mapping, Sequence
from types import MappingProxyType
from typing import Final, Protocol

import msgspec
from msgspec.structs import astuple, replace

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import Steps
from metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS, ConfigLayers, ConfigValue, value_of
from metadata.controller.topics.topic_names import ANY_NAMES, NameRules
from metadata.durability import DEFAULT_FACTOR, topic_defaults
from metadata.image import CONSUMER_OFFSETS, INTERNAL_TOPICS, BrokerImage, BrokerState, MetadataImage
from metadata.levels import ELR_VERSION, Level, allows, level_of
from metadata.new_replicas import takes_new_replicas
from metadata.quotas.buckets import DEFAULT_WINDOWS, Windows
from metadata.records import MetadataRecord

_MIN_ISR: Final = TOPIC_KEYS["min.insync.replicas"]
_UNCLEAN: Final = TOPIC_KEYS["unclean.leader.election.enable"]
_NEVER_UNCLEAN: Final = INTERNAL_TOPICS - {CONSUMER_OFFSETS}
"""The topics that the cluster itself creates with unclean elections off.

No user has chosen that, so the cluster's setting decides whether they wait for a missing log directory.
"""


class RandomSource(Protocol):
    """Randomness for topic ids and the start of placements, such as `random.Random`."""

    def getrandbits(self, k: int, /) -> int: ...


class Decision[R](msgspec.Struct, frozen=True):
    """Records to append atomically, and the reply to send after their commit.

    A decision without records may depend on in-flight records, so its reply must wait for their commit.
    """

    records: Sequence[MetadataRecord]
    reply: R


class Progress(list[MetadataRecord]):
    """The records of a step that is not the last, and a reply with the results so far; see `repeats`."""

    def __init__(self, records: Iterable[MetadataRecord], reply: msgspec.Struct) -> None:
        super().__init__(records)
        self.reply = reply


type DecisionSteps[R] = Generator[Sequence[MetadataRecord], "View", Decision[R]]
"""A long decision, split into short steps.

Each step yields records that leave a valid state, or no records just to pause. The generator resumes with the
updated view, which may include other decisions. The returned decision is the last step.
"""


ITEMS_PER_STEP: Final = 200
"""Items of a command (topics, partitions, resources) that one step changes. About 10 ms."""
MAX_ITEMS: Final = 10_000
"""Items that a command may have (Kafka's MAX_RECORDS_PER_USER_OP), so that its reply is bounded as well."""
LONGEST_MESSAGE: Final = 500
_CHARACTERS_PER_ITEM: Final = 50


def step_is_full(done: int) -> bool:
    """Whether a new step begins after so many items. Items that were refused or unchanged count too."""
    return done > 0 and done % ITEMS_PER_STEP == 0


def config_items(values: Iterable[str | None]) -> int:
    """The cost of parsing these config values, in items of a step. A list of replicas may have 32 KB."""
    return sum(1 + len(value or "") // _CHARACTERS_PER_ITEM for value in values)


def check_items(command: msgspec.Struct | tuple[object, ...]) -> None:
    """Raise KafkaError(POLICY_VIOLATION) for a command with too many items."""
    for value in command if isinstance(command, tuple) else astuple(command):
        if isinstance(value, tuple) and len(value) > MAX_ITEMS:
            raise KafkaError(
                ErrorCode.POLICY_VIOLATION,
                "Unable to perform excessively large batch operation: "
                f"a list has {len(value)} items, and the limit is {MAX_ITEMS}.",
            )


def check_nested_items(command: msgspec.Struct) -> Steps[None]:
    """Apply `check_items` to each item of a command, in steps. An item is decided within one step."""
    for value in astuple(command):
        if isinstance(value, tuple):
            for item in value:
                if isinstance(item, (tuple, msgspec.Struct)):
                    check_items(item)
                yield


def shorten_message(error: KafkaError) -> str:
    """Shorten an error message for one item's result.

    Client-supplied names and values may be long, and thousands of results must fit into one reply.
    """
    message = error.message
    return message if len(message) <= LONGEST_MESSAGE else f"{message[:LONGEST_MESSAGE]}…"


class ControllerConfig(msgspec.Struct, frozen=True):
    """The controller's part of the node configuration. Times are seconds.

    `static` holds the node's settings as text, which provide the topic defaults.
    """

    cluster_id: str
    session_timeout: float = 3.0
    disconnect_grace: float = 0.2
    takeover_grace: float = 1.0
    num_partitions: int = 1
    default_replication_factor: int | None = None
    """None if the node's settings have no value."""
    delete_topic_enable: bool = True
    leader_balance_interval: float | None = 300.0
    """None disables leader balancing."""
    static: Mapping[str, str] = msgspec.field(default_factory=dict)
    initial_records: tuple[MetadataRecord, ...] = ()
    """The users with which an empty metadata log begins."""
    quota_windows: Windows = DEFAULT_WINDOWS
    unclean_recovery_timeout: float = 300.0
    name_rules: NameRules = ANY_NAMES

    @classmethod
    def from_settings(cls, cluster_id: str, static: Mapping[str, str]) -> ControllerConfig:
        """Parse a node's settings, given under Kafka's keys. Raises KafkaError(INVALID_CONFIG)."""
        layers = ConfigLayers(static=static)

        def value(name: str) -> ConfigValue:
            return value_of(BROKER_KEYS[name], layers)

        def number(name: str) -> int:
            found = value(name)
            assert isinstance(found, int)
            return found

        interval = number("leader.imbalance.check.interval.seconds")
        return cls(
            cluster_id=cluster_id,
            session_timeout=number("broker.session.timeout.ms") / 1000,
            disconnect_grace=number("broker.disconnect.grace.ms") / 1000,
            takeover_grace=number("broker.takeover.grace.ms") / 1000,
            unclean_recovery_timeout=number("unclean.recovery.timeout.ms") / 1000,
            num_partitions=number("num.partitions"),
            default_replication_factor=number(DEFAULT_FACTOR) if DEFAULT_FACTOR in static else None,
            delete_topic_enable=bool(value("delete.topic.enable")),
            leader_balance_interval=interval if value("auto.leader.rebalance.enable") else None,
            static=static,
            quota_windows=Windows(
                number("controller.quota.window.num"), number("controller.quota.window.size.seconds")
            ),
        )


class TopicRules(msgspec.Struct, frozen=True):
    """A topic's replication settings. `keeps_elr` is whether the cluster has eligible leader replicas."""

    min_isr: int
    unclean: bool
    keeps_elr: bool = True
    compares_logs: bool = False
    """Whether all brokers report their log ends (see `best_copy`)."""
    gives_up_missing: bool = False
    """Whether the loss of a missing log directory counts as accepted."""
    awaits_survivor: bool = False
    """Whether all brokers can end a reassignment to a single replica (see `replica_moves`)."""


class View:
    """The image and configuration that a decision reads.

    `leaving` holds active brokers that are being removed from their partitions in steps. `unreachable`
    holds what brokers have reported (`BrokerHeartbeat.unreachable`), by the reporter's broker epoch.
    `stalled` holds the epochs of the brokers whose disks hang, by broker id.
    """

    def __init__(
        self,
        config: ControllerConfig,
        image: MetadataImage,
        leaving: Collection[int] = frozenset(),
        unreachable: Mapping[int, Collection[int]] = MappingProxyType({}),
        stalled: Mapping[int, int] = MappingProxyType({}),
    ) -> None:
        self.stalled = stalled
        self.unreachable = unreachable
        self.config = config
        self.image = image
        self.leaving = leaving
        self._shared_rules: dict[tuple[str | None, str | None, int | None, bool], TopicRules] = {}
        self._rules: dict[str, TopicRules] = {}

    def is_active(self, broker_id: int) -> bool:
        """Whether the broker may lead and join an ISR."""
        return self.image.is_active(broker_id) and broker_id not in self.leaving

    def is_stalled(self, broker_id: int) -> bool:
        """Whether the broker's last heartbeat has reported a hanging disk."""
        broker = self.image.brokers.get(broker_id)
        return broker is not None and self.stalled.get(broker_id) == broker.epoch

    def is_disconnected(self, source: int, target: int) -> bool:
        """Whether the active broker `source` has reported that it cannot reach the broker `target`."""
        brokers = self.image.brokers
        if target not in brokers or not self.is_active(source):
            return False
        return brokers[target].epoch in self.unreachable.get(brokers[source].epoch, ())

    def brokers(self) -> list[BrokerImage]:
        """All registered brokers. Leaving brokers appear as shutting down."""
        return [
            replace(broker, state=BrokerState.SHUTTING_DOWN) if broker.broker_id in self.leaving else broker
            for broker in self.image.brokers.values()
        ]

    def brokers_for_new_replicas(self) -> list[BrokerImage]:
        """Those of `brokers` that take new replicas."""
        return [broker for broker in self.brokers() if takes_new_replicas(self.image, broker)]

    def rules(self, topic: str) -> TopicRules:
        """A topic's replication settings. Per-broker overrides are ignored."""
        known = self._rules.get(topic)
        if known is None:
            overrides = self.image.configs.topic(topic)
            stored = self.image.topics.by_name.get(topic)
            default = None if stored is None else stored.default_min_isr
            is_never_unclean = topic in _NEVER_UNCLEAN
            values = overrides.get(_MIN_ISR.name), overrides.get(_UNCLEAN.name), default, is_never_unclean
            if values not in self._shared_rules:
                self._shared_rules[values] = self.rules_with(overrides, topic)
            known = self._shared_rules[values]
            self._rules[topic] = known
        return known

    def layers(self, overrides: Mapping[str, str], topic: str | None = None) -> ConfigLayers:
        """The config layers of a topic with these overrides. An existing `topic` adds its defaults."""
        return ConfigLayers(
            topic=overrides,
            cluster=self.image.configs.cluster_defaults,
            static=self.config.static,
            defaults=topic_defaults(self.image, topic),
        )

    def rules_with(self, overrides: Mapping[str, str], topic: str | None = None) -> TopicRules:
        """The replication settings of a topic with these overrides."""
        layers = self.layers(overrides, topic)
        min_isr = value_of(_MIN_ISR, layers)
        assert isinstance(min_isr, int)
        unclean = bool(value_of(_UNCLEAN, layers))
        keeps_elr = level_of(self.image, ELR_VERSION) > 0
        gives_up_missing = unclean
        if topic in _NEVER_UNCLEAN:
            gives_up_missing = unclean or bool(value_of(_UNCLEAN, self.layers({})))
        return TopicRules(
            min_isr=min_isr,
            unclean=unclean,
            keeps_elr=keeps_elr,
            compares_logs=allows(self.image, Level.BEST_COPY),
            gives_up_missing=gives_up_missing,
            awaits_survivor=allows(self.image, Level.SAFE_DEFAULTS),
        )
