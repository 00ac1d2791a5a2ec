"""The audit log shows the argument that a private call acts on, however the client has spelled it."""

import pytest

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.access.authorizer import Reason, Verdict
from kafkawire.protocol.cluster.private_call import PrivateCallRequest
from kraft.server.broker.access import changes
from kraft.server.security.audit import PERIOD, AuditedAction, AuditedCaller, AuditLog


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


async def test_a_wait_for_a_backup_has_one_line_in_each_period(caplog) -> None:
    now = 0.0
    audit = AuditLog(["changes"], 100, lambda: now)
    action = AuditedAction(AclOperation.ALTER, ResourceType.CLUSTER, "kafka-cluster")

    def lines(ticket: bytes, principal: str = "User:a") -> int:
        caplog.clear()
        message = PrivateCallRequest(name="backups.create", argument=b'{"ticket": "%s"}' % ticket)
        caller = AuditedCaller(principal, ("127.0.0.1", 1), "CLIENTS", "PrivateCall")
        audit.decided(caller, action, Verdict(True, Reason.SUPER_USER), *changes.private_call(message))
        return len(caplog.records)

    caplog.set_level("INFO", "kraft.audit")
    assert [lines(each) for each in (b"", b"", b"t-1", b"t-1", b"t-2")] == [1, 1, 1, 0, 1]
    assert lines(b"t-1", "User:b") == 1
    now += PERIOD
    assert [lines(b"t-1"), lines(b"t-1")] == [1, 0]
    assert not audit.omitted
