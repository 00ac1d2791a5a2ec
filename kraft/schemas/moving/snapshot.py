"""Collects the versions and configs of another registry, and orders them for their adoption."""

from base64 import b64decode
from collections.abc import Iterator, Mapping
from typing import Final
from uuid import UUID

import msgspec

from kafkawire.private.registry_import import Place, PutVersion, ReserveIds
from kafkawire.private.registry_values import (
    MAX_NUMBER,
    Config,
    Content,
    GivenRuleSet,
    Metadata,
    Reference,
    context_of,
    make_storable,
    qualified,
)

ID_MARGIN: Final = 1000
"""Ids that stay free above the source's highest. The source may have forgotten ids, or may give out more."""
_WIDEST_GAP: Final = 1000 * ID_MARGIN
"""Two registries that follow each other would otherwise add margins until no id is left."""
ENTRY_BYTES: Final = 300


class ForeignVersion(msgspec.Struct, rename="camel"):
    """A version in Confluent's JSON, from the API or the topic."""

    id: int
    schema: str
    schema_type: str | None = None
    references: tuple[Reference, ...] | None = None
    metadata: Metadata | None = None
    rule_set: GivenRuleSet | None = None
    guid: str | None = None
    md5: str | None = None
    deleted: bool | None = None

    def __post_init__(self) -> None:
        make_storable(self.rule_set)

    def at(self, subject: str, version: int) -> PutVersion:
        """The change that stores this version. Raises ValueError."""
        guid = self.guid or (str(UUID(bytes=b64decode(self.md5))) if self.md5 else None)
        content = Content(
            self.schema_type or "AVRO", self.schema, self.references or (), self.metadata, self.rule_set
        )
        return PutVersion(qualified(subject), version, self.id, content, guid, bool(self.deleted))


class Snapshot:
    """Another registry. All names are `qualified`. `size` estimates the bytes of memory."""

    def __init__(self) -> None:
        self.versions: dict[Place, PutVersion] = {}
        """In the order of their arrival: of two schemas with one id, the first counts."""
        self.numbers: dict[str, set[int]] = {}
        """The keys of `versions`, by subject."""
        self.removed: dict[tuple[Place, int], PutVersion] = {}
        """The versions that were deleted permanently, by place and id."""
        self.configs: dict[str, Config | None] = {}
        """None for a config that was removed."""
        self.counters: dict[str, int] = {}
        """The highest id of each context, as far as the source tells."""
        self.warnings: list[str] = []
        self.size = 0
        self._highest = {"": 0}

    def put(self, version: PutVersion) -> None:
        """Add or replace a version."""
        place = version.place
        context = context_of(version.subject)
        if (present := self.versions.get(place)) is not None and present.id != version.id:
            self.remove(*place)
        self.forget(version)
        self.size += _size(version) - _size(self.versions.get(place))
        self.versions[place] = version
        self.numbers.setdefault(version.subject, set()).add(version.version)
        self._highest[context] = max(version.id, self._highest.get(context, 0))

    def remove(self, subject: str, number: int) -> None:
        """Note a permanent delete. The id stays reserved."""
        if (version := self.versions.pop((subject, number), None)) is not None:
            self.removed[version.place, version.id] = version
            self.numbers[subject].remove(number)
            if not self.numbers[subject]:
                del self.numbers[subject]

    def forget(self, version: PutVersion) -> None:
        """Drop a version from `removed`."""
        self.size -= _size(self.removed.pop((version.place, version.id), None))

    def configure(self, scope: str, config: Config | None) -> None:
        """Replace or remove a config."""
        self.size += len(msgspec.json.encode(config)) - len(msgspec.json.encode(self.configs.get(scope)))
        self.size += 0 if scope in self.configs else ENTRY_BYTES + len(scope)
        self.configs[scope] = config

    def reservations(self) -> Iterator[ReserveIds]:
        """The ids that the adopting registry must never give out."""
        for context in self._highest | self.counters:
            seen = self._highest.get(context, 0)
            used = max(seen, self.counters.get(context, 0))
            yield ReserveIds(context, min(MAX_NUMBER, used + ID_MARGIN * (used - seen < _WIDEST_GAP)))


def _size(version: PutVersion | None) -> int:
    return 0 if version is None else ENTRY_BYTES + len(msgspec.json.encode(version))


def targets_first(versions: Mapping[Place, PutVersion]) -> Iterator[PutVersion]:
    """Each version once, after the versions that it refers to. A circle is cut anywhere."""
    seen: set[Place] = set()
    path: list[tuple[PutVersion | None, Iterator[Place]]] = [(None, iter(versions))]
    while path:
        version, rest = path[-1]
        if (place := next(rest, None)) is None:
            path.pop()
            if version is not None:
                yield version
        elif place in versions and place not in seen:
            seen.add(place)
            path.append((versions[place], versions[place].targets()))
