"""Moves replicas between the log directories of one broker (KIP-113), and cordons directories (KIP-1066)."""

import asyncio
from collections.abc import AsyncIterator, Collection, Sequence
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.protocol.topics.alter_replica_log_dirs import (
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
)
from kafkawire.protocol.topics.describe_log_dirs import DescribeLogDirsRequest, DescribeLogDirsResponse
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.cluster.log_dirs import BrokerDirectory, StoredReplica, list_log_dirs
from kraft.admin.operations.configs.changes import alter_configs
from kraft.admin.operations.configs.reading import ConfigScope, describe_configs
from kraft.admin.operations.errors import FailureKind, OperationError, check, invalid, refusal
from kraft.admin.operations.name_patterns import matching
from kraft.admin.operations.reassignment.plan_files import ReplicaHomes
from kraft.admin.operations.requests import ask_broker, repeat_until
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import require_topics, select_partitions
from kraft.admin.operations.units import format_size

MOVE_RATE: Final = "replica.alter.log.dirs.io.max.bytes.per.second"
CORDONS: Final = "cordoned.log.dirs"
_FIRST_PAUSE: Final = 0.05
_LONGEST_PAUSE: Final = 1.0
_REFUSALS: Final[dict[int, tuple[str, str]]] = {
    ErrorCode.OPERATION_NOT_ATTEMPTED: (
        "the cluster's feature level does not allow moves",
        "Upgrade all nodes, then run `kraft features upgrade`.",
    ),
    ErrorCode.KAFKA_STORAGE_ERROR: ("a directory is offline or full", "See `kraft log-dirs`."),
    ErrorCode.REPLICA_NOT_AVAILABLE: ("the replica has left the broker", "Make a new preview."),
}


class DirectoryMove(msgspec.Struct, frozen=True):
    """The move of a replica of `size` bytes from the directory `source` to the directory `target`."""

    topic: str
    partition: int
    size: int
    source: str
    target: str


class DirectoryMoves(msgspec.Struct, frozen=True):
    """Moves on one broker."""

    broker: int
    moves: tuple[DirectoryMove, ...] = ()


class ReplicaChoice(msgspec.Struct, frozen=True):
    """Chooses a broker's replicas. An empty field chooses all."""

    topics: Sequence[str] = ()
    partitions: Sequence[int] = ()
    source: str | None = None


async def plan_directory_moves(
    target: Target, broker: int, choice: ReplicaChoice, destination: str | None
) -> DirectoryMoves:
    """Plan moves to `destination`; without one, each replica goes to the directory with the most room."""
    directories, chosen = await _chosen(target, broker, choice)
    if destination is not None:
        homes = [_usable(_named(directories, destination))]
    else:
        source = _named(directories, choice.source or "")
        usable = (
            directory
            for directory in directories
            if not (directory.error or directory.is_cordoned or directory.is_full)
        )
        homes = [directory for directory in usable if directory is not source]
    if not homes:
        raise OperationError(
            FailureKind.CONFLICT,
            f"broker {broker} has no other directory that accepts replicas",
            "Add one to log.dirs, or move the replicas to other brokers with `kraft reassign`.",
        )
    added = dict.fromkeys((candidate.path for candidate in homes), 0)
    moves = []
    for replica, path in sorted(chosen, key=lambda pair: -pair[0].size):
        if path not in added:
            home = max(homes, key=lambda candidate: _room(candidate) - added[candidate.path]).path
            added[home] += max(1, replica.size)
            moves.append(DirectoryMove(replica.topic, replica.partition, replica.size, path, home))
    for candidate in homes:
        if candidate.free is not None and (needed := added[candidate.path]) > (room := _room(candidate)):
            reason = f"{candidate.path} has room for {format_size(room)}, and would get {format_size(needed)}"
            raise OperationError(FailureKind.CONFLICT, reason, "Move fewer replicas, or free some space.")
    return DirectoryMoves(broker, tuple(moves))


