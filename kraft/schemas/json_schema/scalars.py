"""The rules for keywords without subschemas: a reader may only loosen types, enums, bounds and patterns."""

from fractions import Fraction
from typing import Any, Final

from kraft.schemas.comparison import Rule, warning
from kraft.schemas.json_schema.context import KEEP, Context
from kraft.schemas.json_schema.nodes import NUMBERS, Constant
from kraft.schemas.json_schema.values import Values
from kraft.schemas.json_text import one_line, print_json, quoted

_BOUNDED: Final = {
    **dict.fromkeys(("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"), NUMBERS),
    **dict.fromkeys(("minLength", "maxLength"), frozenset(["string"])),
    **dict.fromkeys(("minItems", "maxItems"), frozenset(["array"])),
    **dict.fromkeys(("minProperties", "maxProperties"), frozenset(["object"])),
}


def judge_type(check: Context, wanted: frozenset[str], written: frozenset[str]) -> Rule:
    """Refuse the writer's kinds that the reader lacks."""
    if lost := written - wanted:
        yield check.refusal(
            "TYPE_NARROWED" if written & wanted else "TYPE_CHANGED",
            f"the {check.reading} version refuses {check.writing} data of the type {type_text(lost)}",
            f'Set "type" to {type_text(written | wanted)}.' if wanted else KEEP,
            f'Set "type" to {type_text(written & wanted)}.' if written & wanted else KEEP,
        )


def judge_scalars(check: Context, wanted: dict[str, Any], written: Values) -> Rule:
    """Judge enums, bounds, multiples, patterns and formats."""
    if "enum" in wanted:
        yield from _enum(check, wanted["enum"], written.constants)
    kinds = written.kinds
    for key, limit in wanted.items():
        if kinds.intersection(_BOUNDED.get(key, ())) and not written.keeps(key, limit):
            yield check.tightened(key, limit, written, "DECREASED" if "max" in key.lower() else "INCREASED")
    if kinds & NUMBERS and "multipleOf" in wanted and not _are_multiples(written, wanted["multipleOf"]):
        yield check.tightened("multipleOf", wanted["multipleOf"], written, "CHANGED")
    if "array" in kinds and wanted.get("uniqueItems") and not any(written.stated("uniqueItems")):
        yield check.tightened("uniqueItems", True, written, "ADDED")
    pattern = wanted.get("pattern")
    if "string" in kinds and pattern and pattern not in written.stated("pattern"):
        texts = written.listed("string")
        if not (texts and all(check.patterns.matches(pattern, text) for text in texts)):
            yield check.tightened("pattern", pattern, written, "CHANGED")
    if "string" in kinds and "format" in wanted and wanted["format"] not in written.stated("format"):
        problem = f"{check.writing} data may not have the format {quoted(wanted['format'][:200])}"
        yield warning(
            "FORMAT_CHANGED", problem, "Keep the old format, and add a property for the new format."
        )


def _enum(check: Context, wanted: frozenset[Constant], written: frozenset[Constant] | None) -> Rule:
    check.budget.spend(len(written or ()))
    if written is None:
        allowed = listing(check, wanted)
        problem = f"the {check.reading} version allows only {allowed}"
        yield check.refusal("ENUM_ADDED", problem, 'Remove "enum" or "const".', f'Set "enum" to {allowed}.')
    elif lost := written - wanted:
        values = listing(check, lost)
        yield check.refusal(
            "ENUM_ARRAY_NARROWED" if wanted < written else "ENUM_ARRAY_CHANGED",
            f"the {check.reading} version lacks the values {values}",
            f"Allow the values {values} too.",
            f"Allow only the values {listing(check, wanted)}.",
        )


def _are_multiples(written: Values, factor: Any) -> bool:
    def is_multiple(number: Any) -> bool:
        return Fraction(number) % Fraction(factor) == 0

    units = written.stated("multipleOf") + ([] if "number" in written.kinds else [1])
    numbers = written.listed(*NUMBERS)
    return any(map(is_multiple, units)) or (bool(numbers) and all(map(is_multiple, numbers)))


def listing(check: Context, constants: frozenset[Constant]) -> str:
    """Constants as the value of `enum`."""
    text = ",".join(
        sorted(value if kind in ("array", "object") else print_json(value) for kind, value in constants)
    )
    check.budget.spend(len(constants) + len(text) // 100)
    return one_line(f"[{text}]")


def type_text(kinds: frozenset[str]) -> str:
    """Kinds as the value of `type`."""
    names = sorted(kinds - {"integer"} if "number" in kinds else kinds)
    return quoted(names[0] if len(names) == 1 else names)
