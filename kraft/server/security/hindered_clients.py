"""Remembers the clients that a node has just held back or refused, for `kraft doctor`."""

from collections.abc import Callable
from typing import Final

from kafkawire.private.clients import HinderedClient, Hindrance

REMEMBERED_FOR: Final = 30.0
"""Seconds after the latest refusal, or after the end of a wait. Clients repeat a request sooner."""
MAX_CLIENTS: Final = 50
"""Clients for each cause. A further client displaces the one that was hindered longest ago."""
LONGEST_TEXT: Final = 200
_ANONYMOUS: Final = "User:ANONYMOUS"


class HinderedClients:
    """The hindered clients of one node. `now` gives monotonic seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._expiries: dict[Hindrance, dict[HinderedClient, float]] = {cause: {} for cause in Hindrance}

    def note(
        self,
        cause: Hindrance,
        host: str,
        *,
        principal: str = _ANONYMOUS,
        client_id: str | None = None,
        subject: str = "",
        detail: str = "",
        wait: float = 0.0,
    ) -> None:
        """Note a refusal, or a `wait` of so many seconds. The `principal` must be verified, or exist."""
        user = "" if principal == _ANONYMOUS else principal.removeprefix("User:")
        texts = (text[:LONGEST_TEXT] for text in (user, client_id or "", subject, detail))
        client = HinderedClient(cause, host, *texts)
        expiries = self._expiries[cause]
        expiries.pop(client, None)
        if len(expiries) >= MAX_CLIENTS:
            del expiries[next(iter(expiries))]
        expiries[client] = self._now() + wait + REMEMBERED_FOR

    def forget(self, cause: Hindrance) -> None:
        """Forget the clients of a cause whose rules have changed. Those that are still hindered return."""
        self._expiries[cause].clear()

    def recent(self) -> list[HinderedClient]:
        """The clients that are hindered now, or were a moment ago."""
        now = self._now()
        return [
            client
            for expiries in self._expiries.values()
            for client, expiry in expiries.items()
            if expiry > now
        ]
