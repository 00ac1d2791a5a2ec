"""Immutable maps whose versions share their unchanged parts; see docs/design/scale.md.

Entries lie in *pages*, which are plain dicts. A change copies one page and the table of pages. Two versions
are compared page by page, and the pages that they share are skipped.

The libraries of persistent maps offer no such comparison. They also iterate in the order of the hashes, which
differs between processes, so a seed would no longer determine a simulation.
"""

from collections.abc import ItemsView, Iterable, Iterator, Mapping, ValuesView
from itertools import chain, compress, repeat
from operator import is_not
from typing import Any, Final, overload

PAGE_SIZE: Final = 256
"""The most entries in a page of values."""
_DIRECTORY_PAGES: Final = 256

type Pages[K, V] = dict[int, dict[K, V]]
"""Pages by number, none of them empty. Only a `PageWriter` changes them, before they are published."""

_EMPTY: Final[dict[Any, Any]] = {}
_ABSENT: Final = object()


class PageWriter[K, V]:
    """Changes a copy of some pages. Each page is copied once, at its first change."""

    __slots__ = ("_copied", "pages")

    def __init__(self, pages: Pages[K, V]) -> None:
        self.pages = pages.copy()
        self._copied: dict[int, dict[K, V]] = {}

    def set(self, number: int, key: K, value: V) -> None:
        (self._copied.get(number) or self._copy(number))[key] = value

    def remove(self, number: int, key: K) -> None:
        page = self._copied.get(number) or self._copy(number)
        del page[key]
        if not page:
            del self.pages[number]

    def _copy(self, number: int) -> dict[K, V]:
        page = self.pages.get(number, _EMPTY).copy()
        self.pages[number] = page
        self._copied[number] = page
        return page


class SharedMap[K, V](Mapping[K, V]):
    """An immutable mapping in the order of insertion. A `MapWriter` makes the next version.

    New keys fill the last page. A directory, whose pages are chosen by hash, has the page number of each key.
    """

    __slots__ = ("_directory", "_pages", "_size")

    def __init__(self) -> None:
        self._pages: Pages[K, V] = {}
        self._directory: Pages[K, int] = {}
        self._size = 0

    @staticmethod
    def of(entries: Iterable[tuple[K, V]]) -> SharedMap[K, V]:
        writer = MapWriter[K, V](EMPTY_MAP)
        for key, value in entries:
            writer.set(key, value)
        return writer.result

    @overload
    def get(self, key: K, /) -> V | None: ...
    @overload
    def get[D](self, key: K, default: V | D, /) -> V | D: ...
    def get(self, key: K, default: object = None, /) -> object:
        number = self._directory.get(hash(key) % _DIRECTORY_PAGES, _EMPTY).get(key)
        return default if number is None else self._pages[number][key]

    def __getitem__(self, key: K) -> V:
        return self._pages[self._directory.get(hash(key) % _DIRECTORY_PAGES, _EMPTY)[key]][key]

    def __contains__(self, key: object) -> bool:
        return key in self._directory.get(hash(key) % _DIRECTORY_PAGES, _EMPTY)

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[K]:
        return chain.from_iterable(self._pages.values())

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Mapping) and len(other) == self._size and not changed_keys(self, other)

    def __hash__(self) -> int:
        return self._size

    def __repr__(self) -> str:
        return repr(dict(self.items()))

    def values(self) -> ValuesView[V]:
        return _Values(self)

    def items(self) -> ItemsView[K, V]:
        return _Items(self)

    def page_number(self, key: K) -> int:
        """The page of a key, which stays until the key is removed. Raises KeyError."""
        return self._directory.get(hash(key) % _DIRECTORY_PAGES, _EMPTY)[key]


class _Values[V](ValuesView[V]):
    _mapping: SharedMap[Any, V]

    def __iter__(self) -> Iterator[V]:
        return chain.from_iterable(map(dict.values, self._mapping._pages.values()))


class _Items[K, V](ItemsView[K, V]):
    _mapping: SharedMap[K, V]

    def __iter__(self) -> Iterator[tuple[K, V]]:
        return chain.from_iterable(map(dict.items, self._mapping._pages.values()))


EMPTY_MAP: Final[SharedMap[Any, Any]] = SharedMap()


