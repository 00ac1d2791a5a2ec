"""A row of the matrix: one request, in some versions."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from interop.security.matrix.stage import Stage
from interop.security.wire import Fields
from kafkawire.apis import APIS, ApiKey

FOUR = ("own", "own-missing", "foreign", "foreign-missing")
"""The usual entries of a request: with and without rights, existing and missing."""
THREE = ("own", "foreign", "unknown")
"""The usual entries of a request with topic ids."""


@dataclass(frozen=True, slots=True)
class Probe:
    """A request. Without `only`, it is sent in the oldest and the newest version.

    The response of a probe that `lists` has only the entries that the principal may see. `exact` names the
    fields whose values are compared. A probe with `reconnects` may leave its connection in another state.
    """

    key: ApiKey
    case: str
    build: Callable[[Stage], Fields]
    only: Sequence[int] = ()
    lists: bool = False
    exact: tuple[str, ...] = ()
    reconnects: bool = False

    @property
    def versions(self) -> Sequence[int]:
        """The versions in which the request is sent."""
        api = APIS[self.key]
        return self.only or sorted({api.min_version, api.max_version})

    def title(self, version: int) -> str:
        """The probe's key in a recording."""
        return f"{APIS[self.key].name} v{version} {self.case}".strip()


def topics(stage: Stage, roles: Sequence[str] = FOUR, name: str = "name", **more: Any) -> list[Fields]:
    """A request's entries for topics, each with its name in the field `name`."""
    return [{name: stage.topic(role), **more} for role in roles]


def topic_ids(stage: Stage, roles: Sequence[str] = THREE, **more: Any) -> list[Fields]:
    """A request's entries for topics, each with its id."""
    return [{"topic_id": stage.topic_id(role), **more} for role in roles]


def numbered(stage: Stage, use: str) -> list[str]:
    """The roles of an own and a foreign resource that no other version of the probe names."""
    return [f"{side}-{use}{stage.turn}" for side in ("own", "foreign")]
