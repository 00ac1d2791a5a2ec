"""A refused DeleteTopics gets an error that its version knows."""

from pathlib import Path

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from tests.security.sasl.logins import node_config, running


async def test_a_disabled_deletion_is_an_invalid_request_below_version_3(tmp_path: Path) -> None:
    async with running(node_config(tmp_path, {"delete.topic.enable": "false"})) as node:
        client = await node.connect("OPEN")
        codes = []
        for version in (1, 2, 3):
            response = await client.call(ApiKey.DELETE_TOPICS, version, topic_names=["t"], timeout_ms=20_000)
            codes.append(response.responses[0].error_code)
    assert codes == [ErrorCode.INVALID_REQUEST, ErrorCode.INVALID_REQUEST, ErrorCode.TOPIC_DELETION_DISABLED]
