"""Learns the right result from the clean runs, and compares other runs with it. A core: no I/O, no clock.

A program's result has *outputs*: its output topics, its dead letter topics, and the lines of `--check`. Two
correct runs need not give the same bytes, so each output gets a `Rule`: the strictest one under which all
clean runs agree.

- A field in which two clean runs share no value, such as a time or a UUID, is ignored.
- If the runs still differ, as the totals of a program that works in batches do, each key's last value counts.
- Order counts only within a key, and only if the clean runs agree on it.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from itertools import combinations
from typing import Final, NamedTuple

import msgspec

from cli.chaos_app.errors import InconclusiveError
from cli.chaos_app.options import Compared, ComparisonOptions, Guarantee
from kraft.admin.operations.safe_text import counted, shortened

CHECK: Final = "--check"
"""The name of the output that has the lines of `--check`. No topic has this name."""
KEY: Final = "@key"
VALUE: Final = "@value"
"""The names of a record's key, and of a value that has no fields, for `--ignore`."""
SAMPLES: Final = 5
_LONGEST_SAMPLE: Final = 200


class OutputRecord(NamedTuple):
    """A record, or a line of `--check`. `value` is a parsed document, a text, or None."""

    key: str | None
    value: object


Outputs = Mapping[str, Sequence[OutputRecord]]
"""The records of each output. Those of one partition are in their order."""


class Flaw(StrEnum):
    """The ways in which a run can fail, worst first."""

    MISSING = "missing"
    WRONG = "wrong"
    EXTRA = "extra"
    REPEATED = "repeated"
    REORDERED = "reordered"
    STUCK = "stuck"


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """`count` of the `total` records or keys of an output have the flaw. `samples` shows some of them."""

    flaw: Flaw
    output: str
    count: int
    total: int
    unit: str
    samples: tuple[str, ...]


class Comparison(NamedTuple):
    """The worst difference from the clean runs, and the numbers of allowed repeats and new dead letters."""

    difference: Difference | None
    repeats: int = 0
    dead_letters: int = 0


class Rule(msgspec.Struct, frozen=True, kw_only=True):
    """How one output is compared."""

    ignored: frozenset[str]
    compared: Compared
    is_ordered: bool


class _Item(NamedTuple):
    """A record without its ignored fields. Equal documents have the same text."""

    key: str | None
    text: str

    def __str__(self) -> str:
        return shortened(self.text if self.key is None else f"{self.key}: {self.text}", _LONGEST_SAMPLE)


class ExpectedOutput:
    """The records that one output must have."""

    def __init__(self, name: str, rule: Rule, clean_runs: Sequence[Sequence[OutputRecord]]) -> None:
        self.name = name
        self.rule = rule
        self._items = _items(clean_runs[0], rule.ignored)
        self._counts = Counter(self._items)
        for records in clean_runs[1:]:  # even a clean run may repeat a record
            self._counts &= Counter(_items(records, rule.ignored))

    @property
    def size(self) -> int:
        """The number of records, or of keys if only their last values count."""
        if self.rule.compared is Compared.LAST:
            return len(_last_values(self._items))
        return self._counts.total()

    @property
    def unit(self) -> str:
        """The thing that `size` counts."""
        if self.rule.compared is Compared.LAST:
            return "key"
        return "line" if self.name == CHECK else "record"

    @property
    def lookalikes(self) -> int:
        """The number of records that equal another record. The repeat of one can hide the loss of another."""
        if self.rule.compared is Compared.LAST:
            return 0
        return sum(count for count in self._counts.values() if count > 1)

    def count_new(self, records: Sequence[OutputRecord]) -> int:
        """The number of different records that no clean run has."""
        return len(set(_items(records, self.rule.ignored)) - self._counts.keys())

    def count_repeats(self, records: Sequence[OutputRecord]) -> int:
        """The number of surplus copies of expected records."""
        if self.rule.compared is Compared.LAST:
            return 0
        surplus = Counter(_items(records, self.rule.ignored)) - self._counts
        return sum(count for item, count in surplus.items() if item in self._counts)

    def differences(self, records: Sequence[OutputRecord]) -> Iterator[Difference]:
        """Each kind of difference, whether the guarantee allows it or not."""
        items = _items(records, self.rule.ignored)
        if self.rule.compared is Compared.LAST:
            flawed = self._flawed_keys(items)
        else:
            flawed = self._flawed_records(items)
        for flaw, samples in flawed.items():
            if not samples:
                continue
            is_of_keys = flaw is Flaw.REORDERED
            yield Difference(
                flaw=flaw,
                output=self.name,
                count=len(samples),
                total=len(_first_occurrences(self._items)) if is_of_keys else self.size,
                unit="key" if is_of_keys else self.unit,
                samples=tuple(samples[:SAMPLES]),
            )

    def _flawed_keys(self, items: Sequence[_Item]) -> dict[Flaw, list[str]]:
        expected = _last_values(self._items)
        found = _last_values(items)
        changed = [key for key in expected if key in found and found[key] != expected[key]]
        return {
            Flaw.MISSING: [str(item) for key, item in expected.items() if key not in found],
            Flaw.WRONG: [f"{found[key]} instead of {expected[key].text}" for key in changed],
            Flaw.EXTRA: [str(item) for key, item in found.items() if key not in expected],
        }

    def _flawed_records(self, items: Sequence[_Item]) -> dict[Flaw, list[str]]:
        found = Counter(items)
        missing = list((self._counts - found).elements())
        extra = [item for item in found if item not in self._counts]
        if missing and extra:
            return {Flaw.WRONG: _replacements(missing, extra)}
        surplus = found - self._counts
        return {
            Flaw.MISSING: [str(item) for item in missing],
            Flaw.EXTRA: [str(item) for item in extra],
            Flaw.REPEATED: [f"{item} ({found[item]} times)" for item in surplus if item in self._counts],
            Flaw.REORDERED: _overtakings(self._items, items) if self.rule.is_ordered else [],
        }


