"""`kraft configs` on both kinds of cluster."""

import pytest

from cli.frame.options import assignments
from kafkawire.messages import MAX_REQUEST_ITEMS
from kraft.admin.operations.configs.changes import DESCRIBED_WHILE_SET
from kraft.admin.operations.configs.reading import topic_values
from kraft.admin.operations.topics.changes import create_topic
from metadata.configs.keys import BROKER_KEYS, GROUP_KEYS, TOPIC_KEYS


@pytest.mark.parametrize(
    ("scope", "argument", "key", "value"),
    [
        ("topic", "{}", "min.cleanable.dirty.ratio", "0.250"),
        ("broker", "2", "log.cleaner.backoff.ms", "15001"),
        ("cluster", "", "log.cleaner.delete.retention.ms", "86400001"),
        ("group", "{}", "consumer.session.timeout.ms", "50000"),
        ("client-metrics", "{}", "interval.ms", "600000"),
    ],
)
def test_a_key_is_set_read_and_unset(request, cli, scope, argument, key, value):
    name, kind = map(request.getfixturevalue, ("name", "kind"))
    if (
        scope == "group"
        and kind == "apache"
        and request.getfixturevalue("apache_kafka").version.startswith("3")
    ):
        pytest.skip("group configs need Kafka 4")
    resource = f"--{scope} {argument.format(name)}"

    def own_values() -> list[float]:
        (found,) = cli.json(f"configs get {resource}")["resources"]
        return [
            float(each["value"]) for each in found["configs"] if (each["key"], each["source"]) == (key, scope)
        ]

    if scope == "topic":
        cli("topics create", name)
    cli(f"configs set {resource} {key}={value} --dry-run")
    assert own_values() == []
    cli(f"configs set {resource} {key}={value}")
    assert own_values() == [float(value)]
    assert key in cli("configs diff --all --every", scope).stdout
    cli(f"configs unset {resource} {key}")
    assert own_values() == []


def test_the_commands_know_each_key_that_the_brokers_do_not_describe():
    keys = (*TOPIC_KEYS.values(), *GROUP_KEYS.values(), *BROKER_KEYS.values())
    assert {key.name for key in keys if key.hides_default} == DESCRIBED_WHILE_SET


def test_topics_are_compared_with_each_other_and_with_the_default(cli, name):
    cli("topics create -c cleanup.policy=compact -c delete.retention.ms=60000", name)
    cli("topics create -c cleanup.policy=compact", f"{name}-b")
    assert cli(f"configs diff --topic {name} --topic {name}-b -o name").stdout == "delete.retention.ms\n"
    shown = " ".join(cli("configs diff --topic", name).stdout.split())
    assert f"cleanup.policy {name} compact cleanup.policy (default) delete" in shown
    assert "60000 (1m)" in cli("configs get --search retention --explain --topic", name).stdout


def test_brokers_differ_in_their_identity_only_on_request(cli):
    assert "node.id" not in cli("configs diff -o name").stdout.split()
    assert "node.id" in cli("configs diff --all -o name").stdout.split()


def test_a_refused_or_unconfirmed_change_changes_nothing(cli, bootstrap, name):
    cli("topics create", name)
    cli("configs set retention.ms=1 cleanup.policy=never --topic", name, status=1)
    assert "too long" in cli("configs set --topic", name, "cleanup.policy=" + "x" * 2**15, status=2).stderr
    cli("context add prod --protected -b", bootstrap)
    cli("configs set retention.ms=1 --context prod --topic", name, status=7)
    assert cli.json("topics describe", name)["configs"] == {}


@pytest.mark.parametrize("output", ["table", "json"])
def test_the_value_of_an_unlisted_key_may_be_a_password_and_is_hidden(cli, output):
    shown = cli("configs set --broker 1 plugin.token=s3cret --force --dry-run -o", output).stdout
    assert "(hidden)" in shown
    assert "s3cret" not in shown


@pytest.mark.parametrize(
    "line",
    [
        "configs set --broker 1 ssl.key.password:hunter2",
        "configs set --broker 1 ssl.key.password:hunter2==",
        "configs unset --broker 1 ssl.key.password=hunter2",
        "configs unset --broker 1 listener.name.a.ssl.key.password=hunter2 --dry-run",
        "configs unset --broker 1 plugin.token=hunter2 --force --dry-run",
        "configs set --broker 1 log.cleaner.threads=1,ssl.key.password=hunter2",
        "configs set --broker 1 log.cleaner.threads=1,password=hunter2",
        "configs set --broker 1 ssl.key.password= hunter2",
        "configs set --broker 1 ssl.key.password= hunter2==",
        "configs set --broker 1 ssl.key.password=my hunter2",
        "users set shop hunter2",
        "configs check --set ssl.key.password:hunter2==",
        "topics list -X sasl.password:hunter2==",
    ],
)
def test_a_malformed_argument_is_named_without_its_secret(cli, line):
    refused = cli(line, status=2)
    assert "hunter2" not in refused.stdout + refused.stderr


def test_a_value_may_have_assignments_of_its_own():
    values = {
        "match": "client_id=a,client_software_name=b",
        "sasl.jaas.config": 'Module required oauth.client.id="a" password="b";',
        "ssl.principal.mapping.rules": "RULE:^CN=(.*),OU=shop$/$1/",
    }
    assert assignments(map("=".join, values.items()), "argument") == values


@pytest.mark.parametrize(("command", "flag"), [("configs set --topic", ""), ("topics alter", "--config=")])
def test_all_mistakes_in_a_topics_configs_are_named_at_once(cli, name, command, flag):
    cli("topics create", name)
    values = ("retention.m=1", "segment.byte=1", "segment.ms=6m", "cleanup.policy=x", "flush.ms=1")
    (line,) = cli(command, name, *(flag + each for each in values), status=2).stderr.splitlines()
    for expected in ("'retention.ms'?", "'segment.bytes'?", "minutes or months", "cleanup.policy"):
        assert expected in line
    assert cli.json("topics describe", name)["configs"] == {}


async def test_more_topics_are_described_than_one_request_may_name(target, name):
    await create_topic(target, name, partitions=1, configs={"retention.ms": "1234567"})
    keys = ["retention.ms"] * 99
    missing = [f"{name}-{number}" for number in range(MAX_REQUEST_ITEMS // len(keys))]
    (described,) = (await topic_values(target, [*missing, name], keys)).resources
    assert described.values() == {"retention.ms": "1234567"}
