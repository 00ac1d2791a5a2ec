"""A verdict without findings promises that the reader accepts each document of the writer."""

import json
from collections import Counter
from random import Random

from jsonschema import Draft202012Validator

from kraft.schemas.schema import SchemaType, Verdict
from tests.example_counts import scaled
from tests.schemas.checks import BACKWARD, FORWARD, parsed
from tests.schemas.json_schema.generation import DOCUMENTS, random_pair


def accepted(schema: dict) -> set[int]:
    validator = Draft202012Validator(schema)
    return {index for index, document in enumerate(DOCUMENTS) if validator.is_valid(document)}


def test_verdicts_agree_with_documents() -> None:
    outcomes: Counter[str] = Counter()
    for seed in range(scaled(400)):
        pair = random_pair(Random(seed))
        old, new = (parsed(SchemaType.JSON, schema) for schema in pair)
        before, after = map(accepted, pair)
        for direction, lost in ((BACKWARD, before - after), (FORWARD, after - before)):
            verdict = new.check(old, direction)
            assert verdict != Verdict() or not lost, f"{direction} {DOCUMENTS[min(lost)]} {json.dumps(pair)}"
            outcomes["breaking" if lost else "cautious" if verdict.refusals else "safe"] += 1
    # The documents are few, and the rules do not see each contradiction inside a schema.
    assert min(outcomes["breaking"], outcomes["safe"]) > 2 * outcomes["cautious"], outcomes