class MapWriter[K, V]:
    """Makes the next version of a map. Publish `result` only after the last change."""

    __slots__ = ("_directory", "_pages", "result")

    def __init__(self, base: Mapping[K, V]) -> None:
        self.result: SharedMap[K, V] = base if isinstance(base, SharedMap) else SharedMap.of(base.items())
        """The base itself until the first change."""
        self._pages: PageWriter[K, V] | None = None
        self._directory: PageWriter[K, int] | None = None

    def get(self, key: K) -> V | None:
        return self.result.get(key)

    def set(self, key: K, value: V) -> int:
        """Add or replace an entry, and return the number of its page."""
        pages = self._pages or self._begin()
        place = hash(key) % _DIRECTORY_PAGES
        number: int | None = self.result._directory.get(place, _EMPTY).get(key)
        if number is None:
            number = next(reversed(pages.pages), 0)
            if len(pages.pages.get(number, _EMPTY)) >= PAGE_SIZE:
                number += 1
            (self._directory or self._begin_directory()).set(place, key, number)
            self.result._size += 1
        pages.set(number, key, value)
        return number

    def set_unless_empty(self, key: K, value: V) -> None:
        """Like `set`, but an empty collection or a zero removes the entry."""
        if value:
            self.set(key, value)
        else:
            self.remove(key)

    def remove(self, key: K) -> None:
        """Remove an entry, if it is there."""
        if key in self.result:
            (self._pages or self._begin()).remove(self.result.page_number(key), key)
            (self._directory or self._begin_directory()).remove(hash(key) % _DIRECTORY_PAGES, key)
            self.result._size -= 1

    def _begin(self) -> PageWriter[K, V]:
        base = self.result
        self.result = SharedMap()
        pages = PageWriter(base._pages)
        self._pages = pages
        self.result._pages = pages.pages
        self.result._directory = base._directory
        self.result._size = base._size
        return pages

    def _begin_directory(self) -> PageWriter[K, int]:
        directory = PageWriter(self.result._directory)
        self._directory = directory
        self.result._directory = directory.pages
        return directory


def keys_unlike[K](these: Mapping[K, object], those: Mapping[K, object]) -> list[K]:
    """The keys of `these` for which `those` lacks the identical value, in their order.

    Between two versions of a `SharedMap`, the cost follows the changed pages.
    """
    if these is those:
        return []
    if not (isinstance(these, SharedMap) and isinstance(those, SharedMap)):
        return list(_unlike(these, those))
    ours = these._pages
    theirs = those._pages
    found: list[K] = []
    for number in _unlike(ours, theirs):
        page = ours[number]
        other = theirs.get(number, _EMPTY)
        # A key that was removed and added again may have its old value on another page.
        found += [
            key for key in _unlike(page, other) if key in other or those.get(key, _ABSENT) is not page[key]
        ]
    return found


def changed_keys[K](old: Mapping[K, object], new: Mapping[K, object]) -> list[K]:
    """The keys that were added, removed, or given a value that is not equal."""
    changed = [key for key in keys_unlike(new, old) if old.get(key, _ABSENT) != new[key]]
    return changed + [key for key in keys_unlike(old, new) if key not in new]


def _unlike[K](these: Mapping[K, object], those: Mapping[K, object]) -> Iterator[K]:
    return compress(these, map(is_not, these.values(), map(those.get, these, repeat(_ABSENT)), strict=False))


type Index[Label, K, V] = dict[Label, Pages[K, V]]
"""Some keys of a `SharedMap` under each label, with a value for each.

A key lies on the page of the same number as in that map, so an index needs no directory of its own.
"""


def entries_of[Label, K, V](index: Index[Label, K, V], label: Label) -> Iterator[tuple[K, V]]:
    """The keys under a label, with their values."""
    return chain.from_iterable(map(dict.items, index.get(label, _EMPTY).values()))


class IndexWriter[Label, K, V]:
    """Makes the next version of an index. Publish `result` only after the last change."""

    __slots__ = ("_writers", "result")

    def __init__(self, base: Index[Label, K, V]) -> None:
        self.result = base
        self._writers: dict[Label, PageWriter[K, V]] = {}

    def get(self, label: Label, page_number: int, key: K) -> V | None:
        found: V | None = self.result.get(label, _EMPTY).get(page_number, _EMPTY).get(key)
        return found

    def set(self, label: Label, page_number: int, key: K, value: V) -> None:
        writer = self._writers.get(label) or self._begin(label)
        writer.set(page_number, key, value)
        self.result[label] = writer.pages

    def remove(self, label: Label, page_number: int, key: K) -> None:
        writer = self._writers.get(label) or self._begin(label)
        writer.remove(page_number, key)
        self.result[label] = writer.pages
        if not writer.pages:
            del self.result[label]

    def _begin(self, label: Label) -> PageWriter[K, V]:
        if not self._writers:
            self.result = self.result.copy()
        writer = PageWriter(self.result.get(label, _EMPTY))
        self._writers[label] = writer
        return writer
