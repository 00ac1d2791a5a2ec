"""The join token's text, and the exchange that its secret protects."""

import io
from pathlib import Path

import cbor2
import pytest
from msgspec.structs import replace

from cli.embedded import run
from cli.terminal.streams import Terminal
from kraft.server.config import Address
from kraft.server.joining.applicant import NoClusterYet, Silent, verdict
from kraft.server.joining.errors import JoinError
from kraft.server.joining.exchange import (
    Answering,
    Application,
    Asking,
    Deferred,
    Granted,
    OtherTokenError,
    Question,
    Refused,
    Waiting,
    mismatch_response,
)
from kraft.server.joining.membership import ClusterSecrets
from kraft.server.joining.tokens import JoinToken, founding_token, parse_token, read_token
from kraft.server.transport.errors import ProtocolError
from metadata.records import JoinTokenRecord

A = Address("a", 9093)
B = Address("::1", 9095)
C = Address("10.0.0.3", 9093)
TOKEN = JoinToken((A, B, C), "odd id/1", b"s" * 32, 3, is_secure=True, authority="ab" * 32)
SECRETS = ClusterSecrets("the secret of the links", b"k" * 32, b"f" * 32, "the password")
QUESTION = Question(Application(C, "attempt"))


@pytest.mark.parametrize(
    "content",
    [
        TOKEN.text.encode(),
        f"\ufeff  {TOKEN.text}\r\n\r\n".encode(),
        f"{TOKEN.text}\r\n".encode("utf-16"),
        f'"{TOKEN.text[:70]}\r\n\t{TOKEN.text[70:]}"'.encode(),
    ],
    ids=["plain", "mark and line ends", "PowerShell", "wrapped and quoted"],
)
def test_a_token_survives_copying(content: bytes, tmp_path: Path) -> None:
    (tmp_path / "token").write_bytes(content)
    assert read_token(str(tmp_path / "token")) == TOKEN


def test_each_cut_token_is_refused_without_being_quoted() -> None:
    for length in range(len(TOKEN.text)):
        with pytest.raises(JoinError, match=r"^file: .*Copy the file join-token") as caught:
            parse_token(TOKEN.text[:length], "file")
        assert "7373" not in str(caught.value)
    assert "7373" not in repr(TOKEN)


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (TOKEN.text, "^--join takes the name of a file"),
        ("/dev/zero", "is not a join token"),
        ("/", "directory"),
    ],
)
def test_a_wrong_file_gets_a_line(path: str, expected: str) -> None:
    with pytest.raises(JoinError, match=expected):
        read_token(path)


def test_a_token_of_a_later_release_is_named() -> None:
    with pytest.raises(JoinError, match="later release"):
        parse_token(TOKEN.text.replace("/1/", "/2/", 1), "file")


def test_the_command_makes_a_token_that_may_found() -> None:
    terminal = Terminal(io.StringIO(), io.StringIO(), io.StringIO())
    assert run(["join-token", "create", "a,[::1]:9095", "10.0.0.3", "--secure"], terminal) == 0
    token = parse_token(terminal.out.getvalue(), "output")
    assert (token.addresses, token.is_secure, token.may_found) == ((A, B, C), True, True)
    for wrong in ("a:port", "0.0.0.0", "", ",".join(f"n{each}" for each in range(17))):
        assert run(["join-token", "create", wrong], terminal) == 2


def test_the_file_of_a_new_token_is_private(tmp_path: Path) -> None:
    path = tmp_path / "join-token"
    with path.open("w") as out:
        path.chmod(0o644)
        assert run(["join-token", "create", "a"], Terminal(out, io.StringIO(), io.StringIO())) == 0
    assert (read_token(str(path)).addresses, path.stat().st_mode & 0o777) == ((A,), 0o600)


def test_each_rotation_gives_another_secret() -> None:
    records = [JoinTokenRecord(0, b""), JoinTokenRecord(1, b"one"), JoinTokenRecord(2, b"two")]
    assert len({SECRETS.token_secret(each) for each in records}) == 3


