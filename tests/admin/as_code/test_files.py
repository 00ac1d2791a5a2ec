"""The files of `kraft diff` and `kraft apply`, as people write and save them."""

import json
import re
from pathlib import Path

import pytest
import yaml

from cli.commands.as_code.inputs import wanted_resources
from cli.terminal.documents import as_yaml
from kraft.admin.operations.access.acl_selection import Acl
from kraft.admin.operations.as_code.comparison import ValueChange, compare
from kraft.admin.operations.as_code.exporting import document_of
from kraft.admin.operations.as_code.files import read_inventory
from kraft.admin.operations.as_code.resources import Inventory, Kind, Resource
from kraft.admin.operations.errors import OperationError
from kraft.credentials.secret_keys import is_secret_key
from metadata.configs.foreign_keys import foreign_keys
from metadata.configs.keys import BROKER_KEYS
from metadata.configs.takeover_keys import KEPT_POLICY, KEPT_RETENTION
from tests.admin.frame.screen import seated
from tests.docs.snippets import ROOT

PAGE = (ROOT / "docs/admin/as-code.md").read_text("utf-8")
(SAMPLE,) = re.findall(r"## File format\n\n```yaml\n(.*?)```", PAGE, re.DOTALL)
ORDERS = {"partitions": "6", "replication_factor": "3", "retention.ms": "604800000"}


def read(text: str) -> Inventory:
    return read_inventory([("f.yaml", text)])


def values(inventory: Inventory) -> dict[str, dict[str, str]]:
    return {each.label: each.values for each in inventory.resources.values()}


def test_the_manuals_sample_is_read() -> None:
    found = values(read(SAMPLE))
    assert found["topic orders"] == ORDERS | {
        "retention.ms": "2592000000",
        "cleanup.policy": "compact,delete",
    }
    assert (found["cluster"], found["topic audit"]) == ({"message.max.bytes": "2097152"}, {})
    assert found["quota user=shop"] == {"producer_byte_rate": "10485760"}
    assert {"acl allow User:shop write topic orders*", "acl allow User:audit read group * from 10.0.0.7"} < {
        *found
    }


@pytest.mark.parametrize(
    "saved",
    [
        SAMPLE.replace("\n", "\r\n").encode("utf-8-sig"),
        SAMPLE.replace("\n", "\r\n").encode("utf-16"),
        SAMPLE.replace("\n", "\r").encode(),
        f"# caf\xe9 \u201cprod\u201d\u2026 a: b\n{SAMPLE}\x1a".encode(),
        SAMPLE.replace("  ", "\xa0\xa0").replace(": ", ":\xa0").encode(),
        f"---\n{SAMPLE}...\n".replace("users:", "---\n---\nusers:").encode(),
        SAMPLE.replace("\n", "  \n\n").rstrip().encode(),
        json.dumps(yaml.safe_load(SAMPLE), indent="\t").encode(),
    ],
    ids=["notepad", "powershell", "cr", "copied", "pasted", "documents", "blanks", "json"],
)
def test_a_file_means_the_same_however_it_is_saved(saved: bytes, tmp_path: Path) -> None:
    (tmp_path / "cluster.YML").write_bytes(saved)
    (tmp_path / ".hidden.yaml").write_text("on: push")
    assert values(wanted_resources(seated(), [tmp_path])) == values(read(SAMPLE))


@pytest.mark.parametrize("saved", ["# \xe9".encode("cp1252"), "# a".encode("utf-16-le"), "# \x93".encode()])
def test_the_encoding_of_a_file_is_not_guessed(saved: bytes, tmp_path: Path) -> None:
    (tmp_path / "cluster.yaml").write_bytes(saved)
    with pytest.raises(OperationError, match=r"cluster\.yaml.*(UTF-8|control character)"):
        wanted_resources(seated(), [tmp_path])


