"""Reads and changes the configs that are set on a topic itself."""

from __future__ import annotations

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kafkawire.protocol.configs.incremental_alter_configs import (
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
)
from kraft.client.admin import Admin
from kraft.operations.errors import check, translated
from kraft.operations.requests import ask_controller
from kraft.operations.target import Target


async def fetch_overrides(target: Target, name: str) -> dict[str, str]:
    """The topic's own configs."""
    with translated():
        return await Admin(target.cluster).topic_configs(name)


async def alter_overrides(
    target: Target, name: str, values: Mapping[str, str | None], *, validate_only: bool
) -> None:
    """Set each value; None removes a key."""
    resource = IncrementalAlterConfigsRequest.AlterConfigsResource
    configs = [
        resource.AlterableConfig(name=k, config_operation=int(v is None), value=v) for k, v in values.items()
    ]
    request = IncrementalAlterConfigsRequest(
        resources=[resource(resource_type=2, resource_name=name, configs=configs)],
        validate_only=validate_only,
    )
    response = await ask_controller(
        target, ApiKey.INCREMENTAL_ALTER_CONFIGS, request, IncrementalAlterConfigsResponse
    )
    check(response.responses[0].error_code, response.responses[0].error_message)
