"""Previews and makes the import of another registry. Every failure is an OperationError."""

from collections.abc import Callable, Iterator, Sequence
from http import HTTPStatus
from typing import Final

import msgspec
from msgspec.structs import replace

from kafkawire.private.registry import MAX_BODY_BYTES
from kafkawire.private.registry_import import (
    MAX_CHANGES,
    Change,
    ImportRequest,
    Outcome,
    PutConfig,
    PutVersion,
)
from kraft.admin.operations.errors import FailureKind, OperationError, invalid, translated
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import REGISTRY_URL, Target
from kraft.schemas.moving.snapshot import Snapshot, targets_first
from kraft.sdk.schemas.errors import RegistryError

PROTOBUF_AT_ONCE: Final = 4
"""Protobuf schemas of one request, which must end within the timeout. Each schema starts a compiler."""
_ROOM: Final = MAX_BODY_BYTES - 1000
_HELP: Final = "See docs/registry/moving.md#problems."


class ImportReport(msgspec.Struct, frozen=True):
    """The source's `subjects` and `versions`, and the number of things that differ here.

    `unparsed_versions` counts the stored versions that the parser refuses. Each has a warning.
    """

    subjects: tuple[str, ...]
    versions: int
    changed_versions: int
    changed_configs: int
    warnings: tuple[str, ...]
    unparsed_versions: int = 0


async def plan_import(target: Target, snapshot: Snapshot) -> tuple[ImportReport, list[Change]]:
    """Returns the changes that are due. The ids come first, so that no registration takes an id meanwhile."""
    configs = (PutConfig(scope, config) for scope, config in snapshot.configs.items() if config)
    changes: list[Change] = [*snapshot.reservations(), *targets_first(snapshot.versions), *configs]
    checked = [pair for chunk in _chunks(changes) for pair in await _send(target, chunk, is_preview=True)]
    if refused := [pair for pair in checked if pair[1].refusal]:
        more = f"{len(refused):,} changes are refused in all. " * (len(refused) > 1)
        raise _refusal(*refused[0], f"{more}Nothing was imported.")
    due = [change for change, outcome in checked if outcome.is_new]
    unparsed = [
        _unparsed(change, outcome) for change, outcome in checked if outcome.flaw and not outcome.is_new
    ]
    report = ImportReport(
        tuple(sorted(snapshot.numbers)),
        len(snapshot.versions),
        sum(isinstance(change, PutVersion) for change in due),
        sum(isinstance(change, PutConfig) for change in due),
        (*snapshot.warnings, *unparsed),
        len(unparsed),
    )
    return report, due


async def apply_import(
    target: Target, plan: ImportReport, due: Sequence[Change], on_progress: Callable[[int], None]
) -> ImportReport:
    """Make the changes up to the first refusal. A schema that the parser refuses is stored too."""
    target.require_unlocked()
    unparsed = list[str]()
    done = 0
    for chunk in _chunks(due):
        for change, outcome in await _send(target, chunk, is_preview=False):
            if outcome.refusal:
                raise _refusal(
                    change, outcome, "The import is incomplete, and the same command continues it."
                )
            if outcome.flaw:
                unparsed.append(_unparsed(change, outcome))
        on_progress(done := done + len(chunk))
    return replace(
        plan, warnings=(*plan.warnings, *unparsed), unparsed_versions=plan.unparsed_versions + len(unparsed)
    )


def require_parsed(report: ImportReport) -> None:
    """Fail an import that has stored schemas which this registry can neither check nor convert."""
    if report.unparsed_versions:
        raise OperationError(
            FailureKind.CONFLICT,
            f"this registry cannot parse {counted(report.unparsed_versions, 'imported version')}",
            f"Everything is imported, but readers and new versions of those schemas may fail. {_HELP}",
        )


def _unparsed(change: Change, outcome: Outcome) -> str:
    return f"{change} is stored unparsed. {outcome.flaw}"


def _refusal(change: Change, outcome: Outcome, state: str) -> OperationError:
    reason = f"this registry refuses {change}: {outcome.refusal.rstrip('.')}"
    return OperationError(FailureKind.CONFLICT, reason, f"{state} {_HELP}")


def _chunks(changes: Sequence[Change]) -> Iterator[tuple[Change, ...]]:
    start = 0
    used = 0
    for index, change in enumerate(changes):
        is_slow = isinstance(change, PutVersion) and change.content.schema_type == "PROTOBUF"
        weight = max(
            len(msgspec.json.encode(change)), _ROOM // (PROTOBUF_AT_ONCE if is_slow else MAX_CHANGES)
        )
        if weight > _ROOM:
            raise invalid(f"{change} is larger than {MAX_BODY_BYTES >> 20} MiB", "Delete it at the source.")
        if (used := used + weight) > _ROOM:
            yield tuple(changes[start:index])
            start = index
            used = weight
    yield tuple(changes[start:])


async def _send(
    target: Target, chunk: tuple[Change, ...], *, is_preview: bool
) -> list[tuple[Change, Outcome]]:
    outcomes = None
    with translated():
        try:
            outcomes = await target.registry.call(
                list[Outcome], "POST", ("schemas", "import"), ImportRequest(chunk, is_preview)
            )
        except RegistryError as error:
            if error.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED):
                raise
    if outcomes is None:
        raise invalid("only kraft-node's registry accepts an import", f"Remove the setting {REGISTRY_URL}.")
    return list(zip(chunk, outcomes, strict=False))
