"""The audit log shows the argument that a private call acts on, however the client has spelled it."""

from __future__ import annotations

import pytest

from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kraft.server.broker.access import changes


@pytest.mark.parametrize(
    ("argument", "shown"),
    [
        (b" " * 400 + b'{"topic": "orders"}', '{"topic":"orders"}'),
        (b'{"topic": "decoy", "padding": "' + b"x" * 400 + b'", "topic": "orders"}', '{"topic":"orders"}'),
        (b"not JSON", "with an invalid argument"),
    ],
    ids=["blanks", "repeated field", "invalid"],
)
def test_padding_hides_no_argument(argument: bytes, shown: str) -> None:
    message = PrivateCallRequest(name="autopilot.release", argument=argument)
    assert list(changes.private_call(message)) == [f"autopilot.release {shown}"]


@pytest.mark.parametrize("name", ["backups.restore_topic", "backups.repair"])
@pytest.mark.parametrize(("validate_only", "lines"), [(b"true", 0), (b"false", 1)])
def test_a_preview_is_no_change(name: str, validate_only: bytes, lines: int) -> None:
    argument = b'{"topic": "a", "name": "b", "damages": [], "validate_only": %s}' % validate_only
    assert len([*changes.private_call(PrivateCallRequest(name=name, argument=argument))]) == lines
