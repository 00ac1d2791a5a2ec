"""The GUID of a schema. Two schemas are the same if their GUIDs are equal."""

import hashlib
import uuid
from collections.abc import Iterable

import msgspec


def guid_of(
    text: str, references: Iterable[tuple[str, str, int]], metadata: object = None, rule_set: object = None
) -> uuid.UUID:
    """The MD5 of a stored text, of each reference's name, subject and version, and of the data contract.

    Without metadata and rules, the digest follows Confluent's recipe. Those two count as sorted JSON.
    """
    digest = hashlib.md5(text.encode(), usedforsecurity=False)
    for name, subject, version in references:
        digest.update((name + subject).encode() + version.to_bytes(4, signed=True))
    for mark, part in ((b"\x01", metadata), (b"\x02", rule_set)):
        if part is not None:
            digest.update(mark + msgspec.json.encode(part, order="sorted"))
    return uuid.UUID(bytes=digest.digest())
