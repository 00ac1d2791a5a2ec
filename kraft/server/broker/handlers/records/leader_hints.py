"""Names the leader to a client that asked the wrong broker, which saves a Metadata request (KIP-951)."""

from collections.abc import Iterable, Sequence

from kafkawire.codec.primitives import TopicRef
from kafkawire.errors import ErrorCode
from kafkawire.fetch import FetchResult
from kafkawire.frequent.endpoints import NodeEndpoint
from kafkawire.produce import ProduceResult
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.stepping.steps import in_chunks
from metadata.image import MetadataImage

_HINTED = frozenset({ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.FENCED_LEADER_EPOCH})

LeaderHint = tuple[int, int]
"""(leader id, leader epoch)."""


def leader_hint(context: BrokerContext, topic: TopicRef, index: int, code: int) -> LeaderHint | None:
    """The partition's leader, if `code` says that the client's is outdated. None while disconnected."""
    if code not in _HINTED or context.replicas.is_disconnected:
        return None
    partition = context.metadata.image.topics.partition(topic, index)
    if partition is None or not partition.has_leader:
        return None
    return partition.leader, partition.leader_epoch


def hints_in_steps(results: Sequence[ProduceResult | FetchResult]) -> Steps[set[LeaderHint]]:
    """The distinct hints of many results."""
    hints: set[LeaderHint] = set()
    yield from in_chunks(
        lambda some: hints.update(result.leader for result in some if result.leader), results
    )
    return hints


def endpoints_of_hints(
    image: MetadataImage, listener: str, hints: Iterable[LeaderHint]
) -> list[NodeEndpoint]:
    """The distinct endpoints of the hinted leaders."""
    endpoints = []
    for broker_id in sorted({broker_id for broker_id, _ in hints}):
        broker = image.brokers.get(broker_id)
        endpoint = broker.endpoint(listener) if broker is not None else None
        if broker is not None and endpoint is not None:
            endpoints.append(NodeEndpoint(broker_id, endpoint.host, endpoint.port, broker.rack))
    return endpoints
