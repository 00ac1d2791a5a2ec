"""The SDK, the commands and the test kit use the cluster's registry without a setting."""

import json
import runpy
import sys
from dataclasses import dataclass
from pathlib import Path
from uuid import UUID

import pytest

import kraft
from kraft.admin.operations.target import Target
from kraft.schemas.prefix import prefix_of
from kraft.sdk.schemas.api import SchemaReference, StoredSchema
from tests.admin.records.registry import avro_record
from tests.admin.schemas.samples import ODD, PRICED, money
from tests.docs.snippets import SNIPPETS
from tests.waiting import PATIENCE

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("own-registry"), pytest.mark.kafka(brokers=1)]


@dataclass
class Order:
    id: int


ORDERS = kraft.SchemaRegistry().avro(Order)


def register(cli, subject: str, text: str, *flags: str, status: int = 0):
    Path("new.avsc").write_text(text, "utf-16")
    return cli("schemas register", subject, "new.avsc", *flags, status=status)


def test_the_sdk_and_the_commands_read_each_others_records(kafka, cli):
    kafka.topic("orders")
    Path("order.avsc").write_text(avro_record(id="long"))
    assert "no schema id is written" in cli("produce orders --format order.avsc --dry-run", '{"id":0}').stderr
    with kraft.sync.connect(kafka.settings()) as k:
        (topic := k.topic("orders", value=kraft.optional(ORDERS))).send(Order(1))
    cli("produce orders --format avro", '{"id":2}')
    cli("produce orders --format order.avsc", '{"id":3}')
    assert kafka.values(topic) == [Order(1), Order(2), Order(3)]
    assert cli("consume orders --exit").stdout.split() == ['{"id":1}', '{"id":2}', '{"id":3}']


def test_the_snippet_of_the_manual_runs(kafka, tmp_path, capsys):
    (snippet,) = (each for each in SNIPPETS if each.page.stem == "schemas")
    runpy.run_path(str(snippet.write(tmp_path, kafka.bootstrap_servers)))
    assert capsys.readouterr().out == "1250\n"


async def test_the_sdk_shows_refusals_and_warnings(kafka, caplog):
    async def prepare(schema: str) -> None:
        await k.topic("prices", value=kraft.SchemaRegistry().avro(dict, schema=schema)).prepare_encoding()

    k = kraft.connect(kafka.settings(), lazy=True)
    await prepare(money(2))
    await k.close()
    await prepare(money(2).replace("{", '{"doc": "Another version with the same scale", ', 1))
    assert "alters values" not in caplog.text
    await prepare(money(3))
    assert "alters values" in caplog.text
    with pytest.raises(kraft.IncompatibleSchemaError, match=r"Money\.total"):
        await prepare(money(3).replace("amount", "total"))
    await k.close()


def test_one_serializer_serves_clusters_whose_ids_differ():
    with kraft.testing.Cluster() as first, kraft.testing.Cluster() as second:
        for cluster, value in ((first, {"id": 1, "other": 2}), (second, {"other": 2, "id": 1})):
            writer = kraft.SchemaRegistry().avro(dict, schema=avro_record(**dict.fromkeys(value, "long")))
            with kraft.sync.connect(cluster.settings()) as k:
                k.topic(cluster.topic("orders"), value=writer).send(value)
            assert cluster.values("orders", value=ORDERS) == [Order(1)]


def test_a_value_that_only_looks_framed_prints_as_before(kafka, cli):
    register(cli, "other-value", avro_record(id="long"))
    prefix = prefix_of(cli.json("schemas describe other-value")["id"])
    chance = [prefix + b"\x80\x80\x01", prefix + b"\xff" * 6, *(prefix_of(9000 + n) for n in range(110))]
    with kraft.sync.connect(kafka.settings()) as k:
        k.topic(kafka.topic("bytes")).send_many([prefix + b"\x02", *chance])
    output = cli("consume bytes --exit")
    assert output.stdout.split() == ['{"id":1}', *(f"0x{each.hex()}" for each in chance)]
    assert "undecoded" not in output.stderr


