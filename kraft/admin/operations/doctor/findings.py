"""The input and the output of the doctor's rules."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Literal

import msgspec

from kafkawire.private.backups import BackupStatus
from kafkawire.private.clients import HinderedClient, UnsupportedClient
from kafkawire.private.disks import WaitingPartition
from kafkawire.private.load import BrokerLoad
from kafkawire.private.mirrors import MirrorState
from kraft.admin.operations.access.acl_selection import Acl
from kraft.admin.operations.cluster.certificates import BrokerCertificate
from kraft.admin.operations.cluster.features import FeatureList
from kraft.admin.operations.cluster.log_dirs import BrokerDirectory
from kraft.admin.operations.cluster.overview import ClusterOverview
from kraft.admin.operations.groups.listing import GroupDetails
from kraft.admin.operations.groups.stalls import SHORTEST_WATCH_MS, STUCK_AFTER_MS
from kraft.admin.operations.iceberg.connector_settings import ConnectorCheck
from kraft.admin.operations.iceberg.tables import IcebergTable
from kraft.admin.operations.mirrors.status import MirrorStatus
from kraft.admin.operations.queues.figures import QueueDetails
from kraft.admin.operations.reassignment.status import PartitionMove
from kraft.admin.operations.topics.damage import PartitionDamage
from kraft.admin.operations.transactions.hanging import DEFAULT_AGE_MS, PartitionTransaction
from kraft.client.cluster import CachedTopic
from kraft.credentials.certificate_expiry import WARNING_PERIOD

Severity = Literal["critical", "warning", "note"]
"""Critical: clients fail. Warning: the cluster is degraded. Note: a risk that does no harm at present."""

MAX_COMMAND_TOPICS: Final = 50
"""The maximum number of topics in a suggested command. The advice then says that some topics remain."""


class Finding(msgspec.Struct, frozen=True):
    """A problem, its subjects, and the next step. The `command` only reads or previews."""

    rule: str
    severity: Severity
    summary: str
    subjects: tuple[str, ...]
    advice: str
    command: str


class DoctorLimits(msgspec.Struct, frozen=True):
    """The thresholds of the rules. Groups with members are observed for `observe_ms`."""

    max_lag: int = 10_000
    max_disk_percent: int = 85
    transaction_age_ms: int = DEFAULT_AGE_MS
    observe_ms: int = 1000
    min_validity_ms: int = int(WARNING_PERIOD.total_seconds() * 1000)
    stuck_after_ms: int = STUCK_AFTER_MS

    @property
    def watch_ms(self) -> int:
        """The time for which the offsets of partitions that may be stuck are watched."""
        return max(self.observe_ms, SHORTEST_WATCH_MS) if self.observe_ms else 0


class Evidence(msgspec.Struct, frozen=True):
    """Everything that was read from a cluster. A part that could not be read is empty."""

    overview: ClusterOverview
    bootstrap: str
    limits: DoctorLimits = DoctorLimits()
    lacks_quorum: bool = False
    unreachable: Mapping[int, str] = {}
    topics: Sequence[CachedTopic] = ()
    configs: Mapping[str, Mapping[str, str]] = {}
    moves: Sequence[PartitionMove] = ()
    directories: Sequence[BrokerDirectory] = ()
    features: FeatureList = FeatureList()
    hanging: Sequence[PartitionTransaction] = ()
    groups: Sequence[GroupDetails] = ()
    rebalances: Mapping[str, int] = {}
    """The changes of each group's membership during the observation."""
    clock_skew_ms: int = 0
    """The minimum lead of the active controller's clock over this machine's clock; negative if behind."""
    future_topics: Sequence[str] = ()
    """Topics with records whose timestamps lie in the future."""
    certificates: Sequence[BrokerCertificate] = ()
    now_ms: int = 0
    authorizers: Mapping[int, bool] = {}
    """Whether each broker enforces ACLs."""
    queues: Sequence[QueueDetails] = ()
    unopened_priorities: Mapping[str, Mapping[str, int | None]] = {}
    """The records of the priority topics that no worker has opened, by queue and topic."""
    topics_without_queues: Mapping[str, int | None] = {}
    """The records of the topics that keep unfinished tasks, and that belong to no queue."""
    unsupported_clients: Sequence[UnsupportedClient] = ()
    hindered_clients: Sequence[HinderedClient] = ()
    own_client_id: str | None = None
    """The client id of the examination's own requests."""
    has_autopilot: bool = False
    mirrors: Sequence[MirrorStatus] = ()
    backup: BackupStatus = BackupStatus()
    iceberg_tables: Sequence[IcebergTable] = ()
    knows_moves: bool = True
    """Whether an empty `moves` means that nothing moves."""
    loads: Mapping[int, BrokerLoad] = {}
    connectors: ConnectorCheck = ConnectorCheck()
    damage: Sequence[PartitionDamage] = ()
    """The comparison of the replicas, for the partitions with damage in `directories`."""
    waiting_for_disks: Sequence[WaitingPartition] = ()
    acls: Sequence[Acl] = ()
    users: Sequence[str] = ()
    transactional_ids: Sequence[str] = ()
    """These and the `users` are read only if an ACL has an odd name."""

    @property
    def mirrored_topics(self) -> set[str]:
        """The topics that are read-only."""
        return {
            topic.name
            for mirror in self.mirrors
            for topic in mirror.topics
            if topic.state is not MirrorState.STOPPED
        }


def partly_covered(advice: str, covered: int, subjects: int, noun: str) -> str:
    """The advice, with a remark if its command covers only some of the subjects."""
    if covered >= subjects:
        return advice
    return f"{advice} The command covers {covered:,} of the {subjects:,} {noun}s: repeat it for the others."


def topics_advice(advice: str, names: Iterable[str]) -> str:
    """The advice for a command with `topic_flags`."""
    return partly_covered(advice, MAX_COMMAND_TOPICS, len(set(names)), "topic")


def topic_flags(names: Iterable[str]) -> list[str]:
    """The words `--topic a --topic b` for the first topics."""
    first_names = list(dict.fromkeys(names))[:MAX_COMMAND_TOPICS]
    return [word for name in first_names for word in ("--topic", name)]
