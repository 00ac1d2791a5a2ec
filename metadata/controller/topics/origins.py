"""Records the choices of users, so that the autopilot leaves them alone, even if it is switched on later."""

from collections.abc import Iterable, Mapping, Sequence
from uuid import UUID

from msgspec.structs import replace

from metadata.autopilot.settings import is_enabled
from metadata.controller.commands.topic_commands import NewTopic
from metadata.controller.decision import View
from metadata.durability import MIN_ISR, has_safe_factor, possible_factor
from metadata.image import INTERNAL_TOPICS, MetadataImage
from metadata.levels import Level, allows
from metadata.records import MetadataRecord, TopicOrigin, TopicPlacementRecord
from metadata.topic_image import GROWN_MIN_ISR, GROWN_REPLICAS


def default_factor(view: View) -> int:
    """The replication factor of a topic that names none."""
    configured = view.config.default_replication_factor
    if has_safe_factor(view.image):
        return configured or possible_factor(view.image)
    if is_enabled(view.image) and possible_factor(view.image) == GROWN_REPLICAS:
        return max(configured or 1, GROWN_REPLICAS)
    return configured or 1


def origin_and_configs(
    view: View, topic: NewTopic, replicas: Sequence[tuple[int, ...]], overrides: Mapping[str, str]
) -> tuple[TopicOrigin, Mapping[str, str]]:
    """A new topic's origin and overrides. The factor of an internal topic comes from no user."""
    is_safe = has_safe_factor(view.image)
    if not is_safe and not allows(view.image, Level.SELF_MANAGEMENT):
        return TopicOrigin.UNKNOWN, overrides
    if topic.assignments or (topic.replication_factor != -1 and topic.name not in INTERNAL_TOPICS):
        return TopicOrigin.NAMED, overrides
    if is_safe:
        return _unnamed_origin(view, topic.name, len(replicas[0])), overrides
    if not is_enabled(view.image) or any(
        sum(map(view.is_active, broker_ids)) < GROWN_REPLICAS for broker_ids in {*replicas}
    ):
        return TopicOrigin.UNNAMED, overrides
    if MIN_ISR not in overrides and view.rules(topic.name).min_isr < GROWN_MIN_ISR:
        overrides = {**overrides, MIN_ISR: str(GROWN_MIN_ISR)}
    return TopicOrigin.GROWN, overrides


def _unnamed_origin(view: View, name: str, factor: int) -> TopicOrigin:
    """Without the autopilot, brokers let the internal topics grow, to the factors of their own settings."""
    is_internal = name in INTERNAL_TOPICS
    if view.config.default_replication_factor is not None and not is_internal:
        return TopicOrigin.NAMED
    if not allows(view.image, Level.SAFE_DEFAULTS):  # see `metadata.controller.settings.safe_defaults`
        return TopicOrigin.UNNAMED
    if factor >= GROWN_REPLICAS:
        return TopicOrigin.GROWN
    return TopicOrigin.UNNAMED if is_internal else TopicOrigin.GROWING


def placed_by_user(image: MetadataImage, partitions: Iterable[tuple[UUID, int]]) -> list[MetadataRecord]:
    """The records that mark partitions as placed. A move of the autopilot among them is now the user's."""
    if not allows(image, Level.SELF_MANAGEMENT):
        return []
    chosen = dict.fromkeys(partitions)
    by_topic: dict[UUID, list[int]] = {}
    for topic_id, number in chosen:
        if number not in image.topics.by_id[topic_id].placed:
            by_topic.setdefault(topic_id, []).append(number)
    records: list[MetadataRecord] = [
        TopicPlacementRecord(topic_id, placed=tuple(numbers)) for topic_id, numbers in by_topic.items()
    ]
    state = image.autopilot
    moves = tuple(move for move in state.moves if (move.topic_id, move.partition) not in chosen)
    return records if moves == state.moves else [*records, replace(state, moves=moves)]


def placed_at_creation(image: MetadataImage, topic_id: UUID, numbers: Sequence[int]) -> list[MetadataRecord]:
    """The record that marks new partitions with a manual assignment as placed."""
    is_recorded = numbers and allows(image, Level.SELF_MANAGEMENT)
    return [TopicPlacementRecord(topic_id, placed=tuple(numbers))] if is_recorded else []
