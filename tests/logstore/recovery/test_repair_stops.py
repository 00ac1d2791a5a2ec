"""Repairs interrupted at any point by a process stop or power loss."""

import contextlib

import pytest
from msgspec.structs import replace

from chaos.simulation.disk import PowerLossError, PowerLossStorage
from kafkawire.records import headers, records
from logstore.config import LogConfig
from logstore.log import Log
from tests.example_counts import stride
from tests.power_losses import disk_with
from tests.rotten_logs import (
    COMPACTED,
    COUNT,
    DIRECTORY,
    SMALL,
    WITH_ENTRIES,
    DoAll,
    Replica,
    batches_of,
    clean_all,
    filled,
    repair,
    rot,
    verify_all,
)


def table(log: Log) -> dict[bytes | None, int]:
    """The offset of each key's last non-transactional record."""
    return {
        record.key: record.offset
        for data in batches_of(log)
        for _, header in headers(data)
        if not header.is_transactional
        for record in records(data)
    }


def prepared(
    config: LogConfig, cleaned: str, do_all: DoAll, seed: int
) -> tuple[PowerLossStorage, Replica, Replica]:
    """A corrupt replica whose disk can lose power, and a healthy replica.

    `cleaned` names the replicas that are compacted first.
    """
    storage = disk_with(DIRECTORY, seed)
    rotten, healthy = filled(config, config, storage=storage)
    if "rotten" in cleaned:
        clean_all(rotten, do_all)
    if "healthy" in cleaned:
        clean_all(healthy, do_all)
    cleaned_to = rotten.log.compaction.cleaned_to
    rot(rotten, rotten.segments()[1], 70)
    rotten.log.compaction.cleaned_to = cleaned_to
    verify_all(rotten.log, do_all)
    assert rotten.log.integrity.damaged
    return storage, rotten, healthy


@pytest.mark.parametrize("loses_power", [True, False])
@pytest.mark.parametrize(
    ("config", "cleaned"),
    [
        (SMALL, ""),
        (WITH_ENTRIES, ""),
        (replace(WITH_ENTRIES, cleanup_policy="compact"), "healthy"),
        (COMPACTED, ""),
        (COMPACTED, "healthy"),
        (COMPACTED, "rotten"),
        (COMPACTED, "rotten and healthy"),
    ],
)
def test_a_stop_at_any_operation_loses_nothing(
    config: LogConfig, cleaned: str, loses_power: bool, do_all: DoAll
) -> None:
    operations = 0
    done = False
    while not done:
        storage, rotten, healthy = prepared(config, cleaned, do_all, operations)
        end = rotten.log.end_offset
        wanted = table(healthy.log)
        cleaned_to = rotten.log.compaction.cleaned_to
        storage.lose_power_after(operations)
        with contextlib.suppress(PowerLossError):
            repair(rotten.log, healthy.log, do_all)
            done = True
        stop = storage.crash if loses_power else storage.kill
        stop()
        storage.lose_power_after(operations % 7)
        with contextlib.suppress(PowerLossError):
            rotten.open(recovery_point=end)
        stop()
        rotten.log = rotten.open(recovery_point=end)
        log = rotten.log
        assert (log.recovered, log.end_offset) == (None, end)
        names = storage.list(DIRECTORY)
        assert not [name for name in names if name.endswith((".cleaned", ".swap", ".deleted"))]
        verify_all(log, do_all)
        if log.integrity.damaged:
            log.compaction.cleaned_to = cleaned_to
            repair(log, healthy.log, do_all)
        assert table(log) == wanted
        assert set(healthy.log.aborted_transactions(0, end)) <= set(log.aborted_transactions(0, end))
        operations += stride()
    assert operations > COUNT
