"""The settings and files that `--init` makes before the node runs. No node starts here."""

import asyncio
import json
import os
import shutil
import socket
from datetime import UTC, datetime, timedelta
from pathlib import Path
from uuid import UUID

import pytest
from msgspec.structs import replace

from cli.plain_arguments import read_arguments
from cli.run import gather_config, read_start
from kraft.credentials.certificate_folder import CertificateFolder
from kraft.process.events import HumanFormatter
from kraft.server.config import Address, ConfigError, NodeConfig, SecurityProtocol
from kraft.server.config.start import Start
from kraft.server.data_directories import FormatError, check_stays_secure, claim_directories
from kraft.server.joining import admission, applicant, entry, former_cluster, own_host
from kraft.server.joining.calls import ask
from kraft.server.joining.errors import JoinError
from kraft.server.joining.exchange import Application, Deferred, Question, Waiting
from kraft.server.joining.membership import ClusterSecrets, MembershipFile, read_membership, write_membership
from kraft.server.joining.own_host import choose_host, present_host, routed_interfaces
from kraft.server.joining.secure_files import SecureFiles
from kraft.server.joining.settings import member_config
from kraft.server.joining.tokens import MAX_ADDRESSES, founding_token, naming
from kraft.server.quorum.storage.journal import QuorumIdentity, Seat, Vote
from kraft.server.quorum.storage.state_file import encode_state
from kraft.server.transport.client.client import Peer
from logstore.checkpoints import MetaProperties, write_meta_properties
from logstore.disk.storage import LocalStorage
from tests.ports import undialed_port

MEMBER = MembershipFile(4, "cluster", ClusterSecrets("s" * 16, b"k", b"f"), "10.0.0.4", (Address("a", 9093),))


