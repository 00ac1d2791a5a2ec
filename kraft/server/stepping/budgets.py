"""The table of budgets: the seconds that work may occupy the event loop, and the sizes of its steps.

The pure cores know no clock. They keep the sizes of their own steps, also under names with `_PER_STEP`.
"""

from __future__ import annotations

from typing import Final

# -- seconds --------------------------------------------------------------------------------------

PASS_BUDGET: Final = 0.005
"""The share of one pass of the event loop for each kind of long work.

The kinds are pipelined requests, long requests, the appends of long produce requests, role changes, the
timers of coordinators, and the decisions of a controller.
"""
READ_BUDGET: Final = 0.003
"""The share of one pass for the reads of new fetches, and again for the reads of unfinished fetches."""
NEGLIGIBLE: Final = 0.0002
"""Work that is not counted against a budget, which spares ordinary requests a further pass of the loop."""

FIRST_TURN: Final = 0.002
"""The time that a request may take before it has to wait for its turn."""
CROWDED_FIRST_TURN: Final = 0.0001
"""Replaces FIRST_TURN when other requests in the same pass have used up PASS_BUDGET."""
YOUNG_FOR: Final = 0.05
"""The work after which a request moves to the queue of old requests."""

BACKGROUND_TURN: Final = 0.002
"""One turn of the upkeep of logs, or of a follower's appends."""
BACKGROUND_PAUSE: Final = 0.004
"""The pause after each turn of the upkeep of logs."""

SHORTEST_UPLOAD_TURN: Final = 0.0002
"""One turn of the uploads to the bucket. On a saturated node, turns grow up to BACKGROUND_TURN."""

SHORTEST_SCRAPE_TURN: Final = 0.001
LONGEST_SCRAPE_TURN: Final = 0.004
"""One turn of a scrape of the metrics. Turns grow on a saturated node, where the scrape would time out."""

# -- sizes of steps -------------------------------------------------------------------------------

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
REPLAYED_BYTES_PER_STEP: Final = 65_536
"""Bytes of a coordinator's log that are replayed."""