class Expectation:
    """The right result, as the clean runs show it. Raises InconclusiveError if they disagree."""

    def __init__(self, clean_runs: Sequence[Outputs], options: ComparisonOptions, input_size: int) -> None:
        self._guarantee = options.guarantee
        self._input_size = input_size
        self.outputs: list[ExpectedOutput] = []
        self._dead_letters: list[ExpectedOutput] = []
        for name in clean_runs[0]:
            runs = [outputs[name] for outputs in clean_runs]
            if name in options.dead_letters:
                rule = Rule(ignored=options.ignored | _varying(runs), compared=Compared.ALL, is_ordered=False)
                self._dead_letters.append(ExpectedOutput(name, rule, runs))
            else:
                self.outputs.append(ExpectedOutput(name, _learn_rule(name, runs, options), runs))

    def compare(self, outputs: Outputs, *, judges_order: bool = True) -> Comparison:
        """Compare a run with the clean runs."""
        new_letters = sum(topic.count_new(outputs[topic.name]) for topic in self._dead_letters)
        differences = [
            difference
            for topic in self._dead_letters
            for difference in topic.differences(outputs[topic.name])
            if difference.flaw in (Flaw.MISSING, Flaw.WRONG)
        ]
        allowed = set() if judges_order else {Flaw.REORDERED}
        if self._guarantee is Guarantee.AT_LEAST_ONCE:
            allowed.add(Flaw.REPEATED)
        for output in self.outputs:
            differences += [
                difference
                for difference in output.differences(outputs[output.name])
                if difference.flaw not in allowed and not self._is_excused(difference, new_letters)
            ]
        worst = min(differences, key=lambda difference: list(Flaw).index(difference.flaw), default=None)
        repeats = sum(output.count_repeats(outputs[output.name]) for output in self.outputs)
        return Comparison(worst, repeats, new_letters)

    def _is_excused(self, difference: Difference, dead_letters: int) -> bool:
        """A dead letter stands for the results of one input record. Nothing tells which results these are."""
        lacks_results = difference.flaw is Flaw.MISSING or (difference.flaw, difference.unit) == (
            Flaw.WRONG,
            "key",
        )
        results_of_a_record = math.ceil(difference.total / self._input_size)
        return lacks_results and difference.count <= dead_letters * results_of_a_record


def has_same_records(first: Outputs, second: Outputs, options: ComparisonOptions) -> bool:
    """Whether two clean runs agree record by record, so that the second run need not go on."""
    for name, records in first.items():
        ignored = options.ignored | _varying([records, second[name]])
        if Counter(_items(records, ignored)) != Counter(_items(second[name], ignored)):
            return False
    return True


# -- learning -------------------------------------------------------------------------------------


def _learn_rule(name: str, runs: Sequence[Sequence[OutputRecord]], options: ComparisonOptions) -> Rule:
    ignored = options.ignored | _varying(runs)
    first, *others = [_items(records, ignored) for records in runs]
    if len(set(first)) < len(set(_items(runs[0], options.ignored))) / 2:
        fields = ", ".join(sorted(ignored - options.ignored))
        raise InconclusiveError(
            f"the clean runs differ in {fields}, and nothing else tells the records of {name} apart",
            "Let each result name its input, for example by an id.",
        )

    has_keys = all(item.key is not None for item in first)
    has_same_items = all(set(items) == set(first) for items in others)
    if has_same_items and options.compared is not Compared.LAST:
        has_same_order = has_keys and all(not _overtakings(first, items) for items in others)
        return Rule(
            ignored=ignored, compared=Compared.ALL, is_ordered=has_same_order and not options.is_unordered
        )

    has_same_ends = all(_last_values(items) == _last_values(first) for items in others)
    if has_keys and has_same_ends and options.compared is not Compared.ALL:
        return Rule(ignored=ignored, compared=Compared.LAST, is_ordered=False)
    if has_same_items:
        raise InconclusiveError(f"the keys of {name} have no steady last values", "Leave out --compare.")
    raise _disagreement(name, runs, ignored)


