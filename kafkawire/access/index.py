"""An immutable set of ACLs. A lookup costs the same with ten ACLs and with ten thousand."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from kafkawire.access.acls import ANY, MATCH, WILDCARD, Acl, AclFilter, PatternType, ResourceType
from kafkawire.shared_map import EMPTY_MAP, MapWriter, SharedMap

Pattern = tuple[int, str, int]
"""Resource type, name and pattern type: the first three fields of an ACL."""


class AclIndex:
    """The ACLs of a cluster. `changed` returns an index that shares the rest."""

    __slots__ = ("_by_principal", "_by_subject", "_count", "_patterns", "_prefix_lengths")

    def __init__(self) -> None:
        self._by_principal: SharedMap[str, SharedMap[Acl, None]] = EMPTY_MAP
        self._by_subject: SharedMap[tuple[Pattern, str], tuple[Acl, ...]] = EMPTY_MAP
        self._patterns: SharedMap[Pattern, int] = EMPTY_MAP
        self._prefix_lengths: Counter[int] = Counter()
        self._count = 0

    @staticmethod
    def of(acls: Iterable[Acl]) -> AclIndex:
        """Build an index."""
        return NO_ACLS.changed(dict.fromkeys(acls, True))

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Acl]:
        for group in self._by_principal.values():
            yield from group

    def __contains__(self, acl: Acl) -> bool:
        return acl in self._by_principal.get(acl.principal, ())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, AclIndex) and self._by_principal == other._by_principal

    def __hash__(self) -> int:
        return self._count

    def __repr__(self) -> str:
        return f"AclIndex({self._count} ACLs)"

    def patterns_covering(self, resource_type: ResourceType, name: str) -> list[Pattern]:
        """The patterns that have ACLs and apply to the resource: its name, its prefixes, the wildcard."""
        prefixes = (name[:length] for length in sorted(self._prefix_lengths) if length <= len(name))
        possible = [
            (resource_type, name, PatternType.LITERAL),
            *((resource_type, prefix, PatternType.PREFIXED) for prefix in prefixes),
            (resource_type, WILDCARD, PatternType.LITERAL),
        ]
        return [pattern for pattern in possible if pattern in self._patterns]

    def of_subject(self, pattern: Pattern, principal: str) -> Iterable[Acl]:
        """The ACLs with exactly this pattern and principal."""
        return self._by_subject.get((pattern, principal), ())

    def of_principal(self, principal: str) -> Iterable[Acl]:
        """The ACLs with exactly this principal."""
        return self._by_principal.get(principal, ())

    def candidates(self, wanted: AclFilter) -> Iterable[Acl]:
        """Some ACLs, among which are all that the filter matches."""
        kind, name, pattern_type, principal = wanted[:4]
        if principal is None:
            return self
        if kind == ANY or name is None or pattern_type in (ANY, MATCH):
            return self.of_principal(principal)
        return self.of_subject((kind, name, pattern_type), principal)

    def changed(self, changes: Mapping[Acl, bool]) -> AclIndex:
        """The index with each ACL added (True) or removed (False); the same index if nothing changes."""
        changes = {acl: added for acl, added in changes.items() if added != (acl in self)}
        if not changes:
            return self
        by_principal = MapWriter(self._by_principal)
        by_subject = MapWriter(self._by_subject)
        patterns = MapWriter(self._patterns)
        lengths = self._prefix_lengths.copy()
        groups: dict[str, MapWriter[Acl, None]] = {}
        index = AclIndex()
        index._count = self._count
        for acl, added in changes.items():
            pattern = acl[:3]
            principal = acl.principal
            step = 1 if added else -1
            if principal not in groups:
                groups[principal] = MapWriter(self._by_principal.get(principal, EMPTY_MAP))
            alike = by_subject.get((pattern, principal)) or ()
            if added:
                groups[principal].set(acl, None)
                by_subject.set((pattern, principal), (*alike, acl))
            else:
                groups[principal].remove(acl)
                by_subject.set_unless_empty((pattern, principal), tuple(filter(acl.__ne__, alike)))
            patterns.set_unless_empty(pattern, (patterns.get(pattern) or 0) + step)
            if acl.pattern_type is PatternType.PREFIXED:
                lengths[len(acl.resource_name)] += step
            index._count += step
        for principal, group in groups.items():
            by_principal.set_unless_empty(principal, group.result)
        index._by_principal = by_principal.result
        index._by_subject = by_subject.result
        index._patterns = patterns.result
        index._prefix_lengths = +lengths
        return index


NO_ACLS: Final = AclIndex()
