"""`cub kafka-ready` and `ub kafka-ready` of Confluent's images: wait for a number of brokers."""

import asyncio

from cli.image.tools.frame import ToolParser, client_settings, connected, run_tool
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.requests import repeat_until
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.process.complaints import complain


def main(arguments: list[str]) -> int:
    """Run the tool; returns the exit status."""
    parser = ToolParser("cub", "kraft cluster")
    parser.add_argument("command", choices=["kafka-ready"])
    parser.add_connection(
        "--config", "-c", address_synonyms=["-b", "--bootstrap_broker_list", "--bootstrap-servers"]
    )
    parser.add_argument("brokers", type=int)
    parser.add_argument("seconds", type=float)
    options = parser.read(arguments)

    async def work() -> int:
        now = asyncio.get_running_loop().time
        deadline = now() + options.seconds
        async with connected(client_settings(options), options.seconds) as target:

            async def count() -> int:
                try:
                    await fetch_topics(target, ())
                except OperationError as error:
                    if error.kind is not FailureKind.UNAVAILABLE:
                        raise
                    return 0
                return len(target.cluster.brokers)

            found = await repeat_until(count, lambda number: number >= options.brokers, deadline - now())
        if found < options.brokers:
            return complain(f"Expected {options.brokers} brokers but found only {found}.")
        return 0

    return run_tool(work)