async def plan_homes(target: Target, homes: ReplicaHomes) -> list[DirectoryMoves]:
    """Check the directories, and plan the moves of those replicas that are on their broker already."""
    moves: dict[int, list[DirectoryMove]] = {}
    for (broker, path), keys in homes.items():
        directories = (await list_log_dirs(target, [broker])).directories
        home = _named(directories, path)
        wanted = set(keys)
        wanted -= {(replica.topic, replica.partition) for replica in home.replicas if not replica.is_future}
        if wanted:
            _usable(home)
        moves.setdefault(broker, []).extend(
            DirectoryMove(replica.topic, replica.partition, replica.size, source.path, home.path)
            for source in directories
            for replica in source.replicas
            if (replica.topic, replica.partition) in wanted and not replica.is_future
        )
    return [
        DirectoryMoves(broker, tuple(broker_moves)) for broker, broker_moves in moves.items() if broker_moves
    ]


def _room(directory: BrokerDirectory) -> int:
    return max(0, (directory.free or 0) - (directory.reserve or 0))


async def plan_cancellation(target: Target, broker: int, choice: ReplicaChoice) -> DirectoryMoves:
    """Plan to end running moves: each replica gets its present directory as its target."""
    directories, chosen = await _chosen(target, broker, choice)
    moving = _futures(directories)
    moves = (
        DirectoryMove(replica.topic, replica.partition, replica.size, path, path)
        for replica, path in chosen
        if (replica.topic, replica.partition) in moving
    )
    return DirectoryMoves(broker, tuple(moves))


async def _chosen(
    target: Target, broker: int, choice: ReplicaChoice
) -> tuple[Sequence[BrokerDirectory], list[tuple[StoredReplica, str]]]:
    """The broker's directories, and the chosen replicas with their paths."""
    if choice.partitions and not choice.topics:
        raise invalid("--partition needs a topic", "Pass --topic.")
    if choice.partitions:
        for topic in await require_topics(target, choice.topics):
            select_partitions(topic, choice.partitions)
    directories = (await list_log_dirs(target, [broker], choice.topics)).directories
    sources = directories if choice.source is None else [_named(directories, choice.source)]
    if choice.source is not None and sources[0].error:
        raise OperationError(
            FailureKind.CONFLICT,
            f"{sources[0].path} is offline, so its replicas cannot be read",
            "Repair or replace the disk, and restart the broker.",
        )
    return directories, [
        (replica, home.path)
        for home in sources
        for replica in home.replicas
        if not replica.is_future and (not choice.partitions or replica.partition in choice.partitions)
    ]


def _named(directories: Sequence[BrokerDirectory], path: str) -> BrokerDirectory:
    for directory in directories:
        if directory.path.rstrip("/") == path.rstrip("/"):
            return directory
    raise OperationError(
        FailureKind.NOT_FOUND,
        f"broker {directories[0].broker} has no log directory {path!r}",
        f"Choose from {', '.join(directory.path for directory in directories)}.",
    )


def _usable(directory: BrokerDirectory) -> BrokerDirectory:
    if directory.error:
        raise OperationError(
            FailureKind.CONFLICT, f"{directory.path} is offline", "Choose another directory."
        )
    if directory.is_cordoned:
        advice = shell_safe(
            t"Choose another directory, or run `kraft log-dirs uncordon {directory.broker} {directory.path}`."
        )
        raise OperationError(FailureKind.CONFLICT, f"{directory.path} is cordoned", advice)
    return directory


def _futures(directories: Sequence[BrokerDirectory]) -> dict[tuple[str, int], int]:
    """The copied bytes of each running move."""
    replicas = (replica for home in directories for replica in home.replicas)
    return {(replica.topic, replica.partition): replica.size for replica in replicas if replica.is_future}


async def start_directory_moves(target: Target, plan: DirectoryMoves) -> None:
    """Begin or cancel the moves. Raises OperationError for the first refused move; the others go on."""
    make = AlterReplicaLogDirsRequest.AlterReplicaLogDir
    wanted: dict[str, dict[str, list[int]]] = {}
    for move in plan.moves:
        wanted.setdefault(move.target, {}).setdefault(move.topic, []).append(move.partition)
    request = AlterReplicaLogDirsRequest(
        [
            make(path, [make.AlterReplicaLogDirTopic(name, indexes) for name, indexes in topics.items()])
            for path, topics in wanted.items()
        ]
    )
    key = ApiKey.ALTER_REPLICA_LOG_DIRS
    response = await ask_broker(target, plan.broker, key, request, AlterReplicaLogDirsResponse)
    for topic in response.results:
        for partition in topic.partitions:
            if partition.error_code:
                reason, advice = _REFUSALS.get(partition.error_code, ("the broker refused the move", ""))
                name = f"{topic.topic_name}-{partition.partition_index}"
                raise refusal(partition.error_code, f"{name}: {reason}", advice, needs="ALTER")


