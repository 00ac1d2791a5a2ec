"""For generated files, a node of the image is no more open than Kafka is with the same file.

Kafka binds exactly the file's listeners, and `PROOFS` has what each kind of listener asks of a node.
`tests/security/links/test_file_proofs.py` checks over sockets that running nodes enforce such proofs.
"""

from typing import NamedTuple

import pytest
from hypothesis import given, reject, settings
from hypothesis import strategies as st

from cli.image.container import StartRequest, read_container
from kraft.server.config import ConfigError, NodeConfig, build_config
from kraft.server.config.model import LinkProof
from kraft.server.config.values import PUBLIC_SECRET
from tests.example_counts import scaled
from tests.security.links.test_file_proofs import LOGIN
from tests.security.links.test_http_logins import STORES

pytestmark = pytest.mark.linux

EVERYWHERE = ""
PROOFS = {
    "PLAINTEXT": set(),
    "SSL": {"TLS"},
    "SSL required": {"TLS", "certificate"},
    "SASL_PLAINTEXT": {"password"},
    "SASL_SSL": {"TLS", "password"},
}
CREDENTIALS = {"certificate", "password"}


class Listener(NamedTuple):
    host: str
    kind: str


LISTENERS = st.builds(
    Listener, st.sampled_from([EVERYWHERE, "127.0.0.1", "10.1.2.3"]), st.sampled_from(list(PROOFS))
)


def node_of(root: str, listeners: dict[str, Listener], more: dict[str, str]) -> NodeConfig:
    is_controller = "controller" in more["process.roles"]
    bound = {name: each for name, each in listeners.items() if is_controller or name != "CONTROLLER"}
    keys = {
        **STORES,
        "node.id": "1" if is_controller else "2",
        "controller.listener.names": "CONTROLLER",
        "listeners": ",".join(f"{name}://{bound[name].host}:{port}" for port, name in enumerate(bound, 9000)),
        "listener.security.protocol.map": ",".join(
            f"{name}:{each.kind.split()[0]}" for name, each in listeners.items()
        ),
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        **more,
    }
    for name, each in listeners.items():
        keys[f"listener.name.{name.lower()}.plain.sasl.jaas.config"] = LOGIN
        keys[f"listener.name.{name.lower()}.ssl.client.auth"] = each.kind.partition(" ")[2] or "none"
    variables = {f"KAFKA_{key.upper().replace('.', '_')}": text for key, text in keys.items()}
    start = read_container(StartRequest(), {"KRAFT_IMAGE_ROOT": root, "HOME": root, **variables}).start
    return build_config(start.given, machine=start.machine._replace(host_name=lambda: "container"))


def asked_by(proof: LinkProof) -> set[str]:
    asked = {
        "TLS": proof.tls_listener,
        "certificate": proof.needs_certificate,
        "password": proof.secret != PUBLIC_SECRET,
    }
    return {name for name, is_asked in asked.items() if is_asked}


@settings(max_examples=scaled(300))
@given(
    st.tuples(LISTENERS, LISTENERS, LISTENERS),
    st.sampled_from(["INNER", "PLAINTEXT"]),
    st.sampled_from(["broker", "broker,controller"]),
    st.sampled_from(["1@127.0.0.1:9000", "1@kafka:9000", "1@kafka:9000,3@other:9000"]),
)
def test_a_node_binds_no_wider_and_admits_no_more_than_kafka(
    tmp_path_factory: pytest.TempPathFactory,
    kinds: tuple[Listener, ...],
    inner_name: str,
    roles: str,
    voters: str,
) -> None:
    controller, outer, inner = kinds
    if inner_name == "PLAINTEXT":
        inner = inner._replace(kind="PLAINTEXT")
    more = {"process.roles": roles, "controller.quorum.voters": voters}
    if inner_name != "PLAINTEXT":  # Kafka's default
        more["inter.broker.listener.name"] = inner_name
    root = str(tmp_path_factory.getbasetemp() / "openness")
    try:
        config = node_of(root, {"CONTROLLER": controller, "OUTER": outer, inner_name: inner}, more)
    except ConfigError as error:
        assert "cluster.secret" in str(error)  # noqa: PT017 - only some files are refused
        reject()
    network = config.network
    cluster = config.cluster
    assert [each.address.host for each in network.listeners] == [outer.host, inner.host]
    assert (network.registry_listener, network.http_api_listener) == (None, None)
    assert network.node_listener.host == (controller if config.is_controller else inner).host

    if cluster.proofs is None:
        assert not cluster.is_open or {each.kind for each in (controller, outer, inner)} == {"PLAINTEXT"}
        return
    assert asked_by(cluster.proofs.to_controllers) >= PROOFS[controller.kind]
    # Whoever passes at Kafka's controllers can change every listener, so their credential counts here too.
    between_brokers = asked_by(cluster.proofs.between_brokers)
    assert between_brokers >= (PROOFS[controller.kind] & CREDENTIALS or PROOFS[inner.kind])
    assert between_brokers >= PROOFS[inner.kind] - CREDENTIALS
