"""The section `schemas` of `kraft export`, `diff` and `apply`."""

import json
from pathlib import Path

import pytest
import yaml

from tests.admin.schemas.samples import ODD, PRICED, money

pytestmark = [pytest.mark.cluster, pytest.mark.xdist_group("own-registry"), pytest.mark.kafka(brokers=1)]


def write(schemas: dict, **more: object) -> None:
    Path("cluster.yaml").write_text(json.dumps({"schemas": schemas, **more}, indent=1))


@pytest.fixture
def shop(cli) -> dict:
    """Applied subjects. The first refers to the second."""
    Path("money.avsc").write_text(money(2), "utf-8-sig")
    schemas = {
        "a-value": {"schema": PRICED, "references": [{"name": "Money", "subject": ODD}]},
        ODD: {"compatibility": "full", "file": "money.avsc"},
    }
    write(schemas)
    assert "created 2 subjects" in cli("apply cluster.yaml --execute").stderr
    return schemas


@pytest.mark.usefixtures("shop")
def test_an_edited_file_becomes_a_version_and_its_users_follow(cli):
    cli("diff cluster.yaml --prune")
    Path("money.avsc").write_text(money(3))
    changed = cli("diff cluster.yaml", status=3)
    assert {'+ "scale": 3', f"+ // Money is version 2 of {ODD}"} < set(changed.rows)
    assert "Money.amount" in changed.stderr
    cli("apply cluster.yaml --execute")
    assert "matches" in cli("apply cluster.yaml --execute").stdout
    Path("money.avsc").write_text(money(2))
    assert "latest version stays 2" in cli("diff cluster.yaml").stderr


def test_an_export_is_restored_under_other_numbers(kafka, cli, shop):
    Path("money.avsc").write_text(money(3))
    Path("a.proto").write_text('syntax = "proto3"; message A { int32 id = 1; }')
    write(shop | {":.:": {"policy": "lenient"}, ":.eu:a": "a.proto", "j": {"format": "json", "schema": "{}"}})
    cli("apply cluster.yaml --execute")
    for subject in shop:
        cli("schemas delete --version 1", subject)
    exported = cli("export --only schemas").stdout
    assert "schema: |-" in exported
    assert set(yaml.safe_load(exported)["schemas"]) == {*shop, ":.:", ":.eu:a", "j"}
    assert not cli("diff - --prune", input=exported).stderr
    kafka.reset()
    assert "schemas" not in yaml.safe_load(cli("export").stdout)
    cli("apply - --execute", input=exported)
    cli("diff - --prune", input=exported)
    assert cli("export --only schemas").stdout == exported.replace("version: 2", "version: 1")


def test_a_refusal_names_its_line_before_any_change(cli, shop):
    broken = {"schema": money().replace("amount", "total")}
    first = {"schema": money()}
    mistakes = [
        ("Money.total", {ODD: broken}),
        ("Money.total", {"new": [first, broken]}),
        ("Versions cannot change", {ODD: [{"schema": money(5)}, first]}),
        ("nvalid", {"new": {"schema": "{"}}),
        ("does not exist", {"new": first | {"references": ["lost"]}}),
        ("cycle", {"a": first | {"references": ["b"]}, "b": first | {"references": ["a"]}}),
    ]
    for reason, schemas in mistakes:
        write(schemas, topics=["orders"])
        for command in ("diff", "apply --execute"):
            (line,) = cli(command, "cluster.yaml", status=2).stderr.splitlines()
            assert "cluster.yaml:" in line
            assert reason in line
    assert cli("schemas list -o name").stdout.splitlines() == list(shop)
    write({ODD: broken | {"compatibility": "none"}})
    assert "FULL -> NONE" in cli("apply cluster.yaml --execute").stdout


def test_pruning_spares_missing_sections_and_referenced_subjects(cli, shop):
    for text in ("topics: {}", "{topics: {}, schemas: }", "{schemas: {}, ignore: a}", "schemas: [a-value]"):
        assert not cli("diff - --prune", input=text).stderr
    assert "kept without --prune" in cli("apply - --execute", input="schemas: {}").stderr
    cli("apply - --prune --execute", input="schemas: {}")
    assert cli("schemas list --deleted -o name").stdout.splitlines() == list(shop)
