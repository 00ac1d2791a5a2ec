"""Logs a client's lost brokers, group changes and retries, and counts the retries."""

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Iterable

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, error_name
from kraft.client.connections import failure_reason
from kraft.client.retries import Backoff

BROKERS = logging.getLogger("kraft.client.brokers")
GROUPS = logging.getLogger("kraft.client.groups")
TOPICS = logging.getLogger("kraft.client.topics")
RETRIES = logging.getLogger("kraft.client.retries")

LASTING = 5.0
"""Seconds after which a failure is no ordinary failover, and is logged as a warning."""
REPEAT_AFTER = 30.0
"""Seconds between two lines about the same request and reason."""
_CURRENT = 5.0
"""Seconds for which a retry counts as under way."""
_MAX_KINDS = 256
_MAX_LISTED = 20


class _Retry(msgspec.Struct):
    logged_at: float
    seen_at: float
    text: str


class ClientEvents:
    """The log of one client. Unless `is_logged()`, retries are only counted."""

    def __init__(self, client_id: str, *, is_logged: Callable[[], bool]) -> None:
        self.retries: Counter[str] = Counter()
        """The number of retries, by the name of the request."""
        self._client_id = client_id
        self._is_logged = is_logged
        self._latest: dict[tuple[str, str, int], _Retry] = {}

    def log(self, logger: logging.Logger, level: int, text: str, *arguments: object) -> None:
        """Log a line, whose record has the attribute `client_id`."""
        if self._is_logged():
            logger.log(level, text, *arguments, extra={"client_id": self._client_id}, stacklevel=2)

    def retry(self, key: ApiKey, subject: str, cause: int | BaseException, backoff: Backoff) -> None:
        """Count and log the retry of a request. `cause` is an error code, or a failure of the connection.

        Repetitions within REPEAT_AFTER seconds are logged at DEBUG.
        """
        request = key.name.title().replace("_", "")
        self.retries[request] += 1
        reason = error_name(cause) if isinstance(cause, int) else failure_reason(cause)
        is_odd = isinstance(cause, int) and ErrorCode.of(cause) is ErrorCode.UNKNOWN_SERVER_ERROR
        now = asyncio.get_running_loop().time()
        text = f"{request} for {subject}: {reason}"
        level = logging.WARNING if is_odd or backoff.failing_for(now) >= LASTING else logging.INFO
        latest = self._latest.get((request, reason, level))
        if latest is not None and now < latest.logged_at + REPEAT_AFTER:
            latest.seen_at = now
            latest.text = text
            level = logging.DEBUG
        else:
            if len(self._latest) >= _MAX_KINDS:
                self._latest.clear()
            self._latest[request, reason, level] = _Retry(now, now, text)
        self.log(RETRIES, level, "retrying %s (attempt %d)", text, backoff.failures + 2)

    def failing(self, now: float) -> list[str]:
        """The requests whose retries are under way, and have been logged as warnings."""
        return [
            retry.text
            for (_, _, level), retry in self._latest.items()
            if level == logging.WARNING and now < retry.seen_at + _CURRENT
        ]


def listed(partitions: Iterable[tuple[str, int]]) -> str:
    """Name partitions for a log line, such as "orders-0, orders-1". A long list is cut."""
    names = [f"{topic}-{index}" for topic, index in partitions]
    more = f" and {len(names) - _MAX_LISTED} more" if len(names) > _MAX_LISTED else ""
    return ", ".join(names[:_MAX_LISTED]) + more or "no partitions"
