"""Reads the JSON files in which Kafka's tools take a list of partitions."""

from pathlib import Path
from typing import Literal

import msgspec

from cli.contexts.client_settings import read_text
from kraft.admin.operations.errors import invalid


class ListedPartition(msgspec.Struct):
    """An entry of a file. A tool's subclass adds its own fields."""

    topic: str
    partition: int


class _File[Entry: ListedPartition](msgspec.Struct):
    partitions: list[Entry]
    version: Literal[1] = 1


def read_partitions[Entry: ListedPartition](file: str, entry: type[Entry]) -> list[Entry]:
    """The entries of a file. Raises OperationError."""
    try:
        entries = msgspec.json.decode(read_text(Path(file)), type=_File[entry]).partitions  # type: ignore[valid-type]
    except msgspec.DecodeError as error:
        raise invalid(f"{file}: {error}") from None
    if len({(partition.topic, partition.partition) for partition in entries}) < len(entries):  # type: ignore[attr-defined]
        raise invalid(f"{file} contains duplicate topic partitions")
    return entries
