"""`kraft certificates`, judged by handshakes of OpenSSL with its strict checks."""

import codecs
import contextlib
import ssl
import stat
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from kafkawire.codec.properties import escaped_properties, unescape
from kraft.credentials.certificate_folder import CertificateFolder
from kraft.credentials.client_forms import java_properties
from kraft.launch.secure.local_security import LocalSecurity
from kraft.sdk.settings import parse_settings
from kraft.sdk.settings.security import security_of
from tests.admin.support import CommandRunner

cli = CommandRunner()
FOLDER = Path("certificates")
TRUST = FOLDER / "ca.pem"
NODE = FOLDER / "nodes/b1.pem"
CLIENT = FOLDER / "clients/ann.pem"


@pytest.fixture(autouse=True)
def made(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    cli("certificates node b1 Kafka.example.com 10.0.0.1,[::1] bücher.example")
    cli("certificates client ann --days 10")


def handshake(node: Path = NODE, client: Path = CLIENT, trust: Path = TRUST, host: str = "10.0.0.1") -> None:
    """A mutual handshake in memory. Raises ssl.SSLError."""
    there = ssl.MemoryBIO()
    back = ssl.MemoryBIO()
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    calling = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for context, store in ((serving, node), (calling, client)):
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        context.load_verify_locations(trust)
        context.load_cert_chain(store)
    ends = (
        calling.wrap_bio(back, there, server_hostname=host),
        serving.wrap_bio(there, back, server_side=True),
    )
    for end in ends * 2:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    assert all(end.getpeercert() for end in ends)


def contents() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in FOLDER.rglob("*") if path.is_file()}


def copy_of(path: Path, name: str) -> Path:
    Path(name).write_bytes(path.read_bytes())
    return Path(name)


def days_left() -> dict[str, int]:
    listed = cli.json("certificates list")["certificates"]
    return {each["name"]: each["days_left"] for each in listed if each["kind"] != "authority"}


@pytest.mark.parametrize("host", ["kafka.example.com", "10.0.0.1", "::1", "bücher.example"])
def test_a_node_is_valid_at_each_host_and_as_a_client_of_other_nodes(host: str) -> None:
    handshake(host=host)
    handshake(host=host, client=NODE)


def test_other_hosts_and_a_client_as_a_server_are_refused() -> None:
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        handshake(host="10.0.0.2")
    with pytest.raises(ssl.SSLCertVerificationError, match=r"purpose|mismatch"):
        handshake(node=CLIENT, host="ann")


def test_only_the_trust_store_is_public_even_after_a_renewal() -> None:
    NODE.chmod(0o644)
    cli("certificates renew")
    modes = {path: stat.S_IMODE(path.stat().st_mode) for path in contents()}
    assert modes == {TRUST: 0o644, FOLDER / "ca.key": 0o600, NODE: 0o600, CLIENT: 0o600}
    assert "PRIVATE" not in TRUST.read_text()


def test_a_renewal_keeps_hosts_and_lifetime_and_never_writes_into_the_old_file() -> None:
    before = contents()
    with CLIENT.open("rb") as opened:
        assert cli("certificates renew --within 30d -o name").stdout == "ann\n"
        assert opened.read() == before[CLIENT]
    assert [path for path, data in contents().items() if data != before[path]] == [CLIENT]
    assert cli("certificates renew --within 1d").stdout == "nothing to renew\n"
    cli("certificates renew b1 --days 50")
    assert days_left() == {"b1": 49, "ann": 9}
    handshake(host="bücher.example")


def test_no_certificate_outlives_its_authority() -> None:
    assert "expires when its certificate authority does" in cli("certificates renew b1 --days 9000").stderr
    assert days_left()["b1"] == 3649


def test_a_rollover_never_parts_the_files_of_two_successive_steps() -> None:
    first_trust = copy_of(TRUST, "t1")
    first_client = copy_of(CLIENT, "c1")
    first_key = contents()[FOLDER / "ca.key"]
    for _ in range(2):  # a repeated step changes nothing
        cli("certificates rollover trust")
        assert TRUST.read_text().count("BEGIN") == 2
    cli("certificates renew")
    handshake(trust=first_trust)
    assert "step `issue` first" in cli("certificates rollover retire", status=1).stderr
    assert cli("certificates rollover issue -o name").stdout == "b1\nann\n"
    assert cli("certificates rollover issue -o name").stdout == ""
    handshake(client=first_client)
    cli("certificates rollover retire")
    handshake()
    with pytest.raises(ssl.SSLError):
        handshake(client=first_client)
    assert first_key in contents().values()


