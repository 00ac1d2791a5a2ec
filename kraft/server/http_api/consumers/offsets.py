"""Commits and looks up a group's offsets with their metadata, also for a consumer that is no member."""

from collections.abc import Iterable

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.frequent.group_client import OffsetCommitResponse
from kafkawire.frequent.group_traffic import CommittedTopic, OffsetCommitRequest
from kraft.client.connections import WITH_TOPIC_IDS
from kraft.client.consuming.groups.requests import SessionOptions, fetch_commits
from kraft.client.consuming.membership import GroupMetadata
from kraft.client.consuming.offset_lookup import TopicPartition
from kraft.client.coordinators import Coordinator
from kraft.server.http_api.consumers.bodies import PartitionOffset
from kraft.server.http_api.errors import RestCode, RestError

_REBALANCES = (ErrorCode.REBALANCE_IN_PROGRESS, ErrorCode.ILLEGAL_GENERATION, ErrorCode.UNKNOWN_MEMBER_ID)


async def commit(
    coordinator: Coordinator, member: GroupMetadata, topics: list[CommittedTopic], timeout: float
) -> None:
    """Raises one of FAILURES."""
    if not topics:
        return
    request = OffsetCommitRequest(
        group_id=member.group_id,
        generation=member.generation,
        member_id=member.member_id,
        instance_id=None,
        retention_ms=-1,
        topics=topics,
    )
    newest = WITH_TOPIC_IDS if all(topic.topic_id for topic in topics) else None
    await coordinator.ask(ApiKey.OFFSET_COMMIT, request, _commit_error, timeout, newest=newest)


def _commit_error(response: OffsetCommitResponse) -> ErrorCode:
    code = ErrorCode.of(next((result.error_code for result in response.results if result.error_code), 0))
    if code in _REBALANCES:
        reason = f"The group refuses the commit with {code.name}: other members may have the partitions."
        raise RestError(RestCode.KAFKA_ERROR, f"{reason} A subscribed instance rejoins at its next read.")
    if code is ErrorCode.UNKNOWN_TOPIC_ID:
        raise KafkaError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "a topic of the commit was deleted")
    return code


async def committed(
    coordinator: Coordinator, options: SessionOptions, partitions: Iterable[TopicPartition]
) -> list[PartitionOffset]:
    """Partitions without an offset are left out. Raises one of FAILURES."""
    commits = await fetch_commits(coordinator, options, partitions)
    return [PartitionOffset(*key, found.offset, found.metadata or "") for key, found in commits.items()]
