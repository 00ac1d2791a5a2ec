"""The pure mechanisms, and the parsers of their messages."""

import hashlib
import hmac
from base64 import b64decode, b64encode
from collections import Counter
from functools import partial

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kafkawire.access.scram_keys import derive_keys
from kraft.server.config.values import Secret
from kraft.server.security.sasl.accounts import ScramAccounts
from kraft.server.security.sasl.oauthbearer import OAuthBearer, parse_initial
from kraft.server.security.sasl.plain import Plain
from kraft.server.security.sasl.scram import Scram
from kraft.server.security.sasl.scram_messages import MAX_MESSAGE, parse_first
from kraft.server.security.sasl.steps import Accepted, Challenge, LoginRefused, Step, Verify
from metadata.image import EMPTY_IMAGE, MetadataImage, ScramKey
from metadata.records import ScramMechanism, UserScramCredentialRecord
from metadata.replay import replay
from tests.example_counts import scaled

SEEDED = settings(max_examples=scaled(100), derandomize=True)

# The example of RFC 7677.
SALT = b64decode("W22ZaJ0SNY7soEsUEjb6gQ==")
CLIENT_NONCE = b"rOprNGfwEbeRWgbNEkqO"
SERVER_NONCE = b"%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
NONCE = CLIENT_NONCE + SERVER_NONCE
FIRST = b"n,,n=user,r=" + CLIENT_NONCE
FINAL = b"c=biws,r=" + NONCE + b",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
SALTED = hashlib.pbkdf2_hmac("sha256", b"pencil", SALT, 4096)
BEARER = b"n,,\1auth=Bearer a.b-c_d\1trace=x=y\1\1"


def image_with(salt: bytes, iterations: int) -> MetadataImage:
    keys = derive_keys("SCRAM-SHA-256", b"pencil", salt, iterations)
    stored = UserScramCredentialRecord("user", ScramMechanism.SHA_256, salt, *keys, iterations)
    return MetadataImage(scram_credentials={ScramKey("user", ScramMechanism.SHA_256): stored})


IMAGE = image_with(SALT, 4096)


def scram(nonce: bytes = SERVER_NONCE) -> Scram:
    find = partial(ScramAccounts(b"seed", None).of_user, IMAGE, ScramMechanism.SHA_256)
    return Scram("sha256", lambda name, _: find(name), nonce)


def signed_login(first: bytes, final: bytes) -> Step:
    """The verdict on a client that knows the password, and signs whatever it sends."""
    server = scram()
    challenge = server.respond(first)
    if not isinstance(challenge, Challenge):
        return challenge
    key = hmac.digest(SALTED, b"Client Key", "sha256")
    transcript = b",".join((first.split(b",", 2)[2], challenge.reply, final))
    signature = hmac.digest(hashlib.sha256(key).digest(), transcript, "sha256")
    return server.respond(
        final + b",p=" + b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True)))
    )


def test_scram_follows_the_example_of_its_rfc() -> None:
    server = scram()
    assert server.respond(FIRST) == Challenge(b"r=%s,s=%s,i=4096" % (NONCE, b64encode(SALT)))
    verdict = server.respond(FINAL)
    assert isinstance(verdict, Accepted)
    assert verdict.identity.principal == "User:user"
    assert verdict.reply == b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="


def test_a_recorded_login_cannot_be_replayed() -> None:
    server = scram(b"another")
    server.respond(FIRST)
    assert server.respond(FINAL) == LoginRefused("the final message has another nonce", "user")


@pytest.mark.parametrize(
    ("first", "final", "refusal"),
    [
        pytest.param(FIRST, b"c=biws,r=" + CLIENT_NONCE + NONCE, None, id="old librdkafka"),
        (FIRST, b"c=biws,r=x" + NONCE, "another nonce"),
        (FIRST, b"c=biws,r=" + CLIENT_NONCE, "another nonce"),
        (FIRST + b",unknown=1,tokenauth=false", b"c=biws,r=" + NONCE + b",x=y", None),
        (b"n,a=user," + FIRST[3:], b"c=%s,r=%s" % (b64encode(b"n,a=user,"), NONCE), None),
        (b"n,a=admin," + FIRST[3:], b"", "authorization id"),
        (FIRST, b"c=eSws,r=" + NONCE, "another channel binding"),
        (b"y" + FIRST[1:], b"c=eSws,r=" + NONCE, None),
        (b"y" + FIRST[1:], b"c=biws,r=" + NONCE, "another channel binding"),
        (b"p=tls-unique" + FIRST[1:], b"", "channel binding is not supported"),
        (b"n,,m=x," + FIRST[3:], b"", "malformed"),
        (b"n,,n=us=er,r=x", b"", "malformed"),
        (b"n,,n=\xff,r=x", b"", "not UTF-8"),
        pytest.param(FIRST + b"x" * MAX_MESSAGE, b"", "at most", id="long"),
    ],
)
def test_scram_checks_more_than_the_proof(first: bytes, final: bytes, refusal: str | None) -> None:
    verdict = signed_login(first, final)
    assert isinstance(verdict, Accepted) if refusal is None else refusal in verdict.reason


