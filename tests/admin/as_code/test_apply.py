"""`kraft export`, `kraft diff` and `kraft apply`. Each file has a scope, because the clusters are shared."""

from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from cli.embedded import run
from kraft.admin.operations.topics import batches
from tests.admin.as_code.test_files import SAMPLE
from tests.admin.frame.screen import seated
from tests.admin.support import only_kraft


@pytest.fixture
def saved(tmp_path: Path, name: str) -> Callable[[str], Path]:
    """Saves a text as a file whose line 1 is the scope. `@` stands for the test's name."""

    def save(text: str) -> Path:
        (tmp_path / "c.yaml").write_text(f"scope: ['@*']\n{text}".replace("@", name), "utf-8")
        return tmp_path / "c.yaml"

    return save


def test_a_file_is_previewed_applied_and_exported_again(cli, saved, name, monkeypatch) -> None:
    monkeypatch.setattr(batches, "_RECORDS_AT_ONCE", 4)
    monkeypatch.setenv(f"PASSWORD_{name.upper()}", "s3cret")
    wanted = {
        "topics": {
            f"{name}-a": {"partitions": 2, "replication_factor": 2, "configs": {"retention.ms": "30d"}},
            f"{name}-b": {"partitions": 1, "replication_factor": 1},
        },
        "users": {
            name: {
                "mechanisms": ["SCRAM-SHA-256"],
                "iterations": 5000,
                "password_env": f"PASSWORD_{name.upper()}",
            }
        },
        "quotas": [{"user": name, "producer_byte_rate": "1MiB", "request_percentage": 12.5}],
    }
    file = saved(yaml.safe_dump(wanted))
    plan = cli("diff", file, status=3)
    assert plan.rows[-1] == "Plan: create 2 topics, create 1 user, create 1 quota."
    for flags in ("", "--dry-run"):
        assert cli(f"apply {flags} -f", file).stdout == plan.stdout
    assert cli(f"topics list {name}*").stdout == ""
    assert "Done: created 2 topics, created 1 user" in cli("apply --execute", file).stderr
    assert cli("diff --prune", file).stdout == "The cluster matches the files.\n"
    exported = cli(f"export {name}* --only topics,users,quotas").stdout
    assert yaml.safe_load(exported) == {"scope": [f"{name}*"], **wanted}
    cli("diff - --prune", input=cli(f"export {name}*").stdout.encode("utf-16"))
    cli("apply --prune --execute", saved("topics: {}\nusers: {}\nquotas: []"))
    assert cli(f"export {name}* -o name").stdout == ""


def test_drift_is_undone_and_nothing_is_deleted_unasked(cli, saved, name) -> None:
    cli(f"topics create {name} {name}-extra -p 1 -r 1 -c segment.ms=1h -c max.message.bytes=5000")
    file = saved("topics:\n  @: {partitions: 2, replicas: 2, configs: {segment.ms: 2h}}")
    assert cli("diff", file, status=3).rows[:5] == [
        f"~ topic {name}",
        "partitions: 1 -> 2",
        "replication_factor: 1 -> 2",
        "segment.ms: 1h -> 2h",
        "max.message.bytes: 5000 -> not set",
    ]
    cli("apply --execute", file)
    assert f"kept without --prune: topic {name}-extra." in cli("diff", file).stderr
    (change,) = cli.json("diff --prune", file, status=3)["changes"]
    assert (change["action"], change["name"], change["records"]) == ("delete", f"{name}-extra", 0)
    file = saved("topics:\n  @: {replicas: 1}")
    for answer, status, left in (("n\n", 7, 2), ("y\n", 0, 1)):
        terminal = seated(answer)
        assert run(["apply", str(file), "--prune", "--execute"], terminal) == status
        assert "Alter 1 topic, delete 1 topic? [y/N]" in terminal.err.getvalue()
        assert len(cli(f"topics list {name}*").rows) == left
    cli("diff --prune", file)


@pytest.mark.parametrize(
    ("entry", "message"),
    [
        ("  @:\n    partitions: 1", "cannot go from 2 to 1"),
        ("  @:\n    replicas: 9", "only 3 brokers"),
        ("  @-b:\n    replicas: 9", "INVALID_REPLICATION_FACTOR"),
        ("  @: {configs: {segment.ms: 1h,\n    retension.ms: 1d}}", "Did you mean 'retention.ms'?"),
        ("  @-b: {configs: {segment.ms: 1h,\n    cleanup.policy: never}}", "cleanup.policy"),
        ("users:\n  @:", "needs a password"),
        ("users: {@: {\n  password_file: missing}}", "cannot read"),
        ("configs: {cluster: {\n  log.retension.ms: 1d}}", "Did you mean 'log.retention.ms'?"),
    ],
)
def test_what_the_cluster_refuses_names_its_line_and_nothing_is_changed(
    cli, saved, name, entry, message
) -> None:
    cli("topics create -p 2 -r 1", name)
    file = saved(f"topics:\n  @-new:\n{entry}")
    error = cli("apply --execute", file, status=2).stderr.splitlines()[-1]
    assert f"{file}:5: " in error
    assert message in error
    assert cli(f"topics list {name}*").rows == [name]
    cli("topics delete", name)


def test_a_forgotten_retention_deletes_no_records_unasked(cli, saved, name) -> None:
    cli("topics create -p 1 -c retention.ms=-1", name, f"{name}-full")
    cli("produce --timestamp 2020-01-01", f"{name}-full", "a", "b")
    file = saved("topics: [@, @-full]")
    assert "deletes about 2 of at most 2 records" in cli("diff", file, status=3).stderr
    assert "Add the setting, or pass --prune." in cli("apply --execute", file, status=2).stderr
    cli("apply --execute --prune", file)
    assert cli.json("topics describe", name)["configs"] == {}