@pytest.mark.parametrize(
    "text",
    [
        "topics: [{name: no, partitions: 6, replicas: 3, config: {retention.ms: 604_800_000}}]",
        "Topics: {no: {partitions: '6', replicationFactor: 3, configs: {retention.ms: '604,800,000'}}}",
        "x-a: &a {partitions: 1, replication-factor: 3}\ntopics: {no: {<<: *a, partitions: 6, configs: {retention.ms: 1 week}}}",  # noqa: E501
    ],
)
def test_a_topic_may_be_spelt_as_in_other_tools(text: str) -> None:
    assert values(read(text)) == {"topic no": ORDERS}


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("# nothing\n", 1, "describes nothing"),
        ("topics:\n  a:\n\tpartitions: 1", 3, "spaces instead of tabs"),
        ("topics:\n  a:\n    partitions: 1\n   configs: {}", 4, "indentation"),
        ("topics:\n  a:\n    partitions: 1\n    replicas 3\n  b:", 4, "colons"),
        ("topics:\n  a: {partitions: 1\n  b:\n", 2, "brackets"),
        ("topics:\n  a:\n  b:\n  a:", 4, "also in f.yaml:2"),
        ("topics: [a]\n---\ntopics: [a]", 3, "also in f.yaml:1"),
        ("users: {}\ntopic:\n  a:", 2, "Did you mean 'topics'?"),
        ("topics:\n  a:\n    partitons: 1", 3, "Did you mean 'partitions'?"),
        ("topics:\n  a:\n    retention.ms: 1d", 3, "under `configs:`"),
        ("topics:\n  a:\n    partitions: 1.5", 3, "whole number"),
        ("topics:\n  a:\n    partitions:", 3, "has no value"),
        ("topics:\n  a b:", 2, "not a valid topic name"),
        ("topics:\n  __consumer_offsets:", 2, "is an internal topic"),
        ("topics:\n  - partitions: 1", 2, "has no name"),
        ("topics:\n  a:\n    configs:\n      retention.ms: 6m", 4, "minutes or months"),
        ("topics:\n  a:\n    configs:\n      retention.ms=7d", 3, "key: value"),
        ("topics:\n  a:\n    configs:\n      partitions: 3", 4, "not a config"),
        ("topics:\n  a: !Ref b", 2, "tags"),
        ("topics:\n  a:\n  \0", 3, "control character"),
        ("topics: {}\nignore:\n  - a.*\n  - .*-changelog", 4, "regular expression"),
        ("scope: []\ntopics: {}", 1, "scope is empty"),
        ("configs:\n  brokers:\n    one: {}", 3, "a broker's id"),
        ("users:\n  a:\n    password: hunter2", 3, "password_env"),
        ("users:\n  a:\n    password hunter2: x", 3, "not a key"),
        ("users:\n  a:\n    mechanisms: [PLAIN]", 3, "not a SCRAM mechanism"),
        ("acls:\n  - principal: a\n    topic: *\n    operations: read", 3, "in quotes"),
        ("acls:\n  - principal: a\n    group: \u201cb\u201d\n    operations: read", 3, "typographic"),
        ("acls:\n  - principal: a\n    topic: b\n    operations: [raed]", 4, "Did you mean 'read'?"),
        ("acls:\n  - principal: a\n    topic: b\n    operations: read\n    hosts: []", 5, "no value"),
        ("acls:\n  - principal: a\n    topic: b\n    operations: read\n    permission: no", 5, "deny, allow"),
        ("acls:\n  - principal: a\n    operations: read", 2, "no resource"),
        ("quotas:\n  - user: a\n    producer_byte_rate: fast", 3, "not a size"),
        ("quotas:\n  - user: a\n    ip: 10.0.0.1\n    request_percentage: 5", 2, "client or to an address"),
        pytest.param("\ntopics: " + "[" * 100_000, 2, "nest", id="deep"),
        pytest.param(
            "x-0: &a0 [a]\n" + "".join(f"x-{n + 1}: &a{n + 1} [{f'*a{n},' * 99}]\n" for n in range(9)),
            4,
            "too many values",
            id="aliases",
        ),
    ],
)
def test_a_mistake_names_its_line(text: str, line: int, message: str) -> None:
    with pytest.raises(OperationError) as raised:
        read(text)
    assert str(raised.value).startswith(f"f.yaml:{line}: ")
    assert message in str(raised.value)
    assert "hunter2" not in str(raised.value)


def test_an_export_is_read_back_exactly() -> None:
    odd_acls = [
        Acl("User:a", "topic", "literal*", "literal", "allow", "read", "*"),
        Acl("User:a", "group", "g", "prefixed", "deny", "write", "a-host-name"),
        Acl("User:CN=é,O=b", "delegation-token", "t", "literal", "allow", "describe", "*"),
        Acl("User:*", "cluster", "kafka-cluster", "literal", "deny", "alter-configs", "10.0.0.1"),
    ]
    configs = {
        "segment.ms": "90000",
        "flush.ms": str(2**63 - 1),
        "a": "",
        "b": "010",
        "c": "null",
        "d": "0.50",
    }
    original = read(SAMPLE)
    for each in (Resource(Kind.ACL, acl) for acl in odd_acls):
        original.resources[each.key] = each
    for name in ("audit", "null", "1e3", "-"):
        original.resources[Kind.TOPIC, name] = Resource(Kind.TOPIC, name, ORDERS | configs)
    original.resources[Kind.USER, "shop"].values["SCRAM-SHA-512"] = "8192"
    again = read(as_yaml(document_of(original)))
    assert again.resources.keys() == original.resources.keys()
    assert compare(again, original) == compare(original, again) == ([], [])


