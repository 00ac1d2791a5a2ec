"""The principals of the matrix, their resources and their ACLs.

Each principal has its own topics, groups and transactional ids, named `PRINCIPAL.KIND.ROLE`. Its ACLs cover
the roles that begin with `own`, and none that begins with `foreign`.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum

from interop.security.acls import ALLOW, CLUSTER_NAME, DENY, LITERAL, PREFIXED, Kind, Operation, acl
from interop.security.servers import SUPER_USER
from interop.security.wire import Fields

SPARES = (1, 2, 3)
"""Suffixes of the resources that a request uses up."""

OWN_ROLES = (
    "own",
    "own-missing",
    "own-live",
    "own-wide",
    "own-share",
    "own-queue",
    "own-tasks",
    *(f"own-{use}{number}" for use in ("spare", "new", "auto") for number in SPARES),
)

_OTHER_HOST = "192.0.2.1"


class Style(Enum):
    """How a principal's ACLs name its resources."""

    LITERAL = "literal"
    PREFIXED = "prefixed"
    DENIED = "denied"
    """A literal ALLOW under a prefixed DENY of the same operation."""
    WILDCARD = "wildcard"
    ELSEWHERE = "elsewhere"
    """A prefixed ALLOW for another host."""


Rights = Mapping[Kind, tuple[Operation, ...]]


@dataclass(frozen=True, slots=True)
class Principal:
    """A column of the matrix. `name` is also the user's name."""

    name: str
    rights: Rights = field(default_factory=dict)
    style: Style = Style.PREFIXED

    def resource(self, kind: Kind, role: str) -> str:
        """The name of one of this principal's resources."""
        return f"{self.name}.{kind.name.lower()}.{role}"

    def acls(self) -> Iterator[Fields]:
        """The principal's ACLs."""
        for kind, operations in self.rights.items():
            for operation in operations:
                for name, pattern, permission in self._patterns(kind):
                    host = _OTHER_HOST if self.style is Style.ELSEWHERE else "*"
                    yield acl(self.name, operation, kind, name, pattern, permission, host)

    def _patterns(self, kind: Kind) -> list[tuple[str, int, int]]:
        names = [CLUSTER_NAME] if kind is Kind.CLUSTER else [self.resource(kind, role) for role in OWN_ROLES]
        if kind is Kind.USER:
            names = [f"User:{name}" for name in names]
        literal = [(name, LITERAL, ALLOW) for name in names]
        match self.style:
            case Style.LITERAL:
                return literal
            case Style.DENIED:
                return [*literal, (names[0], PREFIXED, DENY)]
            case Style.WILDCARD:
                return [("*", LITERAL, ALLOW)]
            case Style.PREFIXED | Style.ELSEWHERE:
                return [(names[0], PREFIXED, ALLOW)]


_NAMED = (Kind.TOPIC, Kind.GROUP, Kind.TRANSACTION)

ROLES: Mapping[str, Rights] = {
    "describer": dict.fromkeys((*_NAMED, Kind.CLUSTER), (Operation.DESCRIBE,)),
    "reader": dict.fromkeys((Kind.TOPIC, Kind.GROUP), (Operation.READ,)),
    "writer": {Kind.TOPIC: (Operation.WRITE, Operation.CREATE), Kind.TRANSACTION: (Operation.WRITE,)},
    "administrator": dict.fromkeys(Kind, (Operation.ALL,)),
}

ANONYMOUS = Principal("anonymous")
SUPER = Principal(SUPER_USER, ROLES["administrator"], Style.DENIED)
"""A super user is allowed everything, in spite of its DENY."""

_SHARED = ("CREATE", "DELETE", "ALTER", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS")


def _single(place: str, kinds: tuple[Kind, ...], *operations: str) -> dict[str, Principal]:
    return {
        f"{place} {name}".strip(): Principal(
            f"{place or 'only'}-{name.lower()}", dict.fromkeys(kinds, (Operation[name],))
        )
        for name in operations
    }


SINGLE: Mapping[str, Principal] = {
    **_single("", _NAMED, "READ", "WRITE", *_SHARED),
    **_single("", (Kind.USER,), "CREATE_TOKENS", "DESCRIBE_TOKENS"),
    **_single("cluster", (Kind.CLUSTER,), *_SHARED, "CLUSTER_ACTION", "IDEMPOTENT_WRITE"),
}
"""Principals with one operation, on their own resources or on the cluster."""

PRINCIPALS = (
    ANONYMOUS,
    *(
        Principal(f"{role}-{style.value}", rights, style)
        for role, rights in ROLES.items()
        for style in (Style.LITERAL, Style.PREFIXED, Style.DENIED)
    ),
    *(Principal(f"reader-{each.value}", ROLES["reader"], each) for each in (Style.WILDCARD, Style.ELSEWHERE)),
    *SINGLE.values(),
    SUPER,
)
