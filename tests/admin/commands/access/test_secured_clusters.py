"""Commands over TLS and SASL, and refused permissions."""

import asyncio
import contextlib
import ssl
from pathlib import Path

import pytest

from kraft.launch.local_cluster import HOST, plan_cluster
from tests.admin.support import only_apache
from tests.own_nodes import OwnNodes
from tests.sdk.servers.apache import BROKER_SETTINGS, FORBIDDEN, USER
from tests.sdk.servers.certificates import write_certificates


def administer(cli, name: str, flags: list[str]) -> None:
    """Reach the controller, leaders and coordinators."""
    cli("topics create --partitions 3", name, *flags)
    cli("produce", name, *flags, input="first\nsecond\n")
    assert "second" in cli("consume --from beginning --exit", name, *flags).stdout
    cli(f"groups reset {name} --topic {name} --to beginning --execute", *flags)
    assert cli.json("groups describe", name, *flags)["lag"] == 2
    cli("transactions hanging --topic", name, *flags)
    cli("topics delete", name, *flags)


def tls_flags(address: str, certificates: Path | str, authority: str = "ca.pem") -> list[str]:
    return ["-b", address, "-Xsecurity.protocol=SSL", f"-Xssl.ca.location={certificates}/{authority}"]


@contextlib.asynccontextmanager
async def tls_proxy(port: int, certificates: Path):
    """Terminate TLS in front of a plain port, and yield the proxy's address."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(certificates / "broker-with-key.pem")

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError):
            while data := await reader.read(65536):
                writer.write(data)
        writer.transport.abort()
        with contextlib.suppress(OSError):
            await writer.wait_closed()

    async def relay(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        from_broker, to_broker = await asyncio.open_connection(HOST, port)
        await asyncio.gather(forward(from_client, to_broker), forward(from_broker, to_client))

    relays = []
    server = await asyncio.start_server(
        lambda *ends: relays.append(asyncio.create_task(relay(*ends))), HOST, 0, ssl=context
    )
    with contextlib.closing(server):
        yield f"{HOST}:{server.sockets[0].getsockname()[1]}"
        await asyncio.gather(*relays)


@pytest.mark.long
async def test_kraft_node_behind_a_tls_proxy(offline_cli, tmp_path):
    write_certificates(tmp_path)
    plan = plan_cluster(1, 1, tmp_path)
    async with tls_proxy(plan.nodes[0].kafka_port, tmp_path) as address, contextlib.AsyncExitStack() as stack:
        settings = {**BROKER_SETTINGS, "advertised.listeners": f"PLAINTEXT://{address}"}
        await OwnNodes(plan, stack, tmp_path, settings).start(plan.nodes)
        await asyncio.to_thread(administer, offline_cli, "orders", tls_flags(address, tmp_path))


@only_apache
@pytest.mark.parametrize("listener", ["SSL", "MUTUAL"])
def test_tls(cli, name, apache_kafka, listener):
    folder = apache_kafka.certificates
    flags = tls_flags(apache_kafka.addresses[listener], folder)
    if listener == "MUTUAL":
        flags += [
            f"-Xssl.certificate.location={folder}/client.pem",
            f"-Xssl.key.location={folder}/client.key",
        ]
    administer(cli, name, flags)


@only_apache
@pytest.mark.parametrize(
    ("protocol", "mechanism"),
    [("SASL_SSL", "PLAIN"), ("SASL_SSL", "SCRAM-SHA-512"), ("SASL_PLAINTEXT", "SCRAM-SHA-256")],
)
def test_sasl(cli, name, login, protocol, mechanism):
    administer(cli, name, login(mechanism=mechanism, protocol=protocol))


@only_apache
def test_a_wrong_kind_of_security_gives_one_line(cli, apache_kafka, login):
    addresses = apache_kafka.addresses
    folder = apache_kafka.certificates
    for flags, message in (
        (["-b", addresses["SSL"]], "security.protocol=SSL"),
        (["-b", addresses["SASL_PLAINTEXT"]], "SASL login"),
        (tls_flags(addresses["PLAINTEXT"], folder), "PLAINTEXT"),
        (tls_flags(addresses["SSL"], folder, "other-ca.pem"), "certificate"),
        (tls_flags(addresses["MUTUAL"], folder), "certificate"),
        (login(password="not-the-secret"), "Check the credentials"),
    ):
        failed = cli("groups list", *flags, status=None)
        (line,) = failed.stderr.splitlines()
        assert failed.status != 0
        assert message in line
        assert "not-the-secret" not in line


@only_apache
@pytest.mark.parametrize(
    "command",
    [
        "topics describe",
        "topics delete",
        "produce",
        "consume --exit",
        "groups describe",
        "groups reset --to end",
        "groups delete",
        "transactions describe",
        "transactions hanging --topic",
    ],
)
def test_a_refused_permission_gives_one_line(cli, login, command):
    status = 1 if command.startswith("topics") else 5
    (line,) = cli(command, FORBIDDEN, *login(), input="value\n", status=status).stderr.splitlines()
    assert "ACL" in line


@only_apache
def test_a_refused_group_is_a_gap_in_the_list(cli, name, login):
    cli("topics create", name)
    cli(f"groups reset {name} --topic {name} --to end --execute")
    cli(f"acls create --principal {USER} --group {name} --operation all --deny")
    listed = cli("groups list", name, *login())
    assert listed.rows[1:] == [f"{name} classic Empty 0 - - -"]
    assert "GROUP_AUTHORIZATION_FAILED" in listed.stderr
    cli("acls delete --execute --group", name)
