"""A listener or a cluster that `dev` cannot serve as the file says stays closed, and the rest starts."""

import pytest

from kraft.server.config import ConfigError
from tests.cli.compose.files import OAUTH_ENTRY, file_of, kafka, listeners_in, planned, settings_of

OAUTH = {
    "SASL_ENABLED_MECHANISMS": "OAUTHBEARER",
    "LISTENER_NAME_B_OAUTHBEARER_SASL_JAAS_CONFIG": OAUTH_ENTRY,
}


def two_listeners(protocol: str | None, first_port: int = 1, **variables) -> dict:
    return kafka(
        {"ports": [f"{first_port}:1", f"{first_port + 1}:2"]},
        LISTENERS="A://:1,B://:2",
        LISTENER_SECURITY_PROTOCOL_MAP="A:PLAINTEXT" + (f",B:{protocol}" if protocol else ""),
        INTER_BROKER_LISTENER_NAME="B",
        **variables,
    )


@pytest.mark.parametrize(
    ("protocol", "variables", "reason"),
    [
        (None, {}, "has no protocol"),
        ("SSL", {"SSL_KEYSTORE_LOCATION": "/k.jks"}, "KAFKA_SSL_KEYSTORE_LOCATION: /k.jks is not mounted"),
        ("SSL", {"SSL_KEYSTORE_TYPE": "BCFKS"}, "must be one of"),
        ("SASL_PLAINTEXT", {}, "has no keytab"),
        ("SASL_PLAINTEXT", {"SASL_ENABLED_MECHANISMS": "OAUTHBEARER"}, "needs an entry"),
        (
            "SASL_PLAINTEXT",
            {
                **OAUTH,
                "SASL_OAUTHBEARER_JWKS_ENDPOINT_URL": "http://192.0.2.7/keys",
                "SASL_OAUTHBEARER_EXPECTED_ISSUER": "a",
                "SASL_OAUTHBEARER_EXPECTED_AUDIENCE": "b",
            },
            "only containers reach the provider's keys at 192.0.2.7",
        ),
    ],
)
def test_one_listener_stays_closed(tmp_path, protocol, variables, reason):
    provider = {"image": "keycloak", "networks": {"default": {"ipv4_address": "192.0.2.7"}}}
    (prepared,), lines = planned(tmp_path, file_of(k=two_listeners(protocol, **variables), idp=provider))
    assert listeners_in(prepared) == {"A": "PLAINTEXT"}
    assert lines[-1].startswith("warning: listener B of k stays closed (port 2): ")
    assert reason in lines[-1]


def test_a_validator_in_java_does_not_become_the_unsigned_one(tmp_path):
    handler = {"LISTENER_NAME_B_OAUTHBEARER_SASL_SERVER_CALLBACK_HANDLER_CLASS": "io.strimzi.Validator"}
    (prepared,), lines = planned(tmp_path, file_of(k=two_listeners("SASL_PLAINTEXT", **OAUTH, **handler)))
    assert listeners_in(prepared) == {"A": "PLAINTEXT"}
    assert "Java classes cannot be loaded" in " ".join(lines)


def test_a_key_that_kafka_ignores_closes_nothing(tmp_path):
    node = two_listeners("PLAINTEXT", LISTENER_NAME_B_SECURITY_PROTOCOL="PLAINTEXT")
    _, lines = planned(tmp_path, file_of(k=node))
    assert lines == ["unknown settings, ignored: KAFKA_LISTENER_NAME_B_SECURITY_PROTOCOL"]


def test_a_listener_closes_on_all_brokers(tmp_path):
    scram = {"SASL_ENABLED_MECHANISMS": "SCRAM-SHA-512"}
    a = two_listeners("SASL_PLAINTEXT", ZOOKEEPER_CONNECT="z", **scram)
    b = two_listeners("SASL_PLAINTEXT", 3, ZOOKEEPER_CONNECT="z")
    (prepared,), (line,) = planned(tmp_path, file_of(a=a, b=b))
    assert [list(listeners_in(prepared, each)) for each in (0, 1)] == [["A"], ["A"]]
    assert line.startswith("warning: listener B of b stays closed (ports 2, 4): ")


def test_other_clusters_start_and_get_nothing_of_the_closed_one(tmp_path):
    text = file_of(
        z={"image": "zookeeper", "ports": ["2181:2181"]},
        a=kafka({"ports": ["1:9092"]}, ZOOKEEPER_CONNECT="z", NODE_ID="x"),
        b=kafka({"ports": ["2:9092"]}, ZOOKEEPER_CONNECT="z"),
        c=kafka({"ports": ["3:9092", "9999:9999"]}),
        init={
            "image": "apache/kafka",
            "command": "kafka-topics --bootstrap-server a:9092 --create --topic t",
        },
        registry={
            "image": "cp-schema-registry",
            "ports": ["4:8081"],
            "environment": {"SCHEMA_REGISTRY_KAFKASTORE_BOOTSTRAP_SERVERS": "b:9092"},
        },
    )
    (prepared,), lines = planned(tmp_path, text)
    assert (prepared.cluster.plan.nodes[0].name, prepared.topics) == ("c", ())
    assert lines[1:] == [
        "published ports that nothing serves: 2181 (z), 9999 (c)",
        "warning: a stays closed (port 1): KAFKA_NODE_ID: not a node id. Use a number from 0 to 2147483647.",
        "warning: b stays closed (port 2): the cluster needs a.",
        "warning: registry stays closed (port 4): its cluster is closed.",
    ]


def test_one_run_shows_all_problems(tmp_path):
    text = file_of(a=two_listeners("SSL", NUM_PARTITIONS="x"), b=kafka({"scale": 2}))
    with pytest.raises(ConfigError) as raised:
        planned(tmp_path, text)
    places = [each.partition(" stays")[0] for each in raised.value.mistakes]
    assert places == ["a", "listener B of a", "b"]


def test_services_are_chosen_with_those_they_depend_on(tmp_path):
    text = file_of(
        a=kafka({"ports": ["1:9092"]}),
        b=kafka({"ports": ["1:9092"], "profiles": ["other"]}, BROKER_RACK="b"),
        registry={"image": "cp-schema-registry", "depends_on": {"b": {"condition": "service_started"}}},
    )
    (prepared,), _ = planned(tmp_path, text, services=("registry",))
    assert settings_of(prepared)["broker.rack"] == "b"
    assert prepared.cluster.registry_url()
    with pytest.raises(
        ConfigError, match=r"--service c: there is no such service\. Choose from a, b, registry"
    ):
        planned(tmp_path, text, services=("c",))
