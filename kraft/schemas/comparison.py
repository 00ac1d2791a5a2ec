"""Walks a reader's and a writer's schema side by side. The formats supply the rules.

Schemas are graphs with cycles and shared parts. Each pair of parts is therefore judged once, and a pair that
contains itself counts as compatible until its verdict is known. The rules are generators, so that a long
chain of references needs no deep stack.
"""

from abc import ABC, abstractmethod
from collections.abc import Generator, Hashable
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from kafkawire.steps import Done, advance
from kraft.schemas.limits import Budget, TooComplexError
from kraft.schemas.schema import Direction, Finding, Verdict

MAX_FINDINGS: Final = 20
"""Refusals of one verdict, and likewise warnings."""
_MAX_OPEN_PAIRS: Final = 5000
_LONGEST_PLACE: Final = 300
PASSED: Final = Verdict()
_TOO_COMPLEX: Final = Finding(
    "",
    "TOO_COMPLEX",
    "the versions are too complex to compare",
    "Change less in one version, or set the compatibility level to NONE.",
)


class Pair(NamedTuple):
    """The question whether a part of the reader's schema reads a part of the writer's schema."""

    reader: Any
    writer: Any


Rule = Generator[Pair | Verdict, Verdict]
"""A rule yields a Pair to get that pair's verdict, and yields a Verdict to add to the rule's own verdict."""


class Comparison(ABC):
    """One check of two versions. Places in findings are relative to the pair that is being judged."""

    def __init__(self, direction: Direction) -> None:
        self.budget = Budget()
        self.is_backward = direction == Direction.BACKWARD
        self.reading, self.writing = ("new", "old") if self.is_backward else ("old", "new")

    @abstractmethod
    def judge(self, reader: Any, writer: Any) -> Rule:
        """Apply the format's rules to a pair."""

    def pair(self, reader: Any, writer: Any, /) -> Pair:
        """Two parts in the form that `judge` takes."""
        return Pair(reader, writer)

    def key(self, pair: Pair) -> Hashable:
        """A pair's identity."""
        return pair

    def refusal(self, rule: str, problem: str, for_reader: str, for_writer: str) -> Verdict:
        """A refusal with one of two remedies, as the new version is the reader or the writer."""
        return Verdict((Finding("", rule, problem, for_reader if self.is_backward else for_writer),))

    def verdict(self, name: str, reader: Any, writer: Any) -> Verdict:
        """Judge two whole schemas. `name` begins the place of each finding."""
        try:
            return placed(name, self._walk(self.pair(reader, writer)))
        except TooComplexError:
            return placed(name, Verdict((_TOO_COMPLEX,)))

    def _walk(self, roots: Pair) -> Verdict:
        """Run the rules depth first. `stack` has the pairs whose rules wait for an inner pair's verdict.

        A pair may be asked for while it is still on the stack, as in a tree whose nodes have children. It is
        then `assumed` to pass. If that pair ends with a refusal, the assumption was wrong. Each pair that has
        passed since that pair began is then forgotten, and is judged again when a rule asks for it.
        """
        stack = [(self.key(roots), _started(self.judge(*roots)), 0)]
        unfinished = {self.key(roots): PASSED}
        finished: dict[Hashable, Verdict] = {}
        passes: list[Hashable] = []
        assumed: set[Hashable] = set()
        answer = PASSED
        while stack:
            key, steps, earlier_passes = stack[-1]
            step = advance(steps, answer)
            if isinstance(step, Done):
                stack.pop()
                answer = unfinished.pop(key)
                finished[key] = answer
                if not answer.refusals:
                    passes.append(key)
                elif key in assumed:  # the passes inside this pair may rest on the wrong assumption
                    while len(passes) > earlier_passes:
                        del finished[passes.pop()]
                continue
            self.budget.spend(3)
            if isinstance(step, Verdict):
                self.budget.spend(5 * len(step.refusals + step.warnings))
                unfinished[key] = _joined(unfinished[key], step)
            elif (inner := self.key(step)) in finished:
                answer = finished[inner]
            elif inner in unfinished:
                assumed.add(inner)
                answer = PASSED
            elif len(stack) < _MAX_OPEN_PAIRS:
                self.budget.spend(5)
                unfinished[inner] = PASSED
                stack.append((inner, _started(self.judge(*step)), len(passes)))
            else:
                raise TooComplexError
        return answer


def _started(steps: Rule) -> Rule:
    """The same steps, ready for `send`."""

    def waiting() -> Rule:
        yield PASSED
        yield from steps

    started = waiting()
    next(started)
    return started


def _joined(first: Verdict, second: Verdict) -> Verdict:
    if second == PASSED:
        return first
    refusals = tuple(dict.fromkeys(first.refusals + second.refusals))
    warnings = tuple(dict.fromkeys(first.warnings + second.warnings))
    return Verdict(refusals[:MAX_FINDINGS], warnings[:MAX_FINDINGS])


def warning(rule: str, problem: str, remedy: str) -> Verdict:
    """A verdict with one warning."""
    return Verdict(warnings=(Finding("", rule, problem, remedy),))


def placed(outer: str, verdict: Verdict) -> Verdict:
    """Put a step such as `.price` before the place of each finding."""

    def moved(finding: Finding) -> Finding:
        place = outer + finding.field
        return replace(
            finding, field=place if len(place) <= _LONGEST_PLACE else "…" + place[-_LONGEST_PLACE:]
        )

    return Verdict(tuple(map(moved, verdict.refusals)), tuple(map(moved, verdict.warnings)))


def descend(place: str, reader: object, writer: object) -> Rule:
    """Judge an inner pair, and adopt its findings."""
    verdict = yield Pair(reader, writer)
    if verdict != PASSED:
        yield placed(place, verdict)
