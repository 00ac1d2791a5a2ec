"""Examines all directories of one node, and compares them with a plan. Leaves them as they were."""

import hashlib
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from kraft.process.events import Events
from kraft.server.config import NodeConfig
from kraft.server.data_directories import directories_of, is_same_cluster
from kraft.server.quorum.identity import listed
from kraft.server.quorum.storage.stored import LOG_DIRECTORY
from kraft.server.takeover.building import Takeover, exclusively
from kraft.server.takeover.directories import (
    KafkaDirectory,
    check_permissions,
    examine_directory,
    lock_out_kafka,
)
from kraft.server.takeover.exchange import voters_of
from kraft.server.takeover.fingerprints import fingerprint_of
from kraft.server.takeover.kept_retention import BrokerRetention
from kraft.server.takeover.logs import KafkaLog
from kraft.server.takeover.metadata_log import MetadataCopy, read_metadata_log
from kraft.server.takeover.model import KafkaRunsError, TakeoverError
from kraft.server.takeover.offers import Offer, OfferedLog
from kraft.server.takeover.partitions import check_epoch
from kraft.server.takeover.planning import Plan
from kraft.server.takeover.space import Disk, measure_disks
from kraft.system import files
from logstore.checkpoints import CLEAN_SHUTDOWN
from metadata.configs.takeover_keys import TAKE_OVER, WITHOUT_NODES
from metadata.image import MetadataImage
from metadata.records import Endpoint, PeerEndpoint
from metadata.snapshot import decode_snapshot

_SESSION_SECONDS: Final = 45.0
"""The wait for the session of a killed broker to expire in ZooKeeper, which takes 18 s by default."""
_DETACHED_VOLUME: Final = (
    "If Kafka's image kept the data in an anonymous volume, the change of the image has detached it. "
    "Do not prune: find it with `docker volume ls --filter dangling=true`, and mount it by its name; see "
    "docs/takeover.md. "
)


class Examination(msgspec.Struct, frozen=True):
    """One node's findings. `without` are the nodes that nobody waits for."""

    config: NodeConfig
    cluster_id: str
    directories: Sequence[KafkaDirectory]
    fingerprints: dict[Path, str]
    offer: Offer
    without: frozenset[int]
    disks: Sequence[Disk]
    is_live: bool
    """Whether Kafka still runs, which only a dry run accepts."""


def examine(config: NodeConfig, zookeeper: str, *, is_dry_run: bool) -> Examination:
    """Raises TakeoverError, OSError, StorageError. A dry run reads all metadata within the node's reach."""
    paths = [Path(directory) for directory in directories_of(config)]
    without = _left_out(config)
    is_live = is_dry_run and does_kafka_run(paths)
    if not is_live:
        for path in paths:
            lock_out_kafka(path, create=False)
    fingerprints = {} if is_dry_run else {path: fingerprint_of(path) for path in paths}
    directories = [examine_directory(path, is_live=is_live) for path in paths]
    for directory in directories:
        check_permissions(directory)
    _check_owners(config, directories)
    _check_places(config, directories)
    cluster_id = next(
        (directory.identity.cluster_id for directory in directories if directory.identity), None
    )
    copy = None
    if config.node_id not in without:
        copy = _read_metadata(config, directories, zookeeper, cluster_id, without, is_dry_run=is_dry_run)
    is_live = is_live or bool(copy and copy.metadata.running_brokers)
    cluster_id = cluster_id or (copy.metadata.cluster_id if copy else config.cluster.cluster_id)
    if cluster_id is None or not (zookeeper or any(directory.identity for directory in directories)):
        raise TakeoverError(
            f"{paths[0]}: holds no data of Apache Kafka. Correct log.dirs. "
            f"{_DETACHED_VOLUME if config.network.is_in_container else ''}To start this node empty, leave "
            f"out --take-over or {TAKE_OVER}, and name the node in {WITHOUT_NODES} on the others."
        )
    if not is_same_cluster(config.cluster.cluster_id or cluster_id, cluster_id):
        raise TakeoverError(
            f"{paths[0]}: belongs to cluster {cluster_id}, not to {config.cluster.cluster_id}. "
            "Correct or remove cluster.id."
        )
    with exclusively([] if is_live else [directory.path for directory in directories if directory.logs]):
        disks = measure_disks(config, directories, tries_links=not is_live)
    network = config.network
    offer = Offer(
        config.node_id,
        hashlib.sha256("".join(sorted(fingerprints.values())).encode()).hexdigest(),
        tuple(OfferedLog.of(log) for directory in directories for log in directory.logs),
        copy,
        PeerEndpoint(*network.advertised_node_listener),
        tuple(Endpoint(name, *address) for name, address in network.advertised_listeners),
        config.rack,
        BrokerRetention.of(config.static) if config.is_broker else None,
    )
    return Examination(config, cluster_id, directories, fingerprints, offer, without, disks, is_live)


def does_kafka_run(directories: Sequence[Path]) -> bool:
    """Whether Kafka has locked one of the directories. Raises OSError."""
    try:
        for path in directories:
            lock_out_kafka(path, create=False)
    except KafkaRunsError:
        return True
    return False


def _left_out(config: NodeConfig) -> frozenset[int]:
    names = config.settings[WITHOUT_NODES]
    assert isinstance(names, tuple)
    if not all(name.isascii() and name.isdecimal() for name in names):
        raise TakeoverError(f"{WITHOUT_NODES}: is not a list of node ids. Write them like 2,3.")
    without = frozenset(map(int, names))
    voters = voters_of(config)
    if voters and voters.keys() <= without:
        raise TakeoverError(f"{WITHOUT_NODES}: names every voter. At least one voter must take part.")
    return without


