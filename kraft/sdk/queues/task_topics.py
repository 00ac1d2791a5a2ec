"""Creates a topic for the tasks of a framework."""

import logging
from collections.abc import Mapping
from functools import partial

from kafkawire.errors import ErrorCode, KafkaError
from kraft.sdk.client import Client
from kraft.sdk.queues.group_settings import KEEPS_TASKS
from kraft.sdk.runtime import ClientRuntime

_log = logging.getLogger(__name__)


async def create_task_topic(
    runtime: ClientRuntime,
    name: str,
    *,
    partitions: int | None = None,
    replicas: int | None = None,
    config: Mapping[str, str | float | bool] | None = None,
) -> None:
    """Create a missing topic. The topic keeps its unfinished tasks if the cluster has that setting."""
    create = partial(Client(runtime).topic(name).create, partitions=partitions, replicas=replicas)
    try:
        await create(config={KEEPS_TASKS: True, **(config or {})}, exist_ok=True)
    except KafkaError as error:
        if error.code not in (ErrorCode.INVALID_CONFIG, ErrorCode.POLICY_VIOLATION):
            raise
        await create(config=config, exist_ok=True)
        if "retention.ms" not in (config or {}):
            _log.warning(
                "topic %s cannot keep unfinished tasks on this cluster, so retention deletes a task that "
                "waits longer than the cluster's retention time. To choose that time, set retention.ms on "
                "the topic, and in topic_config for new topics",
                name,
            )
