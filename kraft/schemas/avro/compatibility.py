"""Judges two Avro schemas by the rules of Java's `SchemaCompatibility`, and warns of altered values."""

from collections import defaultdict
from collections.abc import Hashable
from typing import Any, Final

from kraft.schemas.avro.types import (
    NAMED,
    PROMOTIONS,
    AvroTypes,
    Definition,
    branch_name,
    has_name,
    logical_type,
    namespace_of,
    short_name,
    written_names,
)
from kraft.schemas.comparison import Comparison, Pair, Rule, descend, placed, warning
from kraft.schemas.json_text import print_json, quoted
from kraft.schemas.schema import Direction, Verdict

_LOSSES: Final = {
    ("int", "float"): "rounds numbers beyond 2^24",
    ("long", "float"): "rounds numbers beyond 2^24",
    ("long", "double"): "rounds numbers beyond 2^53",
    ("bytes", "string"): "damages bytes that are not UTF-8",
}
_KEEP: Final = "Keep the old type, and add a field for the new type."
_IF_RENAMED: Final = " If you have renamed the field, add the old name to its aliases instead."


class AvroComparison(Comparison):
    """A pair holds two declared types: names, unions or definitions."""

    def __init__(self, reader: AvroTypes, writer: AvroTypes, direction: Direction) -> None:
        super().__init__(direction)
        self._reader = reader
        self._writer = writer
        self._unions: dict[int, dict[str, list[Any]]] = {}

    def key(self, pair: Pair) -> Hashable:
        """Names count by their text, and other types by their place in the schema."""
        return tuple(side if isinstance(side, str) else id(side) for side in pair)

    def judge(self, reader: Any, writer: Any) -> Rule:
        """Apply Avro's rules of schema resolution."""
        wanted = self._reader.expand(reader)
        written = self._writer.expand(writer)
        self.budget.spend(len(wanted) + len(written))
        kind = written["type"]
        if kind == "union":
            for branch in writer:
                verdict = yield Pair(reader, branch)
                # A branch that has no counterpart in the reader is reported as a mismatch of the whole union.
                has_other_type = wanted["type"] not in ("union", self._writer.expand(branch)["type"])
                has_other_name = any(
                    (refusal.field, refusal.rule) == ("", "NAME_MISMATCH") for refusal in verdict.refusals
                )
                lacks_counterpart = verdict.refusals and (has_other_type or has_other_name)
                yield self._mismatch(reader, writer) if lacks_counterpart else verdict
        elif wanted["type"] == "union":
            yield from self._branches(reader, writer)
        elif wanted["type"] not in (kind, *PROMOTIONS.get(kind, ())):
            yield self._mismatch(reader, writer)
        elif kind == "array":
            yield from descend("[]", wanted["items"], written["items"])
        elif kind == "map":
            yield from descend(".*", wanted["values"], written["values"])
        else:
            if kind in NAMED:
                yield from self._named(wanted, written)
            yield from self._altered_values(wanted, written)

    def _quoted(self, part: object) -> str:
        self.budget.spend(len(print_json(part)) // 4)
        return quoted(part)

    def _mismatch(self, reader: Any, writer: Any) -> Verdict:
        wanted = self._quoted(reader)
        written = self._quoted(writer)
        return self.refusal(
            "TYPE_MISMATCH",
            f"the {self.reading} type {wanted} cannot read the {self.writing} type {written}",
            f"Keep the type {written}.",
            f"Keep the type {wanted}.",
        )

    def _branches(self, union: list[Any], writer: Any) -> Rule:
        """Some branch of the reader's union must read the writer's type.

        If none does, the findings of the branch with the writer's name are reported. They name a field, and
        so say more than "no branch fits".
        """
        name = branch_name(writer)
        verdict = None
        candidates = self._by_written_name(union).get(short_name(name), [])
        self.budget.spend(len(candidates))
        for branch in sorted(candidates, key=lambda candidate: branch_name(candidate) != name):
            tried = yield Pair(branch, writer)
            if not tried.refusals:
                yield tried
                return
            if branch_name(branch) == name or len(candidates) == 1:
                verdict = tried
        yield verdict or self.refusal(
            "MISSING_UNION_BRANCH",
            f"the {self.reading} union has no branch for the {self.writing} type {quoted(name)}",
            f"Add {self._quoted(writer)} to the union.",
            f"Keep the type {quoted(list(map(branch_name, union[:20])))}.",
        )

    def _by_written_name(self, union: list[Any]) -> dict[str, list[Any]]:
        """For the short name of a writer's type, the branches that might read the type."""
        if id(union) not in self._unions:
            index: dict[str, list[Any]] = defaultdict(list)
            self._unions[id(union)] = index
            for branch in union:
                name = branch_name(branch)
                aliases = self._reader.expand(branch).get("aliases", ())
                self.budget.spend(1 + len(aliases))
                promoted = [writer_type for writer_type, readers in PROMOTIONS.items() if name in readers]
                for written_name in set(map(short_name, (name, *aliases, *promoted))):
                    index[written_name].append(branch)
        return self._unions[id(union)]

    def _named(self, wanted: Definition, written: Definition) -> Rule:
        lists = (
            definition.get(key, ())
            for definition in (wanted, written)
            for key in ("aliases", "fields", "symbols")
        )
        self.budget.spend(sum(map(len, lists)))
        if not has_name(wanted, written["name"], aliases_are_full=True):
            own = quoted(wanted["name"])
            other = quoted(written["name"])
            # A printed alias without a namespace gets the namespace of its type.
            can_alias = namespace_of(written["name"]) or not namespace_of(wanted["name"])
            yield self.refusal(
                "NAME_MISMATCH",
                f"the {self.reading} type {own} cannot read the {self.writing} type {other}",
                f"Add {other} to the type's aliases." if can_alias else f"Keep the name {other}.",
                f"Keep the name {own}.",
            )
        if wanted["type"] == "record":
            yield from self._fields(wanted["fields"], {field["name"]: field for field in written["fields"]})
        elif wanted["type"] == "enum":
            yield from self._symbols(wanted, written)
        elif wanted["size"] != written["size"]:
            yield self.refusal(
                "FIXED_SIZE_MISMATCH",
                f"the {self.reading} size {wanted['size']} is not the {self.writing} size {written['size']}",
                f"Keep the size {written['size']}.",
                f"Keep the size {wanted['size']}.",
            )

    def _fields(self, wanted: list[Definition], written: dict[str, Definition]) -> Rule:
        self.budget.spend(sum(len(field.get("aliases", ())) for field in wanted))
        # A default would pass for a renamed field too, but would replace the old values.
        has_unread = written.keys() - {name for field in wanted for name in written_names(field, written)}
        for field in wanted:
            place = f".{field['name']}"
            sources = list(dict.fromkeys(written_names(field, written)))
            if len(sources) == 1:
                yield from descend(place, field["type"], written[sources[0]]["type"])
            elif sources:  # Java throws an exception
                ambiguous = self.refusal(
                    "AMBIGUOUS_FIELD_ALIAS",
                    f"the {self.reading} field matches the {self.writing} fields {quoted(sources)}",
                    f"Remove the aliases {quoted(sources[1:])}.",
                    f"Remove the fields {quoted(sources[1:])}.",
                )
                yield placed(place, ambiguous)
            elif "default" not in field:
                missing = self.refusal(
                    "READER_FIELD_MISSING_DEFAULT_VALUE",
                    f"{self.writing} data lacks this field, and the {self.reading} version has no default",
                    "Give the field a default." + (_IF_RENAMED if has_unread else ""),
                    "Keep the field.",
                )
                yield placed(place, missing)

    def _symbols(self, wanted: Definition, written: Definition) -> Rule:
        if unknown := sorted(set(written["symbols"]).difference(wanted["symbols"])):
            symbols = quoted(unknown)
            problem = f"the {self.reading} enum lacks the symbols {symbols}"
            if "default" not in wanted:
                keep = f"Keep the symbols {symbols}, or give the enum a default."
                yield self.refusal("MISSING_ENUM_SYMBOLS", problem, keep, f"Remove the symbols {symbols}.")
            else:
                remedy = "Keep the symbols." if self.is_backward else "Upgrade the readers first."
                problem += f", and reads them as {quoted(wanted['default'])}"
                yield warning("ENUM_SYMBOLS_DEFAULTED", problem, remedy)

    def _altered_values(self, wanted: Definition, written: Definition) -> Rule:
        def change(key: str, was: object, now: object) -> str:
            return f"{self.writing} data with the {key} {self._quoted(was)} is read with {self._quoted(now)}"

        was = logical_type(written)
        now = logical_type(wanted)
        if was != now and (was, now, written["type"]) != ("uuid", "", "string"):
            problem = change("logical type", was or written["type"], now or wanted["type"])
            yield warning("LOGICAL_TYPE_CHANGED", f"{problem}, which changes its meaning", _KEEP)
        elif was == "decimal":
            scales = written.get("scale", 0), wanted.get("scale", 0)
            digits = written.get("precision", 0), wanted.get("precision", 0)
            if scales[0] != scales[1]:
                yield warning(
                    "DECIMAL_SCALE_CHANGED",
                    f"{change('scale', *scales)}, which moves the decimal point",
                    _KEEP,
                )
            elif all(type(count) is int for count in digits) and digits[0] > digits[1]:
                problem = f"{change('precision', *digits)}, which may be too few digits"
                yield warning("DECIMAL_PRECISION_NARROWED", problem, _KEEP)
        if loss := _LOSSES.get((written["type"], wanted["type"])):
            problem = f"{change('type', written['type'], wanted['type'])}, which {loss}"
            yield warning("LOSSY_PROMOTION", problem, _KEEP)
