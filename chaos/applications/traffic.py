"""Watches an application's requests, to aim faults at writes and to detect when the application is idle."""

from collections.abc import Callable

from chaos.cluster.machines.loops import Simulator
from chaos.cluster.machines.streams import StreamEnd
from kafkawire.apis import ApiKey
from kafkawire.headers import parse_request_header
from kafkawire.messages import decode_request

WRITES = frozenset({ApiKey.PRODUCE, ApiKey.OFFSET_COMMIT, ApiKey.TXN_OFFSET_COMMIT, ApiKey.END_TXN})
_OF_QUEUES = (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE)
CLIENT_TIMEOUT = 35.0
"""Seconds within which a client with the default request timeout closes a silent connection."""


class Traffic:
    """The requests of all processes of an application. `on_write` gets the sender and the API of a write."""

    def __init__(
        self, simulator: Simulator, session: float, on_write: Callable[[StreamEnd, ApiKey], None]
    ) -> None:
        self._simulator = simulator
        self._on_write = on_write
        self.before_produce: Callable[[StreamEnd], None] = lambda _: None
        self.last_work = simulator.now
        """The time of the last write or join. A repeated commit of the same offsets does not count."""
        self.longest_session = session
        """The longest session timeout of any group member, in seconds. Classic members choose their own."""
        self._commits: set[int] = set()
        self._last_requests: dict[StreamEnd, float] = {}

    def sent(self, end: StreamEnd, frame: memoryview) -> None:
        """Note a request. `frame` begins after the size."""
        header = parse_request_header(frame)
        key = ApiKey(header.api_key)
        body = frame[header.body :]
        self._last_requests[end] = self._simulator.now
        if key is ApiKey.JOIN_GROUP:
            session = decode_request(key, header.api_version, body).session_timeout_ms / 1000
            self.longest_session = max(self.longest_session, session)
            self.last_work = self._simulator.now
        elif key is ApiKey.OFFSET_COMMIT:
            if (commit := hash(bytes(body))) in self._commits:
                return
            self._commits.add(commit)
        if key in WRITES or (key in _OF_QUEUES and _acknowledges(key, header.api_version, body)):
            self.last_work = self._simulator.now
            self._on_write(end, key)

    def sending(self, end: StreamEnd, frame: memoryview) -> None:
        """Note a request before it leaves. `frame` begins after the size."""
        if int.from_bytes(frame[:2]) == ApiKey.PRODUCE:
            self.before_produce(end)

    @property
    def is_stalled(self) -> bool:
        """Whether a client may still wait for a response on a silent connection."""
        earliest = self._simulator.now - CLIENT_TIMEOUT
        return any(end.silent and not end.closed and at > earliest for end, at in self._last_requests.items())


def _acknowledges(key: ApiKey, version: int, body: memoryview) -> bool:
    topics = decode_request(key, version, body).topics
    return any(partition.acknowledgement_batches for topic in topics for partition in topic.partitions)
