"""Validity, printing and verdicts equal those of Apache Avro for Java."""

import json
import subprocess
from collections import Counter
from itertools import product
from pathlib import Path
from random import Random

import pytest

from interop.jvm import SHORT_LIVED, java
from kraft.schemas.avro.types import PRIMITIVES
from kraft.schemas.schema import Direction, InvalidSchemaError, Schema, SchemaType
from tests.example_counts import scaled
from tests.schemas.avro.generation import REFERENCED, random_pair
from tests.schemas.checks import damaged, parsed
from tests.sdk.servers.apache import fetched

pytestmark = pytest.mark.apache


def valid(schema: object) -> Schema | None:
    try:
        return parsed(SchemaType.AVRO, schema, {"money": REFERENCED})
    except InvalidSchemaError:
        return None


def our_answers(pair: tuple[object, object]) -> list[str]:
    old, new = map(valid, pair)
    texts = [schema.printed() if schema else "invalid" for schema in (old, new)]
    if old is None or new is None:
        return [*texts, "invalid", "invalid"]
    return texts + [
        "INCOMPATIBLE" if new.check(old, direction).refusals else "COMPATIBLE" for direction in Direction
    ]


async def javas_answers(pairs: list[tuple[object, object]]) -> list[list[str]]:
    program = str(Path(__file__).with_name("AvroOracle.java"))
    command = java(await fetched("java-avro"), program, options=SHORT_LIVED)
    lines = "\n".join("\t".join(map(json.dumps, (REFERENCED, *pair))) for pair in pairs)
    output = subprocess.check_output(command, input=lines, timeout=300, encoding="utf-8")
    return [line.split("\t") for line in output.splitlines()]


def generated_pairs(count: int) -> list[tuple[object, object]]:
    chance = Random(1)
    pairs = [random_pair(chance) for _ in range(count)]
    return [*pairs, *((old, damaged(chance, old)) for old, _ in pairs[::3]), *product(PRIMITIVES, repeat=2)]


async def test_generated_pairs_get_javas_answers() -> None:
    pairs = generated_pairs(scaled(2000))
    answers = await javas_answers(pairs)
    for pair, answer in zip(pairs, answers, strict=True):
        for ours, javas in zip(our_answers(pair), answer, strict=True):
            assert javas in (ours, "thrown"), json.dumps(pair)  # a field that matches twice gets no verdict
    outcomes = Counter(answer[2] for answer in answers)
    assert min(outcomes[outcome] for outcome in ("COMPATIBLE", "INCOMPATIBLE", "invalid")) > len(pairs) / 12
