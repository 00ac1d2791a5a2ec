"""The nodes that `dev` plans for a Compose file, and the one line for a file that cannot work."""

import socket
from pathlib import Path

import pytest

from kraft.launch.children import StartError, reserve_port
from kraft.server.config import ConfigError
from tests.cli.compose.files import planned, write

IMAGE_FILES = Path(__file__).parents[2] / "containers/compose/files"


def kafka(variables: str = "", more: str = "") -> str:
    return f"{{image: apache/kafka, environment: {{{variables}}}, {more}}}"


def plain(*listeners: str) -> str:
    return f"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: '{','.join(f'{each}:PLAINTEXT' for each in listeners)}'"


def layout(clusters):
    return [[(it.name, it.node_id, it.roles) for it in each.cluster.plan.nodes] for each in clusters]


@pytest.mark.parametrize(
    ("name", "brokers", "topics"),
    [
        ("apache-combined", [1, 2, 3], []),
        ("apache-isolated", [4, 5, 6], []),
        ("application-with-init", [1], ["orders"]),
        ("bitnami-cluster", [0, 1, 2], []),
        ("bitnami-users", [0], []),
        ("kafbat", [1], ["second.users"]),
        ("kafka-go", [1001], ["test-writer-0", "test-writer-1"]),
    ],
)
def test_the_files_that_the_image_is_tested_with(tmp_path, name, brokers, topics):
    text = (IMAGE_FILES / f"{name}.yaml").read_text(encoding="utf-8")
    (prepared,), _ = planned(tmp_path, text, {".env": "IMAGE=localhost/kraft-node"})
    assert (prepared.cluster.plan.brokers, [each.name for each in prepared.topics]) == (brokers, topics)


def test_nodes_belong_together_if_they_name_the_same_zookeeper_or_controller(tmp_path):
    alone = kafka("KAFKA_NODE_ID: 1, KAFKA_CONTROLLER_QUORUM_VOTERS: '1@localhost:9093'")
    text = f"""
        services:
          z1: {{image: zookeeper, hostname: zoo, environment: {{ZOO_SERVERS: "z1:2888 z2:2888"}}}}
          z2: {{image: zookeeper}}
          a: {kafka("KAFKA_BROKER_ID: 7, KAFKA_ZOOKEEPER_CONNECT: 'zoo:2181'")}
          b: {kafka("KAFKA_BROKER_ID: 0, KAFKA_ZOOKEEPER_CONNECT: 'z2:2181'")}
          chroot: {kafka("KAFKA_ZOOKEEPER_CONNECT: 'z1:2181/other'")}
          c: {alone}
          d: {alone}
          init: {{image: apache/kafka, command: "kafka-topics --bootstrap-server d:9092 --create --topic t"}}
    """
    clusters, lines = planned(tmp_path, text)
    both = "controller,broker"
    assert layout(clusters) == [
        [("a", 7, "broker"), ("b", 0, both)],
        [("chroot", 1001, both)],
        [("c", 1, both)],
        [("d", 1, both)],
    ]
    assert [len(each.topics) for each in clusters] == [0, 0, 0, 1]
    assert lines == ["services not needed: z1, z2"]


def test_listeners_move_to_loopback(tmp_path):
    published = reserve_port()
    proxied = reserve_port()
    advertised = f"IN://kafka:9092,PROXIED://localhost:{proxied},OUT://192.0.2.1:{proxied + 1}"
    variables = f"KAFKA_ADVERTISED_LISTENERS: '{advertised}', {plain('IN', 'PROXIED', 'OUT')}"
    node = kafka(variables, f"ports: ['{published}:{proxied + 1}']")
    (prepared,), _ = planned(tmp_path, f"services: {{kafka: {node}}}", port=9092)
    settings = prepared.cluster.plan.nodes[0].settings
    inner, *others = settings["listeners"].split(",")
    assert others == [f"PROXIED://localhost:{proxied}", f"OUT://localhost:{published}"]
    assert inner.startswith("IN://localhost:")
    assert settings["advertised.listeners"] == settings["listeners"]
    assert prepared.cluster.plan.bootstrap == f"localhost:{published}"


def test_a_start_command_gives_variables_and_overrides(tmp_path):
    text = """
        services:
          kafka:
            image: quay.io/strimzi/kafka:latest
            command: [sh, -c, "export N=5; bin/kafka-server-start.sh config/server.properties
              --override broker.id=$$N --override broker.rack=$${RACK} --override num.partitions=2"]
            environment: {RACK: east}
    """
    (prepared,), _ = planned(tmp_path, text, sets=["kafka:num.partitions=9"])
    (node,) = prepared.cluster.plan.nodes
    assert (node.node_id, node.settings["broker.rack"], node.settings["num.partitions"]) == (5, "east", "9")


