"""A writable view of a mapping, made in constant time."""

from collections.abc import Iterator, Mapping, MutableMapping


class Overlay[K, V](MutableMapping[K, V]):
    """Behaves like a copy of `base`, which must not change while the overlay is in use."""

    __slots__ = ("_base", "_hidden", "_written")

    def __init__(self, base: Mapping[K, V]) -> None:
        self._base = base
        self._written: dict[K, V] = {}
        self._hidden: set[K] = set()
        """Keys of `base` that were deleted or overwritten."""

    def __contains__(self, key: object) -> bool:
        return key in self._written or (key in self._base and key not in self._hidden)

    def __getitem__(self, key: K) -> V:
        return self._written[key] if key in self._written or key in self._hidden else self._base[key]

    def __setitem__(self, key: K, value: V) -> None:
        if key in self._base:
            self._hidden.add(key)
        self._written[key] = value

    def update(self, items: Mapping[K, V], /) -> None:  # type: ignore[override]
        """Write all items without a call for each key. Unlike `dict.update`, accepts only a mapping."""
        self._hidden |= items.keys() & self._base.keys()
        self._written.update(items)

    def __delitem__(self, key: K) -> None:
        if key in self._base and key not in self._hidden:
            self._hidden.add(key)
        else:
            del self._written[key]

    def __iter__(self) -> Iterator[K]:
        yield from (key for key in self._base if key not in self._hidden)
        yield from self._written

    def __len__(self) -> int:
        return len(self._base) - len(self._hidden) + len(self._written)
