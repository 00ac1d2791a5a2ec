"""Finds the stored quota that applies to a client, and the clients that share the quota (KIP-55, KIP-612)."""

from collections.abc import Mapping
from enum import Enum
from hashlib import blake2b
from ipaddress import IPv6Address, ip_address
from typing import Final, NamedTuple

from kafkawire.shared_map import changed_keys
from metadata.image import QuotaEntity
from metadata.records import QuotaEntityPart

USER = "user"
CLIENT_ID = "client-id"
IP = "ip"
LONGEST_NAME: Final = 100
"""Characters of a name that are kept. A client id may have 32 KB."""

StoredQuotas = Mapping[QuotaEntity, Mapping[str, float]]


class QuotaKind(Enum):
    """The keys of quotas."""

    PRODUCE = "producer_byte_rate"
    FETCH = "consumer_byte_rate"
    REQUEST = "request_percentage"
    MUTATION = "controller_mutation_rate"
    CONNECTION = "connection_creation_rate"


class Limit(NamedTuple):
    """A quota as it applies to one client. `entity` is the stored entity, which may have defaults."""

    rate: float
    entity: QuotaEntity
    bucket: tuple[str, ...]
    """The entity's types, each followed by the client's name. Clients with equal buckets share the rate."""


def client_limits(stored: StoredQuotas, user: str, client_id: str) -> dict[QuotaKind, Limit]:
    """The quotas of a client. Each kind comes from the most specific entity that has this kind."""
    users = QuotaEntityPart(USER, user), QuotaEntityPart(USER, None)
    ids = QuotaEntityPart(CLIENT_ID, client_id), QuotaEntityPart(CLIENT_ID, None)
    by_precedence = [
        entity for user_part in users for entity in ((ids[0], user_part), (ids[1], user_part), (user_part,))
    ]
    names = {USER: user, CLIENT_ID: client_id}
    limits: dict[QuotaKind, Limit] = {}
    for entity in (*by_precedence, ids[:1], ids[1:]):
        if values := stored.get(entity):
            bucket = tuple(text for kind, _ in entity for text in (kind, _bounded(names[kind])))
            for kind in QuotaKind:
                if kind.value in values:
                    limits.setdefault(kind, Limit(values[kind.value], entity, bucket))
    return limits


class AddressLimits:
    """The quotas of addresses, however an address was spelled."""

    def __init__(self, stored: StoredQuotas) -> None:
        self._stored: StoredQuotas = {}
        self._entities: dict[str | None, dict[QuotaEntity, float]] = {}
        """The rates of each address, by its spellings. The latest counts."""
        self.follow(stored)

    def follow(self, stored: StoredQuotas) -> None:
        """Take the changes of the stored quotas."""
        for entity in changed_keys(self._stored, stored):
            if entity[0].entity_type != IP:
                continue
            address = _canonical(entity[0].entity_name)
            rates = self._entities.setdefault(address, {})
            if (rate := stored.get(entity, {}).get(QuotaKind.CONNECTION.value)) is not None:
                rates[entity] = rate
            else:
                rates.pop(entity, None)
            if not rates:
                del self._entities[address]
        self._stored = stored

    def of(self, address: str) -> Limit | None:
        """The address's own quota, else the default. Each address has its own bucket."""
        if not self._entities:
            return None
        name = _canonical(address)
        rates = self._entities.get(name) or self._entities.get(None)
        if rates is None:
            return None
        entity = next(reversed(rates))
        return Limit(rates[entity], entity, (IP, str(name)))


def entity_text(entity: QuotaEntity) -> str:
    """An entity for logs and metrics, such as `user=alice,client-id=<default>`."""
    return ",".join(
        f"{kind}={'<default>' if name is None else _bounded(name)}" for kind, name in reversed(entity)
    )


def _bounded(name: str) -> str:
    """The name, or its beginning and its hash."""
    if len(name) <= LONGEST_NAME:
        return name
    return f"{name[:LONGEST_NAME]}…{blake2b(name.encode(errors='replace'), digest_size=8).hexdigest()}"


def _canonical(address: str | None) -> str | None:
    if address is None:
        return None
    parsed = ip_address(address.partition("%")[0])
    return str((isinstance(parsed, IPv6Address) and parsed.ipv4_mapped) or parsed)
