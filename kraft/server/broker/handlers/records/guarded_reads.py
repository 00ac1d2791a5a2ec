"""Checks a consumer's right before each read of a partition, so a revocation also ends a waiting fetch."""

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchPartition, FetchResult
from kraft.server.broker.access.rights import ClientRights
from kraft.server.broker.handlers.records.client_reads import ClientReads
from kraft.server.broker.network.dispatch import Request
from logstore.log import EMPTY_SLICE

_READ = AclOperation.READ


def refusal(
    rights: ClientRights, request: Request, part: FetchPartition, name: str | None
) -> ErrorCode | None:
    """The error code if the client may not read the partition. `name` is the session's name of the topic."""
    if name is None:
        return rights.topic_refusal(request, _READ, part.topic)
    # The session remembers the name, also after the topic's deletion.
    is_allowed = rights.allows(request, _READ, ResourceType.TOPIC, name)
    return None if is_allowed else ErrorCode.TOPIC_AUTHORIZATION_FAILED


class GuardedReads:
    """The reads of one request."""

    __slots__ = ("_reads", "_request", "_rights")

    def __init__(self, reads: ClientReads, rights: ClientRights, request: Request) -> None:
        self._reads = reads
        self._rights = rights
        self._request = request

    def read(
        self,
        part: FetchPartition,
        name: str | None,
        max_bytes: int,
        *,
        read_committed: bool,
        at_least_one: bool,
    ) -> FetchResult:
        """See `ClientReads`. A refusal names no leader, so it is the same whether or not the topic exists."""
        if (code := refusal(self._rights, self._request, part, name)) is not None:
            return _refused(part, code)
        return self._reads.read(
            part, name, max_bytes, read_committed=read_committed, at_least_one=at_least_one
        )


class ReplicaRefusals(GuardedReads):
    """The results of a client that claims to be a replica. As in Kafka, only CLUSTER_ACTION counts."""

    __slots__ = ("_is_allowed",)

    def __init__(self, reads: ClientReads, rights: ClientRights, request: Request) -> None:
        super().__init__(reads, rights, request)
        self._is_allowed = rights.allows(
            request, AclOperation.CLUSTER_ACTION, ResourceType.CLUSTER, CLUSTER_NAME
        )

    def read(
        self,
        part: FetchPartition,
        name: str | None,
        max_bytes: int,
        *,
        read_committed: bool,
        at_least_one: bool,
    ) -> FetchResult:
        """Always an error, and never records."""
        if self._is_allowed:
            return self._reads.not_a_replica(part)
        return _refused(part, ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def _refused(part: FetchPartition, code: ErrorCode) -> FetchResult:
    return FetchResult(part.topic, part.partition, code, -1, -1, -1, None, -1, EMPTY_SLICE, None)
