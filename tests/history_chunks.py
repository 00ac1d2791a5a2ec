"""How many histories a bulk search runs: HISTORY_PERCENT of its full count, from the first seed on."""

import math
import os


def histories(full_count: int, at_least: int = 1) -> int:
    """This run's share of a search's histories."""
    return max(at_least, math.ceil(full_count * int(os.environ.get("HISTORY_PERCENT", "100")) / 100))
