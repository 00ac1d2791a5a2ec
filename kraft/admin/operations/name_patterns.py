"""Matches names against patterns such as `orders.*`."""

import re
from collections.abc import Collection, Iterable
from fnmatch import fnmatchcase

from kraft.admin.operations.errors import FailureKind, OperationError


def is_pattern(word: str) -> bool:
    """Whether a word has `*` or `?`."""
    return "*" in word or "?" in word


def matches(name: str, pattern: str) -> bool:
    """Match as a shell does. No wildcard matches a leading `_`, which marks the names of tools."""
    return fnmatchcase(name, pattern) and (pattern.startswith("_") or not name.startswith("_"))


def matching(noun: str, words: Iterable[str], known: Collection[str], *, required: bool = True) -> list[str]:
    """Replace each pattern by the `known` names that match. A word that is a known name is no pattern.

    If `required`, raises OperationError for a pattern without a match: to many commands, no name means all.
    """
    names: list[str] = []
    for word in words:
        if not is_pattern(word) or word in known:
            names.append(word)
            continue
        found = sorted(name for name in known if matches(name, word))
        if required and not found:
            raise OperationError(FailureKind.NOT_FOUND, f"no {noun} matches {word!r}", "Correct the pattern.")
        names += found
    return list(dict.fromkeys(names))


def literal(name: str) -> str:
    """A word that stands for this name alone, even if the name has a wildcard and has ceased to exist."""
    return re.sub(r"[*?[]", r"[\g<0>]", name) if is_pattern(name) else name
