"""Limits on the number of client connections and on their creation rate (KIP-402, KIP-612)."""

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

from kraft.server.broker.configuration import BrokerConfiguration
from metadata.configs.foreign_keys import listener_key_name
from metadata.configs.network_keys import parse_address_limits
from metadata.configs.types import INT_MAX
from metadata.image import MetadataImage


class ConnectionQuota(NamedTuple):
    """The limits that apply to a new connection on one listener. Rates are connections a second."""

    total: int = INT_MAX
    per_address: int = INT_MAX
    address_overrides: Mapping[str, int] = MappingProxyType({})
    of_listener: int = INT_MAX
    total_rate: int = INT_MAX
    listener_rate: int = INT_MAX


UNLIMITED: Final = ConnectionQuota()


class ConfiguredQuotas:
    """Returns the current quota of a listener. Quotas are cached until the dynamic configs change."""

    def __init__(self, configuration: BrokerConfiguration, image: Callable[[], MetadataImage]) -> None:
        self._configuration = configuration
        self._image = image
        self._cached: dict[str, tuple[object, ConnectionQuota]] = {}

    def __call__(self, listener: str) -> ConnectionQuota:
        image = self._image()
        cached = self._cached.get(listener)
        if cached is None or cached[0] is not image.configs.version:
            cached = image.configs.version, self._read(image, listener)
            self._cached[listener] = cached
        return cached[1]

    def _read(self, image: MetadataImage, listener: str) -> ConnectionQuota:
        number = self._configuration.current
        overrides = self._configuration.current_value(image, "max.connections.per.ip.overrides")
        return ConnectionQuota(
            total=number(image, "max.connections"),
            per_address=number(image, "max.connections.per.ip"),
            address_overrides=parse_address_limits(str(overrides)),
            of_listener=number(image, listener_key_name(listener, "max.connections")),
            total_rate=number(image, "max.connection.creation.rate"),
            listener_rate=number(image, listener_key_name(listener, "max.connection.creation.rate")),
        )


class ConnectionCounts:
    """Counts open connections, and the connections created in the current second."""

    def __init__(self) -> None:
        self._by_address: Counter[str] = Counter()
        self._by_listener: Counter[str] = Counter()
        self._created: Counter[str] = Counter()
        self._second_ends = -math.inf
        self.opened: Counter[str] = Counter()
        """All connections of each listener since the start."""
        self.blocked: defaultdict[str, float] = defaultdict(float)
        """The seconds for which each listener has had no room."""

    def closed(self, listener: str) -> int:
        """The connections that have ended since the start."""
        return self.opened[listener] - self._by_listener[listener]

    def room(self, listener: str, quota: ConnectionQuota, now: float) -> int:
        """The number of connections that the listener may accept now; negative after a limit was lowered."""
        if now >= self._second_ends:
            self._second_ends = now + 1
            self._created.clear()
        return min(
            quota.total - self._by_listener.total(),
            quota.of_listener - self._by_listener[listener],
            quota.total_rate - self._created.total(),
            quota.listener_rate - self._created[listener],
        )

    def add(self, listener: str, address: str, quota: ConnectionQuota) -> bool:
        """Count a new connection. Returns False instead if its address has reached its limit."""
        if self._by_address[address] >= quota.address_overrides.get(address, quota.per_address):
            return False
        self._by_address[address] += 1
        self._by_listener[listener] += 1
        self._created[listener] += 1
        self.opened[listener] += 1
        return True

    def remove(self, listener: str, address: str) -> None:
        """Count a closed connection."""
        self._by_listener[listener] -= 1
        self._by_address[address] -= 1
        if not self._by_address[address]:
            del self._by_address[address]
