"""Maps the commands and flags of Kafka's scripts and of rpk to their equivalents in `kraft`."""

from collections.abc import Container
from typing import Final

_SYNONYMS: Final = {
    "cluster": ("health", "status"),
    "consume": ("messages", "search", "tail"),
    "groups list": ("lag", "consumers", "consumer-groups", "offsets"),
    "add": ("create",),
    "create": ("add", "grant"),
    "delete": ("remove", "revoke"),
    "get": ("describe", "list"),
    "reset": ("reset-offsets", "seek", "rewind"),
    "set": ("add", "alter", "create"),
    "truncate": ("purge", "delete-records", "trim-prefix"),
    "--from beginning": ("--from-beginning",),
    "--limit N": ("--max-messages",),
    "--to beginning": ("--to-earliest",),
    "--to end": ("--to-latest",),
    "--to OFFSET": ("--to-offset",),
    "--to TIME": ("--to-datetime", "--by-duration"),
}


def advice_on(word: str, known: Container[str]) -> str:
    """A sentence about an unknown command or flag, or an empty text. `known` has the valid words."""
    if word in ("--replication-factor", "-r") and "--partitions" in known:
        return "`kraft reassign plan --topic TOPIC --replication-factor N` changes the replicas."
    for ours, theirs in _SYNONYMS.items():
        if word in theirs and ours.split()[0] in known:
            return f"Did you mean {ours!r}?"
    return ""
