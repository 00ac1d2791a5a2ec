"""Mirrors in `kraft export`, `kraft diff` and `kraft apply`."""

import pytest
import yaml
from msgspec.structs import replace

from cli.commands.as_code.inputs import source_of
from cli.terminal.documents import as_yaml
from kafkawire.private.mirrors import ListedMirror, MirrorSettings, MirrorSource
from kraft.admin.operations.as_code.exporting import document_of
from kraft.admin.operations.as_code.files import read_inventory
from kraft.admin.operations.as_code.mirror_entries import mirror_resource, mirror_settings
from kraft.admin.operations.as_code.resources import Inventory, Kind
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.topics.mirrored import visible_mirrors
from tests.waiting import until


async def test_an_export_keeps_each_setting_and_names_a_file_for_the_login(tmp_path):
    settings = MirrorSettings(("*", "no"), ("010",), ("a, b",), True, True, 1025, 2, True, 1500, True, "_old")
    source = MirrorSource("a:1,[::1]:2", mechanism="PLAIN", username="ann", password="s3cret")
    for variant in (settings, replace(settings, groups=(), throttle=1 << 20, refresh_ms=60_000)):
        present = mirror_resource(ListedMirror("old", source, "id", variant))
        text = as_yaml(document_of(Inventory({present.key: present}, {Kind.MIRROR})))
        assert "s3cret" not in text
        (wanted,) = read_inventory([(f"{tmp_path}/c.yaml", text)]).resources.values()
        assert (wanted.values, mirror_settings(wanted.values, is_paused=True)) == (present.values, variant)
    with pytest.raises(OperationError, match=r"c\.yaml:\d+: cannot read .*old\.properties"):
        await source_of(wanted)
    (tmp_path / "old.properties").write_text(
        "bootstrap.servers=b:3\nsecurity.protocol=SASL_PLAINTEXT\n"
        "sasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password=s3cret\n"
    )
    assert await source_of(wanted) == source


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ("source: 'a:1'", "needs a source and topics"),
        ("source: 'ann:s3cret@a:1', topics: a", "not host:port"),
        ("source: 'a:1', topics: a, password: s3cret", "does not belong"),
        ("source: 'a:1', topics: a, groups: null", "has no value"),
        ("source: 'a:1', topics: a, acls: maybe", "cannot be 'maybe'"),
        ("source: 'a:1', topics: a, throttle: fast", "not a size"),
    ],
)
def test_a_mistake_names_its_line_and_no_secret(entry, message):
    with pytest.raises(OperationError, match=f"f:2: .*{message}") as caught:
        read_inventory([("f", f"mirrors:\n  old: {{{entry}}}")])
    assert "s3cret" not in str(caught.value)


async def test_a_file_creates_alters_and_deletes_a_mirror(sites, offline_cli):
    run = offline_cli.run
    entry = {"source": sites.source.address, "topics": ["ord*"], "throttle": "1MiB"}
    text = yaml.safe_dump({"mirrors": {"old": entry}})
    assert (await run("apply -", input=text)).rows[-1] == "Plan: create 1 mirror."
    assert "mirrors" not in (await run("export")).stdout
    await run("apply - --execute", input=text)
    await sites.copied(orders=3)
    exported = (await run("export")).stdout
    assert yaml.safe_load(exported)["mirrors"] == {"old": entry}
    assert (await run("diff - --prune", input=exported)).stderr == ""

    await sites.put(is_paused=True)
    assert "refresh: 200ms -> not set" in (await run("apply - --execute", input=text)).rows
    (mirror,) = (await visible_mirrors(sites.copy)).mirrors
    assert mirror.settings == MirrorSettings(("ord*",), throttle=1 << 20, is_paused=True)

    refused = await run("apply - --prune --execute", input="mirrors: {}", status=None)
    assert "`kraft mirrors promote old` first" in refused.stderr
    await sites.promote("orders")
    await run("apply - --prune --execute", input="mirrors: {}")
    assert (await run("export --only mirrors")).stdout == "mirrors: {}\n"


async def test_a_file_leaves_alone_what_a_mirror_copies(sites, offline_cli):
    run = offline_cli.run
    await run("apply - --execute -b", sites.source.address, input="quotas: {user: a, request_percentage: 9}")
    await sites.put(quotas=True)
    await sites.copied(orders=3)
    await until(lambda: run("export --only quotas"), lambda seen: "request_percentage" in seen.stdout)
    assert "no quotas are deleted" in (await run("diff - --prune", input="topics: {}\nquotas: []")).stderr
    text = "topics: {orders: {partitions: 2, configs: {min.insync.replicas: 1}}}"
    applied = await run("apply - --execute", input=text)
    assert applied.rows[:3] == ["~ topic orders", "min.insync.replicas: not set -> 1", ""]
    assert "gets its partitions, retention.ms from mirror old" in applied.stderr
    await run("diff -", input=text)
    await sites.promote("orders")
    assert "partitions: 1 -> 2" in (await run("diff -", input=text, status=3)).rows
