"""Node configuration: source precedence, values, and one-line errors."""

import socket
from collections.abc import Mapping
from pathlib import Path
from queue import SimpleQueue

import pytest

from kraft.server.config import (
    Address,
    ConfigError,
    ListenerAddress,
    NodeConfig,
    Role,
    Setting,
    VoterAddress,
    build_config,
)
from kraft.server.config.files import parse_properties, parse_toml, read_file
from kraft.server.config.machine import MachineDefaults, canonical_host_name, user_secret
from kraft.server.config.sources import from_assignments, from_environment
from kraft.server.node import quorum_config
from metadata.configs.foreign_keys import foreign_keys
from metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS, format_value

SECRET = "0123456789abcdef0123"
QUORUM = "controller.quorum.voters"
VOTERS = "101@10.0.0.1:9093,102@10.0.0.2:9093,103@[fd00::3]:9093"


def configured(**values: str) -> NodeConfig:
    """A configuration from `node_id="1"` style keywords."""
    return build_config({key.replace("_", "."): Setting(value, "test") for key, value in values.items()})


def mistake(values: Mapping[str, str]) -> str:
    with pytest.raises(ConfigError) as caught:
        build_config({"node.id": Setting("1", "test"), **{k: Setting(v, "here") for k, v in values.items()}})
    message = str(caught.value)
    assert "\n" not in message
    return message


def from_text(text: str, machine: MachineDefaults | None = None) -> NodeConfig:
    return build_config(parse_properties(text, "f"), machine=machine)


def texts(settings: Mapping[str, Setting]) -> dict[str, str]:
    return {name: setting.text for name, setting in settings.items()}


def test_every_key_of_kafka_is_accepted_at_its_default_and_documented() -> None:
    keys = foreign_keys()
    defaults = {name: format_value(key.default) for name, key in keys.items() if key.default is not None}
    config = from_text("node.id=1\n" + "\n".join(f"{name}={text}" for name, text in defaults.items()))
    assert config.ignored == tuple(sorted(defaults))
    assert not keys.keys() & (BROKER_KEYS.keys() | TOPIC_KEYS.keys())
    page = (Path(__file__).parents[2] / "docs" / "configuration.md").read_text(encoding="utf-8")
    assert [name for name in keys if f"| `{name}` |" not in page] == []


def test_a_node_with_only_an_id_is_a_whole_cluster() -> None:
    config = configured(node_id="7")
    host = socket.gethostname()
    assert config.roles == {Role.BROKER, Role.CONTROLLER}
    assert config.cluster.voters == (VoterAddress(7, Address(host, 9093)),)
    assert config.network.listeners == (ListenerAddress("PLAINTEXT", Address("", 9092)),)
    assert config.network.advertised_listeners == (
        ListenerAddress("PLAINTEXT", Address(canonical_host_name(), 9092)),
    )
    assert config.log_dirs == ("/tmp/kafka-logs",)
    assert config.metadata_dir == "/tmp/kafka-logs"
    assert config.settings["num.partitions"] == 1
    assert config.static == {"node.id": "7", "broker.id": "7"}
    assert len(config.cluster.secret.reveal()) == 64
    assert config.cluster.secret != configured(node_id="7").cluster.secret


def test_the_quorum_obeys_its_keys() -> None:
    config = quorum_config(
        configured(
            node_id="7",
            controller_quorum_election_timeout_ms="1000",
            controller_quorum_fetch_timeout_ms="200",
            metadata_log_max_record_bytes_between_snapshots="5000",
        )
    )
    assert (config.node_id, config.voters) == (7, (7,))
    assert (config.election_timeout_min, config.election_timeout_max) == (1.0, 2.0)
    assert config.check_quorum_timeout == 0.2
    assert config.snapshot_interval_bytes == 5000


@pytest.mark.parametrize("unit", ["ms", "minutes", "hours"])
def test_a_node_does_not_drop_everything_at_once(unit: str) -> None:
    for refused in ("0", "-2"):
        assert f"log.retention.{unit}={refused}: Value must be" in mistake({f"log.retention.{unit}": refused})
    for accepted in ("-1", "1"):
        config = configured(node_id="1", **{f"log_retention_{unit}": accepted})
        assert config.settings[f"log.retention.{unit}"] == int(accepted)