def test_files_that_a_start_command_writes(tmp_path):
    text = r"""
        services:
          kafka:
            image: bitnami/kafka
            environment: [KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:9092, PASSWORD=secret]
            volumes: [./given:/given]
            entrypoint: [bash, -c]
            command:
              - |
                JAAS=/opt/bitnami/kafka/config/kafka_jaas.conf
                echo -e 'KafkaServer {\nPlainLoginModule required' > $$JAAS
                cat <<END >> $$JAAS
                user_ann="$$PASSWORD"; };
                END
                if [ -f /no.properties ]; then cp /no.properties /bitnami/kafka/config/; fi
                cp /given/*.properties /opt/bitnami/kafka/config
                exec /entrypoint.sh /run.sh
    """
    (prepared,), lines = planned(tmp_path, text, {"given/server.properties": "broker.rack=copied"})
    assert prepared.cluster.plan.nodes[0].settings["broker.rack"] == "copied"
    jaas = Path(prepared.cluster.plan.nodes[0].settings["java.security.auth.login.config"])
    assert jaas.read_text() == 'KafkaServer {\nPlainLoginModule required\nuser_ann="secret"; };\n'
    assert lines == []


def test_the_jaas_file_that_bitnami_generates_needs_no_mount(tmp_path):
    node = kafka(
        "KAFKA_CFG_LISTENERS: 'SASL_PLAINTEXT://:9092', KAFKA_CLIENT_USERS: ann, KAFKA_CLIENT_PASSWORDS: x, "
        "KAFKA_OPTS: -Djava.security.auth.login.config=/opt/bitnami/kafka/config/kafka_jaas.conf"
    ).replace("apache/", "bitnami/")
    (prepared,), _ = planned(tmp_path, f"services: {{k: {node}}}")
    settings = prepared.cluster.plan.nodes[0].settings
    assert '"user_ann"="x"' in settings["listener.name.sasl_plaintext.plain.sasl.jaas.config"]


def test_the_last_of_a_repeated_key_counts(tmp_path):
    node = kafka("KAFKA_BROKER_RACK: a, KAFKA_BROKER_RACK: b")
    (prepared,), (line,) = planned(tmp_path, f"services: {{k: {node}}}")
    assert prepared.cluster.plan.nodes[0].settings["broker.rack"] == "b"
    assert "compose.yaml:1: 'KAFKA_BROKER_RACK' is also in " in line


def test_clients_bootstrap_at_a_listener_that_every_broker_has(tmp_path):
    shared = f"KAFKA_ZOOKEEPER_CONNECT: z, {plain('IN', 'OUT')}"
    a = kafka(f"{shared}, KAFKA_LISTENERS: 'OUT://:1,IN://:2'", "ports: ['1:1']")
    b = kafka(f"{shared}, KAFKA_LISTENERS: 'IN://:2'")
    (prepared,), _ = planned(tmp_path, f"services: {{a: {a}, b: {b}}}")
    for node in prepared.cluster.plan.nodes:
        assert f"IN://localhost:{node.kafka_port}" in node.settings["listeners"].split(",")


def test_omissions_are_named_once(tmp_path):
    node = kafka("KAFKA_ZOOKEEPER_CONNECT: z, KAFKA_CONFLUENT_X: 1, KAFKA_BROKER_RACK: $NO_SUCH_RACK")
    text = f"""
        services:
          a: {node}
          b: {node}
          ui: {{image: kafbat/kafka-ui, environment: {{KAFKA_LISTENERS: x}}}}
          db: {{image: postgres, env_file: missing.env, hostname: "${{NO_SUCH_HOST:?}}"}}
          later: {{image: redis, profiles: [later]}}
          init: {{image: apache/kafka, command: "sh -c 'sleep 1; kafka-acls --add; kafka-acls --add'"}}
          registry:
            image: confluentinc/cp-schema-registry
            environment: {{SCHEMA_REGISTRY_AUTHENTICATION_METHOD: BASIC}}
    """
    (prepared,), lines = planned(tmp_path, text)
    assert prepared.cluster.registry_url() is None
    assert lines == [
        "services left out: ui, db",
        "commands not run: kafka-acls (init)",
        "unknown settings, ignored: KAFKA_CONFLUENT_X",
        "variables not set, and therefore empty: NO_SUCH_RACK",
        "warning: registry stays closed: SCHEMA_REGISTRY_OPTS names no JAAS file. "
        "--registry-port opens it without logins.",
    ]


