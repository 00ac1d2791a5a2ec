"""A record as the handler of a reader or a processor gets it."""

import sys

from msgspec.structs import astuple

from kraft.sdk.errors import HandlerError
from kraft.sdk.reading.records import ConsumerRecord


class HandledRecord[K, V](ConsumerRecord[K, V], eq=False):
    """The record of one attempt."""

    delivery_count: int = 1
    _rejection: BaseException | None = None

    def reject(self, error: BaseException | str | None = None) -> None:
        reason = sys.exception() if error is None else error
        if not isinstance(reason, BaseException):
            reason = HandlerError(reason or "The handler has rejected the record.")
        if self._rejection is None:
            self._rejection = reason


def decoded_copy[K, V](record: ConsumerRecord[K, V], attempt: int) -> HandledRecord[K, V]:
    """Give an attempt a value that no handler has changed; raises DeserializationError."""
    copy: HandledRecord[K, V] = HandledRecord(*astuple(record))
    copy.delivery_count = attempt
    _ = copy.key, copy.value
    return copy
