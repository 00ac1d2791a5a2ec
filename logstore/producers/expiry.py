"""The dates from which producers expire.

A replica that sees a batch being written dates the producer by its own clock, whatever the records say.
A replica that only finds the batch later does not know the time of the write. That happens when the
replica copies committed batches, or replays its log in a recovery, a truncation or a repair. The batch's
timestamp counts then, as in Kafka. So a copy or a restart does not bring expired producers back.

A timestamp can mislead: a live producer may write last year's records, and may still retry its last batch.
Such a producer is among the last that wrote to the log. So the last SPARED_PRODUCERS producers with doubtful
timestamps stay for GRACE_MS.
"""

from typing import Final, NamedTuple

from logstore.config import LogConfig

SPARED_PRODUCERS: Final = 1000
"""Producers of one log that may outlive the timestamps of their batches."""
GRACE_MS: Final = 3_600_000
"""Time for which a spared producer stays. Clients give up their retries after some minutes."""
MAX_LEAD_MS: Final = 3_600_000
"""Time by which a timestamp in the future may delay an expiry."""


class ProducerExpiry(NamedTuple):
    """The present time, with a log's `producer.id.expiration.ms` and `message.timestamp.after.max.ms`."""

    now_ms: int
    expiration_ms: int
    allowed_lead_ms: int = MAX_LEAD_MS

    @property
    def spared_date_ms(self) -> int:
        """The date of a producer that expires after the grace time."""
        return self.now_ms - max(0, self.expiration_ms - GRACE_MS)

    def has_passed(self, date_ms: int) -> bool:
        """Whether a producer that was last active at this date has expired."""
        return self.now_ms - date_ms >= self.expiration_ms

    def is_far_ahead(self, date_ms: int) -> bool:
        """Whether a date comes from a record of the far future.

        Such a date would keep its producer for too long. But no leader accepts a timestamp beyond the allowed
        lead. So a date beyond that lead is right, and it is this broker's clock that is behind.
        """
        return MAX_LEAD_MS < date_ms - self.now_ms <= self.allowed_lead_ms


def expiry_at(now_ms: int, config: LogConfig) -> ProducerExpiry:
    """The expiry of a log's producers at this time."""
    return ProducerExpiry(now_ms, config.producer_id_expiration_ms, config.message_timestamp_after_max_ms)
