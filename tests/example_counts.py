"""Scales the effort of a test by the Hypothesis profile."""

import math

from hypothesis import settings

SUITE_EXAMPLES = 60
"""`max_examples` of the default profile."""


def scaled(examples: int) -> int:
    """The value for `max_examples`: `examples` in the default profile, and in proportion in the others."""
    return math.ceil(examples * settings().max_examples / SUITE_EXAMPLES)


def stride() -> int:
    """The step of a sweep over each byte, operation or seed: 1, except in the `quick` profile."""
    return math.ceil(SUITE_EXAMPLES / settings().max_examples)
