"""Kafka's files get links as secure as they ask for, or one line. Providers fill values from elsewhere."""

import codecs
from pathlib import Path

import pytest

from kraft.server.config import ConfigError, NodeConfig, Secret, SecurityProtocol, build_config
from kraft.server.config.files import parse_properties
from kraft.server.config.machine import MachineDefaults
from kraft.server.config.sources import from_environment
from metadata.configs.acl_keys import STANDARD_AUTHORIZER

SECRET = "s" * 16
BROKER = f"""
node.id=1
process.roles=broker
controller.quorum.voters=101@a:9093
controller.listener.names=CONTROLLER
listeners=INSIDE://:9092
advertised.listeners=INSIDE://b:9092
cluster.secret={SECRET}
"""
SCRAM = "sasl.enabled.mechanisms=SCRAM-SHA-512"
PROVIDERS = "config.providers=file,dir,env\n" + "".join(
    f"config.providers.{name}.class=org.apache.kafka.common.config.provider.{kind}ConfigProvider\n"
    for name, kind in (("file", "File"), ("dir", "Directory"), ("env", "EnvVar"))
)


def read(text: str, **environment: str) -> NodeConfig:
    return build_config(parse_properties(text, "f"), machine=MachineDefaults(environment=environment))


def broker(inside: str, controller: str, *lines: str) -> str:
    protocols = f"listener.security.protocol.map=INSIDE:{inside},CONTROLLER:{controller}"
    return "\n".join((BROKER, protocols, *([SCRAM] if "SASL" in inside else []), *lines))


def mistake(text: str, **environment: str) -> str:
    with pytest.raises(ConfigError) as caught:
        read(text, **environment)
    (line,) = caught.value.mistakes
    return line


@pytest.mark.parametrize("controller", ["SSL", "SASL_SSL"])
def test_a_secured_file_of_kafka_gets_tls_at_the_host_that_its_certificates_name(controller: str) -> None:
    mechanisms = (f"sasl.mechanism.{each}.protocol=SCRAM-SHA-512" for each in ("controller", "inter.broker"))
    config = read(broker("SASL_SSL", controller, "inter.broker.listener.name=INSIDE", *mechanisms))
    assert config.network.node_protocol is SecurityProtocol[controller]
    assert config.network.advertised_node_listener.host == "b"
    assert config.warnings == ()


@pytest.mark.parametrize("controller", ["PLAINTEXT", "SASL_PLAINTEXT"])
@pytest.mark.parametrize("line", ["inter.broker.listener.name=INSIDE", "security.inter.broker.protocol=ssl"])
def test_tls_between_brokers_is_never_dropped(controller: str, line: str) -> None:
    text = broker("SSL", controller, line)
    assert f"{line.partition('=')[0]}: requires TLS between brokers" in mistake(text)
    assert "Set CONTROLLER:SSL" in mistake(text)
    (warning,) = read(text.replace("101@a", "101@localhost")).warnings
    assert "NOT ENCRYPTED" in warning


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("node.id=1\nsecurity.inter.broker.protocol=SSL", "requires TLS between brokers"),
        ("node.id=1\nsecurity.inter.broker.protocol=TLS", "not a protocol"),
        ("node.id=1\nlisteners=NODE://:9092\nlistener.security.protocol.map=NODE:SSL", "another name"),
        (broker("SSL", "SSL", "cluster.secret.previous=nodes are not authenticated"), "secret is public"),
        (broker("SSL", "SSL").replace(SECRET, "nodes are not authenticated"), "secret is public"),
    ],
)
def test_a_weak_link_is_refused(text: str, line: str) -> None:
    assert line in mistake(text)


@pytest.mark.parametrize(
    ("text", "line"),
    [
        (broker("SASL_SSL", "PLAINTEXT"), "links between nodes are NOT ENCRYPTED"),
        (broker("SSL", "SSL", "node.tls.optional=true"), "links without TLS are still accepted"),
        (broker("PLAINTEXT", "PLAINTEXT", "node.tls.optional=true"), "has no effect"),
        (broker("SSL", "SSL", f"cluster.secret.previous={'o' * 16}"), "still grants access to this node"),
    ],
)
def test_a_passing_weakness_is_named(text: str, line: str) -> None:
    (warning,) = read(text).warnings
    assert line in warning


