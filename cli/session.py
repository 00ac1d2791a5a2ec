"""Runs one command against a cluster, and turns each failure into one line."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable, Callable, Coroutine
from typing import Final

from cli.output import discard_output
from kafkawire.errors import ErrorCode, KafkaError
from kraft.client.admin import Admin
from kraft.client.cluster import Cluster, parse_bootstrap
from kraft.client.connections import CONNECTION_FAILURES, failure_reason
from kraft.complaints import FAILURE, MISUSE, complain

_ADVICE: Final = {
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: "See `kraft topics list`.",
    ErrorCode.TOPIC_ALREADY_EXISTS: "Choose another name, or delete the topic first.",
    ErrorCode.INVALID_TOPIC_EXCEPTION: "Choose another name.",
    ErrorCode.INVALID_PARTITIONS: "Correct --partitions.",
    ErrorCode.INVALID_REPLICATION_FACTOR: "Correct --replication-factor, or start more brokers.",
    ErrorCode.INVALID_CONFIG: "Correct --config.",
}
_NO_BROKER: Final = (
    "Check --bootstrap-server. If the broker is running, see its log: "
    "it refuses clients until it has registered with the controllers."
)


def administer(task: str, bootstrap: str, work: Callable[[Admin], Awaitable[None]]) -> int:
    """Run `work` with an admin client, as `run_session` does."""

    async def session() -> int:
        async with Cluster(bootstrap) as cluster:
            await work(Admin(cluster))
        return 0

    return run_session(task, bootstrap, session)


def run_session(task: str, bootstrap: str, session: Callable[[], Coroutine[None, None, int]]) -> int:
    """Run `session` and return the exit status. `task` completes "cannot …" in an error."""
    try:
        parse_bootstrap(bootstrap)
    except ValueError as error:
        return complain(f"--bootstrap-server: {error}", MISUSE, advice="Write it like localhost:9092.")
    try:
        status = asyncio.run(session())
        sys.stdout.flush()
    except BrokenPipeError:  # as in `kraft topics list | head -1`
        discard_output()
        return FAILURE
    except KafkaError as error:
        advice = _ADVICE.get(error.code, "See `kraft cluster` and the brokers' logs.")
        return complain(f"cannot {task}: {_reason(error)} ({error.code.name})", advice=advice)
    except CONNECTION_FAILURES as error:
        return complain(f"cannot {task}: {failure_reason(error)}", advice=_NO_BROKER)
    except UnicodeError as error:
        return complain(f"cannot {task}: {error}", MISUSE, advice="Check the names for invalid characters.")
    return status


def _reason(error: KafkaError) -> str:
    if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return "the topic does not exist"
    return error.message.rstrip(".") or "the broker refused the request"
