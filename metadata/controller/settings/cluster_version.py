"""Chooses the `cluster.version` of a new cluster, and compares nodes with the cluster's level.

A new cluster gets the newest level, unless a node of an earlier release takes part:

1. If every voter has stated the newest level, the first batch of the log finalizes that level.
2. While a voter has not been seen, the log has the mark FOUNDING instead. The active controller replaces the
   mark by the level when the last voter appears.
3. A node of an earlier release ends the founding. The cluster then waits for `kraft features upgrade`.

Release 0.3.0 wrote ACLs and tokens without a level. Its clusters get level 4 when they show such use.
"""

from collections.abc import Iterator, Mapping

from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.all_commands import RegisterBroker
from metadata.image import BrokerImage, MetadataImage
from metadata.levels import (
    CLUSTER_VERSION,
    FIRST_RELEASES,
    FIRST_STATED_LEVEL,
    FOUNDING,
    NEWEST_LEVEL,
    Level,
    level_of,
    require,
)
from metadata.records import FeatureLevelRecord, SupportedFeature

ControllerSupport = Mapping[int, int | None]
"""The highest level of each other controller: 0 if it states no level, None for a voter without a link."""


def settle_level(image: MetadataImage, controllers: ControllerSupport) -> list[FeatureLevelRecord]:
    """The records that give a cluster its level without a request; usually none."""
    is_marked = FOUNDING in image.features
    level = level_of(image, CLUSTER_VERSION)
    records = [FeatureLevelRecord(FOUNDING, 0)] if is_marked else []
    if (is_marked or image.offset < 0) and not any(older_nodes(image, controllers, NEWEST_LEVEL)):
        if None not in controllers.values():
            return [*records, FeatureLevelRecord(CLUSTER_VERSION, NEWEST_LEVEL)]
        records = [] if is_marked else [FeatureLevelRecord(FOUNDING, 1)]
    if level < Level.SECURITY and _uses_security(image):
        records.append(FeatureLevelRecord(CLUSTER_VERSION, Level.SECURITY.value))
    return records


def _uses_security(image: MetadataImage) -> bool:
    """Whether the log has ACLs or tokens, or a broker of 0.3.0 has a secured listener."""
    return bool(image.acls or image.delegation_tokens) or any(
        broker.secured_listeners and not broker.features for broker in image.brokers.values()
    )


def require_security_records(image: MetadataImage, subject: str) -> None:
    """Raise KafkaError if a node may be unable to read ACLs and tokens. `subject` begins the message."""
    if FOUNDING not in image.features and not _uses_security(image):
        require(image, Level.SECURITY, subject)


def older_nodes(image: MetadataImage, controllers: ControllerSupport, level: int) -> Iterator[str]:
    """The nodes that are known not to support `level`, such as "broker 2"."""
    for broker_id, broker in sorted(image.brokers.items()):
        if _stated(broker).max_version < level:
            yield f"broker {broker_id}"
    for node_id, highest in sorted(controllers.items()):
        if highest is not None and highest < level:
            yield f"controller {node_id}"


def check_broker_level(image: MetadataImage, command: RegisterBroker) -> None:
    """Raise KafkaError(UNSUPPORTED_VERSION) for a broker that cannot run at the cluster's level."""
    level = level_of(image, CLUSTER_VERSION)
    _, low, high = _stated(command)
    if level > max(high, FIRST_STATED_LEVEL - 1):
        problem = "too old"
        remedy = f"start the broker with kraft-node {FIRST_RELEASES[level]} or later"
    elif level < low:
        problem = "too new"
        remedy = f"start the broker with an earlier release, and raise the level to {low} first"
    else:
        return
    raise KafkaError(
        ErrorCode.UNSUPPORTED_VERSION,
        f"broker {command.broker_id} is {problem} for this cluster, which has {CLUSTER_VERSION} {level}: "
        + remedy,
    )


def _stated(broker: BrokerImage | RegisterBroker) -> SupportedFeature:
    stated = (feature for feature in broker.features if feature.name == CLUSTER_VERSION)
    return next(stated, SupportedFeature(CLUSTER_VERSION, 0, 0))