async def test_a_header_names_the_schema(kafka, cli):
    async with Target(kafka.settings(), timeout=PATIENCE) as target:
        await target.registry.register("any", StoredSchema(avro_record(other="int", id="long")))
        prefix = b"\1" + UUID((await target.registry.version("any")).guid).bytes
        headers = {"__key_schema_id": prefix, "__value_schema_id": prefix}
        raw = target.client.topic(kafka.topic("orders"))
        await raw.send(b"\0\x0e", key=b"\x02\x04", headers=headers)
        topic = target.client.topic("orders", key=ORDERS, value=kraft.optional(ORDERS))
        async with topic.read() as records:
            record = await anext(records)
        assert (record.key, record.value, record.raw_value) == (Order(2), Order(7), b"\0\x0e")
        assert (await topic.values(), await raw.values()) == ([Order(7)], [b"\0\x0e"])
        assert (await topic.to_arrow())["id"].to_pylist() == [7]
        forwarded = target.client.topic(kafka.topic("forwarded"), value=ORDERS)
        await forwarded.send(record.value, headers=record.headers)
        exported = (await cli.run("consume orders --exit -o json")).stdout
        await cli.run("produce forwarded --format avro --subject any", input=exported)
        assert await forwarded.values() == [Order(7)] * 2
    found = await cli.run("consume orders --exit --field id=7 --key '*:2}'")
    assert json.loads(found.stdout) == {"other": 0, "id": 7}
    assert (await cli.run("consume orders --exit --format hex")).stdout.strip().removeprefix("0x") == "000e"


def test_an_operator_manages_references_modes_and_deletions(cli):
    assert "Money" in register(cli, "orders-value", PRICED, "--dry-run", status=2).stderr
    register(cli, ODD, money(2))
    assert register(cli, ODD, money(3)).stderr.count("warning: ") == 1
    assert {'- "scale": 2', '+ "scale": 3'} < set(cli("schemas diff", ODD).rows)
    register(cli, "orders-value", PRICED, "--reference", f"Money={ODD}@1")
    first = cli.json("schemas describe --version 1", ODD)
    assert first["referenced_by"] == [{"subject": "orders-value", "version": 1}]
    assert cli("schemas list -o name --id", first["id"]).stdout == f"{ODD}\n"
    assert "references exist" in cli("schemas delete", ODD, status=1).stderr
    cli("schemas alter :.: --mode readonly --compatibility full")
    assert {"compatibility FULL", "mode READONLY"} < set(cli("schemas settings", ODD).rows)
    assert "read-only" in register(cli, ODD, money(4), status=1).stderr
    cli("schemas alter :.: --inherit")
    cli("schemas delete orders-value")
    assert cli("schemas list --deleted -o name").stdout == "orders-value\n"
    for subject in ("orders-value", ODD):
        cli("schemas delete --permanent", subject)
    assert cli("schemas list --deleted -o name").stdout + cli("schemas list -o name").stdout == ""


def test_the_refusal_of_a_flaw_names_the_command_that_lets_it_pass(cli):
    flawed = avro_record(id=("long", "none"))
    command = register(cli, "a", flawed, status=2).stderr.split("`kraft ")[1].split("`")[0]
    cli(command)
    register(cli, "a", flawed)
    cli("schemas alter :.: --inherit")


