"""The node that a container's variables and files describe. `tmp_path` is the container's root."""

import re
from pathlib import Path

import pytest
import yaml
from msgspec.structs import replace

from cli.image.container import ContainerNode, StartRequest, read_container
from cli.image.first_topics import FirstTopic, open_listener, parse_topics
from cli.image.ignored_variables import ignored_variables
from cli.image.programs import command_of
from cli.image.published_port import published_port
from cli.image.start import monitoring_warnings
from cli.image.zookeeper.session import parse_connect
from cli.kafka_data import refuse_kafka_data
from cli.plain_arguments import read_arguments
from cli.run import read_start
from kraft.server.config import Address, ConfigError, NodeConfig, Secret, build_config
from kraft.server.config.values import PUBLIC_SECRET
from kraft.server.data_directories import FormatError
from kraft.server.security.tls.node_tls import NodeTls
from metadata.configs.keys import BROKER_KEYS
from tests.deploy.machine import ROOT
from tests.sdk.servers.certificates import write_certificates

pytestmark = pytest.mark.linux

COMPOSE_FILES = sorted((ROOT / "tests/containers/compose/files").glob("*.yaml"))
SINGLE = {
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka:9093",
    "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
}
BITNAMI = {name.replace("KAFKA_", "KAFKA_CFG_"): text for name, text in SINGLE.items()}
WITH_SASL = BITNAMI | {"KAFKA_CFG_LISTENERS": "SASL_PLAINTEXT://:9092,CONTROLLER://:9093"}
WITH_TLS = BITNAMI | {"KAFKA_CFG_LISTENERS": "SSL://:9092,CONTROLLER://:9093"}
ZOOKEEPER = {"KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181"}


def node_of(root: Path, variables: dict[str, str]) -> ContainerNode:
    return read_container(StartRequest(), {"KRAFT_IMAGE_ROOT": str(root), **variables})


def config_of(root: Path, variables: dict[str, str]) -> NodeConfig:
    start = node_of(root, variables).start
    return build_config(start.given, machine=start.machine._replace(host_name=lambda: "container"))


def mount(root: Path, path: str, text: str = "", encoding: str = "utf-8") -> None:
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text, encoding)


@pytest.mark.parametrize("path", COMPOSE_FILES, ids=lambda path: path.stem)
def test_each_node_of_a_public_file_is_valid_and_founds_no_cluster_of_its_own(
    path: Path, tmp_path: Path
) -> None:
    if (folder := path.with_suffix("")).is_dir():
        mount(tmp_path, "mnt/shared/config/server.properties", (folder / "server.properties").read_text())
    services = yaml.safe_load(path.read_text())["services"].values()
    nodes = [
        {k: str(v) for k, v in each["environment"].items()} for each in services if "environment" in each
    ]
    assert not any(node_of(tmp_path, each).start.flags.init for each in nodes)
    configs = [config_of(tmp_path, each) for each in nodes]
    controllers = {each.node_id for each in configs if each.is_controller}
    assert all({voter.node_id for voter in each.cluster.voters} == controllers for each in configs)


@pytest.mark.parametrize(
    ("variables", "founds"),
    [
        ({}, True),
        ({"KRAFT_NUM_PARTITIONS": "3", "KAFKA_BOOTSTRAP_SERVERS": "kafka:9092", "CLUSTER_ID": "other"}, True),
        ({"KAFKA_CREATE_TOPICS": "orders:1:1"}, True),
        (SINGLE | {"KRAFT_JOIN": "token"}, True),
        (SINGLE, False),
        ({"KRAFT_CONTROLLER_QUORUM_VOTERS": "1@a:9093,2@b:9093"}, False),
        ({"KRAFT_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": "a:9093,b:9093"}, False),
        ({"KRAFT_PROCESS_ROLES": "broker"}, False),
    ],
)
def test_init_is_only_a_default(variables: dict[str, str], founds: bool, tmp_path: Path) -> None:
    assert node_of(tmp_path, variables).start.flags.init is founds


def test_a_member_of_an_earlier_image_keeps_its_directory_and_its_cluster(tmp_path: Path) -> None:
    mount(tmp_path, "var/lib/kraft/membership.json")
    start = node_of(tmp_path, SINGLE | {"KAFKA_LOG_DIRS": f"{tmp_path}/logs"}).start
    assert (start.directory, start.flags.init) == (f"{tmp_path}/var/lib/kraft", True)


