"""Splits a simulation's seeds between `make test` and `make test-long`. CI runs both."""

import pytest


def first_seeds(histories: int, chunk: int) -> list:
    """The first seed of each chunk. Chunks after the first tenth of the histories are marked `long`."""
    return [
        pytest.param(first, marks=[pytest.mark.long] if first >= histories / 10 else [])
        for first in range(0, histories, chunk)
    ]
