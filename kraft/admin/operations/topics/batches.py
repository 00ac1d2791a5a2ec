"""Creates and grows many topics in few requests. Each function returns the refusals by topic."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.create_partitions import CreatePartitionsRequest, CreatePartitionsResponse
from kafkawire.protocol.topics.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kraft.admin.operations.errors import OperationError, invalid, refusal
from kraft.admin.operations.requests import ask_controller, check_lengths, timeout_ms
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.limits import MAX_PARTITIONS, MAX_REPLICATION_FACTOR
from kraft.admin.operations.units import parse_config_value

NewTopic = CreateTopicsRequest.CreatableTopic

_RECORDS_AT_ONCE: Final = 2000
"""A controller refuses a request that needs more than 10,000 metadata records."""
_DEFAULT_PARTITIONS: Final = 20
"""A high guess at the cluster's num.partitions."""


def batches[T](items: Iterable[T], records: Callable[[T], int]) -> Iterator[list[T]]:
    """Split changes into requests. `records` estimates the metadata records of a change."""
    batch = list[T]()
    total = 0
    for item in items:
        if batch and total + records(item) > _RECORDS_AT_ONCE:
            yield batch
            batch = []
            total = 0
        batch.append(item)
        total += records(item)
    if batch:
        yield batch


def new_topic(name: str, partitions: int, replication_factor: int, configs: Mapping[str, str]) -> NewTopic:
    """A request's entry. -1 is the cluster's default, and values may have units. Raises OperationError."""
    if not (-1 <= partitions <= MAX_PARTITIONS and -1 <= replication_factor <= MAX_REPLICATION_FACTOR):
        raise invalid("a count is out of range", "Correct the partitions or the replication factor.")
    check_lengths(chain([name], *configs.items()))
    try:
        values = [
            NewTopic.CreatableTopicConfig(key, parse_config_value(key, configs[key])) for key in configs
        ]
    except OperationError as error:
        raise invalid(error.reason, error.next_step, ErrorCode.INVALID_CONFIG) from None
    return NewTopic(name, partitions, replication_factor, configs=values)


async def request_topics(
    target: Target, topics: list[NewTopic], *, validate_only: bool
) -> list[CreateTopicsResponse.CreatableTopicResult]:
    """Send one request, and return its results."""
    response = await ask_controller(
        target,
        ApiKey.CREATE_TOPICS,
        CreateTopicsRequest(topics, timeout_ms(target), validate_only),
        CreateTopicsResponse,
        codes=lambda got: [result.error_code for result in got.topics],
    )
    return response.topics


async def create_topics(
    target: Target, topics: Sequence[NewTopic], *, validate_only: bool
) -> dict[str, OperationError]:
    """Create topics. Only with `validate_only` is an existing topic refused: a retry finds its topics."""
    harmless = (ErrorCode.NONE, ErrorCode.NONE if validate_only else ErrorCode.TOPIC_ALREADY_EXISTS)

    def records(topic: NewTopic) -> int:
        return (
            1
            + len(topic.configs)
            + max(topic.num_partitions, _DEFAULT_PARTITIONS * (topic.num_partitions < 0))
        )

    return {
        result.name: refusal(result.error_code, result.error_message, needs="CREATE")
        for batch in batches(topics, records)
        for result in await request_topics(target, batch, validate_only=validate_only)
        if result.error_code not in harmless
    }


async def add_partitions(
    target: Target, counts: Mapping[str, int], *, validate_only: bool
) -> dict[str, OperationError]:
    """Raise the number of partitions of each topic to its count."""
    failures = {}
    for names in batches(counts, counts.__getitem__):
        topics = [CreatePartitionsRequest.CreatePartitionsTopic(name, counts[name]) for name in names]
        response = await ask_controller(
            target,
            ApiKey.CREATE_PARTITIONS,
            CreatePartitionsRequest(
                topics=topics, timeout_ms=timeout_ms(target), validate_only=validate_only
            ),
            CreatePartitionsResponse,
            codes=lambda got: [result.error_code for result in got.results],
        )
        for result in response.results:
            if result.error_code:
                failures[result.name] = refusal(result.error_code, result.error_message, needs="ALTER")
    return failures
