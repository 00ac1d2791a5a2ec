"""Builds the configuration of a broker whose file names a ZooKeeper, and no controller."""

import os
import secrets
import socket
import uuid
from collections.abc import Callable, Sequence
from itertools import count
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from cli.image.container import ContainerNode
from cli.image.settings import DEFAULT_ORIGIN, default
from cli.image.zookeeper.meeting import Meeting
from cli.image.zookeeper.seating import Broker, Seat
from cli.run import node_config
from kraft.server.config import (
    Address,
    ConfigError,
    NetworkConfig,
    NodeConfig,
    SecurityProtocol,
    Setting,
    build_config,
)
from kraft.server.config.machine import is_own_host
from kraft.server.config.network import DEFAULT_NODE_PORT, inter_broker_name
from kraft.server.config.setting import SettingSource
from kraft.server.config.start import Start, identity_exists
from kraft.server.data_directories import FormatError, id_text
from kraft.server.quorum.storage.stored import LOG_DIRECTORY
from kraft.server.system.disks import open_storage
from logstore.checkpoints import META_PROPERTIES
from logstore.disk.storage import StorageError
from metadata.configs.restore_keys import RESTORE_URL

SEAT_FILE: Final = "zookeeper-seat.json"
"""In the metadata directory. The file is written before the directory is formatted."""
_SHARED_PORTS: Final = range(21000, 21997)
"""Node ports of brokers that share their addresses, where 9093 is often another broker's client port."""


def form_cluster(node: ContainerNode, meeting: Meeting, stop: Callable[[ConfigError], None]) -> NodeConfig:
    """Meet the other brokers. `stop` gets a later conflict. Raises ConfigError, FormatError."""
    start = node.start
    alone = node_config(start)  # reports all mistakes before the broker registers
    stored = _read_seat(start)
    has_data = any(
        identity_exists(f"{directory}/{META_PROPERTIES}") for directory in (start.directory, *start.log_dirs)
    )
    draft = Seat(
        secrets.token_hex(16), start.text("cluster.id") or id_text(uuid.uuid4().bytes), alone.node_id
    )
    is_new = not has_data and stored is None
    meeting.connect(is_new=is_new)
    start, address = _reachable(start, alone, meeting)
    for_tools = _plain_address(start, alone.network)
    if reason := "" if stored else _reason_to_stay_alone(node, start, draft, address, has_data=has_data):
        own_address = alone.network.advertised_node_listener
        config = alone
        own = Broker(own_address, alone.node_id, draft, reason, for_tools=for_tools)
        seat = meeting.take_seat(own, draft, is_new=is_new)
    else:
        if stored is not None:
            _check_same_id(start, stored)
        own = Broker(address, stored.node_id if stored else _given_id(start), stored, for_tools=for_tools)
        seat = meeting.take_seat(own, draft, is_new=is_new)
        if seat != stored:
            _write_seat(start, seat)
        config = node_config(_without_open_links(_seated(start, seat, address), seat))
        config = replace(config, cluster=replace(config.cluster, later_servers=meeting.other_addresses))
    is_silent = meeting.session is None
    meeting.stay(replace(own, node_id=seat.node_id, seat=seat), stop)
    warning = (
        f"zookeeper.connect: {node.zookeeper} does not respond, so no new broker can join. The node keeps "
        "asking, and may stop if it then finds another cluster."
    )
    return replace(config, warnings=(*config.warnings, warning)) if is_silent else config


def has_records(log_dirs: Sequence[str]) -> bool:
    """Whether a partition on this broker has records. A directory that cannot be read may have some."""
    try:
        folders = (entry for directory in log_dirs for entry in _entries(directory) if entry.is_dir())
        files = (file for folder in folders if folder.name != LOG_DIRECTORY for file in _entries(folder.path))
        return any(file.name.endswith(".log") and file.stat().st_size for file in files)
    except OSError:
        return True


def _entries(directory: str) -> list[os.DirEntry[str]]:
    is_of_file_system = os.path.basename(directory) == "lost+found"
    try:
        return [] if is_of_file_system else list(os.scandir(directory))
    except FileNotFoundError:
        return []


def _reason_to_stay_alone(
    node: ContainerNode, start: Start, draft: Seat, address: Address, *, has_data: bool
) -> str:
    """Why a broker without a seat keeps a quorum of its own, as a predicate; empty if it need not."""
    if has_data or start.text(RESTORE_URL):
        return "has the volume of a single node. Give all brokers new volumes; `kraft copy` keeps records"
    remedy = "Give all brokers the same KAFKA_CLUSTER_SECRET, and new volumes"
    if node.is_zookeeper_guarded and not _has_secret(start):
        return f"cannot guard its znodes, as zookeeper.set.acl asks. {remedy}"
    seated = _seated(start, draft, address)
    try:
        build_config(seated.given, seated.process, seated.machine)
    except ConfigError:
        return f"has no inter-broker password or certificate that can authenticate nodes. {remedy}"
    return ""


