"""Tells which defaults a derived schema can state."""

import json


def is_json(default: object) -> bool:
    """Whether JSON can hold a value. JSON has no infinity and no NaN."""
    try:
        json.dumps(default, allow_nan=False)
    except TypeError, ValueError:
        return False
    return True