def test_a_former_node_cannot_compute_the_token_of_a_changed_cluster_secret() -> None:
    changed = replace(SECRETS, link_secret="the next secret")
    rotation = JoinTokenRecord(1, b"salt")
    assert changed.token_secret(rotation) != SECRETS.token_secret(rotation)


def test_only_the_asking_node_reads_a_grant() -> None:
    asking = Asking(TOKEN, QUESTION)
    granted = Granted(2, SECRETS, (A,))
    answering = Answering(TOKEN, asking.request)
    assert answering.question == QUESTION
    response = answering.response(granted)
    assert asking.answer(response) == granted
    for secret in (TOKEN.secret, b"the secret of the links", b"the password"):
        assert secret not in asking.request + response
    with pytest.raises(ProtocolError, match="does not prove"):
        Asking(TOKEN, QUESTION).answer(response)
    with pytest.raises(ProtocolError, match="does not prove"):
        asking.answer(response[:-1] + bytes([response[-1] ^ 1]))


@pytest.mark.parametrize(
    ("theirs", "kind", "words"),
    [
        (replace(TOKEN, cluster_id="other"), Refused, "belongs to cluster"),
        (replace(TOKEN, generation=4, secret=b"n" * 32), Refused, "rotated"),
        (replace(TOKEN, generation=2, secret=b"o" * 32), Deferred, "earlier token"),
        (replace(TOKEN, secret=b"w" * 32), Refused, "secret of the join token is wrong"),
    ],
)
def test_another_token_opens_nothing(theirs: JoinToken, kind: type, words: str) -> None:
    asking = Asking(TOKEN, QUESTION)
    with pytest.raises(OtherTokenError):
        Answering(theirs, asking.request)
    answer = asking.mismatch(mismatch_response(theirs), A)
    assert type(answer) is kind
    assert words in answer.reason


@pytest.mark.parametrize("body", [b"", b"\xff", cbor2.dumps([2, "c", 0, b"", b""]), cbor2.dumps({})])
def test_a_malformed_request_is_refused(body: bytes) -> None:
    with pytest.raises(ProtocolError):
        Answering(TOKEN, body)


ME = Waiting("me")
OTHER = Waiting("other")
THIRD = Waiting("third")
DEAD = Silent("connection refused")
UNREACHABLE = Refused("cannot reach", is_unreachable=True)


@pytest.mark.parametrize(
    ("answers", "is_replica", "expected"),
    [
        ((ME, OTHER, THIRD), True, NoClusterYet),
        ((ME, OTHER, OTHER), True, Deferred),
        ((ME, ME, ME), True, Deferred),
        ((ME,), True, NoClusterYet),
        ((ME, OTHER, DEAD), True, Deferred),
        ((ME, OTHER, Deferred("is starting")), True, Deferred),
        ((OTHER, ME, THIRD), True, Deferred),
        ((ME, OTHER, THIRD), False, Deferred),
        ((ME,), False, Refused),
        ((DEAD, DEAD), False, Deferred),
        ((DEAD, UNREACHABLE), False, Refused),
        ((DEAD, UNREACHABLE), True, Deferred),
        ((ME, Refused("rotated")), True, Refused),
        ((Refused("another cluster"), Deferred("no controller")), False, Deferred),
    ],
)
def test_the_verdict_on_a_round(answers: tuple, is_replica: bool, expected: type) -> None:
    token = founding_token((A, B, C)[: len(answers)], is_secure=False)
    by_address = dict(zip(token.addresses, answers, strict=True))
    assert type(verdict(token, "me", by_address, is_replica=is_replica)) is expected


def test_the_token_of_a_running_cluster_never_founds() -> None:
    assert type(verdict(replace(TOKEN, addresses=(A,)), "me", {A: ME}, is_replica=True)) is Refused
