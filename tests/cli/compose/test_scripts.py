"""The topics and users that a service's commands declare are found by reading alone."""

import pytest

from cli.dev.compose.file.shell import commands_of
from cli.dev.compose.scripts import read_script
from kraft.admin.operations.errors import OperationError
from kraft.credentials.initial_users import initial_user
from tests.cli.compose.files import services_in

INIT = """
    services:
      init:
        environment: {TOPICS: a b}
        volumes: [./init.sh:/init.sh]
        command: bash -ec "sleep 1 && /init.sh"
"""
CREATE = "/opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka:9092 --create"


def script_of(folder, text):
    return read_script(commands_of(services_in(folder, INIT, {"init.sh": text})["init"]))


@pytest.mark.parametrize(
    ("text", "topics"),
    [
        (
            f"{CREATE} \\\n -topic 'a' --partitions=3 --config x=1 --config \"y=2,3\" 2>&1 # --topic b",
            [("a", 3, -1, {"x": "1", "y": "2,3"})],
        ),
        (
            f'for t in $TOPICS "c"; do for n in 1; do {CREATE} --topic "${{t}}-$n"; done; done',
            [(f"{each}-1", -1, -1, {}) for each in "abc"],
        ),
        (
            f'C="{CREATE}"\nif ! kafka-topics --list | grep a; then $C --topic a --partitions ${{N:-2}}; fi',
            [("a", 2, -1, {})],
        ),
        (f"# {CREATE} --topic a\necho '{CREATE} --topic b'\necho <<END\n{CREATE} --topic c\nEND\n", []),
    ],
)
def test_topics(tmp_path, text, topics):
    script = script_of(tmp_path, text)
    assert script.declared == [("kafka:9092", each) for each in topics]
    assert script.left_out == []


@pytest.mark.parametrize(
    "text",
    [
        f"{CREATE} --topic a$1",
        f'{CREATE} --topic a --partitions "$(echo "3")"',
        f"{CREATE} --topic a --config x=`date`",
        f"{CREATE} --topic a --replica-assignment 1:2",
        f"if true; then N=1; else N=2; fi; {CREATE} --topic a --partitions $N",
        f"for t in a{{1..3}}; do {CREATE} --topic $t; done",
        "kafka-topics --delete --topic a",
    ],
)
def test_a_command_that_only_a_run_could_tell_is_named(tmp_path, text):
    script = script_of(tmp_path, text)
    assert (script.declared, script.left_out) == ([], ["kafka-topics"])


def test_users(tmp_path):
    text = """
        kafka-configs --alter --entity-type users --entity-name ann \\
            --add-config 'SCRAM-SHA-256=[iterations=8192,password=one],SCRAM-SHA-512=[password=two]'
        kafka-storage format -t $(kafka-storage random-uuid) -S 'SCRAM-SHA-512=[name=bob,password=three]'
    """
    users = [each.resource for each in script_of(tmp_path, text).declared]
    assert users == [
        initial_user("ann", "one", "SCRAM-SHA-256", 8192, users[0].salt),
        initial_user("ann", "two", salt=users[1].salt),
        initial_user("bob", "three", salt=users[2].salt),
    ]


def test_a_script_that_calls_itself_ends(tmp_path):
    with pytest.raises(OperationError, match="init: its scripts are too long or nested too deeply"):
        script_of(tmp_path, "/init.sh")
