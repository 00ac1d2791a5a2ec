"""Mutants that each disable one rule that protects records during operator actions."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from chaos.operations.history import LAST_DISK, OLD_CONTROLLERS, STRANGE_CONTROLLERS
from chaos.simulation.planting import Mutant
from chaos.simulation.scenario import Scenario
from kraft.server.broker import broker
from kraft.server.broker.cluster.registration import registration
from kraft.server.broker.disks.cluster_memory import ClusterMemory
from kraft.server.broker.disks.stray_logs import StrayLogs
from kraft.server.broker.metadata.feed import MetadataFeed
from kraft.server.broker.transactions.producer_ids import ProducerIds
from metadata.controller import brokers
from metadata.controller.commands.all_commands import RegisterBroker
from metadata.controller.partitions import best_copy, former_isr
from metadata.records import MetadataRecord


def _agree(*_: object) -> bool:
    return True


def _first_in_rank(_: object, logs: Mapping[int, object]) -> int:
    return next(iter(logs))


def _find_nothing(*_: object) -> None:
    return None


def _ask_for_nothing(*_: object) -> list[MetadataRecord]:
    return []


async def _skip_no_ids(*_: object) -> None:
    return None


def _register_with_anybody(*details: Any) -> RegisterBroker:
    return replace(registration(*details), metadata_id=None)


MUTANTS: Mapping[str, Mutant] = {
    "empty-disk-leads": Mutant(
        "the last leader leads again, though its disk was replaced",
        (
            (brokers, "has_directories", _agree),
            (former_isr, "has_directories", _agree),
            (best_copy, "best_log", _first_in_rank),
        ),
        Scenario(operation=LAST_DISK),
    ),
    "producer-ids-twice": Mutant(
        "controllers restored from a backup allocate producer ids that are already in the logs",
        ((brokers, "catch_up", _ask_for_nothing), (ProducerIds, "allocate_above", _skip_no_ids)),
        Scenario(operation=OLD_CONTROLLERS),
    ),
    "strays-stay-aside": Mutant(
        "a stray log is not restored when its topic returns",
        ((StrayLogs, "restore", _find_nothing),),
        Scenario(operation=STRANGE_CONTROLLERS),
    ),
    "new-cluster-is-joined": Mutant(
        "brokers follow controllers that started with empty disks",
        (
            (broker, "registration", _register_with_anybody),
            (MetadataFeed, "_is_of_another_cluster", _find_nothing),
            (ClusterMemory, "accepts", _agree),
        ),
        Scenario(operation=STRANGE_CONTROLLERS),
    ),
}