@pytest.mark.parametrize(
    ("line", "status", "reason"),
    [
        ("authority", 1, "never overwritten"),
        ("rollover issue", 1, "Begin with the step `trust`"),
        ("rollover retire", 1, "Begin with the step `trust`"),
        ("renew an", 1, "Did you mean 'ann'"),
        ("renew --within 30", 2, "not a duration"),
        ("list --dir elsewhere", 1, "has no certificate authority"),
        ("client ../ca", 2, "not a valid name"),
        ("node b2 host:9092", 2, "without a port"),
        ("node b2 0.0.0.0", 2, "advertised host"),
        ("node b2 10.0.0.300", 2, "neither a host name nor an address"),
        ("node b2 ''", 2, "neither a host name nor an address"),
        ("node b2 --dir certificates/ca.pem", 2, "ca.pem"),
    ],
)
def test_a_mistake_gets_one_line_and_changes_nothing(line: str, status: int, reason: str) -> None:
    before = contents()
    (error,) = cli(f"certificates {line}", status=status).stderr.splitlines()
    assert reason in error
    assert contents() == before


def test_a_lost_or_damaged_key_is_not_replaced() -> None:
    key = FOLDER / "ca.key"
    key.write_bytes(TRUST.read_bytes())
    assert "lacks the unencrypted EC key" in cli("certificates renew", status=1).stderr
    key.unlink()
    assert "ca.key is missing" in cli("certificates node b2", status=1).stderr
    assert days_left() == {"b1": 364, "ann": 9}


def test_files_that_an_editor_saved_are_read() -> None:
    for path, data in contents().items():
        path.write_bytes(codecs.BOM_UTF8 + data.replace(b"\n", b"\r\n").rstrip())
    assert cli("certificates renew -o name").stdout == "b1\nann\n"


def test_concurrent_commands_share_one_authority() -> None:
    folder = CertificateFolder(Path("new"), datetime.now(UTC))

    def issue(name: str) -> Path:
        with folder.locked():
            return folder.issue("node", name, ["10.0.0.1"]).path

    with ThreadPoolExecutor(4) as threads:
        for path in list(threads.map(issue, "abcd")):
            handshake(path, path, folder.trust_store)


@pytest.mark.parametrize(("age", "same_authority"), [(30, True), (400, True), (4000, False)])
@pytest.mark.linux
def test_a_kept_cluster_renews_what_has_expired(age: int, same_authority: bool) -> None:
    old = LocalSecurity(Path("data"), "127.0.0.1:9092", datetime.now(UTC) - timedelta(days=age))
    trusted = old.authority.read_text()
    new = LocalSecurity(Path("data"), "127.0.0.2:9092")
    store = Path(new.node_settings({})["ssl.keystore.location"])
    handshake(store, store, new.authority, "127.0.0.2")
    assert (new.authority.read_text() == trusted) == same_authority


def test_a_path_survives_javas_properties() -> None:
    path = "/tmp/a b\\n/größe=🔒"
    text = java_properties({"key": path})
    assert text.isascii()
    assert [unescape(value) for _, _, value in escaped_properties(text)] == [path]


def test_the_printed_lines_configure_a_node_and_a_client() -> None:
    lines = cli("certificates node b2 ::1").stdout.partition("# For every")[1:]
    Path("server.properties").write_text("".join(lines) + f"node.id=1\ncluster.secret={'s' * 32}\n")
    assert "is valid" in cli("configs check server.properties").stdout
    for part in cli("certificates client bob").stdout.split("\n\n")[1:]:
        Path("client.properties").write_text(part)
        settings = parse_settings(Path("client.properties"), {"bootstrap_servers": "b2:9092"})
        assert security_of(settings).tls.get_ca_certs()
