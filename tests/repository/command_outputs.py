"""Runs every command with `--output json`, and lists the fields that each command prints."""

import io
import json
import shlex
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import get_type_hints

import pytest

from cli.embedded import run
from cli.frame.invocation import Invocation
from cli.terminal.streams import Terminal
from kraft.admin.operations.access.acls import list_acls
from kraft.admin.operations.access.explanation import Explanation
from tests.admin.support import isolate
from tests.docs.command_lines import need_of
from tests.docs.stage import new_stage
from tests.repository.json_fields import type_fields, value_fields
from tests.sdk.servers.entering import entered
from tests.waiting import PATIENCE

LINES = """\
topics list:
topics describe: orders
topics create: drafts --partitions 1 --replication-factor 1
topics alter: drafts --config retention.ms=7d
produce: drafts --file binary.jsonl --input records
consume: drafts --exit --format json --key-format json
replay: drafts --to drafts --last 1
replay: drafts --to drafts --last 1 --execute
copy: drafts --as backup
copy: drafts --as backup --execute
export: drafts
diff: cluster.yaml
apply: cluster.yaml --execute
topics truncate: drafts
topics discard-damaged: drafts
topics delete: drafts
schemas register: refunds-value refund.avsc {registry}  # needs a registry
schemas import: --source {registry_url}
schemas list: {registry}
schemas describe: orders-value {registry}
schemas get: orders-value {registry}
schemas diff: orders-value {registry}
schemas settings: {registry}
schemas alter: orders-value --compatibility full {registry}
schemas delete: orders-value {registry}
mirrors create: old payments --source {source} --execute  # needs a source cluster
mirrors list:
mirrors describe: old
mirrors alter: old --throttle 50MB
mirrors pause: old
mirrors resume: old
mirrors verify: old
mirrors truncate: old payments --execute
mirrors promote: old --execute
mirrors reverse: old --to {source} --execute
mirrors delete: old
backups status:  # needs a bucket
backups create: --execute
backups keep: sample --execute
backups list:
backups release: sample --execute --yes
backups describe:
backups verify:
backups repair: --execute
backups restore: orders --as restored --execute
iceberg flush: orders  # needs a table
iceberg status:
sql: 'select 1 as one'
iceberg drop: orders --execute
bench: --records 1 --samples 1
groups list:
groups describe: billing
groups reset: trial --topic orders --to end --execute
groups delete: trial
groups remove-member: billing worker-1  # needs a member with this instance id
groups delete-offsets: billing orders
queues create: resize --topic orders --dead-letters dlq.resize
queues alter: resize --deliveries 3
queues list:  # needs a failed task
queues describe: resize
queues dead-letters: resize
queues replay: resize --execute
queues scheduled:  # needs a scheduled task
queues depth:
queues cancel: --queue resize --all --execute
queues purge: resize --execute
queues delete: resize
transactions list:  # needs an ongoing transaction
transactions describe: checkout-1
transactions hanging:
transactions abort: checkout-1
quotas set: --user shop producer_byte_rate=1MiB
quotas list:
quotas delete: --user shop
users set: shop
users list:
users delete: shop
certificates authority:
certificates node: broker-1
certificates client: shop
certificates list:
certificates renew:
certificates rollover: trust
cluster:
doctor:
quorum:
quorum add: 102  # needs a learner
quorum remove: 102
log-dirs:
log-dirs remove-strays:
log-dirs cordon: 1 --all
log-dirs uncordon: 1 --all
log-dirs move: 1 --cancel
elect:
configs get: --topic orders
configs set: --topic orders retention.ms=30d
configs unset: --topic orders retention.ms
configs diff:
reassign plan: --topic orders --replication-factor 3 --save plan.json
reassign apply: plan.json --dry-run
reassign status:
reassign wait:
reassign cancel: --topic orders
join-token create: a b c
join-token rotate: -b {founded}  # needs a cluster made by --init
features list:
features upgrade: group.version
features downgrade: group.version --to 1
features disable: group.version
autopilot:
autopilot pause:
autopilot resume:
autopilot release: orders
brokers drain: 1 --undo
brokers list:
brokers describe: 1
brokers unregister: 4  # needs a stopped broker
console: --port 0
context add: local --bootstrap-server {bootstrap}
context alter: local --colour green
context describe: local
context list:
context use: local
context delete: local
context import: client.properties --name staging
"""
ACL_COMMANDS = ("acls list", "acls create", "acls delete")
BINARY_RECORD = {
    "key_base64": "/w==",
    "value_base64": "/w==",
    "headers": [{"name": "trace", "value_base64": "/w=="}],
}
"""A record for which `kraft consume` prints every optional field."""


def command_fields() -> dict[str, list[str]]:
    """The fields by command. The ACL commands need Apache Kafka, so their fields come from a declaration."""
    fields = defaultdict(set)
    for command in ACL_COMMANDS:
        fields[f"kraft {command}"].update(type_fields(get_type_hints(list_acls)["return"], ".acls"))
    fields["kraft acls explain"].update(type_fields(Explanation, ""))
    with staged_commands() as commands:
        for command, words in commands:
            fields[f"kraft {command}"].update(value_fields(_result_of(words)))
    return {command: sorted(names) for command, names in fields.items()}


@contextmanager
def staged_commands(script: str = LINES) -> Iterator[Iterator[tuple[str, list[str]]]]:
    """Each command with its words, on a new cluster. The caller runs each before taking the next."""

    def commands() -> Iterator[tuple[str, list[str]]]:
        addresses = {
            "bootstrap": stage.plan.bootstrap,
            "source": stage.addresses["kafka-1:9092"],
            "founded": stage.addresses["node-a:9092"],
            "registry_url": stage.addresses["http://localhost:8081"],
            "registry": f"-X schema.registry.url={stage.addresses['http://localhost:8081']}",
        }
        Path("addresses.json").write_text(json.dumps(addresses))
        for line in script.format(**addresses).splitlines():
            command, _, arguments = line.partition(":")
            if need := need_of(line):
                stage.prepare(need)
            yield command, shlex.split(command + arguments, comments=True)

    with (
        TemporaryDirectory() as directory,
        pytest.MonkeyPatch.context() as patch,
        entered(new_stage(Path(directory), with_orders=True)) as stage,
    ):
        isolate(patch, Path(directory))
        patch.chdir(directory)
        patch.setenv("KRAFT_BOOTSTRAP", stage.plan.bootstrap)
        patch.setenv("KRAFT_TIMEOUT", f"{PATIENCE}")
        Path("binary.jsonl").write_text(json.dumps(BINARY_RECORD))
        Path("client.properties").write_text(f"bootstrap.servers={stage.plan.bootstrap}")
        Path("cluster.yaml").write_text("topics: {drafts: {partitions: 2}}")
        Path("refund.avsc").write_text('"string"')
        yield commands()


def _result_of(words: list[str]) -> object:
    """The value that a command prints, with its structs if it has any."""
    terminal = Terminal(stdin=io.StringIO("s3cret\n"), out=io.StringIO(), err=io.StringIO())
    shown = []
    show = Invocation.show

    def noted_show(invocation: Invocation, value: object, *views, **named) -> None:
        shown.append(value)
        show(invocation, value, *views, **named)
        if words[0] == "console":
            terminal.interrupt()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Invocation, "show", noted_show)
        run([*words, "--output", "json"], terminal)
    assert terminal.out.getvalue(), f"{words}: {terminal.err.getvalue()}"
    printed = json.loads(terminal.out.getvalue())
    return shown[0] if shown else printed
