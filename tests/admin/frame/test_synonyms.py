"""The error for a command or flag of Kafka's scripts names its equivalent in `kraft`."""

import io

import pytest

from cli.embedded import run
from cli.terminal.streams import Terminal


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("groups reset-offsets billing", "Did you mean 'reset'? See `kraft groups --help`."),
        ("topics delete-records orders", "'truncate'?"),
        ("lag", "'groups list'?"),
        ("users add bob", "'set'?"),
        ("acls add", "'create'?"),
        ("groups reset billing --to-earliest", "'--to beginning'?"),
        ("topics alter orders --replication-factor 3", "`kraft reassign plan --topic TOPIC --replication"),
        ("groups delete billing --wet-run", "--wet-run"),
    ],
)
def test_the_error_names_the_right_word(words, message):
    errors = io.StringIO()
    assert run(words.split(), Terminal(io.StringIO(), errors, io.StringIO())) == 2
    (line,) = errors.getvalue().splitlines()
    assert message in line
