"""A preview is the plan that runs: the state after each changing command is the one that it has previewed."""

import functools
import io
import json
from pathlib import Path

import pytest

from cli.embedded import run
from cli.terminal.streams import Terminal
from tests.admin.frame.test_change_rule import CHANGING
from tests.repository.command_outputs import staged_commands
from tests.repository.test_tidy import ROOT
from tests.waiting import eventually


def command(words):
    terminal = Terminal(stdin=io.StringIO("s3cret\n"), out=io.StringIO(), err=io.StringIO())
    status = run([*words, "--output", "json"], terminal)
    return status, terminal.out.getvalue(), terminal.err.getvalue()


def look(line):
    """The result of a command that reads; None if its subject does not exist."""
    _, printed, _ = command(line.split())
    return json.loads(printed) if printed else None


def column(rows, field):
    return [row[field] for row in rows]


def partitions(topic, field):
    described = look(f"topics describe {topic}")
    return column(described["partitions"], field) if described else []


def records(topic):
    return len(command(["consume", topic, "--from", "beginning", "--exit"])[1].splitlines())


def offsets(group):
    described = look(f"groups describe {group}") or {"offsets": []}
    return {(row["topic"], row["partition"]): row["committed"] for row in described["offsets"]}


def has_offsets(group, changes):
    """The preview names each partition that the group shows afterwards."""
    return offsets(group) == {(row["topic"], row["partition"]): row["new"] for row in changes}


def has_values(scope, changes):
    def own_value(change):
        (resource,) = look(f"configs get --{scope} {change['name']}")["resources"]
        own = {config["key"]: config["value"] for config in resource["configs"] if config["source"] == scope}
        return own.get(change["key"])

    return list(map(own_value, changes)) == column(changes, "after")


def has_replicas(plan):
    rows = plan["partitions"]
    return [partitions(row["topic"], "replicas")[row["partition"]] for row in rows] == column(
        rows, "replicas"
    )


def has_level(plan):
    features = look("features list")["features"]
    return [row["level"] for row in features if row["name"] == plan["name"]] == [plan["after"]]


def has_mirror_settings(plan):
    return look(f"mirrors describe {plan['name']}")["settings"] == plan["settings"]


def lacks_groups(plan):
    return not any(look(f"groups describe {name}") for name in column(plan["groups"], "group_id"))


def did(action, holds):
    """The promise of a preview that names its action in words."""
    return lambda plan: action in " ".join(plan["actions"]) and holds()


def is_cordoned():
    return any(row["is_cordoned"] for row in look("log-dirs --broker 1")["directories"])


def is_voter():
    return 102 in column(look("quorum")["voters"], "node_id")


def kept_points():
    return column(look("backups list")["kept"], "name")


def certificates(field):
    return column((look("certificates list") or {"certificates": []})["certificates"], field)


def throttled():
    return look("reassign status")["throttles"]["topics"]


def newest_point():
    return look("backups status")["restore_point"]["number"]


def changed(observe):
    """A test of whether an observation differs from the first one."""
    first = functools.cache(observe)
    return lambda: first() != observe()


def address(name):
    return json.loads(Path("addresses.json").read_text())[name]


def registered(line):
    return look(f"schemas {line} -X schema.registry.url={address('registry_url')}")


def mirrored_at_source():
    mirrors = look(f"mirrors list -b {address('source')}")["mirrors"]
    return [
        topic["name"] for mirror in mirrors for topic in mirror["topics"] if topic["state"] == "mirroring"
    ]


def node_states():
    return {node["node_id"]: node["state"] for node in look("autopilot")["nodes"]}


def join_tokens():
    return {path.read_text() for path in Path().rglob("join-token")}


def context(name):
    return look(f"context describe {name}") or {}


