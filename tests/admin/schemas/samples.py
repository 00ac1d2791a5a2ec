"""Schemas that refer to each other."""

import json

from tests.admin.records.registry import avro_record

ODD = "a/b%2F <b>[red]ü"
PRICED = avro_record(id="long", price="Money")


def money(scale: int = 2) -> str:
    amount = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale}
    return json.dumps({"type": "record", "name": "Money", "fields": [{"name": "amount", "type": amount}]})
