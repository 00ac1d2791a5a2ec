"""A marker in every secret key appears nowhere."""

import contextlib
import ssl
from pathlib import Path

import aiohttp
import pytest
from cryptography.hazmat.primitives import serialization

from cli.configs import ConfigsOptions, check, show
from kafkawire.apis import ApiKey
from kafkawire.messages import request_class
from kraft.client.cluster import ClusterClient
from kraft.credentials.certificates import Validity, issue_node, make_authority
from kraft.credentials.secret_keys import is_secret_key, variable_of
from kraft.launch.local_cluster import HOST, LocalCluster, plan_cluster
from kraft.server.config import build_config
from kraft.server.config.sources import from_assignments, from_environment
from kraft.server.security.tls.node_tls import NodeTls
from kraft.server.security.tls.settings import TlsError
from metadata.configs.acl_keys import STANDARD_AUTHORIZER
from metadata.configs.foreign_keys import foreign_keys
from metadata.configs.join_keys import ADMIN_PASSWORD, JOIN_SECRET
from metadata.configs.keys import BROKER_KEYS
from tests.security.links.test_http_logins import basic
from tests.security.sasl.logins import PLAIN_MODULE
from tests.waiting import until

MARKER = "Marker7Marker7Marker7"
SENSITIVE = sorted(name for name, key in {**foreign_keys(), **BROKER_KEYS}.items() if key.sensitive)
CERTIFICATES = ("ssl.keystore.certificate.chain", "ssl.truststore.certificates")
JAAS = "listener.name.node.plain.sasl.jaas.config"
AUTHORITY = make_authority("ours", Validity.days(300))
NODE = issue_node(AUTHORITY, "node", [HOST], Validity.days(300))
KEY = NODE.key.private_bytes(
    serialization.Encoding.PEM,
    serialization.PrivateFormat.PKCS8,
    serialization.BestAvailableEncryption(MARKER.encode()),
).decode()
SETTINGS = {
    **dict.fromkeys(SENSITIVE, MARKER),
    "object.storage.options": f"session_token={MARKER}",
    "ssl.keystore.key": KEY,
    "ssl.keystore.certificate.chain": NODE.certificate_pem,
    "ssl.truststore.certificates": AUTHORITY.certificate_pem,
    JAAS: f'{PLAIN_MODULE} required user_ann="{MARKER}";',
    "schema.registry.jaas.config": f'{PLAIN_MODULE} required user_ann="{MARKER}";',
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,NODE:SSL",
    "authorizer.class.name": STANDARD_AUTHORIZER,
    "super.users": "User:ann;User:ANONYMOUS",
}
BROKER = 4
BROKER_LOGGER = 8


def leaks(text: object) -> list[str]:
    secrets = (MARKER, *KEY.splitlines()[1:-2])
    return [line[:300] for line in str(text).splitlines() if any(each in line for each in secrets)]


def test_launchers_know_every_secret_key_by_its_name() -> None:
    assert tuple(name for name in SENSITIVE if not is_secret_key(name)) == CERTIFICATES
    assert [name for name, key in BROKER_KEYS.items() if is_secret_key(name) and not key.sensitive] == []
    key = "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config"
    assert list(from_environment({variable_of(key): ""})) == [key]