@pytest.mark.parametrize(
    "added",
    [
        {"LISTENER_SECURITY_PROTOCOL_MAP": "INSIDE:SSL,CONTROLLER:PLAINTEXT"},
        {"LISTENER_SECURITY_PROTOCOL_MAP": "INSIDE:PLAINTEXT,CONTROLLER:SSL", "SSL_CLIENT_AUTH": "required"},
        {"LISTENER_SECURITY_PROTOCOL_MAP": "INSIDE:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"},
        {"SECURITY_INTER_BROKER_PROTOCOL": "SASL_PLAINTEXT"},
        {"AUTHORIZER_CLASS_NAME": STANDARD_AUTHORIZER},
    ],
)
def test_a_secured_container_needs_a_secret(added: dict[str, str]) -> None:
    def container(keys: dict[str, str]) -> NodeConfig:
        return build_config(from_environment({f"KAFKA_{key}": text for key, text in keys.items()}))

    lines = (line.split("=") for line in BROKER.split() if SECRET not in line)
    plain = {key.upper().replace(".", "_"): text for key, text in lines}
    assert container(plain).cluster.is_open
    with pytest.raises(ConfigError, match=r"^cluster\.secret: not set, [^\n]*$"):
        container(plain | added)
    assert not container(plain | added | {"CLUSTER_SECRET": SECRET}).cluster.is_open


@pytest.mark.parametrize(
    ("text", "needs_login"),
    [
        (broker("PLAINTEXT", "PLAINTEXT", "ssl.client.auth=required"), False),
        (broker("SSL", "SSL"), False),
        (broker("SSL", "PLAINTEXT", "listener.name.inside.ssl.client.auth=requested"), True),
        (broker("SSL", "SSL", "ssl.client.auth=required"), True),
        (broker("SASL_PLAINTEXT", "PLAINTEXT"), True),
        (broker("SSL", "SASL_SSL"), True),
        (broker("PLAINTEXT", "PLAINTEXT", f"authorizer.class.name={STANDARD_AUTHORIZER}"), True),
    ],
)
def test_a_node_that_tells_callers_apart_needs_logins(text: str, needs_login: bool) -> None:
    assert read(text).needs_login is needs_login


@pytest.mark.parametrize(("mark", "end"), [(b"", b""), (codecs.BOM_UTF8, b"\r\n"), (b"", b"\n")])
def test_providers_fill_values(tmp_path: Path, mark: bytes, end: bytes) -> None:
    (tmp_path / "more.properties").write_bytes(mark + b"rack = ${env:NOT_AGAIN}" + end)
    (tmp_path / "secret").write_bytes(mark + SECRET.encode() + end)
    config = read(
        f"{PROVIDERS}config.providers.dir.param.allowed.paths={tmp_path}\nnode.id=${{env:ID}}\n"
        f"cluster.secret=<${{dir:{tmp_path}:secret}}>\n"
        f"broker.rack=${{file:{tmp_path}/more.properties:rack}}-${{env:ID}}",
        ID="7",
    )
    assert (config.node_id, config.rack, config.warnings) == (7, "${env:NOT_AGAIN}-7", ())
    assert config.cluster.secret == Secret(f"<{SECRET}>")


@pytest.mark.parametrize(
    ("lines", "line"),
    [
        ("cluster.secret=${file:@/none:key}", "cluster.secret: cannot read"),
        ("cluster.secret=${file:@/in/file:other}", "has no key other"),
        ("cluster.secret=${file:key}", "has no path"),
        ("cluster.secret=${dir:@/in:../in/file}", "is not a file's name"),
        ("cluster.secret=${env:UNSET}", "UNSET is not set"),
        ("cluster.secret=${env:/path:SET}", "has no path"),
        ("cluster.secret=${env:SET}\nconfig.providers.env.param.allowlist.pattern=S", "allowlist.pattern"),
        (
            "cluster.secret=${file:@/in2/../in/file:key}\nconfig.providers.file.param.allowed.paths=@/in2",
            "outs",
        ),
        ("cluster.secret=${dir:@/in2/link:file}\nconfig.providers.dir.param.allowed.paths=@/in2", "outside"),
        ("config.providers.env.param.allowlist.pattern=(", "not a regular expression"),
        ("config.providers.dir.param.allowed.paths=here", "relative"),
        ("config.providers.env.class=com.example.Vault", "Java classes cannot be loaded"),
        ("config.providers=file,dir,env,vault", "config.providers.vault.class: not set"),
        ("num.partitions=${env:SET}", "num.partitions=${env:SET}: Not a number"),
    ],
)
def test_a_reference_that_leads_nowhere_is_one_mistake(tmp_path: Path, lines: str, line: str) -> None:
    for name in ("in", "in2"):
        (tmp_path / name).mkdir()
    (tmp_path / "in/file").write_text(f"key={SECRET}")
    (tmp_path / "in2/link").symlink_to(tmp_path / "in")
    found = mistake(f"node.id=1\n{PROVIDERS}{lines.replace('@', str(tmp_path))}", SET=SECRET)
    assert line in found
    assert SECRET not in found


def test_a_reference_without_its_provider_stays_and_is_named() -> None:
    config = read("node.id=1\nbroker.rack=${env:RACK}", RACK="a")
    assert config.rack == "${env:RACK}"
    assert ["Add env to config.providers" in each for each in config.warnings] == [True]
