"""Regular expressions that clients send, in RE2's syntax as in Kafka, matched without backtracking.

The engine is Rust's regex crate, which pydantic-core ships in wheels for glibc, musl and macOS. RE2's own
bindings have no wheels for musl.
"""

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from coordinator.work import Work
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.steps import run_to_end

LONGEST_PATTERN: Final = 32_767
"""Bytes of an expression: the limit of its record's key. Consumers join all their expressions into one."""
_KEPT_PATTERNS: Final = 64
_QUOTED: Final = 200
"""Characters of an expression that an error message repeats."""
_STATES_PER_COST: Final = 200
"""States that the engine visits in a microsecond. At worst it visits every state for every character."""
_MAX_VISITS: Final = 12_500_000
"""Limit of states times characters in one match. A long transactional id may exceed it, a topic name not."""


class CompiledPattern(NamedTuple):
    """`fullmatch` tells whether a whole text matches. `size` estimates the states of the automaton."""

    fullmatch: Callable[[str], bool]
    size: int


_kept: Final[dict[str, CompiledPattern | str]] = {}
"""Recent expressions, the least recently used first. An invalid expression maps to its error text."""


def compiled(pattern: str) -> CompiledPattern:
    """Like `compiling`, in one step. The step is short if `compiling` has just run."""
    return run_to_end(compiling(pattern))


def compiling(pattern: str) -> Work[CompiledPattern]:
    """Compile an expression, or find it in the cache. Raises KafkaError(INVALID_REGULAR_EXPRESSION)."""
    if len(pattern) > LONGEST_PATTERN or len(pattern.encode()) > LONGEST_PATTERN:
        raise _invalid(pattern, f"longer than {LONGEST_PATTERN} bytes")
    result = _kept.pop(pattern) if pattern in _kept else (yield from _compile(pattern))
    _kept[pattern] = result
    if len(_kept) > _KEPT_PATTERNS:
        del _kept[next(iter(_kept))]
    if isinstance(result, str):
        raise _invalid(pattern, result)
    return result


def _compile(pattern: str) -> Work[CompiledPattern | str]:
    # Imported on first use: few groups subscribe by expression, and the engine takes megabytes.
    from pydantic_core import SchemaError, SchemaValidator, core_schema

    from coordinator.pattern_syntax import translate

    matchers = []
    try:
        pieces, size = yield from translate(pattern)
        for piece in pieces:
            yield piece.cost
            schema = core_schema.str_schema(pattern=rf"\A(?:{piece.text})\z", regex_engine="rust-regex")
            matchers.append(SchemaValidator(schema).isinstance_python)
    except (ValueError, SchemaError) as error:
        # The engine's message quotes the translation, and ends with the reason.
        return str(error).rpartition(": ")[2]
    if len(matchers) == 1:
        return CompiledPattern(matchers[0], size)
    return CompiledPattern(lambda text: any(matches(text) for matches in matchers), size)


def _invalid(pattern: str, reason: str) -> KafkaError:
    quoted = pattern if len(pattern) <= _QUOTED else f"{pattern[:_QUOTED]}…"
    return KafkaError(
        ErrorCode.INVALID_REGULAR_EXPRESSION, f"`{quoted}` is not a valid regular expression: {reason}"
    )


def matching(pattern: str, texts: Iterable[str]) -> Work[list[str]]:
    """The texts that the expression matches as a whole. Raises as `compiled`."""
    fullmatch, size = yield from compiling(pattern)
    found = []
    for text in texts:
        visits = size * len(text)
        if visits > _MAX_VISITS:
            raise _invalid(pattern, f"too large to be matched against a name of {len(text)} characters")
        yield 1 + visits // _STATES_PER_COST
        if fullmatch(text):
            found.append(text)
    return found
