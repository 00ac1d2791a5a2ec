"""Divides the locks of a share partition among its members, while the locks do not suffice.

A member is *short* after it has asked for records, and the limit of locks has refused them. The *fair share*
is the limit, divided by the members that hold locks or are short. While a short member has less than the fair
share, no other member gets new records beyond the fair share. No lock is ever taken away.
"""

from collections.abc import Mapping
from typing import Final

SHORT_FOR: Final = 10.0
"""Seconds for which a member counts as short, unless the member asks again."""


class FairShare:
    """The short members of one share partition. Times are monotonic seconds."""

    __slots__ = ("_short",)

    def __init__(self) -> None:
        self._short: dict[str, float] = {}
        """The time of each member's latest refusal, oldest first."""

    def refused(self, member: str, now: float) -> None:
        """Note that the limit of locks keeps records from a member."""
        self.forget(member)
        self._short[member] = now

    def forget(self, member: str) -> None:
        """Note that a member has all that it asked for, or has left."""
        self._short.pop(member, None)

    def room_for(self, member: str, held: Mapping[str, int], limit: int, now: float) -> int:
        """The most new records for a member. `held` has the number of locks of each member that has any."""
        short = self._short
        while short and short[oldest := next(iter(short))] + SHORT_FOR <= now:
            del short[oldest]
        if not short:
            return limit
        share = max(1, limit // len({member, *held, *short}))
        has_rival = any(other != member and held.get(other, 0) < share for other in short)
        return share - held.get(member, 0) if has_rival else limit