@pytest.mark.cluster
@pytest.mark.linux
async def test_a_running_node_shows_no_secret(tmp_path: Path) -> None:
    plan = plan_cluster(1, 1, tmp_path)
    seen: list[object] = []
    # These two keys need --init. tests/joining/test_declared_identity.py looks for their values.
    settings = {key: text for key, text in SETTINGS.items() if key not in {JOIN_SECRET, ADMIN_PASSWORD}}
    async with LocalCluster(plan, settings) as cluster:
        await cluster.start(120)
        async with ClusterClient(plan.bootstrap) as client:
            await client.metadata([])
            alter = request_class(ApiKey.INCREMENTAL_ALTER_CONFIGS)
            changes = [(BROKER_LOGGER, "root", "DEBUG")]
            changes += [
                (BROKER, prefix + name, f"{MARKER} 2")
                for name in (*SENSITIVE, "plugin.password")
                for prefix in ("", "listener.name.node.")
            ]
            for kind, name, text in changes:
                change = alter.AlterConfigsResource.AlterableConfig(name, 0, text)
                request = alter([alter.AlterConfigsResource(kind, "1", [change])])
                seen.append(await client.call(1, ApiKey.INCREMENTAL_ALTER_CONFIGS, request))
            describe = request_class(ApiKey.DESCRIBE_CONFIGS)
            asked = describe([describe.DescribeConfigsResource(BROKER, "1", None)], include_synonyms=True)

            async def described() -> str:
                seen.append(await client.call(1, ApiKey.DESCRIBE_CONFIGS, asked))
                return str(seen[-1])

            await until(described, lambda text: "name='listener.name.node.plugin.password'" in text)

        trusting = ssl.create_default_context(cadata=AUTHORITY.certificate_pem)
        async with aiohttp.ClientSession(f"https://{HOST}:{plan.nodes[0].node_port}") as http:
            for password, status in ((f"{MARKER} wrong", 401), (MARKER, 200)):
                login = {"Authorization": basic("ann", password)}
                for path in ("/status", "/metrics", "/api/cluster"):
                    async with http.get(path, headers=login, ssl=trusting) as response:
                        assert response.status == status or path.startswith("/api")
                        seen.append(await response.text())
        pid = cluster.processes[1].pid
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        seen += [Path(f"/proc/{each}/cmdline").read_text() for each in (pid, *children)]
        await cluster.stop()
    log = cluster.processes[1].log_path.read_text()
    assert "audit.change" in log
    assert leaks("\n".join(map(str, (log, *seen)))) == []


@pytest.mark.parametrize("value", [None, "", " #", "'", r"\u", "\udcff", "${env:UNSET}"])
def test_no_line_about_a_configuration_shows_a_secret(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], value: str | None
) -> None:
    """The right values, and wrong values of each kind: from a file, from variables, and by `--set`."""
    wrong = {} if value is None else dict.fromkeys((*SENSITIVE, JAAS), f"{value}{MARKER}{value}")
    settings = {"node.id": "1", "advertised.listeners": "PLAINTEXT://a:9092", **SETTINGS, **wrong}
    assignments = [f"{key}={text}" for key, text in settings.items()]
    file = tmp_path / "server.properties"
    file.write_text("\n".join(each.replace("\n", r"\n") for each in assignments), errors="surrogateescape")
    variables = {variable_of(key): text for key, text in settings.items()}
    for options in ((str(file), {}), (None, variables), (None, {}, assignments)):
        assert [command(ConfigsOptions(*options)) == 0 for command in (check, show)] == [value is None] * 2
    printed = "".join(capsys.readouterr())
    assert "--set: cluster.secret: every user of this machine can read a command line" in printed
    assert leaks(printed) == []


@pytest.mark.parametrize("name", [None, "ssl.key.password", "ssl.keystore.key", *CERTIFICATES])
def test_no_value_or_exception_prints_a_secret(name: str | None) -> None:
    settings = {"node.id": "1", **SETTINGS, **({name: f"{MARKER} wrong"} if name else {})}
    given = from_assignments(f"{key}={text}" for key, text in settings.items())
    config = build_config(given)
    with pytest.raises(TlsError) if name else contextlib.nullcontext() as caught:
        NodeTls(config)
    assert leaks((given, config, caught and (caught.value, caught.value.__context__))) == []


def test_the_lines_of_a_key_without_backslashes_are_not_quoted(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "f").write_text(f"node.id=1\nssl.keystore.key={KEY}{KEY}num.partitions=2\n")
    assert check(ConfigsOptions(str(tmp_path / "f"), {})) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert "End each line of a value but the last with a backslash" in line
    assert leaks(line) == []
