"""The versions of Fetch whose clients simply ask again after an empty response."""

from typing import Final

_FIRST_VERSION: Final = 11


def may_shorten_wait(version: int) -> bool:
    """Whether a fetch of this version may end empty before `max_wait_ms`, for whatever reason.

    The protocol allows that in every version. But older clients may count on the whole wait: kafka-go's
    `Conn.ReadMessage` sends version 10, and returns an empty response as an empty message without an error.
    """
    return version >= _FIRST_VERSION