def _plain_address(start: Start, network: NetworkConfig) -> Address | None:
    """A PLAINTEXT listener. That between brokers comes first, since other containers reach it."""
    plain = {
        name: at
        for name, at in network.advertised_listeners
        if network.protocols[name] is SecurityProtocol.PLAINTEXT
    }
    return plain.get(inter_broker_name(start.given, plain))


def _given_id(start: Start) -> int | None:
    is_default = "node.id" in start.given and start.given["node.id"].origin == DEFAULT_ORIGIN
    return None if is_default else start.node_id


def _check_same_id(start: Start, seat: Seat) -> None:
    if _given_id(start) not in {None, seat.node_id}:
        raise FormatError(
            f"{start.directory}: belongs to node {seat.node_id}, this is node {start.node_id}. "
            "Correct KAFKA_BROKER_ID, or choose another directory."
        )


def _reachable(start: Start, alone: NodeConfig, meeting: Meeting) -> tuple[Start, Address]:
    """The start with a `node.listener` that the same machines reach as Kafka's inter-broker listener.

    An advertised host may stand for a published port. Brokers then use the container's address instead.
    """
    network = alone.network
    if "node.listener" not in start.given or start.given["node.listener"].origin != DEFAULT_ORIGIN:
        return start, network.advertised_node_listener
    listeners = dict(network.listeners)
    advertised = dict(network.advertised_listeners)
    name = inter_broker_name(start.given, listeners)
    bound = listeners[name]
    host = advertised[name].host
    if not is_own_host(host):
        own_host = meeting.session.own_host if meeting.session else socket.gethostname()
        host = own_host if bound.is_wildcard else bound.host
    first = _SHARED_PORTS[bound.port % len(_SHARED_PORTS)] if meeting.shares_network else DEFAULT_NODE_PORT
    port = next(
        candidate for candidate in count(first) if all(candidate != at.port for at in listeners.values())
    )
    address = Address(host, port)
    listener = address if address.is_loopback else bound._replace(port=port)
    given = {"advertised.node.listener": default(str(address)), **start.given}
    given["node.listener"] = default(str(listener))
    return replace(start, given=given), address


def _seated(start: Start, seat: Seat, address: Address) -> Start:
    """The start of a controller of the seat's dynamic quorum."""
    own = {
        "node.id": str(seat.node_id),
        "cluster.id": seat.cluster_id,
        "controller.quorum.standalone": str(seat.is_founder).lower(),
        "controller.quorum.auto.join.enable": "true",
    }
    if seat.others:
        own["controller.quorum.bootstrap.servers"] = ",".join(
            map(str, dict.fromkeys((*seat.others, address)))
        )
    given = {**start.given, **{key: default(text, "ZooKeeper") for key, text in own.items()}}
    return replace(start, given=given, machine=start.machine._replace(meets_in_zookeeper=True))


def _without_open_links(seated: Start, seat: Seat) -> Start:
    """The start with the seat's secret, if anybody could otherwise pass for a node.

    Kafka has no `node.listener`, so a file may publish that port by chance, and keep its open inter-broker
    listener to itself. Only callers of ZooKeeper learn the secret, and they control Kafka's cluster too.
    """
    if _has_secret(seated) or not build_config(seated.given, seated.process, seated.machine).cluster.is_open:
        return seated
    secret = Setting(seat.origin, "ZooKeeper", SettingSource.KAFKA_VARIABLE)
    return replace(seated, given={**seated.given, "cluster.secret": secret})


def _has_secret(start: Start) -> bool:
    return not start.given.keys().isdisjoint({"cluster.secret", "cluster.secret.file"})


def _read_seat(start: Start) -> Seat | None:
    path = Path(start.directory, SEAT_FILE)
    try:
        return msgspec.json.decode(path.read_bytes(), type=Seat)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError) as error:
        raise FormatError(
            f"{path}: cannot be read: {error}. Restore the file, or use a new volume."
        ) from None


def _write_seat(start: Start, seat: Seat) -> None:
    storage = open_storage(None)
    try:
        storage.make_directory(start.directory)
        storage.write_text_atomically(f"{start.directory}/{SEAT_FILE}", msgspec.json.encode(seat).decode())
    except StorageError as error:
        raise FormatError(str(error)) from error