SCRIPT = {
    "topics create: drafts --partitions 3": lambda plan: (
        list(map(len, partitions(plan["name"], "replicas")))
        == [plan["replication_factor"]] * plan["partitions"]
    ),
    "produce: drafts first second third --partition 0 --timestamp '3h ago'": lambda plan: (
        records("drafts") == 3
    ),
    # Untidy: unsorted times, an empty partition, markers, an aborted record, and a group with few offsets.
    "produce: drafts new --partition 0": None,
    "produce: drafts late --partition 0 --timestamp '4h ago'": None,
    "produce: drafts old --partition 1 --timestamp '3h ago'": None,
    "groups reset: readers --topic drafts:0 --to 1 --execute": None,
    "transactions abort: checkout-1  # needs an ongoing transaction": lambda plan: (
        look(f"transactions describe {plan['transactional_id']}")["state"] != plan["state"]
    ),
    "groups reset: readers --to '1h ago'": lambda plan: (
        has_offsets("readers", plan["changes"])
        and look("groups describe readers")["lag"] == sum(column(plan["changes"], "lag")) == 2
    ),
    "consume: drafts --group tail --from beginning --exit": lambda printed: (
        sum(filter(None, offsets("tail").values())) == len(printed.splitlines())
    ),
    "copy: drafts --as backup": lambda plan: records("backup") == records("drafts") == 6,
    "replay: drafts --to backup --last 2": lambda plan: records("backup") == 6 + plan["count"],
    "topics truncate: drafts --before '1h ago'": lambda plan: (
        partitions("drafts", "start_offset") == column(plan["partitions"], "new_start_offset")
        and records("drafts") == 6 - plan["records"]
    ),
    "topics alter: drafts --partitions 4 --config retention.ms=30d": lambda plan: (
        has_values("topic", plan["configs"])
        and len(partitions("drafts", "leader")) == plan["partitions_after"]
    ),
    "configs set: --topic drafts --topic backup retention.ms=9d segment.ms=1h": lambda plan: has_values(
        "topic", plan["changes"]
    ),
    "configs unset: --topic drafts --topic orders segment.ms": lambda plan: has_values(
        "topic", plan["changes"]
    ),
    "apply: untidy.yaml": lambda plan: (
        {value["key"]: value["after"] for value in plan["changes"][0]["values"]}
        == {"partitions": "5", "retention.ms": None}
        and (len(partitions("drafts", "leader")), look("topics describe drafts")["configs"]) == (5, {})
    ),
    "groups delete-offsets: readers drafts": lambda plan: (
        not offsets("readers").keys() & {(row["topic"], row["partition"]) for row in plan["offsets"]}
    ),
    "groups delete: tail": lacks_groups,
    "groups remove-member: billing worker-1  # needs a member with this instance id": lambda plan: (
        plan["members"][0] not in look("groups describe billing")["members"]
    ),
    "reassign plan: --topic orders --replication-factor 3": has_replicas,
    "reassign apply: led-by-1.json": None,
    "elect: --topic backup --execute": None,
    "reassign apply: prefers-3.json": has_replicas,
    "elect: --topic backup": lambda plan: all(
        partitions("backup", "leader")[row["partition"]] == row["after"] for row in plan["elections"]
    ),
    "configs set: --topic drafts follower.replication.throttled.replicas=0:1": None,
    "reassign wait: --topic drafts": did("remove the throttles", lambda: not throttled()),
    "configs set: --topic drafts follower.replication.throttled.replicas=0:2": None,
    "reassign cancel: --topic drafts": did("remove the throttles", lambda: not throttled()),
    "topics delete: drafts backup": lambda plan: (
        not any(partitions(name, "leader") for name in column(plan["topics"], "name"))
    ),
    "schemas register: refunds-value refund.avsc {registry}  # needs a registry": lambda plan: (
        plan["is_new"] and registered(f"describe {plan['subject']}")
    ),
    "schemas alter: orders-value --compatibility full {registry}": lambda plan: (
        registered("describe orders-value")["compatibility"] == plan["compatibility"]
    ),
    "schemas import: --source {registry_url}": lambda plan: (
        column(look("schemas list")["subjects"], "name") == plan["subjects"]
    ),
    "schemas delete: refunds-value {registry}": lambda plan: not registered(f"describe {plan['subject']}"),
    "mirrors create: old payments --source {source}  # needs a source cluster": lambda plan: all(
        partitions(name, "leader") for name in column(plan["topics"], "name")
    ),
    "mirrors alter: old --throttle 50MB": has_mirror_settings,
    "mirrors pause: old": did(
        "pause mirror old", lambda: look("mirrors describe old")["settings"]["is_paused"]
    ),
    "mirrors resume: old": did(
        "resume mirror old", lambda: not look("mirrors describe old")["settings"]["is_paused"]
    ),
    "mirrors promote: old": lambda plan: (
        column(plan["topics"], "name")
        == [row["name"] for row in look("mirrors describe old")["topics"] if row["state"] == "stopped"]
    ),
    "mirrors reverse: old --to {source}": lambda plan: column(plan["cuts"], "topic") == mirrored_at_source(),
    "mirrors delete: old": did("delete mirror old", lambda: not look("mirrors describe old")),
    "backups create:  # needs a bucket": None,
    "topics create: late": None,
    "backups create:": did("create a restore point", changed(newest_point)),
    "backups keep: sample": lambda plan: kept_points() == ["sample"],
    "backups release: sample": lambda plan: not kept_points(),
    "backups restore: orders --as restored": lambda plan: (
        list(map(len, partitions(plan["name"], "replicas")))
        == [plan["replication_factor"]] * plan["partitions"]
        and 0 < records(plan["name"]) == records("orders") <= plan["records"]  # the preview says `<=`
    ),
    "iceberg flush: orders  # needs a table": None,
    "configs unset: --topic orders iceberg.enable": None,
    "iceberg drop: orders": lambda plan: not look("iceberg status")["tables"],
    "queues create: resize --topic orders --dead-letters dlq.resize": lambda plan: (
        has_offsets("resize", plan["starts"]) and has_values("group", plan["settings"])
    ),
    "queues alter: resize --deliveries 3": lambda plan: has_values("group", plan["settings"]),
    "queues replay: resize  # needs a failed task": lambda plan: (
        len(look("queues dead-letters resize")["letters"]) == 1 - plan["removed"] == 0
    ),
    "queues cancel: --queue resize --all  # needs a scheduled task": lambda plan: (
        plan["tasks"] and not look("queues scheduled")["tasks"]
    ),
    "queues purge: resize": lambda plan: has_offsets("resize", plan["reset"]["changes"]),
    "queues delete: resize": lacks_groups,
    "quotas set: --user shop producer_byte_rate=1MiB request_percentage=5": lambda plan: (
        plan in look("quotas list")["quotas"]
    ),
    "quotas delete: --user shop": lambda plan: plan not in look("quotas list")["quotas"],
    "users set: shop": lambda plan: look("users list")["credentials"] == plan["changed"],
    "users delete: shop": lambda plan: plan["credentials"][0] not in look("users list")["credentials"],
    "certificates authority:": did("create a certificate authority", lambda: certificates("name")),
    "certificates node: broker-1": did("broker-1", lambda: "broker-1" in certificates("name")),
    "certificates client: shop": did("shop", lambda: "shop" in certificates("name")),
    "certificates renew: shop --days 7": did("renew shop", lambda: min(certificates("days_left")) <= 7),
    "certificates rollover: trust": did("trust", lambda: certificates("kind").count("authority") == 2),
    "quorum add: 102  # needs a learner": did("add controller 102", is_voter),
    "quorum remove: 102": did("remove controller 102", lambda: not is_voter()),
    "log-dirs cordon: 1 --all": did("cordon", is_cordoned),
    "log-dirs uncordon: 1 --all": did("uncordon", lambda: not is_cordoned()),
    "features disable: group.version": has_level,
    "features upgrade: group.version": has_level,
    "features downgrade: group.version --to 0": has_level,
    "autopilot pause:": did("pause", lambda: look("autopilot")["is_paused"]),
    "autopilot resume:": did("resume", lambda: not look("autopilot")["is_paused"]),
    "join-token rotate: -b {founded}  # needs a cluster made by --init": did("rotate", changed(join_tokens)),
    "brokers drain: 4  # needs a fourth broker": lambda plan: node_states()[plan["node_id"]] == "drained",
    "brokers unregister: 4  # needs that broker to be stopped": lambda plan: (
        plan["node_id"] not in column(look("brokers list")["brokers"], "node_id")
    ),
    "context add: local --bootstrap-server {bootstrap}": lambda plan: context("local"),
    "context alter: local --colour green": lambda plan: context("local").get("colour") == "green",
    "context import: client.properties --name staging": lambda plan: context("staging"),
    "context use: staging": lambda plan: context("staging")["current"],
    "context delete: local": lambda plan: not context("local"),
}
"""Commands in their order, each with a test of whether the state is the one of its preview.

A line without a test only prepares the next lines.
"""


