"""Builds a broker's registration: its identity, its addresses, and the state of its log directories."""

from collections.abc import Iterable
from uuid import UUID

import msgspec

from kraft.server.broker.disks.log_directories import LogDirectories
from metadata.controller.commands.all_commands import RegisterBroker
from metadata.controller.partitions.reported_logs import log_digest, name_digest
from metadata.first_ids import own_producer_ids_end
from metadata.image import MetadataImage
from metadata.levels import BROKER_FEATURES
from metadata.records import Endpoint, PeerEndpoint, SecuredListener
from replication.partition import LocalReplica


class BrokerIdentity(msgspec.Struct, frozen=True):
    """The identity of a broker. `log_dirs` has an id for each of `log.dirs`, zero for a failed directory."""

    node_id: int
    cluster_id: str
    incarnation: UUID
    rack: str | None
    log_dirs: tuple[UUID, ...] = ()
    process_of: int | None = None
    disposable_log_dirs: tuple[UUID, ...] = ()


class BrokerAddresses(msgspec.Struct, frozen=True):
    """The addresses of a broker, once its ports are bound."""

    endpoints: tuple[Endpoint, ...]
    node_endpoint: PeerEndpoint
    secured_listeners: tuple[SecuredListener, ...] = ()


def online_ids(identity: BrokerIdentity, directories: LogDirectories) -> dict[str, UUID]:
    """The ids of the online log directories, by path."""
    ids = zip(directories.paths, identity.log_dirs, strict=False)
    return {path: directory_id for path, directory_id in ids if path in directories.states.online}


def registration(
    identity: BrokerIdentity, addresses: BrokerAddresses, directories: LogDirectories, rejoin_epoch: int
) -> RegisterBroker:
    """The command that registers this process."""
    states = directories.states
    log_dirs = tuple(online_ids(identity, directories).values())
    return RegisterBroker(
        broker_id=identity.node_id,
        incarnation_id=identity.incarnation,
        cluster_id=identity.cluster_id,
        endpoints=addresses.endpoints,
        node_endpoint=addresses.node_endpoint,
        secured_listeners=addresses.secured_listeners,
        rack=identity.rack,
        process_of=identity.process_of,
        features=BROKER_FEATURES,
        previous_broker_epoch=directories.clean_epoch,
        log_dirs=log_dirs,
        disposable_log_dirs=tuple(disk for disk in log_dirs if disk in identity.disposable_log_dirs),
        has_offline_log_dirs=bool(states.offline),
        metadata_id=directories.memory.metadata_id,
        next_producer_id=directories.memory.next_producer_id,
        leader_epochs_end=directories.memory.leader_epochs_end,
        rejoin_epoch=rejoin_epoch,
        vanished_logs=b"".join(name_digest(*name) for name in directories.vanished),
        logs=tuple(
            b"".join(log_digest(*log) for log in directories.resumable(path)) for path in states.online
        ),
    )


def unknown_leader_epoch(replicas: Iterable[LocalReplica], image: MetadataImage) -> int:
    """The highest leader epoch that a log has and its partition in `image` has not reached; -1 if none.

    Such an epoch shows that the controllers were restored from an older copy. An epoch beyond
    `image.leader_epochs_end` is corrupt, and is ignored.
    """
    highest = -1
    for replica in replicas:
        topic = image.topics.by_id.get(UUID(bytes=replica.key[0]))
        partition = None if topic is None else topic.partition(replica.index)
        epoch = replica.log.latest_epoch
        if partition is not None and partition.leader_epoch < epoch < image.leader_epochs_end:
            highest = max(highest, epoch)
    return highest


def highest_producer_id(partitions: Iterable[LocalReplica], image: MetadataImage) -> int:
    """The highest of this cluster's own producer ids that any of these logs knows, -1 without one."""
    end = own_producer_ids_end(image)
    known = (producer_id for replica in partitions for producer_id in _producers_since_copy(replica))
    return max((known_id for known_id in known if known_id < end), default=-1)


def _producers_since_copy(replica: LocalReplica) -> Iterable[int]:
    """The producers of a log, without those that a mirror has copied from another cluster."""
    settings = replica.settings
    if settings.mirrored is not None:
        return ()
    copied_end = (settings.stop_offsets or {}).get(replica.index, -1)
    return (state.producer_id for state in replica.log.producers if state.last_offset >= copied_end)