def test_a_broker_of_a_cluster() -> None:
    config = configured(
        node_id="1",
        process_roles="broker",
        controller_quorum_voters=VOTERS,
        cluster_secret=SECRET,
        listeners="plaintext://127.0.0.1:0, INTERNAL://:19092",
        listener_security_protocol_map="PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT",
        advertised_listeners="INTERNAL://broker-1:29092",
        node_listener="127.0.0.1:9100",
        log_dirs="/data/a/, /data/b",
        broker_rack="r1",
        log_retention_hours="3",
    )
    assert config.is_broker
    assert not config.is_controller
    assert config.cluster.voters[2] == VoterAddress(103, Address("fd00::3", 9093))
    assert config.network.advertised_listeners == (
        ListenerAddress("PLAINTEXT", Address("127.0.0.1", 0)),
        ListenerAddress("INTERNAL", Address("broker-1", 29092)),
    )
    assert config.network.advertised_node_listener == Address("127.0.0.1", 9100)
    assert (config.log_dirs, config.rack) == (("/data/a", "/data/b"), "r1")
    assert config.settings["log.retention.hours"] == 3
    assert config.static["log.retention.hours"] == "3"


def test_a_controller_listens_where_the_voters_say() -> None:
    config = configured(
        node_id="102", process_roles="controller", controller_quorum_voters=VOTERS, cluster_secret=SECRET
    )
    assert config.network.node_listener == Address("", 9093)
    assert config.network.advertised_node_listener == Address("10.0.0.2", 9093)
    assert config.network.listeners == ()


@pytest.mark.parametrize(
    ("quorum", "beside"),
    [
        ("controller.quorum.voters=1@localhost:9093", {"cluster.secret": SECRET}),
        ("controller.quorum.bootstrap.servers=localhost:9093", {}),
    ],
    ids=["kafka-3", "kafka-4"],
)
def test_a_file_of_kafkas_own_is_understood(quorum: str, beside: Mapping[str, str]) -> None:
    text = f"""
        # The role of this server
        process.roles=broker,controller
        node.id=1
        {quorum}
        listeners=PLAINTEXT://:9092,CONTROLLER://:9093
        inter.broker.listener.name=PLAINTEXT
        advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
        controller.listener.names=CONTROLLER
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL
        num.network.threads=3
        num.io.threads=8
        socket.send.buffer.bytes=102400
        socket.receive.buffer.bytes=102400
        socket.request.max.bytes=104857600
        log.dirs=/tmp/kraft-combined-logs
        num.partitions=1
        num.recovery.threads.per.data.dir=1
        offsets.topic.replication.factor=1
        share.coordinator.state.topic.replication.factor=1
        share.coordinator.state.topic.min.isr=1
        transaction.state.log.replication.factor=1
        transaction.state.log.min.isr=1
        log.retention.hours=168
        log.segment.bytes=1073741824
        log.retention.check.interval.ms=300000
    """
    given = parse_properties(text, "f")
    given |= {key: Setting(value, "env") for key, value in beside.items()}
    config = build_config(given)
    assert config.cluster.voters == (VoterAddress(1, Address("localhost", 9093)),)
    assert config.network.listeners == (ListenerAddress("PLAINTEXT", Address("", 9092)),)
    assert config.network.node_listener == Address("", 9093)
    assert config.network.advertised_node_listener == Address("localhost", 9093)
    assert config.ignored == (
        "num.io.threads",
        "num.network.threads",
        "num.recovery.threads.per.data.dir",
        "socket.receive.buffer.bytes",
        "socket.send.buffer.bytes",
    )