OWN_SCENES = {
    "acls create": "admin.previews.test_promises.test_acls_are_the_previewed_acls",
    "acls delete": "admin.previews.test_promises.test_acls_are_the_previewed_acls",
    "format": "admin.frame.test_change_rule.test_a_previewed_format_makes_no_directory",
    "autopilot release": (
        "admin.cluster.test_advice_ends.test_a_topic_that_got_more_replicas_returns_to_the_autopilot"
    ),
    "mirrors truncate": (
        "admin.mirrors.test_mirror_commands.test_a_truncation_ends_a_divergence_and_a_gap_needs_none"
    ),
    "log-dirs move": "broker.cluster.test_failed_log_directory.test_an_operator_retires_a_disk",
    "log-dirs remove-strays": "cluster.test_full_disks.test_stray_logs_are_shown_and_removed",
    "topics discard-damaged": (
        "cluster.test_discarding_damage.test_the_only_replica_loses_only_its_damaged_records"
    ),
    "backups repair": (
        "bucket.admin.test_backup_commands.test_the_advice_for_lost_tiered_records_gives_them_up"
    ),
    "recover": (
        "quorum.test_recover_command.test_the_preview_says_what_may_be_lost_and_only_execute_changes_files"
    ),
    "takeover release": "takeover.test_nodes.test_a_node_serves_kafkas_data_until_and_after_the_release",
    "takeover discard": "takeover.test_way_back.test_a_discard_removes_what_it_has_previewed",
}
"""Commands that need damage, a stopped node or another cluster, with the test that previews and runs them."""
WITHOUT_LASTING_EFFECT = {"bench"}