async def follow_directory_moves(target: Target, plan: DirectoryMoves) -> AsyncIterator[int]:
    """Yield the copied bytes until the moves end. Raises OperationError if a replica has not arrived."""
    pause = _FIRST_PAUSE
    while True:
        directories = (await list_log_dirs(target, [plan.broker])).directories
        moving = _futures(directories)
        if not any((move.topic, move.partition) in moving for move in plan.moves):
            break
        yield sum(min(move.size, moving.get((move.topic, move.partition), move.size)) for move in plan.moves)
        await asyncio.sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE)
    homes = {
        (replica.topic, replica.partition): home.path for home in directories for replica in home.replicas
    }
    if missed := [move for move in plan.moves if homes.get((move.topic, move.partition)) != move.target]:
        names = ", ".join(f"{move.topic}-{move.partition}" for move in missed[:5])
        raise OperationError(
            FailureKind.CONFLICT,
            f"{len(missed)} of {len(plan.moves)} moves were abandoned or cancelled: {names}",
            f"See log.move_given_up in the log of broker {plan.broker}.",
        )


async def set_move_rate(target: Target, broker: int, rate: str | None) -> str | None:
    """Set or remove a broker's own limit of bytes a second; returns the earlier limit."""
    (described,) = (
        await describe_configs(target, ConfigScope.BROKER, [str(broker)], keys=[MOVE_RATE])
    ).resources
    await alter_configs(target, ConfigScope.BROKER, {str(broker): {MOVE_RATE: rate}})
    return described.values(ConfigScope.BROKER).get(MOVE_RATE) or None


async def chosen_paths(target: Target, broker: int, paths: Collection[str]) -> list[str]:
    """The broker's spelling of each of `paths`, or all its directories. Raises OperationError."""
    return sorted(_paths((await list_log_dirs(target, [broker], replicas=False)).directories, paths))


def _paths(directories: Sequence[BrokerDirectory], paths: Collection[str]) -> set[str]:
    known = {directory.path for directory in directories}
    return {_named(directories, path).path for path in matching("log directory", paths, known)} or known


async def change_cordons(
    target: Target, broker: int, paths: Collection[str], *, cordon: bool
) -> tuple[BrokerDirectory, ...]:
    """Cordon or uncordon directories, all if `paths` is empty. Returns the changed directories."""
    directories = (await list_log_dirs(target, [broker], replicas=False)).directories
    named = _paths(directories, paths)
    before = await _cordoned(target, broker)
    wanted = before | named if cordon else before - named
    working = {directory.path for directory in directories if not directory.error}

    async def store(value: str | None) -> bool:
        await alter_configs(target, ConfigScope.BROKER, {str(broker): {CORDONS: value}})
        (shown,) = (
            await describe_configs(target, ConfigScope.BROKER, [str(broker)], keys=[CORDONS])
        ).resources
        return bool(shown.values().get(CORDONS)) == bool(wanted)

    if not await store("*" if cordon and not paths else ",".join(sorted(wanted)) or None):
        await store("")  # the broker's file has cordons of its own
    await repeat_until(lambda: _cordoned(target, broker), (wanted & working).__eq__, target.timeout)
    return (await list_log_dirs(target, [broker])).directories


async def _cordoned(target: Target, broker: int) -> set[str]:
    """The cordoned directories. Raises OperationError for a broker that has no cordons."""
    request = DescribeLogDirsRequest(topics=[])
    response = await ask_broker(
        target, broker, ApiKey.DESCRIBE_LOG_DIRS, request, DescribeLogDirsResponse, since=5
    )
    check(response.error_code, needs="DESCRIBE")
    return {result.log_dir for result in response.results if result.is_cordoned}
