"""A wrong address, a wrong protocol, and a cluster that is partly down."""

import asyncio
import socket
import ssl
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import trustme

from cli.contexts.client_settings import read_client_file
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.changes import create_topic
from kraft.admin.operations.unreachable import explain_unreachable
from kraft.client.cluster import ClusterClient
from kraft.launch.children import reserve_port
from kraft.launch.local_cluster import plan_cluster
from tests.admin.support import CommandRunner, only_apache
from tests.own_nodes import OwnNodes
from tests.sdk.servers.apache import ApacheKafka
from tests.waiting import PATIENCE, until


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("-b 127.0.0.1:99999", "Write it like localhost:9092."),
        ("-b ''", "is not host:port"),
        ("-b '127.0.0.1:1 127.0.0.1:2'", "Separate addresses by commas."),
        ("-X security.protcol=SSL", "Did you mean security.protocol?"),
        ("-X sasl.username=ann", "Set sasl.username and sasl.password"),
        ("--command-config missing.properties", "cannot read missing.properties"),
        ("--timeout nan", "out of range"),
    ],
)
def test_a_wrong_option_is_one_line(offline_cli: CommandRunner, flags: str, message: str) -> None:
    (line,) = offline_cli(f"topics list -b 127.0.0.1:{reserve_port()} {flags}", status=2).stderr.splitlines()
    assert message in line


async def test_an_unknown_host_is_named_as_the_cause() -> None:
    async def dial(*_: object) -> None:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    address = f"127.0.0.1:{reserve_port()}"
    async with ClusterClient(address, dial=dial) as cluster:
        with pytest.raises(OSError) as failure:
            await cluster.refresh()
    error = await explain_unreachable(address, cluster.options, failure.value)
    assert "not known. Check the host's name" in str(error)


def test_a_silent_listener_is_given_up(offline_cli: CommandRunner) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        failed = offline_cli(
            f"topics delete t --timeout 0.02 -b 127.0.0.1:{silent.getsockname()[1]}", status=1
        )
    assert failed.stderr.endswith("or raise --timeout.\n")


def test_a_timeout_may_be_endless(cli: CommandRunner, name: str) -> None:
    assert cli("cluster --timeout inf", status=None).stdout.startswith("cluster ")
    cli("topics create --timeout 1e9", name)


def test_tls_on_a_plain_port(cli: CommandRunner) -> None:
    failed = cli("topics list -X security.protocol=SSL", status=1)
    assert failed.stderr.endswith("does not use TLS. Pass -X security.protocol=PLAINTEXT.\n")


async def test_a_tls_port_without_tls_or_without_trust(offline_cli: CommandRunner) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    trustme.CA().issue_cert("127.0.0.1").configure_cert(context)
    async with await asyncio.get_running_loop().create_server(
        asyncio.Protocol, "127.0.0.1", 0, ssl=context
    ) as server:
        line = f"topics list --timeout {PATIENCE} -b 127.0.0.1:{server.sockets[0].getsockname()[1]}"
        assert "TLS. Pass -X security.protocol=SSL" in (await offline_cli.run(line, status=1)).stderr
        for words, status in ((line, 1), (line.replace("topics", "groups"), 5)):
            untrusted = await offline_cli.run(f"{words} -X security.protocol=SSL", status=status)
            assert "ssl.truststore.location" in untrusted.stderr


@only_apache
@pytest.mark.parametrize(("listener", "finding"), [("SSL", "TLS"), ("SASL_PLAINTEXT", "SASL login")])
def test_a_secured_listener_without_settings(
    cli: CommandRunner, apache_kafka: ApacheKafka, listener: str, finding: str
) -> None:
    (line,) = cli("topics list -b", apache_kafka.addresses[listener], status=1).stderr.splitlines()
    assert finding in line


