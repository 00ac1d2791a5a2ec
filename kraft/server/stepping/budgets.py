"""The sizes of the steps of long work. The `scheduler` decides how much time the steps get.

The pure cores keep the sizes of their own steps, also under names with `_PER_STEP`.
"""

from __future__ import annotations

from typing import Final

ITEMS_PER_STEP: Final = 128
"""Items of any work that takes microseconds for an item."""
REQUEST_BYTES_PER_TURN: Final = 256 * 1024
"""Bytes of long requests after which a connection yields. uvloop reads a full socket 32 times in a row."""
PRODUCED_PARTITIONS_PER_STEP: Final = 200
"""Batches of a produce request to verify, or to respond to. A request with more batches is long."""
FETCHED_PARTITIONS_PER_STEP: Final = 16
BACKLOG_BYTES_PER_STEP: Final = 256 * 1024
"""Bytes of old records after which a fetch leaves the rest of the pass to others."""
DESCRIBED_PARTITIONS_PER_STEP: Final = 16
"""Partitions of a Metadata response."""
COMMITTED_OFFSETS_PER_STEP: Final = 2000
"""Partitions that OffsetFetch asks the coordinator for at once."""
DEADLINES_PER_STEP: Final = 1000
"""Partitions whose deadlines are checked."""
STATUS_PARTITIONS_PER_STEP: Final = 500
SCRAPED_ITEMS_PER_STEP: Final = 50
LOGS_PER_STEP: Final = 1000
"""Logs that the rounds of syncs and of scrubbing look at."""
LOGS_PER_INTERVAL: Final = 5000
"""Logs that a frequent round visits in its usual interval. More logs stretch the interval."""
CLEANER_LOGS_PER_STEP: Final = 64
METADATA_BYTES_PER_STEP: Final = 4096
"""Bytes of applied metadata records: some dozens of new topics."""
REPLAYED_BYTES_PER_STEP: Final = 16_384
"""Bytes of a coordinator's log that are replayed."""
