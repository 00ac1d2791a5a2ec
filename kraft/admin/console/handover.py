"""The values that a node hands to its console's process: at the start, and in the headers of requests."""

from typing import Final

import msgspec

from kraft.process.events import LogFormat

CALLER_HEADER: Final = "Kraft-Caller"
ELECTIONS_HEADER: Final = "Kraft-Elections"
"""A JSON array of RememberedElection, in requests for CLUSTER_PATH."""
CLUSTER_PATH: Final = "/api/cluster"
CONSOLES_HEADER: Final = "Kraft-Consoles"
"""A JSON array of NodeConsole, in requests for SESSION_PATH. The first is that of the forwarding node."""
SESSION_PATH: Final = "/api/session"

MAX_OTHER_CONSOLES: Final = 5

MAX_ELECTIONS: Final = 100
"""As many fit into a header if their topics have the longest names."""
NAMED_PARTITIONS: Final = 3


TRUSTED_VARIABLE: Final = "KRAFT_TRUSTED_"
"""The prefix of the child's variables with a trusted certificate each. An argument cannot hold them all."""


class BrokerListener(msgspec.Struct, frozen=True):
    """The brokers' listener that the console uses. With SASL, each user logs in to the listener."""

    name: str = ""
    protocol: str = "PLAINTEXT"
    checks_hostname: bool = True
    trusts_system: bool = False

    @property
    def has_tls(self) -> bool:
        return self.protocol.endswith("SSL")

    @property
    def has_login(self) -> bool:
        return self.protocol.startswith("SASL")


class ChildSettings(msgspec.Struct, frozen=True):
    """The argument of the console's process. `brokers` are bootstrap addresses."""

    node_id: int
    cluster_id: str
    writable: bool
    log_format: LogFormat
    parent_pid: int
    brokers: tuple[str, ...] = ()
    listener: BrokerListener = BrokerListener()


class NodeConsole(msgspec.Struct, frozen=True):
    """A node, and the `host:port` of its console."""

    node_id: int
    address: str


class RememberedElection(msgspec.Struct, frozen=True, array_like=True):
    """A change of the active controller, or of the leader of `count` partitions. -1 is no leader.

    `partitions` has the topic, index and leader epoch of the first partitions, and is empty for a controller.
    """

    time_ms: int
    previous: int
    leader: int
    count: int = 1
    partitions: tuple[tuple[str, int, int], ...] = ()
