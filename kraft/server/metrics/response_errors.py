"""Counts the error codes of any response, wherever its declaration has them."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from itertools import chain, islice
from operator import attrgetter
from typing import Any, Final, NamedTuple, get_args, get_origin, get_type_hints

from kafkawire.apis import Api
from kafkawire.codec.declarations import Message
from kafkawire.steps import Steps

_CODE_FIELDS: Final = ("error_code", "partition_error_code")
_STRUCTS_PER_STEP: Final = 2000


class _Codes(NamedTuple):
    """Where a struct has error codes: in its own fields, and in the structs of its lists."""

    own: list[Callable[[Any], int]]
    nested: list[tuple[Callable[[Any], Any], _Codes]]


@cache
def _codes_of(struct: type[Message]) -> _Codes:
    hints = get_type_hints(struct)
    nested = ((name, _codes_of(item)) for name, hint in hints.items() for item in _listed_structs(hint))
    return _Codes(
        [attrgetter(name) for name in _CODE_FIELDS if name in hints],
        [(attrgetter(name), codes) for name, codes in nested if codes.own or codes.nested],
    )


def _listed_structs(hint: Any) -> Iterator[type[Message]]:
    """The struct of `list[Struct]`, or of such a list that may be None."""
    for candidate in (hint, *get_args(hint)):
        if get_origin(candidate) is list:
            yield from (
                argument
                for argument in get_args(candidate)
                if isinstance(argument, type) and issubclass(argument, Message)
            )


class ResponseErrors:
    """Adds to `errors`, which counts by API key and code."""

    def __init__(self, errors: Counter[tuple[int, int]]) -> None:
        self._errors = errors

    def count(self, api: Api, response: Message) -> Steps[None]:
        """Count the codes other than NONE."""
        return self._count(api.key, _codes_of(type(response)), (response,))

    def _count(self, key: int, codes: _Codes, structs: Iterable[Message]) -> Steps[None]:
        """The structs of one depth are searched together, so that no Python code runs for a success."""
        rest = iter(structs)
        while some := list(islice(rest, _STRUCTS_PER_STEP)):
            for code_of in codes.own:
                for code in filter(None, map(code_of, some)):
                    self._errors[key, code] += 1
            for list_of, inner in codes.nested:
                yield from self._count(key, inner, chain.from_iterable(filter(None, map(list_of, some))))
            if len(some) < _STRUCTS_PER_STEP:
                return
            yield