def test_a_proto_file_finds_its_imports_in_its_tree_or_by_a_root(cli):
    files = {
        "proto/shop/rules.proto": 'import "google/protobuf/descriptor.proto"; '
        "extend google.protobuf.FieldOptions { bool secret = 50001; }",
        "proto/shop/order.proto": 'import "shop/rules.proto"; import "confluent/type/decimal.proto"; '
        "message Order { confluent.type.Decimal total = 1 [(secret) = true]; }",
        "other/refund.proto": 'import "shop/order.proto"; message Refund { Order order = 1; }',
    }
    for name, body in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(f'syntax = "proto3"; package shop; {body}')
    assert "registered version 1" in cli("schemas register orders-value proto/shop/order.proto").stdout
    line = "schemas register refunds-value other/refund.proto --dry-run"
    assert "searched in other, .; `kraft schemas register -I FOLDER`" in cli(line, status=2).stderr
    assert "would register" in cli(f"{line} -I proto").stdout


def test_an_avro_file_may_be_named_json(cli):
    Path("order.json").write_text(avro_record(id="long"))
    assert cli.json("schemas register orders-value order.json")["format"] == "avro"


def test_a_check_follows_a_transitive_level(kafka, cli):
    register(cli, "a", avro_record(id="long"))
    register(cli, "a", avro_record(id="long", shop=("string", "")))
    cli("schemas alter a --compatibility backward-transitive")
    for flags in ([], [f"-Xschema.registry.url={kafka.registry_url}"]):
        refused = register(cli, "a", avro_record(id="long", shop="string"), "--dry-run", *flags, status=1)
        assert "Against version 1: Order.shop" in refused.stderr


async def test_a_reset_leaves_nothing_in_the_registry(kafka):
    async with Target(kafka.settings(), timeout=PATIENCE) as target:
        registry = target.registry
        await registry.register(f":.eu:{ODD}", StoredSchema(money()))
        await registry.register(
            ":.eu:z", StoredSchema(PRICED, references=(SchemaReference("Money", ODD, 1),))
        )
        await registry.configure("no-versions", {"compatibility": "NONE"})
        await registry.set_mode(":.:", "READONLY_OVERRIDE")
        assert await registry.scopes_with_settings() == [":.:", "no-versions"]
        kafka.reset()
        assert await registry.subjects(deleted=True) == await registry.scopes_with_settings() == []


@pytest.mark.kafka(secure=True)
def test_each_login_has_its_own_rights(kafka, cli):
    from confluent_kafka.schema_registry import SchemaRegistryClient

    with kraft.sync.connect(kafka.settings("writer")) as k:
        k.topic(kafka.topic("orders"), value=ORDERS).send(Order(1))
    reader = "--command-config", kafka.client_file("reader")
    assert cli("consume orders --exit", *reader).stdout == '{"id":1}\n'
    assert "WRITE on TOPIC money" in register(cli, "money", money(), *reader, status=5).stderr
    with SchemaRegistryClient({**kafka.registry_settings("reader"), "timeout": PATIENCE}) as other:
        assert other.get_subjects() == ["orders-value"]


@pytest.mark.kafka(brokers=3)
def test_the_sdk_registers_after_the_loss_of_the_registrys_broker(kafka):
    with kraft.sync.connect(kafka.settings(), request_timeout_ms=PATIENCE * 1000) as k:
        first, second = (k.topic(kafka.topic(), value=ORDERS) for _ in range(2))
        first.send(Order(1))
        kafka.leader("__kraft_schemas").kill()
        second.send(Order(2))
        assert second.values() == [Order(2)]


def test_the_advice_of_a_refused_record_fits_its_cause(cli, monkeypatch):
    cli("topics create checked --config confluent.value.schema.validation=true")
    assert "--format" in cli("produce checked 1", status=1).stderr
    register(cli, "checked-value", '"int"')
    cli("produce checked 1 --format avro")
    monkeypatch.setitem(sys.modules, "kraft.schemas.avro.codec", None)
    assert cli("produce checked 1 --format new.avsc", status=2).stderr.rstrip(".\n").endswith("extra `avro`")
    monkeypatch.setitem(sys.modules, "kraft.sdk.schemas.avro", None)
    assert cli("produce checked 1 --format avro", status=2).stderr.rstrip(".\n").endswith("extra `avro`")