@pytest.fixture(autouse=True)
def quiet_and_quick(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(former_cluster, "WATCH_SECONDS", 0)
    monkeypatch.setattr(entry, "configure_logging", lambda _: None)  # pytest's handlers stay


def start_of(line: str, **environment: str) -> Start:
    options = read_arguments(["--log-dirs", "data", *line.split()])
    assert options is not None
    return read_start(options, environment)


def enter(line: str, **environment: str) -> NodeConfig:
    ports = f"--listeners CLIENTS://127.0.0.1:0 --node-listener 127.0.0.1:{undialed_port()}"
    config = entry.enter(start_of(f"{ports} {line}", **environment))
    assert config is not None
    return config


@pytest.mark.parametrize(
    ("line", "host", "bound", "advertised"),
    [
        ("", "10.0.0.4", (":9092", ":9093"), ("10.0.0.4:9092", "10.0.0.4:9093")),
        ("--port 9094", "b", (":9094", ":9095"), ("b:9094", "b:9095")),
        ("", "127.0.0.2", ("127.0.0.2:9092", "127.0.0.2:9093"), ("127.0.0.2:9092", "127.0.0.2:9093")),
        ("--listeners X://:1 --node-listener :2", "b", (":1", ":2"), ("b:1", "b:2")),
        ("--advertised-listeners PLAINTEXT://c:1", "b", (":9092", ":9093"), ("c:1", "b:9093")),
        ("--controller-quorum-voters 4@localhost:7", "b", (":9092", ":7"), ("b:9092", "b:7")),
        ("--listeners A://:1,C://:2 --set controller.listener.names=C", "b", (":1", ":2"), ("b:1", "b:2")),
    ],
)
@pytest.mark.linux
def test_the_addresses_of_a_member(line: str, host: str, bound: tuple, advertised: tuple) -> None:
    network = member_config(start_of(line), replace(MEMBER, host=host)).network
    assert (str(network.listeners[0].address), str(network.node_listener)) == bound
    assert (str(network.advertised_listeners[0].address), str(network.advertised_node_listener)) == advertised


def test_the_default_host_is_on_the_way_to_the_cluster() -> None:
    assert choose_host([Address("127.0.0.1", 9093)]) == "127.0.0.1"
    assert present_host("localhost", []) == "localhost"
    table = """Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
        docker0 000011AC 00000000 0001 0 0 0 0000FFFF 0 0 0
        wlan0 00000000 0101A8C0 0003 0 0 600 00000000 0 0 0
        eth0 00000000 0100000A 0003 0 0 100 00000000 0 0 0
        eth0 0000000A 00000000 0001 0 0 100 00FFFFFF 0 0 0"""
    assert routed_interfaces(table) == ["eth0", "wlan0", "docker0"]
    assert routed_interfaces(table, default_only=True) == ["eth0", "wlan0"]


def test_a_member_that_has_lost_its_address_waits_for_the_network(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The loopback interface stands for a bridge of containers, and later for the machine's network."""
    routes = Path("routes")
    looks = []
    routes.write_text("Iface\nlo 000011AC 00000000 0001 0 0 0 0000FFFF 0 0 0")
    monkeypatch.setattr(own_host, "_ROUTES", routes)
    monkeypatch.setattr(own_host, "_is_routable", lambda _: True)
    monkeypatch.setattr(own_host, "_source_towards", lambda _: None)  # the real machine's routes
    monkeypatch.setattr(entry, "ADDRESS_POLL", 0)

    def look(*arguments) -> str | None:
        looks.append(present_host(*arguments))
        if len(looks) == 3:
            routes.write_text("Iface\nlo 00000000 0100000A 0003 0 0 100 00000000 0 0 0")
        return looks[-1]

    monkeypatch.setattr(entry, "present_host", look)
    write_membership("data", replace(MEMBER, host="192.0.2.4", others=(), has_served=True))
    assert entry.stored_config(start_of("")).network.advertised_node_listener.host == "192.0.2.4"
    assert entry.enter(start_of("--host b")).network.advertised_node_listener.host == "b"
    assert "join.waits_for_address" not in caplog.messages
    caplog.clear()
    config = entry.enter(start_of("--set controller.quorum.standalone=true"))
    assert config.network.advertised_node_listener.host == "127.0.0.1"
    assert config.former_address == Address("192.0.2.4", 9093)
    waits, changed = map(HumanFormatter().format, caplog.records)
    assert "join.waits_for_address" in waits
    assert "--host" in waits
    assert "join.host_changed" in changed
    caplog.clear()
    write_membership("data", replace(read_membership("data"), host="127.0.0.1"))  # as the running node does
    entry.enter(start_of("--set controller.quorum.standalone=true"))
    assert caplog.messages == []


def test_a_first_node_without_a_default_route_says_that_it_guesses(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    Path("routes").write_text("Iface")
    monkeypatch.setattr(own_host, "_ROUTES", Path("routes"))
    line = f"--init --listeners CLIENTS://127.0.0.1:0 --node-listener :{undialed_port()}"
    entry.enter(start_of(line))
    assert caplog.messages == ["join.host_guessed", "join.founded"]
    caplog.clear()
    entry.enter(start_of(f"{line} --host 127.0.0.1"))
    shutil.rmtree("data")
    entry.enter(start_of(f"{line} --host 127.0.0.1"))
    assert warnings_in(caplog) == []


def warnings_in(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [each.getMessage() for each in caplog.records if each.levelname == "WARNING"]


def test_a_restarted_node_warns_until_another_has_joined(caplog: pytest.LogCaptureFixture) -> None:
    """An early snapshot looks like a node that nobody has joined."""
    enter("--init")
    write_membership("data", replace(read_membership("data"), has_served=True))
    enter("--init")
    enter("")
    assert warnings_in(caplog) == ["join.alone"] * 2
    assert all("restored" in each for each in map(HumanFormatter().format, caplog.records[-2:]))
    caplog.clear()
    write_membership("data", replace(read_membership("data"), others=MEMBER.others))
    enter("--init")
    assert caplog.messages == []


@pytest.mark.parametrize("by_token", [False, True])
def test_a_declared_single_node_never_warns(by_token: bool, caplog: pytest.LogCaptureFixture) -> None:
    address = f"127.0.0.1:{undialed_port()}"
    line = f"--init --host 127.0.0.1 --listeners CLIENTS://127.0.0.1:0 --node-listener {address}"
    line += " --set listener.security.protocol.map=CLIENTS:PLAINTEXT"
    variables = {"KRAFT_CONTROLLER_QUORUM_STANDALONE": "true"}
    if by_token:
        variables = {"KRAFT_JOIN_SECRET": "s" * 32, "KRAFT_JOIN_NODES": address}
    first = entry.enter(start_of(line, **variables))
    write_membership("data", replace(read_membership("data"), has_served=True))
    again = entry.enter(start_of(line, **variables))
    assert first.is_set_up_single
    assert again.is_set_up_single
    assert first.warnings == again.warnings == ()
    assert warnings_in(caplog) == []


def test_a_token_always_names_its_own_node() -> None:
    nodes = [Address("a", port) for port in range(1, MAX_ADDRESSES + 2)]
    assert naming(nodes[3], nodes) == tuple(nodes[:-1])
    assert naming(nodes[-1], nodes) == (*nodes[:-2], nodes[-1])


@pytest.mark.parametrize(
    ("key", "value", "warning"),
    [
        ("super.users", "User:ops", "Add User:admin"),
        ("super.users", "User:ops;User:admin", None),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256", "Add SCRAM-SHA-512"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512", None),
    ],
)
def test_a_given_value_replaces_the_default_of_a_secure_node(
    key: str, value: str, warning: str | None
) -> None:
    config = enter(f"--init --secure --set {key}={value}")
    assert config.static[key] == value
    assert [warning in each for each in config.warnings] == ([True] if warning else [])


def test_a_cluster_of_an_earlier_release_keeps_its_admin_until_told_otherwise() -> None:
    enter("--init --secure")
    path = Path("data/membership.json")
    stored = json.loads(path.read_text())
    del stored["keeps_defaults"]
    path.write_text(json.dumps(stored))
    line = "--init --set super.users=User:ops --set sasl.enabled.mechanisms=SCRAM-SHA-512"
    kept = enter(line)
    assert kept.static["super.users"] == "User:admin;User:ops"
    assert set(kept.static["sasl.enabled.mechanisms"].split(",")) == {"SCRAM-SHA-256", "SCRAM-SHA-512"}
    assert ["secure.defaults.keep=false" in each for each in kept.warnings] == [True, True]
    assert enter("--init --set super.users=User:ops;User:admin").warnings == ()
    dropped = enter(f"{line} --set secure.defaults.keep=false").static
    assert (dropped["super.users"], dropped["sasl.enabled.mechanisms"]) == ("User:ops", "SCRAM-SHA-512")


@pytest.mark.parametrize("secure", [False, True])
def test_only_a_secure_member_demands_tls_of_added_listeners(secure: bool) -> None:
    assert enter("--init --secure" if secure else "--init").requires_tls is secure


def test_a_secure_directory_never_starts_open() -> None:
    enter("--init --secure")
    authority = Path("data/certificates/ca.pem").read_text()
    plain = gather_config(
        read_arguments(["--log-dirs", "data", "--node-id", "1"]), {"KRAFT_CLUSTER_SECRET": "s" * 16}
    )
    check_stays_secure(plain)  # the secure start has never served
    Path("data/membership.json").unlink()
    with pytest.raises(FormatError, match="data of a secure cluster"):
        enter("--init")
    tls = "--set ssl.keystore.type=PEM --set ssl.keystore.location=data/certificates/nodes/node.pem"
    with pytest.raises(FormatError, match="data of a secure cluster"):
        enter(f"--init {tls} --set listener.security.protocol.map=CLIENTS:SSL")
    with pytest.raises(FormatError, match="with --init --secure"):
        claim_directories(LocalStorage(), plain)
    assert read_membership("data") is None
    assert enter("--init --secure").needs_login
    assert Path("data/certificates/ca.pem").read_text() == authority


def test_tls_without_logins_opens_only_the_directory_of_a_configured_node() -> None:
    enter("--init --secure")
    Path("data/membership.json").unlink()
    line = (
        "--log-dirs data --node-id 1 --listeners SSL://localhost:9092 --set ssl.keystore.type=PEM "
        "--set ssl.keystore.location=data/certificates/nodes/node.pem"
    )
    configured = gather_config(read_arguments(line.split()), {"KRAFT_CLUSTER_SECRET": "s" * 16})
    with pytest.raises(FormatError, match="data of a secure cluster"):
        check_stays_secure(configured)
    Path("data/secure").unlink()  # `kraft certificates` leaves the other files too
    check_stays_secure(configured)


def test_only_the_folders_that_hold_nothing_but_secrets_are_private() -> None:
    umask = os.umask(0o022)
    try:
        enter("--init --secure")
        SecureFiles("data").write_clients("localhost:9092", "secret")
        SecureFiles("joined").adopt(SecureFiles("data").authority())
    finally:
        os.umask(umask)
    private = ("data/clients", "data/certificates/nodes")
    shared = ("data", "data/certificates", "joined/certificates")
    assert [Path(each).stat().st_mode & 0o777 for each in private] == [0o700, 0o700]
    assert [Path(each).stat().st_mode & 0o777 for each in shared] == [0o755] * 3, "clients read ca.pem"


def test_a_founder_keeps_its_identity_and_founds_only_while_it_is_alone() -> None:
    first = enter("--init")
    again = enter("--init")
    assert (first.node_id, first.cluster.cluster_id) == (1, again.cluster.cluster_id)
    assert first.cluster.secret == again.cluster.secret
    assert first.settings["autopilot.enable"] is first.settings["controller.quorum.standalone"] is True
    assert Path("data/membership.json").stat().st_mode & 0o777 == 0o600
    write_membership("data", replace(read_membership("data"), others=(Address("b", 9093),)))
    later = enter("--init")
    assert not later.settings["controller.quorum.standalone"]
    assert later.cluster.bootstrap_servers == (Address("b", 9093),)


def test_a_member_needs_neither_flag_nor_token() -> None:
    write_membership("data", MEMBER)
    assert enter("--join gone").node_id == enter("", KRAFT_JOIN="garbage").node_id == enter("").node_id == 4
    options = read_arguments(["--log-dirs", "data", "--node-listener", "127.0.0.1:1"])
    assert gather_config(options, {}).cluster.cluster_id == "cluster"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("--init", "has joined cluster cluster as node 4"),
        ("--join other", "belongs to cluster cluster, and the join token is for cluster"),
        ("--join gone --secure", "created without --secure"),
        ("--node-id 5", "belongs to node 4"),
        ("--set cluster.id=x", "belongs to cluster cluster"),
    ],
)
def test_a_member_refuses_what_contradicts_its_data(line: str, expected: str) -> None:
    write_membership("data", MEMBER)
    Path("other").write_text(founding_token([Address("a", 1)], is_secure=False).text)
    with pytest.raises((JoinError, ConfigError), match=expected):
        enter(line)
    assert (os.listdir("data"), read_membership("data")) == (["membership.json"], MEMBER)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("--join missing", "cannot read missing"),
        ("--join plain --secure", "without security"),
        ("--init --role broker", "only a controller can create a cluster"),
        ("--init --controller-quorum-voters 1@a:1,2@b:1", "chooses its voters"),
        ("--init --secure --listeners PLAINTEXT://127.0.0.1:0", "PLAINTEXT has no TLS"),
        ("--init --port 65535", "Use 1 to 65534"),
        ("--init --host 0.0.0.0", "cannot connect"),
        ("--init --host a:9092", "cannot connect"),
        ("--init --host=", "cannot connect"),
    ],
)
def test_a_wrong_first_start_stores_nothing(line: str, expected: str) -> None:
    Path("plain").write_text(founding_token([Address("a", 1)], is_secure=False).text)
    with pytest.raises((JoinError, ConfigError), match=expected):
        enter(line)
    assert not Path("data").exists()


