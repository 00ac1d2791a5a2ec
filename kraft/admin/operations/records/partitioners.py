"""Reads the name of a partitioner."""

from kraft.admin.operations.errors import invalid
from kraft.client.producing.partitioners import Partitioner


def parse_partitioner(text: str) -> Partitioner:
    """Read a hash's name, or a value of librdkafka's `partitioner`; raises OperationError."""
    try:
        return Partitioner(text.lower().removesuffix("_random").replace("consistent", "crc32"))
    except ValueError:
        raise invalid(f"{text!r} is not a partitioner", f"Use {', '.join(Partitioner)}.") from None
