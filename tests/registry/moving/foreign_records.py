"""Records of the topic `_schemas`, as pairs of a key and a value."""

import json


def entry(keytype, subject, value, **key):
    encoded = None if value is None else json.dumps({"subject": subject, **value}).encode()
    return json.dumps({"keytype": keytype, "subject": subject, "magic": 1, **key}).encode(), encoded


def schema(subject, version, schema_id, text='"int"', seq=None, **more):
    value = {"version": version, "id": schema_id, "schema": text, "deleted": False, **more}
    return entry(
        "SCHEMA", subject, value, version=version, **({} if seq is None else {"seq": seq, "node": 0})
    )


def tombstone(subject, version, **more):
    """Has another order of fields and another `magic` than the key of `schema`."""
    return json.dumps(
        {"subject": subject, "version": version, "magic": 0, "keytype": "SCHEMA", **more}
    ).encode(), None