@pytest.mark.parametrize(
    ("values", "message"),
    [
        (
            {"controller.quorum.bootstrap.servers": "a:1,b:1"},
            "cluster.secret: not set, and nodes need it",
        ),
        (
            {QUORUM: "1@a:1,2@b:1", "controller.quorum.standalone": "true", "cluster.secret": SECRET},
            "here: controller.quorum.standalone: creates a quorum with one voter, but",
        ),
        ({"num.partitons": "1"}, "here: num.partitons: unknown setting. Did you mean num.partitions?"),
        ({"node.id": "-1"}, "here: node.id=-1: not a node id. Use a number from 0 to 2147483647."),
        ({"node.id": "one"}, "here: node.id=one: not a node id."),
        ({"broker.id": "2"}, "here: broker.id: differs from node.id=1."),
        ({"process.roles": "boss"}, "here: process.roles=boss: boss is not a role."),
        ({"process.roles": ","}, "here: process.roles=,: no role is named."),
        ({"listeners": "9092"}, "here: listeners=9092: 9092 is not a listener. Write NAME://host:port."),
        ({"listeners": "A://:70000"}, "here: listeners=A://:70000: :70000 has no valid port."),
        ({"node.listener": "a..b:1"}, "here: node.listener=a..b:1: a..b:1 has no valid host."),
        (
            {"node.listener": f"{'a' * 64}:1"},
            f"here: node.listener={'a' * 64}:1: {'a' * 64}:1 has no valid host.",
        ),
        ({"broker.rack": "\udcff"}, "here: broker.rack: the value is not valid Unicode."),
        ({"cluster.secret": "\udcff" * 20}, "here: cluster.secret: the value is not valid Unicode."),
        (
            {"node.listener": "127.0.0.1:0"},
            "here: node.listener: brokers cannot find a controller on port 0.",
        ),
        ({"listeners": "A://:1,A://:2"}, "here: listeners=A://:1,A://:2: a listener name is used twice."),
        ({"listeners": "A://0.0.0.0:1,B://a:1"}, "here: listeners: A and B both use port 1."),
        ({"listeners": "A://a:9093"}, "here: listeners: A and node.listener both use port 9093."),
        (
            {"listener.security.protocol.map": "PLAINTEXT:TLS"},
            "here: listener.security.protocol.map: TLS is not a",
        ),
        ({"advertised.listeners": "X://a:1"}, "here: advertised.listeners: X is not in listeners."),
        (
            {"advertised.listeners": "PLAINTEXT://0.0.0.0:1"},
            "here: advertised.listeners: clients cannot connect to 0.0.0.0:1.",
        ),
        (
            {"listeners": "CONTROLLER://:9093", "controller.listener.names": "CONTROLLER"},
            "here: listeners: all are controller listeners.",
        ),
        ({"controller.listener.names": "plaintext"}, "listeners: all are controller listeners."),
        ({"inter.broker.listener.name": "X"}, "here: inter.broker.listener.name: X is not in listeners."),
        ({QUORUM: "1"}, f"here: {QUORUM}=1: 1 has no node id."),
        ({QUORUM: "1@a:1,1@b:1"}, f"here: {QUORUM}=1@a:1,1@b:1: a node id is listed twice."),
        ({QUORUM: "1@:1"}, f"here: {QUORUM}=1@:1: nodes cannot connect to :1."),
        ({QUORUM: "2@a:1"}, f"here: {QUORUM}: controller 1 is not listed."),
        ({QUORUM: "1@a:1", "process.roles": "broker"}, f"here: {QUORUM}: node 1 is listed but is not a"),
        ({"process.roles": "broker"}, f"{QUORUM}: not set, so the broker cannot find its controllers."),
        ({QUORUM: "1@localhost:1,2@b:1"}, "cluster.secret: not set, and nodes need it"),
        ({QUORUM: "1@a:1", "process.roles": "controller"}, "cluster.secret: not set, and nodes need it"),
        ({"cluster.secret": "hush"}, "here: cluster.secret=***: the secret is too short."),
        ({"cluster.secret.file": "/nowhere"}, "here: cluster.secret.file=/nowhere: No such file"),
        ({"log.dirs": "/a,/a/"}, "here: log.dirs=/a,/a/: a directory is listed twice."),
        ({"log.dir": "/a,/a/"}, "here: log.dir=/a,/a/: a directory is listed twice."),
        ({"metadata.log.dir": ""}, "here: metadata.log.dir=: the value is empty."),
        ({"num.partitions": "0"}, "here: num.partitions=0: Value must be at least 1."),
        ({"num.partitions": "3 # few"}, "here: num.partitions=3 # few: a comment cannot follow a value."),
        ({"zookeeper.connect": "z:1"}, "here: zookeeper.connect=z:1: ZooKeeper mode is not supported."),
    ],
)
def test_a_mistake_is_one_line_that_names_it(values: Mapping[str, str], message: str) -> None:
    assert mistake(values).startswith(message)


