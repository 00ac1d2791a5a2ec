"""The step sizes that several modules share. The `scheduler` decides how much time the steps get.

Other modules keep the sizes of their own steps, also under names with `_PER_STEP`.
"""

from typing import Final

ITEMS_PER_STEP: Final = 128
"""Items of any work that takes microseconds for an item."""
PRODUCED_PARTITIONS_PER_STEP: Final = 200
"""Batches of a produce request to verify, or to respond to. A request with more batches is long."""
FETCHED_PARTITIONS_PER_STEP: Final = 16
DEADLINES_PER_STEP: Final = 1000
"""Partitions whose deadlines are checked."""
LOGS_PER_STEP: Final = 1000
"""Logs that the rounds of syncs and of scrubbing look at."""
LOGS_PER_INTERVAL: Final = 5000
"""Logs that a frequent round visits in its usual interval. More logs stretch the interval."""