def test_an_unknown_user_looks_like_a_known_user_on_every_node() -> None:
    image = image_with(b"1x9kq0z7m2c5v8b3n6j4h1g0fd", 8192)
    here, there, other = (
        ScramAccounts(b"seed", None).of_user(image, ScramMechanism.SHA_256, name)
        for name in ("joe", "joe", "jim")
    )
    assert here.salt == there.salt != other.salt
    assert (len(here.salt), here.salt.isalnum(), here.iterations) == (26, True, 8192)


def test_no_user_stands_out_among_unknown_names() -> None:
    shapes = [(bytes(32), 4096)] * 17 + [(bytes(64), 4096), (b"a" * 26, 4096), (bytes(32), 8192)]
    mechanism = ScramMechanism.SHA_256
    accounts = ScramAccounts(b"seed", None)
    users = [
        UserScramCredentialRecord(f"user{number}", mechanism, salt, b"", b"", iterations)
        for number, (salt, iterations) in enumerate(shapes)
    ]

    def shown(image: MetadataImage, names: list[str]) -> list[tuple[int, bool, int]]:
        found = (accounts.of_user(image, mechanism, name) for name in names)
        return [(len(each.salt), each.salt.isalnum(), each.iterations) for each in found]

    image = replay(EMPTY_IMAGE, users, 0)
    unknown = [f"unknown{number}" for number in range(2000)]
    before = shown(image, unknown)
    shares = {shape: round(count / 100) for shape, count in Counter(before).items()}
    assert shares == Counter(shown(image, [each.name for each in users]))
    after = shown(replay(EMPTY_IMAGE, users[1:], 0), unknown)
    assert sum(a != b for a, b in zip(before, after, strict=True)) < 100


def test_oauthbearer_takes_the_flag_y_and_empty_extensions() -> None:
    assert parse_initial(b"y,,\1auth=Bearer a.b\1empty=\1\1") == ("", "a.b")


@pytest.mark.parametrize(
    "message", [b"\0\0a", b"\0nobody\0", b"\0empty\0", b"\0ann\0a\0", b"\0ann\0A", b"ann\0a"]
)
def test_plain_refuses(message: bytes) -> None:
    assert isinstance(Plain({"ann": Secret("a"), "empty": Secret("")}).respond(message), LoginRefused)


@SEEDED
@given(st.text(st.characters(codec="utf-8", exclude_characters="\0") | st.sampled_from("=,2C3D"), min_size=1))
def test_any_name_survives_its_escapes(name: str) -> None:
    escaped = name.replace("=", "=3D").replace(",", "=2C").encode()
    first = parse_first(b"n,a=%s,n=%s,r=x,tokenauth=TRUE" % (escaped, escaped))
    assert (first.user, first.acts_as, first.has_token) == (name, name, True)
    assert parse_initial(b"n,a=%s,%s" % (escaped, BEARER[3:])) == (name, "a.b-c_d")


@st.composite
def changed(draw: st.DrawFn, message: bytes) -> bytes:
    """The message with one piece replaced."""
    start = draw(st.integers(0, len(message)))
    piece = draw(st.binary(max_size=4) | st.sampled_from([b",", b"=", b"\0", b"\1", b",p=", b"=2C", b"\n"]))
    return message[:start] + piece + message[start + draw(st.integers(0, 4)) :]


@SEEDED
@given(changed(FIRST), changed(FINAL), changed(b"\0ann\0secret"), changed(BEARER))
def test_no_changed_message_logs_in_or_raises(
    first: bytes, final: bytes, plain: bytes, bearer: bytes
) -> None:
    for messages in ((first, FINAL), (FIRST, final)):
        server = scram()
        verdict = server.respond(messages[0])
        if isinstance(verdict, Challenge):
            verdict = server.respond(messages[1])
        # The last character of base64 has spare bits.
        assert isinstance(verdict, LoginRefused) or (messages[0], messages[1][:-2]) == (FIRST, FINAL[:-2])
    verdict = Plain({"ann": Secret("secret")}).respond(plain)
    assert isinstance(verdict, LoginRefused) or plain in {b"\0ann\0secret", b"ann\0ann\0secret"}
    verdict = OAuthBearer().respond(bearer)
    assert isinstance(verdict, LoginRefused) or (
        isinstance(verdict, Verify) and verdict.token.encode() in bearer
    )
