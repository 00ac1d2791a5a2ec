"""A schema file of each format finds the files beside it."""

import json
from pathlib import Path

import pytest

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("own-registry"), pytest.mark.kafka(brokers=1)]


def record(name, **types):
    fields = [{"name": field, "type": kind} for field, kind in types.items()]
    return {"type": "record", "name": name, "namespace": "shop", "fields": fields}


def referring(**paths):
    return {"type": "object", "properties": {name: {"$ref": path} for name, path in paths.items()}}


AVRO = {
    "order.avsc": record("Order", total="Money"),
    "amounts.avsc": record("Money", unit="shop.Unit"),
    "shop.Unit.avsc": {"type": "enum", "name": "shop.Unit", "symbols": ["EUR"]},
}
JSON = {
    "shop/order.json": referring(total="../common/money.json#/$defs/money"),
    "common/money.json": {"$defs": {"money": referring(unit="./unit.json")}},
    "common/unit.json": {"enum": ["EUR"]},
}
BY_ID = {
    "order.json": {"$id": "https://a.example/order.json", **referring(total="https://a.example/money.json")},
    "money.json": {"$id": "https://a.example/money.json", **referring(unit="unit.json")},
    "unit.json": {"enum": ["EUR"]},
}
ORDER = '{"total":{"unit":"EUR"}}'


def write(files):
    """Returns the name of the first file."""
    for name, schema in files.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(json.dumps(schema))
    return next(iter(files))


@pytest.mark.parametrize("files", [AVRO, JSON, BY_ID])
def test_the_files_are_registered_and_checked_together(kafka, cli, files):
    topic = kafka.topic()
    main = write(files)
    assert "registered version 1" in cli(f"schemas register {topic}-value", main).stdout
    assert "already" in cli(f"schemas register {topic}-value", main).stdout
    cli("produce", topic, "--format", main, ORDER)
    assert "USD" in cli("produce", topic, "--format", main, ORDER.replace("EUR", "USD"), status=2).stderr
    assert cli("consume", topic, "--exit").stdout.split() == [ORDER]


@pytest.mark.parametrize(
    ("files", "name"),
    [
        ({"order.avsc": record("Order", total="Unit"), "unit.avsc": AVRO["shop.Unit.avsc"]}, "shop.Unit"),
        ({"order.json": referring(total="unit.json"), "unit.json": {"enum": ["EUR"]}}, "unit.json"),
    ],
)
def test_a_subject_can_stand_for_a_file(kafka, cli, files, name):
    topic = kafka.topic()
    write(files)
    main, other = files
    cli("schemas register unit", other)
    cli(f"schemas register {topic}-value", main, f"--reference={name}=unit")
    assert "registered" not in cli("produce", topic, "--format", main, '{"total":"EUR"}').stderr
    Path(other).unlink()
    cli("produce", topic, "--format", main, '{"total":"EUR"}')
    assert "--reference" in cli("schemas register other", main, status=2).stderr


def test_a_type_with_two_definitions_is_not_guessed(cli):
    main = write(AVRO | {"older.avsc": record("Money", cents="long")})
    assert "shop.Money is defined in" in cli("schemas register orders-value", main, status=2).stderr


def test_a_hidden_file_is_never_sent(cli):
    main = write({"order.json": referring(total=".docker/config.json"), ".docker/config.json": {"auths": {}}})
    cli("schemas register orders-value", main, status=2)
