"""Creates, changes and deletes mirrors, and passes the commands on their topics on."""

import re
from collections.abc import Sequence
from typing import Final, assert_never

from msgspec.structs import replace

from kafkawire.private.mirrors import MirrorSettings
from kafkawire.shell_words import shell_safe
from metadata.controller.commands.mirror_commands import (
    AttachMirrorTopics,
    DeleteMirror,
    MirrorCommand,
    MirrorReply,
    NoteCopiedAccess,
    ReportMirrorPartitions,
    SaveMirror,
    StopMirrorTopics,
    SyncMirrorTopics,
    TruncateMirrorTopic,
)
from metadata.controller.decision import Decision, DecisionSteps, View
from metadata.controller.mirrors import topic_states
from metadata.controller.mirrors.topic_states import find_mirror, refusal
from metadata.controller.mirrors.topic_sync import sync_topics
from metadata.controller.topics.topics import Topics
from metadata.image import MetadataImage
from metadata.levels import Level, require
from metadata.records import MetadataRecord, MirrorRecord, RemoveMirrorRecord

MAX_MIRRORS: Final = 100
MAX_PATTERNS: Final = 5000
MAX_COPIED_ACCESS: Final = 50_000
"""ACLs, quotas and schema versions of one mirror. Their digests must fit into the mirror's record."""
REFRESH_MS: Final = range(100, 3_600_001)


def decide_mirrors(
    view: View, command: MirrorCommand, topics: Topics, now: float, now_ms: int
) -> DecisionSteps[MirrorReply]:
    """Decide a command. Raises KafkaError: INVALID_REQUEST, UNSUPPORTED_VERSION."""
    image = view.image
    require(image, Level.MIRRORS, "A mirror")
    records: Sequence[MetadataRecord] = ()
    match command:
        case SaveMirror():
            records = [saved_mirror(image, view.config.cluster_id, command)]
        case DeleteMirror():
            records = _deletion(image, command.mirror)
        case NoteCopiedAccess():
            records = [_with_access(find_mirror(image, command.mirror), command)]
        case AttachMirrorTopics():
            records = topic_states.attach(image, command, now_ms)
        case TruncateMirrorTopic():
            records = topic_states.truncate(image, command, now_ms)
        case ReportMirrorPartitions():
            records = topic_states.note_reports(image, command)
        case StopMirrorTopics():
            view = yield from topic_states.stop(view, command, now_ms)
        case SyncMirrorTopics():
            return (yield from sync_topics(view, command, topics, now, now_ms))
        case _:
            assert_never(command)
    return Decision(records, MirrorReply(view.image.offset + len(records)))


def saved_mirror(image: MetadataImage, cluster_id: str, command: SaveMirror) -> MirrorRecord:
    """The mirror after the command. Raises KafkaError(INVALID_REQUEST)."""
    name = command.mirror
    known = image.mirrors.get(command.mirror)
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}", name):
        raise refusal("A mirror's name may have up to 100 letters, digits, dots, dashes and underscores.")
    _check_settings(command.settings)
    if command.settings.schemas or command.settings.schemas_topic:
        require(image, Level.SCHEMAS, "A mirror of schemas")
    if known is None or not known.is_stopped:
        topic_states.check_registry_free(image, name, command.settings)
    if command.source is None:
        return replace(find_mirror(image, name), settings=command.settings)
    if command.source.mechanism == "AWS_MSK_IAM":
        require(image, Level.RESTORABLE_TABLES, "A mirror with AWS_MSK_IAM")
    if command.source.mechanism == "GSSAPI":
        require(image, Level.READABLE_REPLICAS, "A mirror with GSSAPI")
    if command.source_cluster_id == cluster_id:
        raise refusal(f"The source has this cluster's own id, {cluster_id}. Name another cluster.")
    if known is None:
        if len(image.mirrors) >= MAX_MIRRORS:
            raise refusal(f"A cluster can have at most {MAX_MIRRORS} mirrors. Delete a mirror.")
        return MirrorRecord(name, command.source, command.source_cluster_id, command.settings)
    if known.source_cluster_id != command.source_cluster_id:
        raise refusal(f"Mirror {name!r} copies another cluster, {known.source_cluster_id}. Use another name.")
    return replace(known, source=command.source, settings=command.settings)


def _check_settings(settings: MirrorSettings) -> None:
    if len(settings.topics) + len(settings.excluded) + len(settings.groups) > MAX_PATTERNS:
        raise refusal(f"A mirror can have at most {MAX_PATTERNS} names and patterns. Use wider patterns.")
    if settings.throttle is not None and not 0 < settings.throttle < 2**63:
        raise refusal("A throttle must be at least one byte per second. To copy nothing, pause the mirror.")
    if settings.replication_factor is not None and not 0 < settings.replication_factor < 2**15:
        raise refusal("A replication factor must be from 1 to 32767.")
    if not re.fullmatch(r"[A-Za-z0-9._-]{0,249}", settings.schemas_topic):
        raise refusal("The registry's topic needs the name of one topic, such as _schemas.")
    if settings.refresh_ms not in REFRESH_MS:
        raise refusal(f"The refresh interval must be from {REFRESH_MS[0]} to {REFRESH_MS[-1]} ms.")


def _deletion(image: MetadataImage, name: str) -> list[MetadataRecord]:
    for topic, _ in image.topics.of_mirror(name):
        if topic.is_read_only:
            raise refusal(
                shell_safe(
                    t"Topic {topic.name!r} is still mirrored. Run `kraft mirrors promote {name}`, "
                    t"or pause the mirror and delete its topics."
                )
            )
    return [RemoveMirrorRecord(name)] if name in image.mirrors else []


def _with_access(mirror: MirrorRecord, command: NoteCopiedAccess) -> MirrorRecord:
    digests = {*mirror.copied_access, *command.added}.difference(command.removed)
    if len(digests) > MAX_COPIED_ACCESS:
        raise refusal(f"A mirror copies at most {MAX_COPIED_ACCESS} ACLs and quotas.")
    return replace(mirror, copied_access=tuple(sorted(digests)))
