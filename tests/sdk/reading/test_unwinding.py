"""The bytecode of this Python version tells `break` from an exception, and `finally` from `except`."""

import asyncio
import re
import sys
import tomllib
from contextlib import nullcontext, suppress
from itertools import islice
from pathlib import Path
from textwrap import indent

import pytest

from kraft.sdk.reading.holders import current_holder
from kraft.sdk.reading.loops import LoopEndings, watched
from kraft.sdk.reading.unwinding import TESTED_PYTHONS, is_in_finally

RUNS = 20
"""Enough calls for the interpreter to specialise the code."""


class Items:
    """An endless source, which counts the failed loops."""

    def __init__(self) -> None:
        self.failures = []
        self.endings = LoopEndings(lambda _: None, self._fail)

    def _fail(self, loop) -> None:
        if loop.reason.endswith("has left the loop"):
            self.failures.append(loop)

    def __iter__(self):
        return watched(self, self.__next__, current_holder(), self.endings)

    def __aiter__(self):
        return watched(self, self.__anext__, current_holder(), self.endings)

    def __next__(self) -> int:
        return 0

    async def __anext__(self) -> int:
        return 0


async def fail() -> None:
    await asyncio.sleep(0)
    raise LookupError


async def results_of(body: str) -> list:
    """Run the body of a coroutine function. Returns the failed loops, and the findings of `look`."""
    items = Items()

    async def look() -> None:
        await asyncio.sleep(0)
        items.failures.append(is_in_finally(sys.exception()))

    names = {"items": items, "look": look, "fail": fail, "islice": islice}
    names |= {"nullcontext": nullcontext, "suppress": suppress}
    exec("async def run():\n" + indent(body, " "), names)
    for _ in range(RUNS):
        with suppress(LookupError):
            await names["run"]()
    return items.failures


def test_frames_are_read_on_the_pythons_that_the_release_check_runs() -> None:
    project = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]
    minors = re.findall(r"Python :: 3\.(\d+)", "\n".join(project["classifiers"]))
    assert tuple((3, int(minor)) for minor in minors) == TESTED_PYTHONS


@pytest.mark.parametrize("loop", ["for", "async for"])
@pytest.mark.parametrize("around", ["if True:", "with suppress(LookupError):", "for _ in 'a':"])
@pytest.mark.parametrize(
    ("body", "fails"),
    [
        ("break", False),
        ("return", False),
        ("return [x]", False),
        ("if not x: break", False),
        ("async with nullcontext(): break", False),
        ("try: await fail()\nexcept LookupError: break", False),
        ("try: await fail()\nexcept LookupError as error: return error", False),
        ("try: break\nfinally: x = 1", False),
        ("for y in 'a': return y", False),
        ("x = [x]\n" * 200 + "break", False),
        ("raise LookupError", True),
        ("{}[x]", True),
        ("await fail()", True),
        ("async with nullcontext(): await fail()", True),
        ("try: await fail()\nexcept TypeError: break", True),
        ("try: await fail()\nfinally: x = 1", True),
        ("try: break\nfinally: {}[x]", True),
        ("x = [x]\n" * 200 + "{}[0]", True),
    ],
    ids=lambda each: str(each)[-40:],
)
async def test_only_an_exception_fails_a_loop(loop: str, around: str, body: str, fails: bool) -> None:
    assert len(await results_of(f"{around}\n {loop} x in items:\n{indent(body, '  ')}")) == fails * RUNS


@pytest.mark.parametrize(
    "body",
    [
        "next(iter(items))",
        "await anext(aiter(items))",
        "list(islice(items, 3))",
        "any(x == 0 for x in items)",
        "for x in islice(items, 3): pass",
        "def each():\n for x in items: yield x\nfor x in each(): break",
    ],
)
async def test_other_users_of_the_iterator_do_not_fail(body: str) -> None:
    assert await results_of(body) == []


@pytest.mark.parametrize(
    "inside",
    [
        "await look()",
        "async with nullcontext():\n with nullcontext(): await look()",
        "try: await look()\nexcept TypeError: pass",
        "try: await look()\nfinally: x = 1",
        "try: {}[0]\nexcept KeyError: pass\nawait look()",
        "async for x in items: await look(); break",
        "[await look() for _ in 'a']",
    ],
)
@pytest.mark.parametrize(
    ("clauses", "is_finally"),
    [
        ("finally:", True),
        ("except TypeError: pass\nfinally:", True),
        ("except LookupError: raise\nfinally:", True),
        ("except LookupError:", False),
        ("except TypeError: pass\nexcept Exception as error:", False),
        ("except:", False),
        ("except* LookupError:", False),
    ],
)
async def test_only_a_finally_clause_is_taken_for_one(clauses: str, inside: str, is_finally: bool) -> None:
    statement = f"try: await fail()\n{clauses}\n{indent(inside, ' ')}"
    nested = indent(statement, " ")
    for body in (
        statement,
        f"try:\n{nested}\nfinally: pass",
        f"try: 1 / 0\nexcept Exception:\n{nested}",
        f"try: {{}}[0]\nfinally:\n{nested}",
    ):
        assert await results_of(body) == [is_finally] * RUNS, body


@pytest.mark.parametrize("loop", ["for", "async for"])
@pytest.mark.parametrize("outer", ["", "for _ in 'a'"])
@pytest.mark.parametrize("form", ["[{}[x] %s]", "{ {}[x] %s}", "{x: {}[x] %s}"])
async def test_a_comprehension_is_no_plain_loop(form: str, outer: str, loop: str) -> None:
    """A job would commit the records whose values the comprehension has dropped."""
    assert await results_of(form % f"{outer} {loop} x in items") == []
