"""ListOffsets on a new leader that does not yet know its predecessor's high watermark."""

from types import SimpleNamespace
from typing import Any

import pytest

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.messages import request_class
from kraft.server.broker.handlers.records.list_offsets import ListOffsetsHandler
from kraft.server.stepping.turns import Turns


class NewLeader:
    """Replicas that cannot report their end offsets yet."""

    def find(self, topic: str, index: int) -> Any:
        raise KafkaError(ErrorCode.OFFSET_NOT_AVAILABLE, f"{topic}-{index}")


@pytest.mark.parametrize(
    ("version", "code"),
    [
        (1, ErrorCode.LEADER_NOT_AVAILABLE),
        (4, ErrorCode.LEADER_NOT_AVAILABLE),
        (5, ErrorCode.OFFSET_NOT_AVAILABLE),
        (11, ErrorCode.OFFSET_NOT_AVAILABLE),
    ],
)
async def test_old_clients_get_a_code_that_they_know(version: int, code: ErrorCode) -> None:
    make = request_class(ApiKey.LIST_OFFSETS)
    topic = make.ListOffsetsTopic
    asked = topic.ListOffsetsPartition(partition_index=0, timestamp=-1, current_leader_epoch=-1)
    message = make(isolation_level=0, topics=[topic(name="t", partitions=[asked])])
    context: Any = SimpleNamespace(replicas=NewLeader(), turns=Turns(lambda: 0.0))
    request: Any = SimpleNamespace(body=b"", version=version)
    response: Any = context.turns.begin(ListOffsetsHandler(context)(request, message))
    assert response.topics[0].partitions[0].error_code == code
