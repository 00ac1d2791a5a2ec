"""Renders `docs/protocol.md`: which requests are answered in which versions.

`python -m kafkawire.apis_page > docs/protocol.md` writes the page; a test compares the two.
"""

import sys
from collections.abc import Iterable

from kafkawire.apis import APIS, Api

_INTRODUCTION = """\
# Kafka protocol

<!-- Written by `python -m kafkawire.apis_page`; do not edit. -->

The requests that a broker answers, and the versions that ApiVersions advertises. A request with another key
closes the connection, as does another version of any request but ApiVersions. *Flexible from* is the first
version with compact lengths and tagged fields (KIP-482). *Forwarded* requests are decided by the active
controller; the broker sends them on. Keys 71 and 72 are advertised only while the cluster has a
[client metrics subscription](admin/monitoring.md#collect-the-metrics-of-clients).

Tools that guess Kafka's release with franz-go, such as kminion, print "at least v3.9". They expect a later
release to advertise [requests between brokers](#not-served).

| Key | Request | Versions | Flexible from | Forwarded |
|---:|---|---|---:|---|
"""

_NOT_SERVED = (
    (
        "4 to 7",
        "LeaderAndIsr, StopReplica, UpdateMetadata, ControlledShutdown",
        "ZooKeeper mode, replaced by KRaft (KIP-500)",
    ),
    ("22", "InitProducerId 6", "two-phase commit (KIP-939)"),
    ("52 to 54", "Vote, BeginQuorumEpoch, EndQuorumEpoch", "metadata quorum (KIP-595); runs on node links"),
    ("56", "AlterPartition", "ISR changes (KIP-497); runs on node links"),
    ("58", "Envelope", "request forwarding (KIP-590); runs on node links"),
    ("59", "FetchSnapshot", "Raft snapshots (KIP-630); runs on node links"),
    ("62, 63", "BrokerRegistration, BrokerHeartbeat", "quorum controller (KIP-631); runs on node links"),
    ("67", "AllocateProducerIds", "producer id blocks (KIP-730); runs on node links"),
    ("70", "ControllerRegistration", "controller registration (KIP-919); runs on node links"),
    ("73", "AssignReplicasToDirs", "JBOD in KRaft (KIP-858)"),
    ("82", "UpdateRaftVoter", "a voter's new address (KIP-853); runs on node links"),
    ("83 to 87", "the five ShareGroupState requests", "share coordinator (KIP-932); runs on node links"),
    (
        "88, 89, 93",
        "the three StreamsGroup requests",
        "streams groups (KIP-1071); 88 is advertised, and gets UNSUPPORTED_VERSION",
    ),
)
_NOT_SERVED_HEAD = """
## Not served

Nodes talk to each other over their own links (`node.listener`), so they cannot join an Apache Kafka cluster.

| Key | Request | Feature |
|---:|---|---|
"""


def render(apis: Iterable[Api]) -> str:
    """The page as Markdown."""
    missing = "".join(f"| {' | '.join(row)} |\n" for row in _NOT_SERVED)
    return _INTRODUCTION + "".join(map(_row, apis)) + _NOT_SERVED_HEAD + missing


def _row(api: Api) -> str:
    versions = str(api.min_version)
    if api.max_version > api.min_version:
        versions += f" to {api.max_version}"
    if api.advertised_min != api.min_version:
        versions += f", advertised from {api.advertised_min}"
    flexible = "never" if api.flexible_from is None else str(api.flexible_from)
    return f"| {api.key} | {api.name} | {versions} | {flexible} | {'yes' if api.forwarded else ''} |\n"


if __name__ == "__main__":
    sys.stdout.write(render(APIS.values()))
