"""The handshake and the session, without a socket and on a clock of the test's own."""

import cbor2
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kraft.server.transport import AuthenticationError, Limits, ProtocolError
from kraft.server.transport.handshake import (
    ClientHandshake,
    Identity,
    ServerHandshake,
)

SECRET = b"s" * 32
SERVER = Identity(7, "cluster-1")
CLIENT = Identity(3, "cluster-1", "broker")
LIMITS = Limits(pending_handshakes=4, handshake_seconds=5.0)


def server_handshake(secret: bytes = SECRET, identity: Identity = SERVER) -> ServerHandshake:
    return ServerHandshake(identity, secret, LIMITS)


def authenticate(server: ServerHandshake, client: ClientHandshake, now: float = 0.0) -> str:
    challenge, mismatch = server.hello(client.hello(), now)
    assert mismatch is None
    transcript, proof = client.challenged(challenge)
    return client.accepted(transcript, server.prove(proof, now))


def test_both_sides_learn_who_the_other_is() -> None:
    server = server_handshake()
    authorization = authenticate(server, ClientHandshake(CLIENT, SECRET, 7))
    session = server.open(authorization, 0.0)
    assert session.client == CLIENT


def test_a_client_without_the_secret_is_refused() -> None:
    server = server_handshake()
    client = ClientHandshake(CLIENT, b"x" * 32, 7)
    _, proof = client.challenged(server.hello(client.hello(), 0.0)[0])
    with pytest.raises(AuthenticationError, match="node 3 of cluster 'cluster-1' does not hold"):
        server.prove(proof, 0.0)


def test_a_server_without_the_secret_is_refused() -> None:
    client = ClientHandshake(CLIENT, SECRET, 7)
    transcript, _ = client.challenged(server_handshake().hello(client.hello(), 0.0)[0])
    forged = cbor2.dumps([b"i" * 16, transcript.server_proof(b"x" * 32, b"i" * 16)])
    with pytest.raises(AuthenticationError, match="node 7 of cluster 'cluster-1' does not hold"):
        client.accepted(transcript, forged)


def test_a_client_proof_is_no_server_proof() -> None:
    client = ClientHandshake(CLIENT, SECRET, 7)
    transcript, proof = client.challenged(server_handshake().hello(client.hello(), 0.0)[0])
    reflected = cbor2.dumps([b"i" * 16, cbor2.loads(proof)[1]])
    with pytest.raises(AuthenticationError):
        client.accepted(transcript, reflected)


@pytest.mark.parametrize(
    ("server", "client"),
    [(Identity(7, "other"), CLIENT), (Identity(8, "cluster-1"), CLIENT)],
    ids=["another cluster", "another node"],
)
def test_an_unexpected_server_is_named_on_both_sides(server: Identity, client: Identity) -> None:
    client_handshake = ClientHandshake(client, SECRET, 7)
    challenge, mismatch = server_handshake(identity=server).hello(client_handshake.hello(), 0.0)
    assert str(server) in str(mismatch)
    assert str(client) in str(mismatch)
    with pytest.raises(AuthenticationError) as caught:
        client_handshake.challenged(challenge)
    assert str(server) in str(caught.value)
    assert str(Identity(7, "cluster-1")) in str(caught.value)


def test_a_role_that_was_changed_on_the_way_breaks_the_proof() -> None:
    server = server_handshake()
    client = ClientHandshake(CLIENT, SECRET, 7)
    hello = cbor2.loads(client.hello())
    hello[3] = "controller"
    _, proof = client.challenged(server.hello(cbor2.dumps(hello), 0.0)[0])
    with pytest.raises(AuthenticationError):
        server.prove(proof, 0.0)


def test_a_proof_is_good_once_and_not_for_long() -> None:
    server = server_handshake()
    client = ClientHandshake(CLIENT, SECRET, 7)
    _, proof = client.challenged(server.hello(client.hello(), 0.0)[0])
    server.prove(proof, 5.0)
    with pytest.raises(AuthenticationError, match="used"):
        server.prove(proof, 5.0)
    _, late = client.challenged(server.hello(client.hello(), 10.0)[0])
    with pytest.raises(AuthenticationError, match="expired"):
        server.prove(late, 15.1)


def test_a_link_is_opened_once_and_not_for_long() -> None:
    server = server_handshake()
    authorization = authenticate(server, ClientHandshake(CLIENT, SECRET, 7))
    server.open(authorization, 1.0)
    with pytest.raises(AuthenticationError):
        server.open(authorization, 1.0)
    late = authenticate(server, ClientHandshake(CLIENT, SECRET, 7), 10.0)
    with pytest.raises(AuthenticationError, match="expired"):
        server.open(late, 15.1)


def test_challenges_are_bounded_and_the_oldest_gives_way() -> None:
    server = server_handshake()
    clients = [ClientHandshake(CLIENT, SECRET, 7) for _ in range(LIMITS.pending_handshakes + 1)]
    proofs = [client.challenged(server.hello(client.hello(), 0.0)[0])[1] for client in clients]
    with pytest.raises(AuthenticationError):
        server.prove(proofs[0], 0.0)
    for proof in proofs[1:]:
        server.prove(proof, 0.0)


def test_a_link_needs_the_signature_of_its_own_session() -> None:
    server = server_handshake()
    own, other = (authenticate(server, ClientHandshake(CLIENT, SECRET, 7)) for _ in range(2))
    with pytest.raises(AuthenticationError, match="signature"):
        server.open(own[:-64] + other[-64:], 0.0)
    assert server.open(own, 0.0).client == CLIENT


@given(st.binary(max_size=200))
def test_hostile_handshakes_are_refused_and_nothing_else_happens(data: bytes) -> None:
    server = server_handshake()
    client = ClientHandshake(CLIENT, SECRET, 7)
    with pytest.raises(ProtocolError):
        server.hello(data, 0.0)
    with pytest.raises((ProtocolError, AuthenticationError)):
        server.prove(data, 0.0)
    with pytest.raises((ProtocolError, AuthenticationError)):
        client.challenged(data)
    with pytest.raises(AuthenticationError):
        server.open(data.decode("latin-1"), 0.0)


def test_another_version_is_named() -> None:
    with pytest.raises(ProtocolError, match="version 2"):
        server_handshake().hello(cbor2.dumps([2, "whatever follows"]), 0.0)
