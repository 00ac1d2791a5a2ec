"""The figures of a share partition, for commands and metrics."""

import msgspec


class ShareCounters(msgspec.Struct, gc=False):
    """Numbers of records. An outcome counts when it is stored."""

    acquired: int = 0
    accepted: int = 0
    released: int = 0
    """By an acknowledgement, or by the end of a share session."""
    rejected: int = 0
    expired: int = 0
    redelivered: int = 0
    """The part of `acquired` that had been delivered before."""
    dead_lettered: int = 0
    exhausted: int = 0
    """Given up at the delivery limit."""


class ShareSummary(msgspec.Struct, frozen=True):
    """One share partition, as its leader sees it."""

    group_id: str
    topic: str
    partition: int
    start_offset: int
    """The oldest unfinished offset."""
    end_offset: int
    """The high watermark, or the last stable offset with `read_committed`."""
    depth: int
    """Unfinished records, delivered or not."""
    in_flight: int
    backing_off: int
    awaiting_dead_letter: int
    oldest_timestamp_ms: int
    """The timestamp of the batch at `start_offset`; -1 if there is none."""
    dead_letter_problem: str
    """The reason why dead letters wait; empty if they do not."""
    counters: ShareCounters
    """Counted since this leader loaded the share partition."""
