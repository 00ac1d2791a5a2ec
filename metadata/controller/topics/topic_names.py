"""Validates topic names by Kafka's rules (`Topic.validate`, `Topic.hasCollision`)."""

import re
from typing import Final, NamedTuple

from kafkawire.errors import ErrorCode, KafkaError
from metadata.image import INTERNAL_TOPICS, TopicsImage, folded_name

MAX_NAME_LENGTH: Final = 249
"""Leaves room for the partition number in the name of its directory."""

SHOWN: Final = 40
"""Characters of an overlong name that its error message shows."""

METADATA_LOG_NAME: Final = "__cluster_metadata"
"""The name of the metadata log and its directory."""

_LEGAL: Final = re.compile(r"[a-zA-Z0-9._-]+", re.ASCII)
_DEVICE: Final = re.compile(r"(con|prn|aux|nul|com[0-9]|lpt[0-9])\.", re.IGNORECASE)
"""Windows reserves these names with any extension. The directory `con-0` of the topic `con` is allowed."""


class NameRules(NamedTuple):
    """The limits that a node's disk sets for topics, whose names are part of their directories' names."""

    ignores_case: bool = False
    reserves_devices: bool = False

    def device_problem(self, name: str) -> str | None:
        """The reason why a topic's directories would be taken for a device, if they would."""
        device = _DEVICE.match(name) if self.reserves_devices else None
        return (
            None if device is None else f"Windows reserves names that begin with '{device[0]}' for a device"
        )


ANY_NAMES: Final = NameRules()


def check_name(name: str) -> None:
    """Raise KafkaError(INVALID_TOPIC_EXCEPTION) for a name that no topic may have."""
    problem = ""
    if not name:
        problem = "the empty string is not allowed"
    elif name in {".", ".."}:
        problem = f"'{name}' is not allowed"
    elif len(name) > MAX_NAME_LENGTH:
        # Kafka's message repeats the name, which may have 32,767 characters.
        shown = f"{name[:SHOWN]}…"
        problem = f"the length of '{shown}' is longer than the max allowed length {MAX_NAME_LENGTH}"
    elif not _LEGAL.fullmatch(name):
        problem = f"'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
    if problem:
        raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"Topic name is invalid: {problem}")


class TakenNames:
    """The names of the existing `topics`, and those that one command has reserved."""

    def __init__(self, topics: TopicsImage, rules: NameRules = ANY_NAMES) -> None:
        self.topics = topics
        self._rules = rules
        self._reserved: dict[str, list[str]] = {}
        """By `folded_name`."""

    def check(self, name: str) -> None:
        """Raise KafkaError(INVALID_TOPIC_EXCEPTION) if another name differs only by '.' and '_'.

        These characters collide in metric names. A name that the disk cannot hold is refused too.
        """
        if problem := self._rules.device_problem(name):
            raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, f"Topic name is invalid: {problem}")
        for other in (*self.topics.names_like(name), *self._reserved.get(folded_name(name), ())):
            collision = f"Topic '{name}' collides with existing topic: {other}"
            if self._rules.ignores_case and other.lower() == name.lower():
                raise KafkaError(
                    ErrorCode.INVALID_TOPIC_EXCEPTION, f"{collision}. This cluster's disks ignore case."
                )
            if other.replace(".", "_") == name.replace(".", "_"):
                raise KafkaError(ErrorCode.INVALID_TOPIC_EXCEPTION, collision)

    def add(self, name: str) -> None:
        """Reserve a checked name."""
        self._reserved.setdefault(folded_name(name), []).append(name)


def check_not_internal(name: str) -> None:
    """Raise KafkaError(INVALID_TOPIC_EXCEPTION) for an internal topic."""
    if name in INTERNAL_TOPICS:
        raise KafkaError(
            ErrorCode.INVALID_TOPIC_EXCEPTION,
            f"Topic '{name}' is internal: only the cluster itself changes it.",
        )
