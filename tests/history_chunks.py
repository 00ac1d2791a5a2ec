"""How many histories a bulk search runs: HISTORY_PERCENT of its full count, from the first seed on."""

import math
import os

import pytest


def histories(full_count: int) -> int:
    """This run's share of a search's histories."""
    return math.ceil(full_count * int(os.environ.get("HISTORY_PERCENT", "100")) / 100)


def first_seeds(full_count: int, chunk: int) -> list:
    """The first seed of each chunk of this run's share, marked `long`."""
    return [pytest.param(first, marks=pytest.mark.long) for first in range(0, histories(full_count), chunk)]