def _check_owners(config: NodeConfig, directories: Sequence[KafkaDirectory]) -> None:
    used = [
        (directory.path, directory.identity) for directory in directories if directory.identity is not None
    ]
    for path, identity in used:
        if identity.cluster_id != used[0][1].cluster_id:
            raise TakeoverError(
                f"{used[0][0]} and {path} belong to different clusters, {used[0][1].cluster_id} and "
                f"{identity.cluster_id}. List only the directories of one node in log.dirs."
            )
        if identity.node_id != config.node_id:
            raise TakeoverError(
                f"{path}: belongs to Kafka's node {identity.node_id}, this is node {config.node_id}. "
                "Correct node.id, or choose another directory."
            )


def _check_places(config: NodeConfig, directories: Sequence[KafkaDirectory]) -> None:
    """Refuse logs that the node would not serve, and two logs of one partition."""
    served = {Path(directory) for directory in config.log_dirs if config.is_broker}
    seen: dict[str, Path] = {}
    for directory in directories:
        if directory.logs and directory.path not in served:
            raise TakeoverError(
                f"{directory.path}: has partitions that this node would not serve. "
                "List the directory in log.dirs, and add broker to process.roles."
            )
        for log in directory.logs:
            if (first := seen.setdefault(log.folder.name, log.folder)) != log.folder:
                raise TakeoverError(
                    f"{first} and {log.folder} are logs of the same partition. Move the outdated one away."
                )


def _read_metadata(
    config: NodeConfig,
    directories: Sequence[KafkaDirectory],
    zookeeper: str,
    cluster_id: str | None,
    without: frozenset[int],
    *,
    is_dry_run: bool,
) -> MetadataCopy | None:
    """Each voter reads its metadata log. ZooKeeper is for the planner, and for a node without data."""
    used = [directory for directory in directories if directory.identity is not None]
    home = next(
        (directory.path for directory in used if files.is_folder(directory.path / LOG_DIRECTORY)), None
    )
    has_migrated = home is not None and not zookeeper
    if has_migrated or any(
        directory.identity and not directory.identity.is_from_zookeeper for directory in used
    ):
        if not (config.is_controller or is_dry_run):
            return None
        if home is None or cluster_id is None:
            raise TakeoverError(
                f"{used[0].path}: has no metadata log of Kafka. Set metadata.log.dir as Kafka had it."
            )
        is_clean = any(files.exists(directory.path / CLEAN_SHUTDOWN) for directory in used)
        return read_metadata_log(home / LOG_DIRECTORY, cluster_id, may_be_torn=not is_clean)
    is_planner = config.node_id == min(voters_of(config).keys() - without, default=None)
    if not (is_planner or is_dry_run or cluster_id is None) or not (used or zookeeper):
        return None
    if not zookeeper:
        raise TakeoverError(
            f"{used[0].path}: Kafka has kept its topics and settings in ZooKeeper. "
            "Start that ZooKeeper, and set zookeeper.connect."
        )
    copy = _read_zookeeper(zookeeper, awaits_stop=not is_dry_run)
    if cluster_id not in (None, copy.metadata.cluster_id):
        raise TakeoverError(
            f"{used[0].path} belongs to cluster {cluster_id}, and the ZooKeeper at {zookeeper} to "
            f"{copy.metadata.cluster_id}. Correct zookeeper.connect, or give ZooKeeper its earlier data."
        )
    return copy


def _read_zookeeper(connect: str, *, awaits_stop: bool) -> MetadataCopy:
    from kraft.server.takeover.zookeeper import read_zookeeper

    deadline = time.monotonic() + _SESSION_SECONDS
    waited_for = ""
    while (metadata := read_zookeeper(connect)).running_brokers and awaits_stop:
        brokers = listed(metadata.running_brokers)
        if time.monotonic() >= deadline:
            raise TakeoverError(
                f"Kafka still runs: ZooKeeper has sessions of the brokers {brokers}. Stop all brokers first."
            )
        if brokers != waited_for:
            waited_for = brokers
            Events("takeover").warning(
                "takeover.waiting",
                nodes=brokers,
                reason="Kafka's brokers still have sessions in ZooKeeper",
                advice="Stop them. The session of a killed broker ends by itself.",
            )
        time.sleep(1)
    return MetadataCopy(metadata)


def follow(found: Examination, plan: Plan) -> Takeover:
    """What the node builds for `plan`. Raises TakeoverError."""
    config = found.config
    image = decode_snapshot(plan.snapshot)
    if plan.fingerprints.get(config.node_id, found.offer.fingerprint) != found.offer.fingerprint:
        raise TakeoverError(
            "the other nodes have taken over an earlier state of Kafka's cluster. Stop them, and run "
            "`kraft-node takeover discard` on each. To join them instead, start with empty directories."
        )
    directories = [
        replace(
            directory, logs=tuple(log for log in directory.logs if _is_assigned(log, image, config.node_id))
        )
        for directory in found.directories
    ]
    for directory in directories:
        for log in directory.logs:
            kafkas_epoch = image.topics.by_name[log.topic].partitions[log.partition].leader_epoch - 1
            check_epoch(log.folder.name, config.node_id, log.last_epoch, kafkas_epoch)
    return Takeover(config, found.cluster_id, directories, found.fingerprints, plan, image)


def _is_assigned(log: KafkaLog, image: MetadataImage, node_id: int) -> bool:
    """False for the log of a deleted topic or of a moved replica, which Kafka would remove too."""
    topic = image.topics.get(log.topic)
    partition = None if topic is None else topic.partition(log.partition)
    if topic is None or partition is None:
        return False
    return node_id in partition.replicas and log.topic_id in (None, topic.topic_id)
