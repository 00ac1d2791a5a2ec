"""Names the calls of a handler that seem to hang, in the log and in the client's health."""

import logging
from typing import Final

_log = logging.getLogger(__name__)

SHORTEST_PATIENCE = 30.0
"""Seconds for which any call may run unreported."""
_SHARE_OF_TIMEOUT: Final = 0.1


class SlowCalls:
    """The calls of one `handler` that have run for `patience` seconds. The owner keeps the time.

    The `timeout` tells how long the application expects a call to take. Without a timeout, a long call is no
    evidence of a fault, so its line in the log is only information. `warnings` are those of `Vitals`.
    """

    def __init__(self, warnings: dict[object, str], handler: str, timeout: float | None) -> None:
        self.patience = max(SHORTEST_PATIENCE, _SHARE_OF_TIMEOUT * (timeout or 0))
        self._warnings = warnings
        self._handler = handler
        self._has_timeout = timeout is not None
        self._texts: dict[object, str] = {}

    def add(self, call: object, subject: object) -> None:
        """Note a slow call for a record, batch or task. Only the oldest slow call is reported."""
        text = f"{self._handler} has not finished {subject!r} after {self.patience:g} s"
        self._texts[call] = text
        if len(self._texts) == 1:
            self._warnings[self] = text
            if self._has_timeout:
                _log.warning("%s. If such calls are normal, raise timeout= to ten times their time", text)
            else:
                _log.info("%s", text)

    def remove(self, call: object) -> None:
        """Note the end of any call."""
        if self._texts.pop(call, None) is not None:
            if self._texts:
                self._warnings[self] = next(iter(self._texts.values()))
            else:
                del self._warnings[self]