def test_the_flags_of_a_member_are_refused_on_a_plain_node() -> None:
    with pytest.raises(ConfigError, match="need --init or --join"):
        gather_config(read_arguments(["--log-dirs", "data", "--node-id", "1", "--secure"]), {})


def test_a_damaged_membership_is_not_replaced() -> None:
    Path("data").mkdir()
    Path("data/membership.json").write_bytes(b'{"node_id": \xff')
    with pytest.raises(JoinError, match="is damaged"):
        enter("--init")


def test_a_secure_node_renews_its_certificate_alone() -> None:
    config = enter("--init --secure")
    files = SecureFiles("data")
    now = datetime.now(UTC)
    assert dict(config.network.protocols) == {
        "CLIENTS": SecurityProtocol.SASL_SSL,
        "NODE": SecurityProtocol.SSL,
    }
    for name in ("certificates/ca.key", "certificates/nodes/node.pem", "initial-users.json"):
        assert Path("data", name).stat().st_mode & 0o777 == 0o600
    assert [files.renew(config, now + timedelta(days)) for days in (0, 240, 250, 251)] == [
        False,
        False,
        True,
        False,
    ]
    assert not files.renew(config, now), "a certificate from a clock that was ahead is valid too"
    assert [files.renew(config, now + timedelta(days)) for days in (3600, 3601)] == [True, False]
    folder = CertificateFolder(Path("data/certificates"), now)
    enter("--init --advertised-listeners CLIENTS://moved.example:1")
    assert "moved.example" in folder.read("node", "node").hosts


