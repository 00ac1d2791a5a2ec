"""`kafka-run-class`, for the classes of the tools that this image has."""

from importlib import import_module
from typing import Final

from kraft.process.complaints import complain

_MODULES: Final = {
    "AclCommand": "acls",
    "BrokerApiVersionsCommand": "api_versions",
    "ConfigCommand": "configs",
    "ConsoleConsumer": "console_consumer",
    "ConsoleProducer": "console_producer",
    "ConsumerGroupCommand": "consumer_groups",
    "GetOffsetShell": "get_offsets",
    "TopicCommand": "topics",
}
"""By the class without its package, which differs between Kafka's releases."""


def main(arguments: list[str]) -> int:
    """Run the tool of the first argument's class; returns the exit status."""
    if not arguments or (module := _MODULES.get(arguments[0].rpartition(".")[2])) is None:
        return complain("this image has no Java, and no tool for that class", advice="See `kraft --help`.")
    return int(import_module(f"cli.image.tools.{module}").main(arguments[1:]))
