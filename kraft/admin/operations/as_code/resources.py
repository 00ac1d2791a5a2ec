"""The resources of a cluster, as a file wants them or as the cluster has them."""

from collections.abc import Iterable, Sequence
from enum import StrEnum
from fnmatch import fnmatchcase
from typing import Final, NamedTuple

import msgspec

from kraft.admin.operations.access.acl_selection import Acl
from kraft.admin.operations.access.quotas import QuotaHolder
from kraft.admin.operations.configs.reading import ConfigScope
from kraft.admin.operations.errors import OperationError, invalid
from kraft.admin.operations.name_patterns import matches
from kraft.admin.operations.schemas.names import topic_of
from kraft.sdk.schemas.api import StoredSchema

PARTITIONS: Final = "partitions"
REPLICATION_FACTOR: Final = "replication_factor"
COUNTS: Final = (PARTITIONS, REPLICATION_FACTOR)
"""The keys among a topic's values that are no configs."""


class Kind(StrEnum):
    """The kinds of resources, in the order of a plan. The first three are holders of configs."""

    CLUSTER = "cluster"
    BROKER = "broker"
    GROUP = "group"
    TOPIC = "topic"
    SUBJECT = "subject"
    USER = "user"
    QUOTA = "quota"
    ACL = "acl"
    MIRROR = "mirror"


CONFIG_SCOPES: Final = {kind: ConfigScope(kind) for kind in (Kind.CLUSTER, Kind.BROKER, Kind.GROUP)}
SECTIONS: Final = {
    "configs": tuple(CONFIG_SCOPES),
    "topics": (Kind.TOPIC,),
    "users": (Kind.USER,),
    "acls": (Kind.ACL,),
    "quotas": (Kind.QUOTA,),
    "mirrors": (Kind.MIRROR,),
    "schemas": (Kind.SUBJECT,),
}
"""The kinds in each section of a file."""
CONFIG_SECTIONS: Final = {"cluster": Kind.CLUSTER, "brokers": Kind.BROKER, "groups": Kind.GROUP}

Subject = str | Acl | QuotaHolder


class Place(NamedTuple):
    """A line of a file."""

    file: str
    line: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}"

    def mistake(self, reason: str, next_step: str = "") -> OperationError:
        """The error that names this line."""
        return invalid(f"{self}: {reason}", next_step)


NOWHERE: Final = Place("", 0)


class PasswordSource(NamedTuple):
    """The name of an environment variable, or with `is_file` the path of a file."""

    name: str
    is_file: bool
    place: Place


class ListedVersion(NamedTuple):
    """A version of a subject. A file may leave out the `version` of the schema or of a reference: -1."""

    schema: StoredSchema
    place: Place = NOWHERE


class Resource(msgspec.Struct, frozen=True):
    """One resource. `places` has the line of each value.

    The `values` are configs without units, COUNTS, the limits of a quota, or the iterations of each of a
    user's mechanisms. Empty iterations stand for any number. A mirror's `password` is the file of its login.
    A registry's subject has its config as `values`, and `versions` from the oldest to the latest.
    """

    kind: Kind
    subject: Subject
    values: dict[str, str] = {}
    place: Place = NOWHERE
    places: dict[str, Place] = {}
    password: PasswordSource | None = None
    versions: tuple[ListedVersion, ...] = ()

    @property
    def key(self) -> tuple[Kind, Subject]:
        """The resource's identity."""
        return self.kind, self.subject

    @property
    def name(self) -> str:
        """The subject as text. The cluster's name is empty."""
        if not isinstance(acl := self.subject, Acl):
            return str(acl)
        name = acl.resource_name + ("*" if acl.pattern == "prefixed" else "")
        host = "" if acl.host == "*" else f" from {acl.host}"
        return f"{acl.permission} {acl.principal} {acl.operation} {acl.resource_type} {name}{host}"

    @property
    def label(self) -> str:
        """The kind and the name, as in `topic orders`."""
        return f"{self.kind} {self.name}".rstrip()

    @property
    def configs(self) -> dict[str, str]:
        """A topic's values without its COUNTS."""
        return {key: value for key, value in self.values.items() if key not in COUNTS}


class Scope(NamedTuple):
    """The names for which files answer: those that match `patterns`, or else all, but none of `ignored`."""

    patterns: Sequence[str] = ()
    ignored: Sequence[str] = ()

    def covers(self, resource: Resource) -> bool:
        """Whether a resource belongs into the files. Topics that begin with `_` need a pattern."""
        names = _names(resource)
        if any(fnmatchcase(name, pattern) for name in names for pattern in self.ignored):  # also a leading _
            return False
        if self.patterns:
            return _any_match(names, self.patterns)
        return resource.kind is not Kind.TOPIC or _any_match(names, ["*"])


def _names(resource: Resource) -> list[str]:
    match resource.subject:
        case Acl() as acl:
            return [acl.resource_name]
        case QuotaHolder() as holder:
            return list(holder.names.values())
    if resource.kind is Kind.SUBJECT:
        return [resource.name, topic_of(resource.name)]
    return [] if resource.kind in (Kind.CLUSTER, Kind.BROKER) else [resource.name]


def _any_match(names: Iterable[str], patterns: Sequence[str]) -> bool:
    return any(matches(name, pattern) for name in names for pattern in patterns)


class Inventory(msgspec.Struct):
    """Resources by their key. Only of the `kinds` is the inventory complete, within its `scope`.

    A kind has `own_scopes` if each file with that kind has a scope.
    """

    resources: dict[tuple[Kind, Subject], Resource] = {}
    kinds: set[Kind] = set()
    scope: Scope = Scope()
    own_scopes: dict[Kind, Scope] = {}

    def answers_for(self, resource: Resource) -> bool:
        """Whether the resource would be listed if it were wanted."""
        return resource.kind in self.kinds and self.own_scopes.get(resource.kind, self.scope).covers(resource)

    def of_kind(self, kind: Kind) -> list[Resource]:
        """The resources of one kind."""
        return [resource for resource in self.resources.values() if resource.kind is kind]


def number_text(number: float) -> str:
    """A quota's limit as one of a resource's values."""
    return f"{number:.0f}" if number.is_integer() else repr(number)
