"""The share sessions of a broker, and the share partitions that the broker leads."""

from collections.abc import Hashable, Iterable, Iterator
from contextlib import suppress
from typing import Final

from coordinator.share.sessions import ShareSession, ShareSessions
from coordinator.share.summary import ShareSummary
from coordinator.share_state.formats import key_of
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.broker.disks.durability import SparedRecords
from kraft.server.broker.shares.leader.context import LeaderContext
from kraft.server.broker.shares.leader.dead_letter_rights import DeadLetterRights
from kraft.server.broker.shares.leader.driver import SharePartitionDriver
from metadata.delta import MetadataDelta
from metadata.image import SHARE_GROUP_STATE
from metadata.levels import Level, allows
from metadata.records import ConfigResourceType

_DEAD_LETTER_TOPIC: Final = "errors.deadletterqueue.topic.name"
_EVENTS: Final = Events("shares")


class SharePartitionManager:
    """Finds, creates and drops the share partitions, and connects them with the share sessions."""

    def __init__(self, context: LeaderContext) -> None:
        self.context = context
        self.sessions = ShareSessions(context.broker.configuration.number("group.share.max.share.sessions"))
        self._replicas = context.broker.replicas
        self._groups: dict[str, dict[TopicIdPartition, SharePartitionDriver]] = {}
        self._is_closed = False

    # -- share partitions -------------------------------------------------------------------------

    def find(self, group_id: str, key: TopicIdPartition) -> SharePartitionDriver | None:
        """The share partition's driver, if any. Raises KafkaError unless this broker leads the partition."""
        role = self._replicas.find(*key).leads()
        if self._is_closed:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        driver = self._get(group_id, key)
        if driver is not None and driver.role is not role:
            driver.close()
            return None
        return driver

    def find_or_create(self, group_id: str, key: TopicIdPartition) -> SharePartitionDriver:
        """The share partition's driver, which may be new. Raises like `find`."""
        return self.find(group_id, key) or self._create(group_id, key)

    def find_for_fetch(self, session: ShareSession, key: TopicIdPartition) -> SharePartitionDriver:
        """The driver for a fetch. A missing driver is created, and begins to load. Raises like `find`."""
        driver = self.find_or_create(session.group_id, key)
        driver.attach(session)
        if session.report_epochs.get(key, driver.role.epoch) != driver.role.epoch:
            del session.report_epochs[key]
            raise KafkaError(ErrorCode.FENCED_LEADER_EPOCH)  # so the member claims, and reports again
        return driver

    def note_report(self, session: ShareSession, key: TopicIdPartition, member: str, locks: int) -> None:
        """Note that a member has nothing left to claim in a partition of its session. Raises like `find`.

        The report counts only if this leader knows the member's `locks`. Otherwise the claims went to an
        earlier epoch, and the report is noted for that epoch.
        """
        epoch = self._replicas.find(*key).leads().epoch
        session.reporter = member
        session.report_epochs[key] = epoch
        if epoch > 0:
            driver = self.find_for_fetch(session, key)
            if locks > (0 if driver.core is None else driver.core.locks_of(session.member_id)):
                session.report_epochs[key] = epoch - 1
            else:
                driver.note_report(member)

    def _create(self, group_id: str, key: TopicIdPartition) -> SharePartitionDriver:
        driver = SharePartitionDriver(self.context, group_id, self._replicas.find(*key), self._forget)
        self._groups.setdefault(group_id, {})[key] = driver
        return driver

    def _get(self, group_id: str, key: TopicIdPartition) -> SharePartitionDriver | None:
        group = self._groups.get(group_id)
        return None if group is None else group.get(key)

    def _all(self) -> list[SharePartitionDriver]:
        return [driver for group in self._groups.values() for driver in group.values()]

    def _forget(self, driver: SharePartitionDriver) -> None:
        group = self._groups[driver.group_id]
        del group[driver.replica.key]
        if not group:
            del self._groups[driver.group_id]

    def revalidate(self, names: Iterable[bytes]) -> None:
        """Note that these states were reset or deleted. The notice may be late, so the drivers only check."""
        for key in map(key_of, names):
            if (driver := self._get(key.group_id, (key.topic_id.bytes, key.partition))) is not None:
                driver.revalidate()

    async def resume_dead_letters(self) -> SparedRecords:
        """Load the share partitions whose records await dead letters. Returns what retention must spare.

        Each broker asks all share coordinators before each round of retention. So followers spare those
        records too, and a new leader resumes the dead letters of a group that has no members.
        """
        broker = self.context.broker
        image = self.context.broker.metadata.image
        if SHARE_GROUP_STATE not in image.topics or not allows(image, Level.QUEUES):
            return SparedRecords({}, is_complete=image.offset >= 0)
        groups = image.configs.names(ConfigResourceType.GROUP, _DEAD_LETTER_TOPIC)
        if not any(image.configs.group(group_id)[_DEAD_LETTER_TOPIC] for group_id in groups):
            return SparedRecords({})
        archiving, is_complete = await self.context.persister.find_archiving()
        if not is_complete and not image.topics.by_name[SHARE_GROUP_STATE].is_restoring:
            _EVENTS.warning("share.dead_letters.unknown", reason="a share coordinator does not reply")
        offsets: dict[TopicIdPartition, int] = {}
        for share, offset in archiving.items():
            key = share.topic_id.bytes, share.partition
            if (replica := self._replicas.by_key(key)) is None:
                continue
            holds = DeadLetterRights(broker, share.group_id).may_hold(replica.topic)
            with suppress(KafkaError):  # another broker leads the partition
                if (driver := self.find(share.group_id, key)) is None:
                    driver = self._create(share.group_id, key)
                    driver.load()
                holds &= not driver.yields_retention
            if holds:
                offsets[key] = min(offset, offsets.get(key, offset))
        return SparedRecords(offsets, is_complete)

    # -- share sessions ---------------------------------------------------------------------------

    def open_session(self, group_id: str, member_id: str, origin: Hashable) -> ShareSession:
        """Open a session. The member keeps the records of a session that this replaces, as in Kafka."""
        if (earlier := self.sessions.get(group_id, member_id)) is not None:
            self.remove_session(earlier)
        return self.sessions.open(group_id, member_id, origin)

    def forget_partition(self, session: ShareSession, key: TopicIdPartition) -> None:
        """Take a partition out of a session. The member keeps its records there."""
        self.sessions.forget(session, key)
        if (driver := self._get(session.group_id, key)) is not None:
            driver.detach(session)

    def close_session(self, session: ShareSession, *, is_lost: bool = False) -> None:
        """Remove a session, and release its member's records."""
        self.remove_session(session)
        for driver in self._groups.get(session.group_id, {}).values():
            driver.release_member(session.member_id, is_lost=is_lost)

    def remove_session(self, session: ShareSession) -> None:
        """Remove a session. Its member keeps its records until their locks expire."""
        for key in session.partitions:
            if (driver := self._get(session.group_id, key)) is not None:
                driver.detach(session)
        self.sessions.close(session)

    # -- figures and events ----------------------------------------------------------------------

    def summaries(self) -> Iterator[ShareSummary]:
        """The figures of the loaded share partitions."""
        return (summary for driver in self._all() if (summary := driver.summary()) is not None)

    def summary(self, group_id: str, key: TopicIdPartition) -> ShareSummary | None:
        """The figures of one share partition."""
        driver = self._get(group_id, key)
        return None if driver is None else driver.summary()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Apply changed settings."""
        if delta.new.configs is not delta.old.configs or delta.new.features is not delta.old.features:
            for driver in self._all():
                driver.follow_settings()

    def close(self) -> None:
        """Drop all share partitions. Running deliveries are not counted, as in any change of the leader."""
        self._is_closed = True
        for driver in self._all():
            driver.close()
