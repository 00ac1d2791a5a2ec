"""Commands to a share coordinator keep the bytes that brokers of 0.5.0 and 0.6.0 send and expect."""

import cbor2
import pytest

from coordinator.share_state.commands import (
    DeleteState,
    FindArchiving,
    FindStarts,
    InitializeState,
    Outcome,
    PackedState,
    ReadState,
    ReadSummary,
    ResetState,
    StateCommand,
    StoredStart,
    WriteState,
    decode_command,
    decode_outcome,
    encode_command,
    encode_outcome,
)
from kafkawire.errors import ErrorCode

SHARD = 7
NAME = b"n"
STATE = PackedState(1, 2, 3, -1, b"b")


@pytest.mark.parametrize(
    ("command", "sent", "outcome", "replied"),
    [
        (WriteState(NAME, STATE), "84 00 07 416e 85 01 02 03 20 4162", None, "f6"),
        (ReadState(NAME, 2), "84 01 07 416e 02", STATE, "85 01 02 03 20 4162"),
        (ReadSummary(NAME), "84 02 07 416e f6", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "03"),
        (InitializeState(NAME, -1), "84 03 07 416e 20", None, "f6"),
        (ResetState(NAME, 1, 3), "84 04 07 416e 82 01 03", ErrorCode.NOT_COORDINATOR, "10"),
        (DeleteState(NAME, 1), "84 05 07 416e 82 01 f6", None, "f6"),
        (FindArchiving(SHARD), "84 06 07 40 f6", [(NAME, 3)], "81 82 416e 03"),
        (FindStarts(SHARD), "84 07 07 40 f6", [StoredStart(NAME, 3, 2, 4)], "81 84 416e 03 02 04"),
    ],
)
def test_a_command_and_its_outcome_keep_their_bytes(
    command: StateCommand, sent: str, outcome: Outcome, replied: str
) -> None:
    assert cbor2.dumps(encode_command(SHARD, command)) == bytes.fromhex(sent)
    assert decode_command(cbor2.loads(bytes.fromhex(sent))) == (SHARD, command)
    assert cbor2.dumps(encode_outcome(outcome)) == bytes.fromhex(replied)
    decoded = decode_outcome(command, cbor2.loads(bytes.fromhex(replied)))
    assert (decoded, type(decoded)) == (outcome, type(outcome))


def test_a_command_of_a_later_version_is_unknown() -> None:
    assert decode_command([99, SHARD, NAME, None]) == (SHARD, None)


def test_an_error_code_of_a_later_version_is_a_server_error() -> None:
    assert decode_outcome(WriteState(NAME, STATE), 9999) is ErrorCode.UNKNOWN_SERVER_ERROR
