"""The offset reset `by_duration:` with an ISO 8601 duration (KIP-1106), for consumers and share groups."""

from __future__ import annotations

import re
from typing import Final

_BY_DURATION: Final = (
    r"(?a)by_duration:(?i:\+?P(?=.)(?:(\d{1,11})D)?"
    r"(?:T(?=.)(?:(\d{1,12})H)?(?:(\d{1,14})M)?(?:(\d{1,15})(?:[.,](\d{0,9}))?S)?)?)"
)


def reset_duration_ms(reset: str) -> int | None:
    """The milliseconds of a reset like `by_duration:P1DT2H3M4.5S`; None for any other text."""
    found = re.fullmatch(_BY_DURATION, reset)
    if found is None:
        return None
    days, hours, minutes, seconds = (int(each or 0) for each in found.groups()[:4])
    return (((days * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000 + int(f"{found[5] or ''}000"[:3])
