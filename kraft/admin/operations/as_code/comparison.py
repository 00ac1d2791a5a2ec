"""Compares the resources that files want with those that a cluster has. Nothing here asks the cluster."""

import re
from collections.abc import Iterable
from enum import StrEnum
from typing import Final, NamedTuple

import msgspec

from kraft.admin.operations.as_code.resources import CONFIG_SCOPES, COUNTS, Inventory, Kind, Resource
from kraft.admin.operations.cluster.log_dir_changes import CORDONS, MOVE_RATE
from kraft.admin.operations.configs.changes import HIDDEN, RATE_KEYS, is_same_value
from kraft.admin.operations.reassignment.throttling import LIST_KEYS

PASSING_KEYS: Final = frozenset({*LIST_KEYS, *RATE_KEYS, MOVE_RATE, CORDONS})
"""Keys that moves and maintenance set for a while. They count only in a file that names them."""
_SET_BY_CONTROLLERS: Final = frozenset(
    (Kind.CLUSTER, key) for key in ("min.insync.replicas", "takeover.retention.ms", "takeover.cleanup.policy")
)
"""The cluster stores these keys by itself, so a file that lacks them does not ask for their removal."""
_SECRET: Final = re.compile(r"password|passphrase|secret|jaas\.config|\.key$|\.storage\.options$")


class Action(StrEnum):
    """The change of a resource."""

    CREATE = "create"
    ALTER = "alter"
    DELETE = "delete"


class ValueChange(msgspec.Struct, frozen=True):
    """The change of one value. None is a value that is not set."""

    key: str
    before: str | None
    after: str | None

    def redacted(self) -> ValueChange:
        """The change without a password, for display.

        A listener may have a plugin's key of any name. That key counts as secret until a broker shows it.
        """
        is_unknown = self.before is None and self.key.startswith("listener.name.")
        is_secret = is_unknown or _SECRET.search(self.key)
        return ValueChange(self.key, self.before, HIDDEN) if self.after and is_secret else self


class Step(NamedTuple):
    """A change of one resource. DELETE removes only the `values`, if there are any."""

    action: Action
    resource: Resource
    values: tuple[ValueChange, ...] = ()

    @property
    def new_configs(self) -> dict[str, str | None]:
        """The changed values, without the COUNTS of a topic."""
        return {change.key: change.after for change in self.values if change.key not in COUNTS}

    def count_change(self, key: str) -> tuple[int, int] | None:
        """One of COUNTS before and after the step, if the step changes that count of an existing topic."""
        changes = (change for change in self.values if change.key == key and self.action is Action.ALTER)
        return next(((int(change.before or 0), int(change.after or 0)) for change in changes), None)


class Differences(NamedTuple):
    """The steps that bring the files' resources about, and those that delete what the files lack."""

    steps: list[Step]
    deletions: list[Step]


def compare(wanted: Inventory, present: Inventory) -> Differences:
    """The differences, by kind and name. `schema_planning` compares the subjects."""
    steps = (
        _step(resource, present.resources.get(key))
        for key, resource in wanted.resources.items()
        if resource.kind is not Kind.SUBJECT
    )
    deletions = (
        _deletion(resource, wanted.resources.get(key))
        for key, resource in present.resources.items()
        if key in wanted.resources or wanted.answers_for(resource)
    )
    return Differences(_ordered(steps), _ordered(deletions))


def _ordered(steps: Iterable[Step | None]) -> list[Step]:
    ranks = {kind: rank for rank, kind in enumerate(Kind)}
    found = (step for step in steps if step is not None)
    return sorted(found, key=lambda step: (ranks[step.resource.kind], step.resource.name))


def _step(wanted: Resource, present: Resource | None) -> Step | None:
    before = {} if present is None else present.values
    values = [
        ValueChange(key, before.get(key), value)
        for key, value in wanted.values.items()
        if key not in before or not _agree(wanted.kind, before[key], value)
    ]
    if present is None and wanted.kind not in CONFIG_SCOPES:
        return Step(Action.CREATE, wanted, tuple(values))
    if present is not None and wanted.kind is Kind.TOPIC:
        values += (change for change in _unlisted(present, wanted) if change.key not in COUNTS)
    if present is not None and wanted.kind is Kind.MIRROR:
        values += _unlisted(present, wanted)
    return Step(Action.ALTER, wanted, tuple(values)) if values else None


def _agree(kind: Kind, present: str, wanted: str) -> bool:
    if kind is Kind.MIRROR:
        return present == wanted
    return present == HIDDEN or (kind is Kind.USER and not wanted) or is_same_value(present, wanted)


def _deletion(present: Resource, wanted: Resource | None) -> Step | None:
    if present.kind in (Kind.TOPIC, Kind.ACL, Kind.MIRROR):
        return Step(Action.DELETE, present) if wanted is None else None
    if present.kind is Kind.USER and wanted is not None and not wanted.values:
        return None
    values = _unlisted(present, wanted)
    return Step(Action.DELETE, present, tuple(values)) if values else None


def _unlisted(present: Resource, wanted: Resource | None) -> list[ValueChange]:
    """The removal of each value that the files lack. A hidden value stays, because no export has it."""
    return [
        ValueChange(key, value, None)
        for key, value in present.values.items()
        if (wanted is None or key not in wanted.values)
        and key not in PASSING_KEYS
        and value != HIDDEN
        and (present.kind, key) not in _SET_BY_CONTROLLERS
    ]