async def test_the_port_of_a_controller(offline_cli: CommandRunner, tmp_path: Path) -> None:
    # The shared controller refuses anonymous clients once another test has made a user or an ACL.
    plan = plan_cluster(1, 2, tmp_path)
    controller, broker, _ = plan.nodes
    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path).start([controller, broker])
        for node, finding in ((controller, "port of a controller"), (broker, "speaks HTTP")):
            line = f"topics list --timeout {PATIENCE} -b 127.0.0.1:{node.node_port}"
            failed = await offline_cli.run(line, status=1)
            assert finding in failed.stderr
            assert failed.stderr.endswith("Use a port from the broker's `listeners`.\n")


async def test_a_cluster_that_starts_late_then_loses_a_broker_and_its_quorum(
    offline_cli: CommandRunner, tmp_path: Path
) -> None:
    plan = plan_cluster(1, 2, tmp_path)
    controller, first, second = plan.nodes
    address = f"127.0.0.1:{first.kafka_port}"
    topics = f"-b {address} --timeout {PATIENCE} topics"

    async def printed(line: str, expected: str) -> bool:
        return (await offline_cli.run(f"{topics} {line}")).stdout == expected

    async with AsyncExitStack() as stack:
        nodes = OwnNodes(plan, stack, tmp_path)
        await asyncio.gather(offline_cli.run(f"{topics} create whole"), nodes.start([controller, first]))
        await nodes.start([second])
        await offline_cli.run(f"{topics} create single -p 2 -r 1")
        await offline_cli.run(f"{topics} create double -p 2 -r 2")
        await nodes.stop(second)
        await until(lambda: printed("list --offline", "single\n"))
        await until(lambda: printed("list --under-replicated [dw]*", "double\n"))
        listed = await offline_cli.run(f"{topics} list single -o table")
        assert " ".join(listed.stdout.split()).endswith("single 2 1 - - - 1 1 offline delete")
        assert "warning: a partition has no leader" in listed.stderr
        assert (
            "has no leader" in (await offline_cli.run(f"{topics} truncate single --execute", status=1)).stderr
        )
        await nodes.stop(controller)
        assert await printed("list", "double\nsingle\nwhole\n")
        async with Target(address, timeout=PATIENCE) as target:
            target.timeout = 0.05
            with pytest.raises(OperationError, match=r"may still take effect.*quorum") as failure:
                await create_topic(target, "late")
        assert failure.value.kind is FailureKind.UNAVAILABLE


async def test_topics_are_managed_through_a_forwarded_port(
    offline_cli: CommandRunner, tmp_path: Path
) -> None:
    """The advertised address leads nowhere, as from outside a container."""
    plan = plan_cluster(1, 1, tmp_path)
    nowhere = f"127.0.0.1:{reserve_port()}"
    topics = f"-b {plan.bootstrap} --timeout {PATIENCE} topics"

    async def is_listed() -> bool:
        return (await offline_cli.run(f"{topics} list")).stdout == "t\n"

    async with AsyncExitStack() as stack:
        await OwnNodes(plan, stack, tmp_path, {"advertised.listeners": f"PLAINTEXT://{nowhere}"}).start(
            plan.nodes
        )
        await offline_cli.run(f"{topics} create t")
        await until(is_listed)
        assert (
            f"{nowhere} does not respond" in (await offline_cli.run(f"{topics} describe t -o table")).stderr
        )
        await offline_cli.run(f"{topics} delete t")


def test_a_client_file_with_a_section_for_each_cluster_is_refused(tmp_path):
    file = tmp_path / "client.ini"
    file.write_text("[default]\nbootstrap.servers=localhost:9099\n[consumer]\ngroup.id=billing\n")
    assert read_client_file(file) == {"bootstrap.servers": "localhost:9099"}
    file.write_text("[prod]\nbootstrap.servers=localhost:9099\n[dev]\nbootstrap.servers=localhost:9092\n")
    with pytest.raises(OperationError, match="has another value in a later section"):
        read_client_file(file)