@pytest.mark.parametrize(
    ("text", "deleted"),
    [
        ("topics: {}", ["topic a-1", "topic b"]),
        ("topics:\nacls: []", ["acl allow User:u read topic a-1"]),
        ("scope: [a-*, _s*]\ntopics: []\nusers: {}", ["topic _schemas", "topic a-1"]),
        ("ignore: b\ntopics: [a-1]\nusers: [u]", []),
        ("users: {u: {mechanisms: scram-sha-512}}", ["user u"]),
        ("configs: {cluster: {}}", []),
        ("topics: ''\nacls: \"\"\nusers: |\nquotas: []", []),
        ("ignore: a-*, b\ntopics: {}", []),
        ("scope: [_*, b]\nignore: '*schemas'\ntopics: {}", ["topic b"]),
    ],
)
def test_only_what_the_files_answer_for_can_be_deleted(text: str, deleted: list[str]) -> None:
    present = read(
        "topics: [a-1, b, _schemas]\nacls: [{principal: u, topic: a-1, operations: read}]\n"
        "users: {u: {mechanisms: [SCRAM-SHA-256, SCRAM-SHA-512], iterations: 4096}}\n"
        "configs: {cluster: {min.insync.replicas: 1, leader.replication.throttled.rate: 5}}"
    )
    steps, deletions = compare(read(text), present)
    assert (steps, [each.resource.label for each in deletions]) == ([], deleted)


def test_pruning_keeps_the_retention_that_a_takeover_has_stored() -> None:
    stored = f"{KEPT_RETENTION}: -1, {KEPT_POLICY}: compact"
    present = read(f"configs: {{cluster: {{{stored}, num.io.threads: 4}}}}")
    (deletion,) = compare(read("configs: {cluster: {}}"), present).deletions
    assert deletion.new_configs == {"num.io.threads": None}


@pytest.mark.parametrize(("second", "users"), [("scope: a*\nusers: {}", ["a"]), ("users: {}", ["b"])])
def test_a_scope_holds_for_the_sections_of_its_file(second: str, users: list[str]) -> None:
    wanted = read_inventory([("b.yaml", "scope: b*\ntopics: {}"), ("a.yaml", second)])
    present = read("topics: [a, b, c]\nusers:\n" + "".join(f"  {n}: {{iterations: 4096}}\n" for n in "abc"))
    deleted = [each.resource.label for each in compare(wanted, present).deletions]
    assert deleted == ["topic b", *(f"user {each}" for each in users)]


def test_a_name_that_other_parsers_take_for_a_number_gets_quotes() -> None:
    written = as_yaml(["1e3", "089", "0o7", "1e3x", 89, 1.5])
    assert written.split()[1::2] == ["'1e3'", "'089'", "'0o7'", "1e3x", "89", "1.5"]


def test_a_plan_hides_each_secret_key_of_a_broker() -> None:
    secrets = list(filter(is_secret_key, {**foreign_keys(), **BROKER_KEYS}))
    assert secrets
    assert [key for key in secrets if ValueChange(key, None, "s3cret").redacted().after == "s3cret"] == []
    shown = ValueChange("listener.name.a.max.connections", "1", "2")
    assert shown.redacted() == shown


def test_a_folder_includes_its_links_once(tmp_path) -> None:
    for folder in ("live", "common"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "topics.yaml").write_text(f"topics:\n  {folder}:\n")
    for name, target in (("shared", "../common"), ("loop", "."), ("again.yaml", "topics.yaml")):
        (tmp_path / "live" / name).symlink_to(target)
    wanted = wanted_resources(seated(), [tmp_path / "live"], prune=True)
    assert {resource.name for resource in wanted.resources.values()} == {"live", "common"}
    (tmp_path / "common").rename(tmp_path / "moved")
    with pytest.raises(OperationError, match="shared leads to no file"):
        wanted_resources(seated(), [tmp_path / "live"], prune=True)


@pytest.mark.parametrize("name", ["billing.json", "billing", ".billing.yaml", ".more/billing.yaml"])
def test_pruning_needs_a_folder_without_skipped_descriptions(name, tmp_path) -> None:
    (tmp_path / ".more").mkdir()
    for copy in ("orders.yaml", "orders.yaml~"):
        (tmp_path / copy).write_text("topics:\n  orders:\n")
    (tmp_path / "README.md").write_text("# Our topics: all of them\nSee the files.")
    (tmp_path / "logo.png").write_bytes(b"\x89PNG\0")
    (tmp_path / name).write_text('{"topics": {"billing": {}}}')
    with pytest.raises(OperationError, match="describes topic billing"):
        wanted_resources(seated(), [tmp_path], prune=True)
    assert len(wanted_resources(seated(), [tmp_path, tmp_path / name], prune=True).resources) == 2
