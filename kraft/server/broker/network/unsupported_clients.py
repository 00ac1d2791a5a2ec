"""Reports clients that are too old for Kafka 4, or that ask for streams groups.

Such clients often fail without a word: an old consumer reads records, and never commits.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from kafkawire.apis import APIS
from kafkawire.headers import RequestHeader
from kafkawire.private.clients import UnsupportedClient
from kafkawire.streams_groups import STREAMS_GROUP_HEARTBEAT
from kraft.process.events import Events

STREAMS_REMEDY: Final = "Streams groups are not supported. Set group.protocol=classic in the application."
REMEMBERED_FOR: Final = 3600.0
"""Seconds after its last request for which a client is listed. A listed client gets no second warning."""
MAX_CLIENTS: Final = 100
"""Clients that are listed. Further clients get no warning until an entry expires."""
_LONGEST_CLIENT_ID: Final = 200
_EVENTS: Final = Events("listener")


class _Need(NamedTuple):
    request: str
    remedy: str


class UnsupportedClients:
    """The recent unsupported clients of one broker."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._last_seen: dict[UnsupportedClient, float] = {}

    def note(self, host: str, header: RequestHeader) -> None:
        """Note a request whose key or version the broker does not serve."""
        need = _need_of(header)
        if need is None:
            return
        client = UnsupportedClient((header.client_id or "")[:_LONGEST_CLIENT_ID], host, *need)
        listed = self.recent()
        if client not in listed:
            if len(listed) >= MAX_CLIENTS:
                return
            _EVENTS.warning("client.unsupported", client=client.client_id, host=host, **need._asdict())
        self._last_seen[client] = self._monotonic()

    def recent(self) -> list[UnsupportedClient]:
        """The clients of the last `REMEMBERED_FOR` seconds."""
        since = self._monotonic() - REMEMBERED_FOR
        self._last_seen = {client: at for client, at in self._last_seen.items() if at > since}
        return list(self._last_seen)


def _need_of(header: RequestHeader) -> _Need | None:
    if header.api_key == STREAMS_GROUP_HEARTBEAT:
        return _Need("StreamsGroupHeartbeat", STREAMS_REMEDY)
    api = APIS.get(header.api_key)
    if api is None or not 0 <= header.api_version < api.min_version:
        return None
    return _Need(
        f"{api.name} {header.api_version}",
        "The client is too old for Kafka 4. Upgrade its library, or set its Kafka version to 2.1 or later.",
    )
