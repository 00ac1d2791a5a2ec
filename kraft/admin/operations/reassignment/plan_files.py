"""Reads and writes the JSON format of Kafka's `kafka-reassign-partitions`."""

import json
import re
from collections.abc import Mapping
from typing import Annotated, Final, Literal, NamedTuple

import msgspec

from kraft.admin.operations.errors import invalid
from kraft.admin.operations.topics.lookup import PartitionKey

ReplicaLists = Mapping[PartitionKey, tuple[int, ...]]
ReplicaHomes = Mapping[tuple[int, str], list[PartitionKey]]
"""Partitions by the broker and the log directory that are to hold a replica."""

_PROPOSED: Final = re.compile(r"Proposed partition reassignment configuration\s*")
_CURRENT: Final = re.compile(r"Current partition replica assignment\s*(?=\{.*Save this to use)", re.DOTALL)
"""The headings before the plan of `--generate`, and before the way back of `--execute`."""
_ADVICE: Final = "Make a plan with `kraft reassign plan --save FILE`."


class PlanFileEntry(msgspec.Struct, frozen=True, omit_defaults=True):
    """The wanted replicas of a partition."""

    topic: str
    partition: int
    replicas: Annotated[tuple[int, ...], msgspec.Meta(min_length=1)]
    log_dirs: tuple[str, ...] = ()


class PlanFile(msgspec.Struct, frozen=True, kw_only=True):
    """A whole file."""

    version: Literal[1] = 1
    partitions: tuple[PlanFileEntry, ...]


class WantedPlacement(NamedTuple):
    """The brokers of each partition, and the log directories that a plan has chosen."""

    replicas: ReplicaLists
    homes: ReplicaHomes


def plan_file(replicas: ReplicaLists) -> PlanFile:
    """The document for the wanted replicas."""
    return PlanFile(partitions=tuple(PlanFileEntry(*key, brokers) for key, brokers in replicas.items()))


def parse_plan_file(text: str) -> WantedPlacement:
    """Read a document, or the saved output of Kafka's tool. Raises OperationError."""
    replicas: dict[PartitionKey, tuple[int, ...]] = {}
    homes: dict[tuple[int, str], list[PartitionKey]] = {}
    for entry in _document(text.removeprefix("\ufeff")).partitions:
        name = f"{entry.topic}-{entry.partition}"
        key = (entry.topic, entry.partition)
        if key in replicas:
            raise invalid(f"the plan lists {name} twice", "Remove one entry.")
        if len(set(entry.replicas)) < len(entry.replicas):
            raise invalid(f"the plan lists a broker twice for {name}", "Correct its replicas.")
        if set(entry.log_dirs) - {"any"} and len(entry.log_dirs) != len(entry.replicas):
            reason = f"the plan has unequal numbers of replicas and log directories for {name}"
            raise invalid(reason, 'Give each replica a path or "any".')
        replicas[key] = entry.replicas
        for broker, path in zip(entry.replicas, entry.log_dirs, strict=False):
            if path != "any":
                homes.setdefault((broker, path), []).append(key)
    return WantedPlacement(replicas, homes)


def _document(text: str) -> PlanFile:
    heading = _PROPOSED.search(text) or _CURRENT.search(text)
    try:
        value = json.JSONDecoder().raw_decode(text, heading.end())[0] if heading else json.loads(text)
        return msgspec.convert(value, PlanFile)
    except json.JSONDecodeError as error:
        raise invalid(f"the plan is invalid in line {error.lineno}: {error.msg}", _ADVICE) from None
    except (msgspec.ValidationError, ValueError, RecursionError) as error:
        raise invalid(f"the plan is invalid: {error}", _ADVICE) from None