@pytest.mark.parametrize(
    ("arguments", "variables", "directory"),
    [
        ([], {}, "var/lib/kraft"),
        ([], {"KAFKA_NODE_ID": "1", "KAFKA_LOG_DIRS": "ROOT/a"}, "a"),
        ([], {"KAFKA_CFG_LOG_DIR": "ROOT/a"}, "a"),
        ([], {"KRAFT_LOG_DIRS": "ROOT/a"}, "a"),
        (["--config=ROOT/server.properties"], {}, "a"),
        (["--log-dirs=ROOT/a"], {}, "a"),
    ],
)
def test_the_images_directory_ranks_below_every_source(
    arguments: list[str], variables: dict[str, str], directory: str, tmp_path: Path
) -> None:
    mount(tmp_path, "server.properties", f"log.dirs={tmp_path}/a")
    options = read_arguments([each.replace("ROOT", str(tmp_path)) for each in arguments])
    variables = {name: text.replace("ROOT", str(tmp_path)) for name, text in variables.items()}
    start = read_start(options, {"KRAFT_IMAGE_ROOT": str(tmp_path), **variables})
    assert start.log_dirs == (f"{tmp_path}/{directory}",)


def test_a_joining_node_has_the_same_listeners_at_each_start(tmp_path: Path) -> None:
    variables = {"KRAFT_JOIN": "token", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:19092"}
    first = node_of(tmp_path, variables).start.given
    mount(tmp_path, "var/lib/kraft/membership.json")
    assert node_of(tmp_path, variables).start.given == first


def test_a_broker_shares_the_secret_of_the_only_controller(tmp_path: Path) -> None:
    broker = SINGLE | {
        "KAFKA_NODE_ID": "2",
        "KAFKA_PROCESS_ROLES": "broker",
        "KAFKA_LISTENERS": "PLAINTEXT://:9092",
    }
    assert [config_of(tmp_path, each).cluster.secret for each in (SINGLE, broker)] == [PUBLIC_SECRET] * 2


def test_a_secured_node_stays_closed_while_nothing_suggests_further_nodes(tmp_path: Path) -> None:
    secured = WITH_SASL | {"KAFKA_CLIENT_PASSWORDS": "secret"}
    secured |= {"KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "SASL_PLAINTEXT"}
    assert not config_of(tmp_path, secured).cluster.is_open
    for more in (
        {"KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "1@a:9093,2@b:9093"},
        {"KAFKA_CFG_DEFAULT_REPLICATION_FACTOR": "2"},
    ):
        config = config_of(tmp_path, secured | more)
        assert config.cluster.is_open
        assert "NODES ARE NOT AUTHENTICATED" in "".join(config.warnings)


def test_bitnamis_passwords_authenticate_its_nodes(tmp_path: Path) -> None:
    variables = BITNAMI | {
        "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "1@a:9093,2@b:9093",
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:SASL_PLAINTEXT",
    }
    assert config_of(tmp_path, variables).cluster.is_open  # the default password is public
    first, again, other = (
        config_of(tmp_path, variables | {"KAFKA_CONTROLLER_PASSWORD": each}).cluster for each in "aab"
    )
    assert not first.is_open
    assert first.secret == again.secret != other.secret
    assert first.seed == other.seed


def test_containers_on_the_hosts_network_share_a_secret_and_stay_on_loopback(tmp_path: Path) -> None:
    voters = {"KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9093"}
    controller = {"KAFKA_PROCESS_ROLES": "controller", "KAFKA_LISTENERS": "CONTROLLER://localhost:9093"}
    broker = {"KAFKA_NODE_ID": "2", "KAFKA_PROCESS_ROLES": "broker"}
    broker["KAFKA_LISTENERS"] = "PLAINTEXT://localhost:9092"
    configs = [
        config_of(tmp_path, SINGLE | voters | each | {"HOME": f"{tmp_path}/{number}"})
        for number, each in enumerate((controller, broker))
    ]
    assert configs[0].cluster.secret == configs[1].cluster.secret
    assert all(each.network.node_listener.is_loopback for each in configs)


def test_no_empty_variable_stops_a_node_unless_it_is_about_security(tmp_path: Path) -> None:
    empty = {f"KAFKA_{name.upper().replace('.', '_')}": "" for name in BROKER_KEYS}
    harmless = {name: "" for name in empty if not re.search("SSL|SASL|SECRET|ACL|PRINCIPAL", name)}
    config = config_of(tmp_path, harmless | SINGLE | {"CLUSTER_ID": "kept"})
    assert (config.cluster.cluster_id, config.settings["num.partitions"]) == ("kept", 1)
    name = "ssl.endpoint.identification.algorithm"
    assert (
        config_of(tmp_path, SINGLE | {"KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM": ""}).static[name] == ""
    )
    with pytest.raises(ConfigError, match="the secret is too short"):
        config_of(tmp_path, SINGLE | {"KAFKA_CLUSTER_SECRET": ""})


@pytest.mark.parametrize(
    ("name", "text", "remedy"),
    [
        ("KAFKA_JMX_PORT", "9101", "/metrics on port 9093"),
        ("JMX_PORT", "9101", "/metrics"),
        ("KAFKA_OPTS", "-javaagent:/agent.jar=7071:/kafka.yml", "/metrics"),
        ("EXTRA_ARGS", "-javaagent:/agent.jar", "/metrics"),
        ("KAFKA_METRIC_REPORTERS", "io.confluent.metrics.reporter.ConfluentMetricsReporter", "/metrics"),
        ("KAFKA_HEAP_OPTS", "-Xmx1g", "no Java heap"),
        ("KAFKA_OPTS", "-Dfile.encoding=UTF-8", "no Java heap"),
        ("KAFKA_TOOLS_LOG4J_LOGLEVEL", "ERROR", "no Log4j"),
        ("KAFKA_LOG4J_ROOT_LOGLEVEL", "loud", "no Log4j"),
    ],
)
def test_what_only_java_does_is_named_once(name: str, text: str, remedy: str, tmp_path: Path) -> None:
    assert node_of(tmp_path, SINGLE).warnings == ()
    node = node_of(tmp_path, SINGLE | {name: text})
    config = config_of(tmp_path, SINGLE | {name: text})
    warnings = (*node.warnings, *monitoring_warnings(node, config), *config.warnings)
    (line,) = (each for each in warnings if name in each)
    assert remedy in line


@pytest.mark.parametrize(
    ("name", "text", "is_named"),
    [
        ("BROKER_ID_COMMAND", "hostname | cut -d- -f2", True),
        ("CONFLUENT_METRICS_ENABLE", "true", True),
        ("CONFLUENT_METRICS_ENABLE", "false", False),
        ("KAFKA_ZOOKEEPER_CONNECTION_TIMEOUT_MS", "6000", True),
        ("KAFKA_ZOOKEEPER_CONNECT", "zookeeper:2181", False),
        ("KAFKA_PORT", "9094", True),
        ("KAFKA_PORT", "9092", False),
        ("KAFKA_PORT", "tcp://10.0.0.1:9094", False),
        ("KAFKA_ADVERTISED_PORT", "19092", True),
    ],
)
def test_a_variable_of_a_start_script_is_obeyed_or_named(
    name: str, text: str, is_named: bool, tmp_path: Path
) -> None:
    network = config_of(tmp_path, SINGLE | {name: text}).network
    warnings = ignored_variables(SINGLE | {name: text}, network)
    assert [each.partition(":")[0] for each in warnings] == [name] * is_named


@pytest.mark.parametrize(("given", "used"), [(14, 1 << 20), (16384, 1 << 20), (1 << 21, 1 << 21)])
def test_a_segment_size_of_kafka_3_becomes_the_nearest_valid(given: int, used: int, tmp_path: Path) -> None:
    variables = SINGLE | {"KAFKA_LOG_SEGMENT_BYTES": str(given)}
    assert config_of(tmp_path, variables).static["log.segment.bytes"] == str(used)
    warnings = node_of(tmp_path, variables).warnings
    assert [f"={given} becomes {used}" in each for each in warnings] == [True] * (given != used)


@pytest.mark.parametrize("text", ["13", "small", "9" * 5000], ids=lambda text: text[:5])
def test_a_segment_size_that_no_kafka_accepts_is_refused(text: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="KAFKA_LOG_SEGMENT_BYTES"):
        config_of(tmp_path, SINGLE | {"KAFKA_LOG_SEGMENT_BYTES": text})


def test_the_only_controller_of_a_dynamic_quorum_founds_it(tmp_path: Path) -> None:
    variables = {name: text for name, text in BITNAMI.items() if "VOTERS" not in name}
    own, other = (
        {"KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": each}
        for each in ("127.0.0.1:9093", "192.0.2.1:9093")
    )
    assert [each.node_id for each in config_of(tmp_path, variables | own).cluster.voters] == [1]
    assert config_of(tmp_path, variables | other).cluster.voters == ()
    initial = other | {"KAFKA_INITIAL_CONTROLLERS": "1@a:9093:dir1,2@b:9093:dir2"}
    assert [each.node_id for each in config_of(tmp_path, variables | initial).cluster.voters] == [1, 2]


def test_a_single_broker_with_zookeeper_is_its_own_controller(tmp_path: Path) -> None:
    variables = ZOOKEEPER | {"KAFKA_BROKER_ID": "-1", "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9093"}
    config = config_of(tmp_path, variables)
    assert dict(config.network.listeners) == {"PLAINTEXT": Address("", 9093)}
    assert (config.node_id, config.network.node_listener) == (1, Address("127.0.0.1", 9094))
    assert node_of(tmp_path, variables).zookeeper == "zookeeper:2181"


@pytest.mark.parametrize(
    "variables",
    [
        {"KAFKA_BROKER_ID": "2"},
        {"KAFKA_BROKER_ID": "1", "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "3"},
        {"KAFKA_NODE_ID": "2", "KAFKA_PROCESS_ROLES": "broker,controller"},
    ],
)
def test_one_of_several_brokers_does_not_become_a_cluster(variables: dict[str, str], tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"suggests several brokers.*KAFKA_CONTROLLER_QUORUM_VOTERS"):
        node_of(tmp_path, variables)
    alone = variables | {"KAFKA_CONTROLLER_QUORUM_STANDALONE": "true"}
    assert len(config_of(tmp_path, alone).cluster.voters) == 1
    assert not node_of(tmp_path, alone).zookeeper


def test_voters_are_enough_to_replace_zookeeper(tmp_path: Path) -> None:
    variables = {
        "KAFKA_BROKER_ID": "2",
        "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka-2:9092",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka-1:9099,2@kafka-2:9099",
    }
    config = config_of(tmp_path, variables)
    assert (config.is_controller, config.network.node_listener) == (True, Address("", 9099))


def test_zookeepers_addresses_have_a_default_port_and_a_chroot() -> None:
    assert parse_connect("a:1,b/kafka/") == ([Address("a", 1), Address("b", 2181)], "/kafka")


def test_security_counts_without_a_broker_id(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="Kerberos"):
        config_of(tmp_path, {"KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092"})


@pytest.mark.parametrize(
    ("path", "partitions"),
    [("mnt/shared/config/server.properties", 2), ("bitnami/kafka/config/server.properties", 5)],
)
def test_a_mounted_file_has_the_rank_that_its_image_gives_it(
    path: str, partitions: int, tmp_path: Path
) -> None:
    mount(tmp_path, path, "num.partitions=5\nauthorizer.class.name=kafka.security.authorizer.AclAuthorizer")
    config = config_of(tmp_path, {"KAFKA_NUM_PARTITIONS": "2"})
    assert (config.settings["num.partitions"], config.needs_login) == (partitions, True)
    assert config_of(tmp_path, {"KRAFT_NUM_PARTITIONS": "7"}).settings["num.partitions"] == 7


def test_bitnamis_users_log_in_with_each_mechanism(tmp_path: Path) -> None:
    mount(tmp_path, "passwords", 'a"b\\c,second\n')
    users = {"KAFKA_CLIENT_USERS": "ann;bob", "KAFKA_CLIENT_PASSWORDS_FILE": f"{tmp_path}/passwords"}
    sasl = config_of(tmp_path, WITH_SASL | users).sasl.listeners["SASL_PLAINTEXT"]
    assert sasl.plain_users == {"ann": Secret('a"b\\c'), "bob": Secret("second")}
    assert node_of(tmp_path, WITH_SASL | users).users == {"ann": 'a"b\\c', "bob": "second"}


def test_bitnamis_clients_need_a_certificate_by_default(tmp_path: Path) -> None:
    for name in ("kafka.keystore.jks", "kafka.truststore.jks"):
        mount(tmp_path, f"bitnami/kafka/config/certs/{name}")
    assert config_of(tmp_path, WITH_TLS).needs_login
    assert not config_of(tmp_path, WITH_TLS | {"KAFKA_TLS_SSL_CLIENT_AUTH": "none"}).needs_login


def test_bitnamis_pem_files_are_valid_stores(tmp_path: Path) -> None:
    write_certificates(tmp_path)
    for ours, theirs in (
        ("broker.key", "keystore.key"),
        ("broker.pem", "keystore.pem"),
        ("ca.pem", "truststore.pem"),
    ):
        pem = "friendlyName: Müller\n" + (tmp_path / ours).read_text()  # as OpenSSL exports a PKCS12 store
        mount(tmp_path, f"opt/bitnami/kafka/config/certs/kafka.{theirs}", pem, encoding="latin-1")
    NodeTls(config_of(tmp_path, WITH_TLS | {"KAFKA_TLS_TYPE": "PEM"}), print)


def test_a_key_of_bitnamis_listener_sasl_ssl_reaches_that_listener(tmp_path: Path) -> None:
    given = node_of(
        tmp_path, BITNAMI | {"KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH": "required"}
    ).start.given
    assert "listener.name.sasl_ssl.ssl.client.auth" in given


@pytest.mark.parametrize(
    ("variables", "mistake"),
    [
        (WITH_SASL, "no user is configured. Set KAFKA_CLIENT_USERS"),
        (WITH_SASL | {"KAFKA_CLIENT_USERS": "ann"}, "one password for each user"),
        (WITH_TLS, "kafka.truststore.jks is missing"),
        (SINGLE | {"KAFKA_AUTHORIZER_CLASS_NAME": "com.example.Authorizer"}, "authorizer.class.name"),
        (SINGLE | {"KAFKA_PRINCIPAL_BUILDER_CLASS": "com.example.Builder"}, "cannot be loaded"),
    ],
)
def test_security_that_cannot_be_honoured_is_one_mistake(
    variables: dict[str, str], mistake: str, tmp_path: Path
) -> None:
    with pytest.raises(ConfigError, match=mistake) as raised:
        config_of(tmp_path, variables)
    assert len(raised.value.mistakes) == 1


def test_a_start_script_is_not_skipped_in_silence(tmp_path: Path) -> None:
    mount(tmp_path, "docker-entrypoint-initdb.d/secure.sh")
    with pytest.raises(ConfigError, match="runs no start scripts"):
        node_of(tmp_path, BITNAMI)


@pytest.mark.parametrize(
    ("files", "is_kafkas"),
    [
        ({"meta.properties": "#\nversion=1", "__cluster_metadata-0/0.log": ""}, True),
        ({"meta.properties": "#\nversion=0", "orders-0/0.log": ""}, True),
        ({"meta.properties": "#\nversion=1"}, False),
        ({"meta.properties": "cluster.id=a", "orders-0/0.log": ""}, True),
        ({"meta.properties": "#\nversion=1", "orders-0/0.log": "", "cluster.properties": ""}, False),
    ],
)
def test_the_logs_of_apache_kafka_are_refused(files: dict[str, str], is_kafkas: bool, tmp_path: Path) -> None:
    for path, text in files.items():
        mount(tmp_path, path, text)
    if is_kafkas:
        with pytest.raises(FormatError, match="holds the data of Apache Kafka"):
            refuse_kafka_data([str(tmp_path)])
    else:
        refuse_kafka_data([str(tmp_path)])


def test_first_topics_have_partitions_replicas_and_a_policy() -> None:
    assert parse_topics({"KAFKA_CREATE_TOPICS": "a:3:2, b:1:1:compact,c,"}) == [
        FirstTopic("a", 3, 2, {}),
        FirstTopic("b", 1, 1, {"cleanup.policy": "compact"}),
        FirstTopic("c", -1, -1, {}),
    ]
    separated = {"KAFKA_CREATE_TOPICS": "a:1:1:compact,delete;b", "KAFKA_CREATE_TOPICS_SEPARATOR": ";"}
    assert [each.configs for each in parse_topics(separated)] == [{"cleanup.policy": "compact,delete"}, {}]


@pytest.mark.parametrize("text", ["a:0:1", "a:x", "a b:1:1", "a:1:1:squeeze", "a:1:99999"])
def test_a_wrong_first_topic_is_refused(text: str) -> None:
    with pytest.raises(ConfigError, match="is not name:partitions:replicas"):
        parse_topics({"KAFKA_CREATE_TOPICS": text})


def test_first_topics_need_an_open_listener(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="needs a PLAINTEXT listener"):
        open_listener(config_of(tmp_path, WITH_SASL | {"KAFKA_CLIENT_PASSWORDS": "secret"}))


@pytest.mark.parametrize(
    ("first", "is_own"),
    [
        ("run", True),
        ("--version", True),
        ("format", True),
        ("groups", True),
        ("diff", True),
        ("sh", False),
        ("/bin/x", False),
    ],
)
def test_the_entry_point_prefers_the_commands_of_kraft_node(first: str, is_own: bool) -> None:
    assert command_of([first]) == (["kraft-node", first] if is_own else [first])


@pytest.mark.parametrize(
    ("client", "is_published"),
    [
        ("172.18.0.3", False),
        ("::ffff:172.18.0.3", False),
        ("172.18.0.1", True),
        ("172.18.0.2", True),
        ("192.168.65.1", True),
        ("fd00::3", False),
        ("10.0.2.7", False),
    ],
)
def test_only_the_hosts_clients_get_localhost(client: str, is_published: bool) -> None:
    routes = (
        "Iface Destination Gateway Flags RefCnt Use Metric Mask\n"
        "eth0 00000000 010012AC 0003 0 0 0 00000000\n"
        "eth0 000012AC 00000000 0001 0 0 0 0000FFFF\n"
    )
    published = published_port("PLAINTEXT", 9092, routes)
    assert published.advertised == Address("localhost", 9092)
    assert published.is_used_by(client, "172.18.0.2") is is_published


def test_a_client_gets_the_address_that_it_has_dialled() -> None:
    published = replace(published_port("PLAINTEXT", 9092, ""), further_hosts=("172.19.0.2",))
    assert published.name_for("172.18.0.3", "172.18.0.2") == "PLAINTEXT"
    name = published.name_for("::ffff:172.19.0.3", "::ffff:172.19.0.2")
    assert published.addresses[name] == Address("172.19.0.2", 9092)


@pytest.mark.parametrize(("host", "is_followed"), [("127.0.0.2", True), ("192.0.2.1", False)])
def test_nodes_follow_the_default_inter_broker_listener_to_an_own_address(
    host: str, is_followed: bool, tmp_path: Path
) -> None:
    variables = SINGLE | {
        "KAFKA_NODE_ID": "2",
        "KAFKA_PROCESS_ROLES": "broker",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9093",
        "KAFKA_LISTENERS": "OTHER://:9094,PLAINTEXT://:9092",
        "KAFKA_ADVERTISED_LISTENERS": f"OTHER://other:9094,PLAINTEXT://{host}:9092",
    }
    assert (config_of(tmp_path, variables).network.advertised_node_listener.host == host) is is_followed


ACLS = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n"
EVERYONE = "allow.everyone.if.no.acl.found"


@pytest.mark.parametrize(
    "path",
    [
        "etc/kafka/docker/server.properties",
        "etc/kafka/kafka.properties",
        "bitnami/kafka/config/kraft/server.properties",
        "opt/bitnami/kafka/config/kraft/server.properties",
    ],
)
def test_no_file_of_kafkas_images_is_ignored(path: str, tmp_path: Path) -> None:
    mount(tmp_path, path, ACLS)
    assert config_of(tmp_path, SINGLE).needs_login


def test_one_file_in_two_places_may_be_latin_1(tmp_path: Path) -> None:
    for path in ("mnt/shared/config/server.properties", "etc/kafka/docker/server.properties"):
        mount(tmp_path, path, f"# geändert\n{ACLS}", encoding="latin-1")
    assert "authorizer.class.name" in node_of(tmp_path, SINGLE).start.given


def test_two_files_that_differ_are_refused(tmp_path: Path) -> None:
    mount(tmp_path, "mnt/shared/config/server.properties", "num.partitions=2")
    mount(tmp_path, "etc/kafka/docker/server.properties", ACLS)
    with pytest.raises(ConfigError, match="differ, and a node reads only one file"):
        node_of(tmp_path, {})


@pytest.mark.parametrize(
    ("path", "is_named", "text", "replaces"),
    [
        ("my.properties", True, ACLS, True),
        ("bitnami/kafka/config/server.properties", False, ACLS, True),
        ("etc/kafka/kafka.properties", True, f"{ACLS}process.roles=broker,controller", True),
        ("etc/kafka/kafka.properties", True, ACLS, False),
    ],
)
def test_variables_do_not_leak_into_a_file_that_replaces_them(
    path: str, is_named: bool, text: str, replaces: bool, tmp_path: Path
) -> None:
    mount(tmp_path, path, text)
    variables = {"KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND": "true", "CLUSTER_ID": "a", "KRAFT_NODE_ID": "1"}
    request = StartRequest(str(tmp_path / path) if is_named else None)
    node = read_container(request, {"KRAFT_IMAGE_ROOT": str(tmp_path), **variables})
    assert (EVERYONE not in node.start.given) is replaces
    assert ("KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND: ignored" in "".join(node.warnings)) is replaces
    assert (node.start.text("cluster.id"), node.start.given["node.id"].origin) == ("a", "KRAFT_NODE_ID")


def test_a_member_ignores_the_variables_that_an_earlier_image_ignored(tmp_path: Path) -> None:
    mount(tmp_path, "var/lib/kraft/membership.json")
    variables = {
        "KAFKA_COMPRESSION_TYPE": "gzip",
        "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:29092,HOST://localhost:9092",
        "KAFKA_METADATA_LOG_DIR": f"{tmp_path}/metadata",
    }
    start = node_of(tmp_path, variables | {"CLUSTER_ID": "prod-eu"}).start
    assert (start.has_membership, start.given.keys()) == (True, {"log.dirs", *variables})


@pytest.mark.parametrize(
    ("name", "text", "key"),
    [
        ("KAFKA_LISTENERS", "SASL_PLAINTEXT://:9092", "listeners"),
        ("KAFKA_AUTHORIZER_CLASS_NAME", "kafka.security.authorizer.AclAuthorizer", "authorizer.class.name"),
    ],
)
def test_a_member_never_ignores_security(name: str, text: str, key: str, tmp_path: Path) -> None:
    mount(tmp_path, "var/lib/kraft/membership.json")
    assert node_of(tmp_path, {name: text}).start.text(key) == text


@pytest.mark.parametrize("name", ["KAFKA_NUM_PARTITIONS", "KAFKA_NODE_ID"])
def test_a_join_secret_counts_as_a_token(name: str, tmp_path: Path) -> None:
    declared = {"KRAFT_JOIN_SECRET": "0123456789abcdefgh", "KRAFT_JOIN_NODES": "a,b,c"}
    start = node_of(tmp_path, declared | {name: "3"}).start
    assert start.flags.init
    assert "node.listener" not in start.given


def test_the_listener_that_a_file_for_wurstmeister_names_keeps_its_logins(tmp_path: Path) -> None:
    variables = {
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "INSIDE:PLAINTEXT,OUTSIDE:SASL_PLAINTEXT",
        "KAFKA_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-512",
        "KAFKA_PROTOCOL_NAME": "INSIDE",
        "KAFKA_PORT": "9091",
        "KAFKA_ADVERTISED_PROTOCOL_NAME": "OUTSIDE",
        "KAFKA_ADVERTISED_HOST_NAME": "outer",
        "KAFKA_ADVERTISED_PORT": "9094",
    }
    config = config_of(tmp_path, variables)
    advertised = {each.name: str(each.address) for each in config.network.advertised_listeners}
    assert advertised == {"INSIDE": "container:9091", "OUTSIDE": "outer:9094"}
    assert "OUTSIDE" in config.sasl.listeners
