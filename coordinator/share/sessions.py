"""The share sessions of one broker: one for each group and member, with its epoch and its partitions."""

from collections.abc import Hashable, Iterable
from typing import Final

import msgspec

from kafkawire.aliases import TopicIdPartition
from kafkawire.errors import ErrorCode, KafkaError

OPENING_EPOCH: Final = 0
CLOSING_EPOCH: Final = -1
_LAST_EPOCH: Final = 2**31 - 1

MAX_PARTITIONS_OF_A_SESSION: Final = 10_000
MAX_PARTITIONS: Final = 200_000
"""Limit of the partitions in all share sessions of a broker."""


class ShareSession(msgspec.Struct, eq=False):
    """One member's share session. `origin` is the connection that has opened the session."""

    group_id: str
    member_id: str
    origin: Hashable
    next_epoch: int = 1
    partitions: dict[TopicIdPartition, None] = {}
    reported: dict[TopicIdPartition, ErrorCode] = {}
    """The partitions' errors in the latest response."""
    reporter: str = ""
    """The group member that has this session. A member may have several sessions, with ids of their own."""
    report_epochs: dict[TopicIdPartition, int] = {}
    """The leader epochs in which that member had nothing left to claim."""
    fetches: int = 0
    is_open: bool = True

    def rotated(self) -> list[TopicIdPartition]:
        """The partitions. Each fetch starts at a later partition, so that no partition starves."""
        keys = list(self.partitions)
        first = self.fetches % len(keys) if keys else 0
        return keys[first:] + keys[:first] if first else keys


class ShareSessions:
    """At most `limit` share sessions. No session is evicted, because its member may hold records."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._by_member: dict[tuple[str, str], ShareSession] = {}
        self._by_origin: dict[Hashable, dict[ShareSession, None]] = {}
        self._partitions = 0

    def __len__(self) -> int:
        return len(self._by_member)

    def get(self, group_id: str, member_id: str) -> ShareSession | None:
        """The member's session."""
        return self._by_member.get((group_id, member_id))

    def of_origin(self, origin: Hashable) -> list[ShareSession]:
        """The sessions that end with this connection."""
        return list(self._by_origin.get(origin, ()))

    def open(self, group_id: str, member_id: str, origin: Hashable) -> ShareSession:
        """Open a session for a member without one. Raises KafkaError(SHARE_SESSION_LIMIT_REACHED)."""
        if len(self._by_member) >= self._limit:
            raise KafkaError(
                ErrorCode.SHARE_SESSION_LIMIT_REACHED, f"group.share.max.share.sessions is {self._limit}"
            )
        session = ShareSession(group_id, member_id, origin)
        self._by_member[group_id, member_id] = session
        self._by_origin.setdefault(origin, {})[session] = None
        return session

    def advance(self, group_id: str, member_id: str, epoch: int) -> ShareSession:
        """The session of a later request. Raises SHARE_SESSION_NOT_FOUND, INVALID_SHARE_SESSION_EPOCH."""
        if epoch == OPENING_EPOCH:
            raise KafkaError(ErrorCode.INVALID_SHARE_SESSION_EPOCH, "only ShareFetch opens a share session")
        session = self._by_member.get((group_id, member_id))
        if session is None:
            raise KafkaError(ErrorCode.SHARE_SESSION_NOT_FOUND)
        if epoch != CLOSING_EPOCH:
            if epoch != session.next_epoch:
                raise KafkaError(
                    ErrorCode.INVALID_SHARE_SESSION_EPOCH, f"expected epoch {session.next_epoch}"
                )
            session.next_epoch = epoch % _LAST_EPOCH + 1
        return session

    def add(self, session: ShareSession, keys: Iterable[TopicIdPartition]) -> None:
        """Add partitions. Raises KafkaError(SHARE_SESSION_LIMIT_REACHED); the caller closes the session."""
        partitions = session.partitions
        for key in keys:
            if key not in partitions:
                if len(partitions) >= MAX_PARTITIONS_OF_A_SESSION or self._partitions >= MAX_PARTITIONS:
                    raise KafkaError(ErrorCode.SHARE_SESSION_LIMIT_REACHED, "too many partitions")
                partitions[key] = None
                self._partitions += 1

    def forget(self, session: ShareSession, key: TopicIdPartition) -> None:
        """Remove a partition, if the session has it."""
        if key in session.partitions:
            del session.partitions[key]
            session.report_epochs.pop(key, None)
            self._partitions -= 1

    def close(self, session: ShareSession) -> None:
        """Remove an open session."""
        del self._by_member[session.group_id, session.member_id]
        siblings = self._by_origin[session.origin]
        del siblings[session]
        if not siblings:
            del self._by_origin[session.origin]
        self._partitions -= len(session.partitions)
        session.partitions = {}
        session.is_open = False
