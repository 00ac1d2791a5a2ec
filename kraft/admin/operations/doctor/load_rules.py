"""Rules on overloaded brokers, the cleaner's backlog, slow coordinators, and uncompiled kernels."""

from collections.abc import Iterator
from typing import Final

from kafkawire.private.load import BrokerLoad, LoopLoad
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.doctor.findings import Evidence, Finding
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age, format_duration, format_size

MAX_CLEANER_BEHIND_MS: Final = 30 * 60_000
"""Each roll of a large segment leaves a backlog for some minutes."""
MAX_COORDINATOR_LOAD_MS: Final = 15_000
"""A third of a consumer's default session."""
_MOSTLY: Final = 0.5
_STARVED_CPU: Final = 0.6
"""An overloaded loop is never idle. If it uses less of a core than this, something else holds it back."""


def broker_load(evidence: Evidence) -> Iterator[Finding]:
    """Finds the brokers that do not keep up with their work, or need more CPU for it than they should."""
    for broker_id, load in sorted(evidence.loads.items()):
        yield from load_findings(broker_id, load)
    if slow := [
        broker for broker, load in sorted(evidence.loads.items()) if load.has_compiled_kernels is False
    ]:
        summary = (
            f"The record kernels of {counted(len(slow), 'broker')} are not compiled: "
            "compacted topics need several times the CPU, and other topics' records are only sampled."
        )
        advice = (
            "Install a C compiler and Python's header files, reinstall kraft-node, and restart each broker."
        )
        subjects = tuple(f"broker {broker}" for broker in slow)
        yield Finding("uncompiled-kernels", "note", summary, subjects, advice, "kraft brokers list")


def load_findings(broker_id: int, load: BrokerLoad) -> Iterator[Finding]:
    """The findings of one broker."""
    subjects = (f"broker {broker_id}",)
    if load.loop is not None and load.loop.is_overloaded:
        is_short_of_memory = load.loop.memory_shortage >= _MOSTLY
        yield (_short_of_memory if is_short_of_memory else _overloaded)(broker_id, load.loop)
    if load.memory_limit_bytes is not None and load.memory_budgets_bytes > load.memory_limit_bytes:
        summary = (
            f"A broker may take {format_size(load.memory_budgets_bytes)} of memory, "
            f"and its limit is {format_size(load.memory_limit_bytes)}."
        )
        advice = (
            "Raise its container's limit, or remove queued.max.request.bytes, "
            "log.cleaner.dedupe.buffer.size and remote.log.cache.bytes, whose defaults follow the limit."
        )
        command = shell_safe(t"kraft brokers describe {broker_id}")
        yield Finding("memory-over-limit", "warning", summary, subjects, advice, command)
    if load.cleaner_behind_ms >= MAX_CLEANER_BEHIND_MS:
        summary = (
            f"Compaction has been behind for {format_age(load.cleaner_behind_ms)}: "
            f"{format_size(load.cleaner_backlog_bytes)} are waiting."
        )
        advice = (
            "Compacted topics grow until the cleaner catches up. Spread them over more brokers, "
            "write less to them, or raise log.cleaner.io.max.bytes.per.second if you have set it."
        )
        command = shell_safe(t"kraft log-dirs --broker {broker_id}")
        yield Finding("cleaner-behind", "note", summary, subjects, advice, command)
    if slow := {name: ms for name, ms in load.coordinator_load_ms.items() if ms >= MAX_COORDINATOR_LOAD_MS}:
        summary = f"A coordinator took {format_age(max(slow.values()))} to load, while its clients waited."
        advice = (
            "The next failover may take as long. Finalize any pending upgrade, and keep "
            "coordinator.checkpoint.interval.records above 0. Otherwise delete unused groups, or add brokers."
        )
        command = shell_safe(t"kraft brokers describe {broker_id}")
        yield Finding("slow-coordinator-load", "note", summary, (*subjects, *slow), advice, command)


def _short_of_memory(broker_id: int, loop: LoopLoad) -> Finding:
    summary = f"A broker is overloaded: requests waited for memory {loop.memory_shortage:.0%} of the time."
    advice = (
        "Raise queued.max.request.bytes, add brokers, or let clients send smaller requests. "
        "The broker logs requests.wait_for_memory with the client that holds the most."
    )
    command = shell_safe(t"kraft brokers describe {broker_id}")
    return Finding("broker-overloaded", "warning", summary, (f"broker {broker_id}",), advice, command)


def _overloaded(broker_id: int, loop: LoopLoad) -> Finding:
    busiest = sorted(loop.utilization.items(), key=lambda part: -part[1])[:3]
    summary = (
        f"A broker is overloaded: queued requests wait {format_duration(loop.client_delay_ms)} to be "
        f"handled. Its time goes to {', '.join((f'{name} ({share:.0%})' for name, share in busiest))}."
    )
    if loop.cpu < _STARVED_CPU:
        advice = (
            f"The broker gets only {loop.cpu:.0%} of a core. "
            "Check its CPU limit, the other processes on its machine, and its disks."
        )
    else:
        advice = (
            "Add brokers, or move partitions to less busy ones. "
            "Let clients batch more (linger.ms, fetch.min.bytes), or limit them with quotas."
        )
    command = shell_safe(t"kraft brokers describe {broker_id}")
    return Finding("broker-overloaded", "warning", summary, (f"broker {broker_id}",), advice, command)
