"""The share sessions of a broker, and the share partitions that the broker leads."""

from __future__ import annotations

from collections.abc import Hashable, Iterator

from coordinator.share.sessions import ShareSession, ShareSessions
from coordinator.share.summary import ShareSummary
from coordinator.share_state.values import ShareKey
from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.shares.leader.context import LeaderContext
from kraft.server.broker.shares.leader.driver import SharePartitionDriver
from metadata.delta import MetadataDelta


class SharePartitionManager:
    """Finds, creates and drops the share partitions, and connects them with the share sessions."""

    def __init__(self, context: BrokerContext) -> None:
        self.world = LeaderContext(context)
        self.sessions = ShareSessions(context.configuration.number("group.share.max.share.sessions"))
        self._replicas = context.replicas
        self._groups: dict[str, dict[TopicIdPartition, SharePartitionDriver]] = {}
        self._is_closed = False
        self.world.states.on_reset.append(self._reset)

    # -- share partitions -------------------------------------------------------------------------

    def loaded(self, group_id: str, key: TopicIdPartition) -> SharePartitionDriver | None:
        """The share partition, if it exists. Raises KafkaError unless this broker leads the partition."""
        role = self._replicas.find(*key).leads()
        if self._is_closed:
            raise KafkaError(ErrorCode.NOT_LEADER_OR_FOLLOWER)
        led = self._get(group_id, key)
        if led is not None and led.role is not role:
            led.close()
            return None
        return led

    def lead(self, session: ShareSession, key: TopicIdPartition) -> SharePartitionDriver:
        """The share partition for a fetch, which may be loading. Raises like `loaded`."""
        led = self.loaded(session.group_id, key) or self._create(session.group_id, key)
        led.attach(session)
        return led

    def resume(self, group_id: str, key: TopicIdPartition) -> SharePartitionDriver:
        """Load a share partition for the sake of its dead letters. Raises like `loaded`."""
        if (led := self.loaded(group_id, key)) is None:
            led = self._create(group_id, key)
            led.load_alone()
        return led

    def _create(self, group_id: str, key: TopicIdPartition) -> SharePartitionDriver:
        led = SharePartitionDriver(self.world, group_id, self._replicas.find(*key), self._forget)
        self._groups.setdefault(group_id, {})[key] = led
        return led

    def _get(self, group_id: str, key: TopicIdPartition) -> SharePartitionDriver | None:
        group = self._groups.get(group_id)
        return None if group is None else group.get(key)

    def _all(self) -> list[SharePartitionDriver]:
        return [led for group in self._groups.values() for led in group.values()]

    def _forget(self, led: SharePartitionDriver) -> None:
        group = self._groups[led.group_id]
        del group[led.replica.key]
        if not group:
            del self._groups[led.group_id]

    def _reset(self, key: ShareKey) -> None:
        if (led := self._get(key.group_id, (key.topic_id.bytes, key.partition))) is not None:
            led.doubt()  # the notice may be late, and the new state loaded already

    # -- share sessions ---------------------------------------------------------------------------

    def open_session(self, group_id: str, member_id: str, origin: Hashable) -> ShareSession:
        """Open a session. The member keeps the records of a session that this replaces, as in Kafka."""
        if (earlier := self.sessions.get(group_id, member_id)) is not None:
            self._remove(earlier)
        return self.sessions.open(group_id, member_id, origin)

    def forget_partition(self, session: ShareSession, key: TopicIdPartition) -> None:
        """Take a partition out of a session. The member keeps its records there."""
        self.sessions.forget(session, key)
        if (led := self._get(session.group_id, key)) is not None:
            led.detach(session)

    def close_session(self, session: ShareSession, *, is_lost: bool = False) -> None:
        """Remove a session, and release its member's records."""
        self._remove(session)
        for led in self._groups.get(session.group_id, {}).values():
            led.release_member(session.member_id, is_lost=is_lost)

    def _remove(self, session: ShareSession) -> None:
        for key in session.partitions:
            if (led := self._get(session.group_id, key)) is not None:
                led.detach(session)
        self.sessions.close(session)

    # -- see `ShareDoor` --------------------------------------------------------------------------

    def summaries(self) -> Iterator[ShareSummary]:
        """The figures of the loaded share partitions."""
        return (summary for led in self._all() if (summary := led.summary()) is not None)

    def summary(self, group_id: str, topic_id: bytes, partition: int) -> ShareSummary | None:
        """The figures of one share partition."""
        led = self._get(group_id, (topic_id, partition))
        return None if led is None else led.summary()

    def metadata_changed(self, delta: MetadataDelta) -> None:
        """Apply changed settings."""
        if delta.new.configs is not delta.old.configs or delta.new.features is not delta.old.features:
            for led in self._all():
                led.follow_settings()

    async def close(self) -> None:
        """Drop all share partitions. Running deliveries are not counted, as in any change of the leader."""
        self._is_closed = True
        for led in self._all():
            led.close()
        await self.world.tasks_ended()


def leader_of(context: BrokerContext) -> SharePartitionManager:
    """The broker's `SharePartitionManager`, which is created at its first use."""
    leader = context.shares.leader
    if not isinstance(leader, SharePartitionManager):
        leader = context.shares.leader = SharePartitionManager(context)
    return leader