def test_a_node_needs_an_id() -> None:
    with pytest.raises(ConfigError, match=r"^node\.id: not set"):
        build_config({})
    assert configured(broker_id="4").node_id == 4


@pytest.mark.parametrize(
    "line",
    [
        "sasl.kerberos.wishes=hunter2",
        "security.wishes=hunter2",
        "listener.name.plaintext.plain.sasl.wishes=hunter2",
    ],
)
def test_a_key_that_asks_for_security_is_refused(line: str) -> None:
    with pytest.raises(
        ConfigError, match=r"not supported|is unknown|restrict access|set cluster\.secret"
    ) as caught:
        from_text(f"node.id=1\n{line}")
    assert "hunter2" not in str(caught.value)


def test_the_key_of_a_plugin_is_kept_with_a_warning_and_a_typo_is_refused() -> None:
    config = from_text("node.id=1\nacme.billing.topic.replication.factor=hunter2")
    assert "acme.billing.topic.replication.factor" in config.static
    assert len(config.warnings) == 1
    assert "hunter2" not in repr(config)
    with pytest.raises(ConfigError, match=r"Did you mean advertised\.listeners"):
        from_text("node.id=1\nadvertized.listeners=PLAINTEXT://a:1")


def test_the_canonical_name_is_advertised_unless_dns_hangs() -> None:
    machine = MachineDefaults(host_name=lambda: canonical_host_name(lambda: "a.example.org", 60))
    config = from_text("node.id=1\nlisteners=A://[::]:1,B://:2\nadvertised.listeners=B://:3", machine)
    assert dict(config.network.advertised_listeners) == {"A": ("a.example.org", 1), "B": ("a.example.org", 3)}
    dns: SimpleQueue[str] = SimpleQueue()
    assert canonical_host_name(dns.get, 0) == socket.gethostname()
    dns.put("too late")


def test_local_nodes_of_one_user_share_a_private_secret(tmp_path: Path) -> None:
    first, again, other = (user_secret({"HOME": str(tmp_path / user)}) for user in "aab")
    assert first == again != other
    (file,) = (tmp_path / "a/.local/state/kraft-node").iterdir()
    assert file.stat().st_mode & 0o077 == 0


def test_only_a_whole_cluster_starts_without_a_place_for_the_shared_secret() -> None:
    homeless = MachineDefaults(local_secret=lambda: user_secret({}))
    assert from_text(f"node.id=1\n{QUORUM}=1@localhost:9093", homeless).warnings == ()
    with pytest.raises(ConfigError, match="HOME is not set"):
        from_text(f"node.id=2\nprocess.roles=broker\n{QUORUM}=1@localhost:9093", homeless)


def test_a_compose_cluster_without_a_secret_warns_and_a_single_node_admits_nobody() -> None:
    def container(node_id: str, voters: str, **more: str) -> NodeConfig:
        variables = {"KAFKA_NODE_ID": node_id, "KAFKA_CONTROLLER_QUORUM_VOTERS": voters, "CLUSTER_ID": "c"}
        return build_config(from_environment(variables | more))

    first = container("101", VOTERS)
    second = container("102", VOTERS)
    assert (first.cluster, first.cluster.cluster_id) == (second.cluster, "c")
    assert "NODES ARE NOT AUTHENTICATED" in first.warnings[0]
    assert container("101", VOTERS, KAFKA_CLUSTER_SECRET=SECRET).warnings == ()
    assert container("1", "1@a:1").cluster.secret != container("1", "1@a:1").cluster.secret


