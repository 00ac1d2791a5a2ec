"""The sponsor of a group's dead letters: the client that last changed the group's keys for dead letters.

Brokers deal with the dead letters by the sponsor's rights. The sponsor is stored among the group's configs,
under a key that no client can set or describe.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

SPONSOR_KEY: Final = "errors.deadletterqueue.sponsor"
_DEAD_LETTER_KEYS: Final = "errors.deadletterqueue."
_TOPIC_KEY: Final = "errors.deadletterqueue.topic.name"


class Sponsor(NamedTuple):
    """A client as ACLs know it."""

    host: str
    principal: str

    def text(self) -> str:
        """The stored form."""
        return f"{self.host} {self.principal}"


def sponsor_of(configs: Mapping[str, str]) -> Sponsor | None:
    """None if the keys were set without an authorizer, or below `Level.BEST_COPY`."""
    host, _, principal = configs.get(SPONSOR_KEY, "").partition(" ")
    return Sponsor(host, principal) if principal else None


def note_sponsor(configs: dict[str, str], named: Iterable[str], client: str) -> None:
    """Update a group's new `configs` after a request that has `named` keys. `client` may be empty."""
    if any(name.startswith(_DEAD_LETTER_KEYS) for name in named):
        configs.pop(SPONSOR_KEY, None)
        if client and configs.get(_TOPIC_KEY):
            configs[SPONSOR_KEY] = client