@only_kraft
def test_the_configs_of_the_cluster_brokers_and_groups_are_kept(cli, saved, name, tmp_path) -> None:
    file = tmp_path / "configs.yaml"
    before = cli("export --only configs").stdout
    file.write_text(
        "configs:\n  cluster: {log.cleaner.backoff.ms: 20s}\n  brokers: {2: {log.cleaner.backoff.ms: 30s}}\n"
        f"  groups: {{{name}: {{consumer.session.timeout.ms: 50s}}}}"
    )
    cli("apply --execute", file)
    assert cli.json("export --only configs")["configs"]["brokers"]["2"]["log.cleaner.backoff.ms"] == "30s"
    cli("diff", file)
    cli("apply - --prune --execute", input=before)
    assert cli("export --only configs").stdout == before


@only_kraft
@pytest.mark.parametrize("line", ["diff", "diff -o json", "apply"])
def test_a_plan_hides_what_may_be_the_password_of_a_plugin(cli, line: str) -> None:
    text = "configs: {brokers: {1: {listener.name.other.plugin.token: s3cret}}}"
    shown = cli(line, "-", input=text, status=0 if line == "apply" else 3)
    assert "(hidden)" in shown.stdout
    assert "s3cret" not in shown.stdout + shown.stderr


@only_kraft
def test_a_cluster_without_an_authorizer_has_no_acls_to_keep(cli, saved) -> None:
    cli("diff --prune", saved("acls: []"))
    file = saved("acls:\n  - {principal: a, topic: b, operations: read}")
    assert f"{file}:3: " in cli("diff", file, status=6).stderr


@pytest.mark.cluster
def test_the_manuals_sample_gives_a_user_who_can_log_in_and_write(
    offline_cli, secured, saved, name, monkeypatch
):
    text = SAMPLE[SAMPLE.index("topics:") :].replace("factor: 3", "factor: 1").replace("SHA-512", "SHA-256")
    file = saved(
        text.replace("orders", "@-orders")
        .replace("audit", "@-audit")
        .replace("shop", "@")
        .replace("'*'", "@")
    )
    admin = secured.flags("admin")
    shop = secured.flags(name)
    assert "needs a password" in offline_cli("apply", file, *admin).stderr
    monkeypatch.setenv("PASSWORD_SHOP", secured.password(name))
    assert secured.password(name) not in "".join(offline_cli("apply --execute -o json", file, *admin)[1:])
    offline_cli(f"produce {name}-orders tea --key k", *shop)
    offline_cli("diff - --prune", *admin, input=offline_cli(f"export {name}*", *admin).stdout)
    assert "--only" in offline_cli("export", *shop, status=5).stderr

    offline_cli(f"acls create --principal {name} --operation describe,describe-configs --cluster", *admin)
    offline_cli(f"acls create --principal {name} --operation describe-configs --topic {name}*", *admin)
    refused = offline_cli("export --only topics", *shop, status=1)
    assert (refused.stdout, "would be incomplete" in refused.stderr) == ("", True)
    for line in ("export --only topics --allow-incomplete", f"export {name}* --only topics"):
        assert f"{name}-orders" in offline_cli(line, *shop).stdout
    offline_cli("diff", saved("topics: [@-new]"), *shop, status=3)
    offline_cli("apply --execute", saved("topics: [@-new]"), *shop, status=5)

    assert (
        "is logged in" in offline_cli("apply --prune --execute", saved("users: {}"), *shop, status=1).stderr
    )
    offline_cli("apply --prune --execute", saved("topics: {}\nusers: {}\nacls: []\nquotas: []"), *admin)
    offline_cli(f"acls delete --principal {name} --execute", *admin)
    assert offline_cli(f"export {name}* -o name", *admin).stdout == ""


@pytest.mark.cluster
def test_nobody_locks_themselves_out_unawares(offline_cli, secured, saved, name) -> None:
    admin = secured.flags("admin")
    own = secured.flags(name)
    lost = "loses the permission to change ACLs"
    offline_cli(f"users set {name} --mechanism SCRAM-SHA-256", *admin, input=secured.password(name))
    offline_cli(f"acls create --principal {name} --operation all --cluster", *admin)
    try:
        file = saved("acls: [{principal: @, cluster: true, operations: alter, permission: deny}]")
        assert lost in offline_cli("apply --execute", file, *own, status=1).stderr
        assert lost not in offline_cli("apply", file, *admin).stderr
        assert lost in offline_cli("apply - --prune", *own, input="acls: []", status=1).stderr
        narrower = f"acls: [{{principal: {name}, cluster: true, operations: alter}}]"
        assert lost not in offline_cli("apply - --prune", *own, input=narrower).stderr
        assert lost in offline_cli(f"acls delete --principal {name} --execute", *own, status=1).stderr
        denial = f"acls create --principal {name} --operation alter --cluster --deny"
        assert lost in offline_cli(denial, *own, status=1).stderr
        assert "is logged in" in offline_cli(f"users delete {name}*", *own, status=1).stderr
        assert "not a pattern" in offline_cli(f"users set {name}*", *own, status=2).stderr
    finally:
        offline_cli(f"acls delete --principal {name} --execute", *admin)
        offline_cli(f"users delete {name}", *admin)