def _disagreement(
    name: str, runs: Sequence[Sequence[OutputRecord]], ignored: frozenset[str]
) -> InconclusiveError:
    sizes = sorted({len(records) for records in runs})
    reset = "If the program keeps state between runs, clear it with --reset."
    if len(sizes) > 1:
        reason = f"the clean runs disagree: {name} has {sizes[0]:,} to {counted(sizes[-1], 'record')}"
        return InconclusiveError(reason, f"{reset} Otherwise its result depends on timing.")
    first, *others = [_values_by_field(records) for records in runs]
    unsteady = {field for other in others for field in first if first[field] != other.get(field)}
    flags = " ".join(f"--ignore {field}" for field in sorted(unsteady - ignored))
    remedy = f"If the difference is harmless, add {flags}. {reset}" if flags else reset
    return InconclusiveError(f"the clean runs disagree on the records of {name}", remedy)


def _varying(runs: Sequence[Sequence[OutputRecord]]) -> frozenset[str]:
    """The fields in which two of the runs share no value."""
    return frozenset(
        field
        for one, other in combinations(map(_values_by_field, runs), 2)
        for field in one.keys() & other.keys()
        if one[field].isdisjoint(other[field])
    )


def _values_by_field(records: Sequence[OutputRecord]) -> dict[str, set[object]]:
    values: dict[str, set[object]] = defaultdict(set)
    for record in records:
        values[KEY].add(record.key)
        for field, value in _leaves(record.value, ""):
            values[field or VALUE].add(value)
    return values


# -- records --------------------------------------------------------------------------------------


def _leaves(document: object, path: str) -> Iterator[tuple[str, object]]:
    """The plain values of a document, with paths like `customer.name`. An array's elements share its path."""
    if isinstance(document, dict):
        for name, part in document.items():
            yield from _leaves(part, f"{path}.{name}" if path else name)
    elif isinstance(document, list):
        for element in document:
            yield from _leaves(element, path)
    else:
        yield path, document


def _without(document: object, path: str, ignored: frozenset[str]) -> object:
    if isinstance(document, dict):
        paths = {name: f"{path}.{name}" if path else name for name in document}
        kept = [name for name in document if paths[name] not in ignored]
        return {name: _without(document[name], paths[name], ignored) for name in kept}
    if isinstance(document, list):
        return [_without(element, path, ignored) for element in document]
    return document


def _items(records: Sequence[OutputRecord], ignored: frozenset[str]) -> list[_Item]:
    items = []
    for record in records:
        key = None if KEY in ignored else record.key
        value = "" if VALUE in ignored else _without(record.value, "", ignored)
        text = value if isinstance(value, str) else msgspec.json.encode(value, order="sorted").decode()
        items.append(_Item(key, text))
    return items


def _last_values(items: Sequence[_Item]) -> dict[str | None, _Item]:
    return {item.key: item for item in items}


def _first_occurrences(items: Sequence[_Item]) -> dict[str, list[_Item]]:
    """The records of each key, without their repeats. Records without a key have no order."""
    by_key: dict[str, list[_Item]] = defaultdict(list)
    for item in dict.fromkeys(items):
        if item.key is not None:
            by_key[item.key].append(item)
    return by_key


def _overtakings(expected: Sequence[_Item], found: Sequence[_Item]) -> list[str]:
    """For each key whose order differs, the first record that came too early."""
    shared = set(expected) & set(found)
    expected_order = _first_occurrences([item for item in expected if item in shared])
    found_order = _first_occurrences([item for item in found if item in shared])
    overtakings = []
    for key, items in expected_order.items():
        for due, came in zip(items, found_order[key], strict=True):
            if came != due:
                overtakings.append(f"{came} came before {due.text}")
                break
    return overtakings


def _replacements(missing: Sequence[_Item], extra: Sequence[_Item]) -> list[str]:
    """A line for each missing record. The first lines name an unexpected record, if its key is the same."""
    unexpected: dict[str | None, list[_Item]] = defaultdict(list)
    for item in extra:
        unexpected[item.key].append(item)
    paired = []
    alone = []
    for item in missing:
        if unexpected[item.key]:
            paired.append(f"{unexpected[item.key].pop(0)} instead of {item.text}")
        else:
            alone.append(f"{item} is missing")
    return paired + alone
