"""Reads the shapes that several sections of a file share."""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from kraft.admin.operations.as_code.resources import Place
from kraft.admin.operations.as_code.yaml_tree import Node
from kraft.admin.operations.errors import OperationError


@contextmanager
def at(place: Place) -> Iterator[None]:
    """Add the line to a parser's error. Advice on flags does not apply to a file."""
    try:
        yield
    except OperationError as error:
        advice = "Correct the entry." if "--" in error.next_step else error.next_step
        raise place.mistake(error.reason, advice) from None


def named_entries(node: Node, noun: str) -> Iterator[tuple[str, Node]]:
    """The entries of a mapping by name, or of a list whose items are names or have a `name`."""
    if not isinstance(node.value, list):
        yield from node.entries(f"the {noun}s").items()
        return
    for item in node.value:
        if isinstance(item.value, str):
            yield item.text(noun), Node(item.place, None)
            continue
        entries = dict(item.entries(f"a {noun}"))
        if "name" not in entries:
            raise item.place.mistake(f"the {noun} has no name", "Add `name:`, or remove the dash.")
        yield entries.pop("name").text("name"), Node(item.place, entries)


def whole_number(node: Node, what: str, allowed: range) -> int:
    """The number of a scalar."""
    text = node.text(what)
    if not re.fullmatch("[0-9]{1,10}", text) or int(text) not in allowed:
        advice = f"Write a whole number from {allowed[0]} to {allowed[-1]}."
        raise node.place.mistake(f"{what} cannot be {text[:40]!r}", advice)
    return int(text)


def words(node: Node, what: str) -> list[str]:
    """The words of a list, or of a scalar with commas."""
    return [word.strip() for text in node.texts(what) for word in text.split(",")]