def test_the_options_of_java_are_named_with_what_replaces_them(tmp_path):
    a, b = (kafka(f"KAFKA_ZOOKEEPER_CONNECT: z, KAFKA_HEAP_OPTS: x, {it}: 1") for it in ("JMX_A", "JMX_B"))
    (prepared,), (heap, monitoring) = planned(tmp_path, f"services: {{a: {a}, b: {b}}}")
    assert heap == "KAFKA_HEAP_OPTS: ignored, since the node has no Java heap and no Log4j."
    assert monitoring.startswith("JMX_A, JMX_B: ")
    assert f"Scrape http://127.0.0.1:{prepared.cluster.plan.nodes[0].node_port}/metrics" in monitoring


def test_a_proxy_whose_user_is_unknown_names_the_setting(tmp_path):
    node = kafka("KAFKA_AUTHORIZER_CLASS_NAME: kafka.security.auth.SimpleAclAuthorizer")
    _, (line,) = planned(tmp_path, f"services: {{k: {node}, rest: {{image: cp-kafka-rest}}}}")
    assert line.startswith("rest: the cluster's ACLs judge its callers as User:ANONYMOUS")
    assert line.endswith("--set anonymous.http.user=NAME")


SASL = "KAFKA_LISTENERS: 'SASL_PLAINTEXT://:1', KAFKA_OPTS: '-Djava.security.auth.login.config=/s/jaas'"


@pytest.mark.parametrize(
    ("services", "line"),
    [
        ("db: {image: postgres}", "no service runs Apache Kafka; the services are: db. dev knows"),
        (f"k: {kafka('', 'profiles: [big]')}", "k: runs only in the profile big. Add --profile big."),
        (
            f"k: {kafka('KAFKA_NUM_PARTITIONS: many')}",
            "k stays closed: KAFKA_NUM_PARTITIONS: num.partitions=many: ",
        ),
        (
            f"k: {kafka('KAFKA_LISTENERS: nine')}",
            "k stays closed: KAFKA_LISTENERS: nine is not a listener. Write",
        ),
        (f"k: {kafka('KAFKA_NODE_ID: x')}", "k stays closed: KAFKA_NODE_ID: not a node id. Use"),
        (f"k: {kafka('', 'ports: [70000]')}", "compose.yaml:1: k: '70000' is not a port. Write"),
        (f"k: {kafka('', 'env_file: no.env')}", "no.env: No such file or directory. Check"),
        (f"k: {kafka(SASL)}", "of k stays closed: KAFKA_OPTS: /s/jaas is not mounted from this machine"),
        (
            f"k: {kafka(SASL, 'volumes: [./s:/s]')}",
            "jaas, which is not a readable file. Create the file first",
        ),
        (
            "k: " + kafka("KAFKA_PROCESS_ROLES: broker, KAFKA_CONTROLLER_QUORUM_VOTERS: '1@gone:9093'"),
            "k stays closed: the cluster has no controller among the services. Check",
        ),
        (
            "a: &a " + kafka("KAFKA_BROKER_ID: 1, KAFKA_ZOOKEEPER_CONNECT: z") + ", b: *a",
            "a, b stay closed: b has the id 1, as a has. Change one id.",
        ),
    ],
)
def test_a_file_that_cannot_work(tmp_path, services, line):
    with pytest.raises(ConfigError) as raised:
        planned(tmp_path, f"services: {{{services}}}")
    assert line in str(raised.value)
    assert len(raised.value.mistakes) == 1


def test_a_published_port_that_is_taken_names_its_service(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as other:
        node = kafka("", f"ports: ['{other.getsockname()[1]}:9092']")
        with pytest.raises(StartError, match=r"^k: cannot listen on port \d+: address already in use"):
            planned(tmp_path, f"services: {{k: {node}}}", port=9092)
        assert planned(tmp_path, f"services: {{k: {node}}}", port=0)


def test_kept_data_get_no_new_controller(tmp_path):
    write(tmp_path, {"data/a/meta.properties": "version=1\nnode.id=2\ncluster.id=kept\ndirectory.id=d\n"})
    a, b = (kafka(f"KAFKA_BROKER_ID: {each}, KAFKA_ZOOKEEPER_CONNECT: z") for each in (2, 1))
    (prepared,), _ = planned(tmp_path, f"services: {{a: {a}}}")
    assert prepared.cluster.settings["cluster.id"] == "kept"
    with pytest.raises(ConfigError, match=r"^b: would be a new controller"):
        planned(tmp_path, f"services: {{a: {a}, b: {b}}}")