def test_unknown_variables_only_warn() -> None:
    names = ("NODE_ID", "HOME", "VERSION", "HEAP_OPTS", "NUM_PARTITION")
    config = build_config(from_environment({f"KRAFT_{name}": "1" for name in names}))
    assert len(config.warnings) == 4
    assert config.warnings[-1].endswith("Did you mean KRAFT_NUM_PARTITIONS?")


def test_the_secret_is_never_shown() -> None:
    config = configured(node_id="1", cluster_secret=SECRET)
    assert config.cluster.secret.reveal() == SECRET.encode()
    assert SECRET not in repr(config)


def test_the_secret_can_be_in_a_file(tmp_path: Path) -> None:
    file = tmp_path / "secret"
    file.write_text(f"{SECRET}\n")
    assert configured(node_id="1", cluster_secret_file=str(file)).cluster.secret.reveal() == SECRET.encode()
    file.write_text("short")
    with pytest.raises(ConfigError, match="Use at least 16 characters"):
        configured(node_id="1", cluster_secret_file=str(file))


def test_the_environment_and_flags_spell_keys() -> None:
    environment = {
        "KRAFT_NODE_ID": "3",
        "KRAFT_LOG_DIRS": "/a",
        "KRAFT_BOOTSTRAP": "localhost:9092",
        "KRAFT_SERVICE_HOST": "10.0.0.1",
        "KRAFT_PORT_9092_TCP_ADDR": "10.0.0.1",
        "KAFKA_HEAP_OPTS": "-Xmx1G",
    }
    environment |= {"KAFKA_LOG_DIRS": "/loses", "KAFKA_A__B___C_D": "1", "KAFKA_NODE_ID": "4"}
    assert from_environment({"CLUSTER_ID": "of other software"}) == {}
    assert texts(from_environment(environment)) == {"node.id": "3", "log.dirs": "/a", "a_b-c.d": "1"}
    assert from_assignments(["a.b = c=d"]) == {"a.b": Setting("c=d", "--set")}
    with pytest.raises(ConfigError, match="--set a: not of the form key=value"):
        from_assignments(["a"])


def test_bitnamis_variables_configure_a_node() -> None:
    environment = {
        "KAFKA_CFG_NODE_ID": "0",
        "KAFKA_CFG_PROCESS_ROLES": "controller,broker",
        "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9192,CONTROLLER://:9193",
        "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@localhost:9193",
        "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CFG_NUM_PARTITIONS": "3",
        "KAFKA_NUM_PARTITIONS": "9",
        "KAFKA_KRAFT_CLUSTER_ID": "abcdefghijklmnopqrstuv",
        "KAFKA_ENABLE_KRAFT": "yes",
    }
    config = build_config(from_environment(environment))
    assert not config.warnings
    assert [config.static[each] for each in ("node.id", "num.partitions", "cluster.id", "listeners")] == [
        "0",
        "3",
        "abcdefghijklmnopqrstuv",
        "PLAINTEXT://:9192,CONTROLLER://:9193",
    ]


def test_properties_notation() -> None:
    text = "a=1\n  b : 2 \nc 3\n! comment\n\n# comment\nd=x\\\n   y\ne\nf\\=g=\\u00e9\\t\\\\\nh=a=b\ni=last\\"
    assert texts(parse_properties(text, "f")) == {
        "a": "1",
        "b": "2",
        "c": "3",
        "d": "xy",
        "e": "",
        "f=g": "é\t\\",
        "h": "a=b",
        "i": "last",
    }
    with pytest.raises(ConfigError, match=r"^f:2: "):
        from_text("node.id=1\nbroker.rack=\\u12")


def test_toml_spells_the_same_keys() -> None:
    text = 'node.id = 1\n"broker.rack" = "r"\n[log]\ndirs = ["/a", "/b"]\ncleaner.enable = false\n'
    assert [each.origin for each in parse_toml(text, "f").values()] == ["f:1", "f:2", "f:4", "f:5"]
    assert texts(parse_toml(text, "f")) == {
        "node.id": "1",
        "broker.rack": "r",
        "log.dirs": "/a,/b",
        "log.cleaner.enable": "false",
    }
    with pytest.raises(ConfigError, match=r"^f: log.dirs has an unsupported type"):
        parse_toml("log.dirs = [[1]]", "f")
    with pytest.raises(ConfigError, match=r"^f: "):
        parse_toml("=", "f")