def test_each_changing_command_is_compared_with_its_preview():
    compared = {line.partition(":")[0] for line, holds in SCRIPT.items() if holds}
    assert CHANGING - compared == OWN_SCENES.keys() | WITHOUT_LASTING_EFFECT
    for test in OWN_SCENES.values():
        module, _, function = test.rpartition(".")
        assert f"def {function}(" in (ROOT / "tests" / f"{module.replace('.', '/')}.py").read_text("utf-8")


@pytest.mark.cluster
def test_acls_are_the_previewed_acls(offline_cli, secured, name):
    def acls(line):
        return offline_cli.json(f"acls {line} --principal {name}", *secured.flags("admin"))["acls"]

    before = acls("list")
    for verb in (f"create --operation consumer --topic {name}* --group {name}", f"delete --group {name}"):
        planned = acls(f"{verb} --dry-run")
        assert acls("list") == before
        acls(f"{verb} --execute")
        after = acls("list")
        assert [acl for acl in before + after if (acl in before) != (acl in after)] == planned
        before = after
    acls("delete --execute")


@pytest.mark.long
@pytest.mark.cluster
def test_the_state_afterwards_is_the_previewed_state():
    with staged_commands("\n".join(SCRIPT)) as commands:
        Path("untidy.yaml").write_text("topics: {drafts: {partitions: 5}}")
        for file, replicas in {"led-by-1.json": [1, 2, 3], "prefers-3.json": [3, 1]}.items():
            move = {"topic": "backup", "partition": 0, "replicas": replicas}
            Path(file).write_text(json.dumps({"partitions": [move]}))
        for (_, words), holds in zip(commands, SCRIPT.values(), strict=True):
            if holds is None:
                assert command(words)[0] == 0, words
            else:
                compare(words, holds)


def compare(words, holds):
    status, printed, errors = command([*words, "--dry-run"])
    assert status == 0, (words, errors)
    plan = printed if words[0] == "consume" else json.loads(printed)
    assert not holds(plan), f"{words} has nothing to do, or its preview has done it"
    status, _, errors = command([*words, "--execute"])
    assert status == 0, (words, errors)
    eventually(lambda: (words, holds(plan)), lambda seen: seen[1])