@pytest.mark.parametrize("flags", ["--init", "--init --join token"])
async def test_a_founder_without_its_disk_does_not_found_beside_its_cluster(
    flags: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(former_cluster, "WATCH_SECONDS", 60)
    port = undialed_port()
    Path("token").write_text(founding_token([Address("127.0.0.1", port)], is_secure=False).text)
    peer = Peer(2, "cluster", b"0" * 16, 1, ("127.0.0.1", port))
    peer.start()
    try:
        with pytest.raises(JoinError, match="is looking for a member of its cluster"):
            await asyncio.to_thread(enter, f"{flags} --node-listener 127.0.0.1:{port}")
    finally:
        await peer.close()
    assert not Path("data").exists()


async def test_a_waiting_node_keeps_few_connections(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(applicant, "MAX_CALLERS", 2)
    address = Address("127.0.0.1", undialed_port())
    token = founding_token([address], is_secure=False)
    async with applicant.listening(address, token, "attempt"), asyncio.timeout(60):
        callers = []
        for _ in range(3):
            callers.append(await asyncio.open_connection(*address))
            reader, writer = callers[-1]
            writer.write(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n")
            assert (await reader.readuntil(b"waiting to join\n")).startswith(b"HTTP/1.1 503 ")
        assert await callers[0][0].read() == b""
        assert await ask(address, token, Question(), 60) == Waiting("attempt")
        for _, writer in callers:
            writer.close()


def test_only_the_data_of_a_whole_cluster_found_one() -> None:
    Path("data/orders-0").mkdir(parents=True)
    write_meta_properties(LocalStorage(), "data", MetaProperties(5, "cluster", "directory"))
    with pytest.raises(JoinError, match="a broker whose controllers are elsewhere"):
        enter("--init")
    Path("data/__cluster_metadata-0").mkdir()
    state = Path("data/__cluster_metadata-0/quorum-state")
    state.write_text(encode_state(Vote(1, 5), QuorumIdentity((5, 6, 7), None)))
    with pytest.raises(JoinError, match="controllers 5, 6, 7"):
        enter("--init")
    state.write_text(encode_state(Vote(1, 5), QuorumIdentity((), None, Seat(UUID(int=1)))))
    with pytest.raises(JoinError, match="other voters"):
        enter("--init")
    with pytest.raises(JoinError, match="leave out --secure"):
        enter("--init --secure", KRAFT_CLUSTER_SECRET="the secret of before")
    assert read_membership("data") is None
    state.write_text(encode_state(Vote(1, 5), None))  # as 0.1.0 has written it
    config = enter("--init", KRAFT_CLUSTER_SECRET="the secret of before")
    assert (config.node_id, config.cluster.cluster_id) == (5, "cluster")
    assert enter("--init").cluster.secret.reveal() == b"the secret of before"


def test_a_restart_also_asks_the_nodes_of_a_newer_token() -> None:
    write_membership("data", MEMBER)
    newer = replace(founding_token([Address("z", 1)], is_secure=False), cluster_id="cluster")
    assert enter("", KRAFT_JOIN=newer.text).cluster.bootstrap_servers == (Address("a", 9093), Address("z", 1))


async def test_a_slow_applicant_is_asked_to_wait_and_not_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(admission, "CHECK_TIMEOUT", 0.05)
    with socket.create_server(("127.0.0.1", 0)) as starved:
        address = Address(*starved.getsockname())
        member = admission.JoinAdmission(address, None, None, None, None, None)
        answer = await member._admit(
            founding_token([address], is_secure=False), Application(address, "attempt")
        )
    assert isinstance(answer, Deferred)