def test_files(tmp_path: Path) -> None:
    (tmp_path / "a.toml").write_text("node.id = 1")
    (tmp_path / "a.properties").write_text("node.id = 2")
    (tmp_path / "marked.properties").write_text("node.id = 3", encoding="utf-8-sig")
    (tmp_path / "marked.toml").write_text("node.id = 4", encoding="utf-8-sig")
    (tmp_path / "binary").write_bytes(b"a=\0")
    (tmp_path / "large").write_bytes(b"#" * (1 << 20) + b"#")
    assert read_file(str(tmp_path / "a.toml"))["node.id"].text == "1"
    assert read_file(str(tmp_path / "a.properties"))["node.id"].text == "2"
    assert read_file(str(tmp_path / "marked.properties"))["node.id"].text == "3"
    assert read_file(str(tmp_path / "marked.toml"))["node.id"].text == "4"
    (tmp_path / "latin.toml").write_text("# Größe", encoding="latin-1")
    refusals = {
        "binary": "not a text file",
        "latin.toml": "UTF-8",
        "large": "at most",
        "none": "No such file",
    }
    for name, message in refusals.items():
        with pytest.raises(ConfigError, match=message):
            read_file(str(tmp_path / name))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "latin-1", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
def test_files_as_people_save_them(tmp_path: Path, encoding: str, newline: str) -> None:
    file = tmp_path / "f"
    text = "node.id=1\n# Größe\x85 x\f y\n\tnode.id\t:\t2\nbroker.rack Zü\\\n\trich\\ud83d\\ude00\n"
    file.write_text(text, encoding, newline=newline)
    config = build_config(read_file(str(file)))
    assert (config.node_id, config.rack) == (2, "Zürich😀")
    assert config.warnings == (
        f"{file}:3: node.id: also set at {file}:1, and the last value wins. Remove one line.",
    )


@pytest.mark.parametrize("value", ['"/data"', "/data # the large disk"])
def test_quotes_and_comments_become_part_of_a_path_with_a_warning(value: str) -> None:
    config = from_text(f"node.id=1\nlog.dirs={value}")
    assert (config.log_dirs, len(config.warnings)) == ((value,), 1)


def test_the_tables_of_kafkas_other_keys_are_loaded_only_when_needed() -> None:
    foreign_keys.cache_clear()
    from_text("node.id=1\nnum.partitions=2\nlistener.name.plaintext.max.connections=5")
    assert foreign_keys.cache_info().currsize == 0


@pytest.mark.parametrize("key", ["log_dir", "log_dirs"])
def test_directories_are_a_list_without_repetitions(key: str) -> None:
    assert configured(node_id="1", **{key: "/a, /b,/a"}).log_dirs == ("/a", "/b")


def test_the_variables_of_the_image_name_stores_and_files_with_passwords(tmp_path: Path) -> None:
    (tmp_path / "creds").write_bytes(b"hush\r\n")
    environment = {
        "KAFKA_NODE_ID": "1",
        "KAFKA_SSL_TRUSTSTORE_LOCATION": "/explicit.jks",
        "KAFKA_SSL_TRUSTSTORE_FILENAME": "trust.jks",
        "KAFKA_SSL_KEYSTORE_FILENAME": "node.jks",
        "KAFKA_SSL_KEYSTORE_CREDENTIALS": str(tmp_path / "creds"),
        "KAFKA_SSL_KEY_CREDENTIALS": "a password by mistake",
    }
    assert "ssl.key.password" not in from_environment(environment)
    settings = from_environment(environment | {"KAFKA_ADVERTISED_LISTENERS": "SASL_SSL://a:9093"})
    assert settings["ssl.keystore.location"].text == "/etc/kafka/secrets/node.jks"
    assert settings["ssl.truststore.location"].text == "/explicit.jks"
    assert settings["ssl.keystore.password"].text == "hush"
    with pytest.raises(ConfigError, match=r"KAFKA_SSL_KEY_CREDENTIALS.* no readable file") as raised:
        build_config(settings)
    assert "by mistake" not in str(raised.value)
