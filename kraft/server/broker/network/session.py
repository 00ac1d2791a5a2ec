"""The facts that a broker knows about the client of one connection."""

from typing import Final

from kafkawire.access.acls import ANONYMOUS
from kafkawire.batches.header import COMPRESSION_MASK
from kafkawire.errors import ErrorCode
from kraft.server.broker.access.grants import Grants
from kraft.server.broker.quotas.account import QuotaAccount
from kraft.server.config.values import SecurityProtocol
from metadata.image import INTERNAL_TOPICS

MAX_LISTED_PARTITIONS: Final = 10_000
"""Size at which `listed_partitions` is cleared. Lag monitors list offsets without ever fetching."""
NO_FETCH_LIMIT: Final = 2**31 - 1
MAX_EARLY_RESPONSES: Final = 8
"""The long polls of one connection that may end early while the client gets no records."""


class ClientSession:
    """Who the client is, and what handlers remember about the client. A session ends with its connection."""

    def __init__(
        self,
        listener: str,
        address: tuple[str, int] = ("", 0),
        software: tuple[str, str] = ("unknown", "unknown"),
        principal: str = ANONYMOUS,
    ) -> None:
        self.listener = listener
        """The name of the client's listener, which selects the advertised addresses."""
        self.address = address
        self.software = software
        """The name and version of the client's library (KIP-511)."""
        self.principal = principal
        self.has_delegation_token = False
        """Whether the client has logged in with a delegation token."""
        self.protocol = SecurityProtocol.PLAINTEXT

        self.grants = Grants()
        self.quota_account: QuotaAccount | None = None
        self.fetch_limit = NO_FETCH_LIMIT
        """The bytes that quotas leave to the current fetch, beside its first batch. 0 throttles the fetch."""
        self.last_large_write: tuple[bytes, int] | None = None
        """The topic id and the partition of the client's latest large batch."""
        self.accepted_batches = [0] * (COMPRESSION_MASK + 1)
        """Produced batches by codec, for sampling. Negative after an invalid record."""
        self.listed_partitions: set[tuple[bytes, int]] = set()
        """Partitions whose offsets the client has listed since its last waiting fetch."""
        self.fetches_with_records = 0
        """The responses that had records since the latest `take_early_response`."""
        self._early_responses = MAX_EARLY_RESPONSES
        self.lost_leaders: dict[int, float] = {}
        """The lost brokers that the client has been told of, with the times at which their links broke."""

    @property
    def peer(self) -> str:
        """The address, as log events show it."""
        return f"{self.address[0]}:{self.address[1]}"

    def write_refusal(self, topic: str) -> ErrorCode | None:
        """The reason why this client may not produce to the topic, or None.

        Produce asks before it appends a batch, and before it adds a partition to a transaction. Only
        coordinators write to the internal topics.
        """
        return ErrorCode.INVALID_TOPIC_EXCEPTION if topic in INTERNAL_TOPICS else None

    def take_early_response(self) -> bool:
        """Whether a long poll may end now, because another request waits behind the poll.

        An early response makes the client fetch again. A client that always has a second request in flight
        would then spin, and an idle client would fetch more often. So a connection begins with a few early
        responses, and earns each further one with a response that has records.
        """
        earned = min(self._early_responses + self.fetches_with_records, MAX_EARLY_RESPONSES)
        self._early_responses = max(earned - 1, 0)
        self.fetches_with_records = 0
        return earned > 0

    def offset_listed(self, partition: tuple[bytes, int]) -> None:
        """Note that the client has listed an offset of this partition."""
        if len(self.listed_partitions) == MAX_LISTED_PARTITIONS:
            self.listed_partitions.clear()
        self.listed_partitions.add(partition)
