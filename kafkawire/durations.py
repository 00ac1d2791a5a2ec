"""Durations as text: as people write them in flags and options, and in the offset reset `by_duration:`."""

import re
from contextlib import suppress
from typing import Final

DURATION_EXAMPLES: Final = "500ms, 90s, 1h30m or 7d"
UNIT_MS: Final = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}
"""The milliseconds of each unit, the largest first."""

_WORDS: Final = {"day": "d", "hour": "h", "minute": "m", "min": "m", "second": "s", "sec": "s"}
_SPELLED_MS: Final = {
    **UNIT_MS,
    **{word + plural: UNIT_MS[unit] for word, unit in _WORDS.items() for plural in ("", "s")},
    **dict.fromkeys(("w", "week", "weeks"), 7 * UNIT_MS["d"]),
}
_SPAN: Final = rf"([0-9]{{1,19}})(?:\.([0-9]{{1,9}}))? *({'|'.join(_SPELLED_MS)})(?![a-z]) *"
_INT64_MAX: Final = 2**63 - 1
_BY_DURATION: Final = (
    r"(?a)by_duration:(?i:\+?P(?=.)(?:(\d{1,11})D)?"
    r"(?:T(?=.)(?:(\d{1,12})H)?(?:(\d{1,14})M)?(?:(\d{1,15})(?:[.,](\d{0,9}))?S)?)?)"
)


class DurationError(ValueError):
    """Text is no duration. `reason` quotes the text, and `advice` is a sentence."""

    def __init__(self, reason: str, advice: str) -> None:
        super().__init__(f"{reason}. {advice}")
        self.reason = reason
        self.advice = advice


def duration_ms(text: str) -> int:
    """The milliseconds of `90s`, `1h30m` or `2 days`; raises DurationError. Only 0 needs no unit."""
    words = text.strip().lower()
    if re.fullmatch(rf"0|(?:{_SPAN})+", words):
        if re.search(r"M(?![A-Za-z])", text):
            raise DurationError(
                f"{text.strip()!r} may mean minutes or months", "Write it like 30min or 180d."
            )
        total = sum(
            int(whole) * _SPELLED_MS[unit] + round(float(f"0.{fraction}") * _SPELLED_MS[unit])
            for whole, fraction, unit in re.findall(_SPAN, words)
        )
        if total <= _INT64_MAX:
            return total
    raise DurationError(f"{text!r} is not a duration", f"Write it like {DURATION_EXAMPLES}.")


def duration_seconds(text: str) -> float:
    """The seconds of a duration, where a number without a unit is seconds; raises DurationError.

    The caller checks the range, since such a number may be negative or infinite.
    """
    with suppress(ValueError):
        return float(text)
    return duration_ms(text) / 1000


def reset_duration_ms(reset: str) -> int | None:
    """The milliseconds of a reset like `by_duration:P1DT2H3M4.5S` (KIP-1106); None for any other text."""
    found = re.fullmatch(_BY_DURATION, reset)
    if found is None:
        return None
    days, hours, minutes, seconds = (int(digits or 0) for digits in found.groups()[:4])
    return (((days * 24 + hours) * 60 + minutes) * 60 + seconds) * 1000 + int(f"{found[5] or ''}000"[:3])
