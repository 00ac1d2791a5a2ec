"""Finds the dead letters of one failed record, which has a dead letter for each group in which it failed."""

from hashlib import blake2b
from typing import Final, NamedTuple

import msgspec

from kafkawire.records import DecodedRecord
from kraft.sdk.flows.dead_letters import origin_of

MOST_RECORDS: Final = 250_000
"""The failed records that one replay remembers. Any further record returns once for each of its groups."""
_MOST_LETTERS: Final = 100
"""The dead letters that are remembered of one record."""


class Failure(NamedTuple):
    """The place of a dead letter, and the group that has written the dead letter, if that is known."""

    partition: int
    offset: int
    group: str | None

    @staticmethod
    def of_letter(partition: int, letter: DecodedRecord) -> Failure:
        """Describe a record of the dead letter topic."""
        origin = origin_of(letter.headers)
        return Failure(partition, letter.offset, origin and origin.group)


class FailedRecords:
    """The dead letters that a replay has chosen, by their record."""

    def __init__(self) -> None:
        self._failures: dict[bytes, list[Failure]] = {}

    def add(self, partition: int, letter: DecodedRecord) -> bool:
        """Remember a dead letter. Returns False if an earlier dead letter has the same record."""
        identity = _identity(letter)
        if identity is None or (identity not in self._failures and len(self._failures) >= MOST_RECORDS):
            return True
        if len(failures := self._failures.setdefault(identity, [])) >= _MOST_LETTERS:
            return True
        failures.append(Failure.of_letter(partition, letter))
        return len(failures) == 1

    def others(self, partition: int, letter: DecodedRecord) -> list[Failure]:
        """The other dead letters of the same record."""
        failures = self._failures.get(_identity(letter) or b"", ())
        return [failure for failure in failures if failure[:2] != (partition, letter.offset)]


def _identity(letter: DecodedRecord) -> bytes | None:
    """Key and value count too, because a recreated topic has other records at the same offsets."""
    origin = origin_of(letter.headers)
    if origin is None or origin.offset is None:
        return None
    fields = origin.topic, origin.partition, origin.offset, letter.key, letter.value
    return blake2b(msgspec.msgpack.encode(fields), digest_size=16).digest()
