"""A secured cluster with ZooKeeper, a registry, a proxy and an init container, as other clients see it."""

import json
import urllib.request

import pytest
import trustme
from confluent_kafka.admin import AdminClient

from kraft.launch.children import reserve_port
from tests.cli.compose.files import write
from tests.cli.dev_process import bootstrap_in, dev_cluster
from tests.waiting import PATIENCE

pytestmark = pytest.mark.cluster

FILE = """
    x-broker: &broker
      image: confluentinc/cp-kafka:7.6.0
      volumes: [./secrets:/etc/kafka/secrets:ro]
      env_file: broker.env
    services:
      zookeeper: {image: confluentinc/cp-zookeeper}
      east:
        <<: *broker
        ports: ["${EAST}:9093"]
        environment: [KAFKA_BROKER_ID=0, KAFKA_BROKER_RACK=east]
      west:
        <<: *broker
        ports: ["${WEST}:9093"]
        environment: [KAFKA_BROKER_ID=101, KAFKA_BROKER_RACK=west]
      registry:
        image: confluentinc/cp-schema-registry
        ports: ["${REGISTRY}:8081"]
        environment: {SCHEMA_REGISTRY_SCHEMA_COMPATIBILITY_LEVEL: full}
      proxy:
        image: confluentinc/cp-kafka-rest
        ports: ["${PROXY}:8082"]
        environment:
          KAFKA_REST_CLIENT_SECURITY_PROTOCOL: SASL_SSL
          KAFKA_REST_CLIENT_SASL_JAAS_CONFIG: ScramLoginModule required username="ann" password="of-ann";
      init:
        image: confluentinc/cp-kafka:7.6.0
        entrypoint: [/bin/sh, -c]
        command:
          - |
            touch ${PWD_OF_TEST}/ran
            kafka-configs --zookeeper zookeeper --alter --user ann \\
              --add-config 'SCRAM-SHA-512=[password=of-ann]'
            kafka-topics --bootstrap-server east:9092 --create --topic orders \\
              --partitions 3 --replication-factor 2
"""
BROKER = """
    KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181
    KAFKA_LISTENERS=INSIDE://:9092,OUTSIDE://:9093
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=INSIDE:SASL_SSL,OUTSIDE:SASL_SSL
    KAFKA_INTER_BROKER_LISTENER_NAME=INSIDE
    KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-512
    KAFKA_SSL_KEYSTORE_TYPE=PEM
    KAFKA_SSL_KEYSTORE_LOCATION=/etc/kafka/secrets/broker.pem
    KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.auth.SimpleAclAuthorizer
    KAFKA_SUPER_USERS=User:ann
"""


def get(port: int, path: str):
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with without_proxy.open(f"http://127.0.0.1:{port}{path}", timeout=PATIENCE) as response:
        return json.load(response)


@pytest.mark.usefixtures("preferred_ports")
def test_the_cluster_is_the_one_that_the_file_describes(tmp_path):
    authority = trustme.CA()
    key_store = authority.issue_cert("localhost").private_key_and_cert_chain_pem.bytes().decode()
    ports = {name: reserve_port() for name in ("EAST", "WEST", "REGISTRY", "PROXY")}
    variables = "".join(f"{name}={value}\n" for name, value in {**ports, "PWD_OF_TEST": tmp_path}.items())
    files = {"compose.yaml": FILE, ".env": variables, "broker.env": BROKER, "secrets/broker.pem": key_store}
    write(tmp_path, files)
    with dev_cluster("--port", "9092", "--compose", "compose.yaml", temporary=tmp_path) as (_, printed):
        assert bootstrap_in(printed) == f"localhost:{ports['EAST']},localhost:{ports['WEST']}"
        admin = AdminClient(
            {
                "bootstrap.servers": bootstrap_in(printed),
                "security.protocol": "SASL_SSL",
                "ssl.ca.pem": authority.cert_pem.bytes().decode(),
                "sasl.mechanism": "SCRAM-SHA-512",
                "sasl.username": "ann",
                "sasl.password": "of-ann",
            }
        )
        brokers = admin.describe_cluster(request_timeout=PATIENCE).result().nodes
        partitions = admin.list_topics(timeout=PATIENCE).topics["orders"].partitions
        del admin
        assert get(ports["REGISTRY"], "/config")["compatibilityLevel"] == "FULL"
        assert "orders" in get(ports["PROXY"], "/topics")
    assert {(it.id, it.rack, it.port) for it in brokers} == {
        (0, "east", ports["EAST"]),
        (101, "west", ports["WEST"]),
    }
    assert [sorted(each.replicas) for each in partitions.values()] == [[0, 101]] * 3
    assert "commands not run: touch (init)\n" in printed
    assert not (tmp_path / "ran").exists()
