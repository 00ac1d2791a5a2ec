"""Secure members keep their certificates and their authority, without processes and in virtual time."""

import contextlib
import functools
import itertools
import shutil
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import rsa

from cli.plain_arguments import read_arguments
from cli.run import read_start
from kraft.credentials.certificate_folder import CertificateFolder
from kraft.credentials.certificates import CertifiedKey, Validity, issue_client, make_authority
from kraft.credentials.shared_authority import SharedAuthority, Version
from kraft.server.config import Address
from kraft.server.joining.certificate_keeper import CHECK_INTERVAL, CertificateKeeper
from kraft.server.joining.exchange import Comparison, Standing
from kraft.server.joining.membership import ClusterSecrets, MembershipFile, write_membership
from kraft.server.joining.secure_files import MAX_KEPT_HOSTS, SecureFiles
from kraft.server.joining.settings import member_config
from tests.joining.nodes import kraft

DAY = 86_400


@functools.cache
def shakes_hands(store: Path, _content: str, trusted: str, host: str) -> bool:
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(store)
    client = ssl.create_default_context(cadata=trusted)
    client.verify_flags |= ssl.VERIFY_X509_STRICT
    there = ssl.MemoryBIO()
    back = ssl.MemoryBIO()
    calling = client.wrap_bio(back, there, server_hostname=host)
    for side in (calling, server.wrap_bio(there, back, server_side=True), calling):
        try:
            with contextlib.suppress(ssl.SSLWantReadError):
                side.do_handshake()
        except ssl.SSLCertVerificationError:
            return False
    return calling.version() is not None


class Member:
    """A node's keeper, with its `Clock` and its `KnownNodes`."""

    voters = 3

    def __init__(self, cluster: Cluster, directory: Path, flags: tuple[str, ...] = ()) -> None:
        self.cluster = cluster
        self.directory = directory
        self.is_on = True
        self.is_served = True
        self.skew = 0.0
        stored = MembershipFile(1, "c", ClusterSecrets("s" * 16, b"", b""), directory.name, is_secure=True)
        write_membership(str(directory), stored)
        start = read_start(read_arguments(["--log-dirs", str(directory), *flags]), {})
        self.config = member_config(start, stored)
        self.address = self.config.network.advertised_node_listener
        self.files = SecureFiles(str(directory))
        self.folder = self.files.folder()
        self.keeper = CertificateKeeper(self.config, self, self)

    def monotonic(self) -> float:
        return self.cluster.elapsed

    def wall_ms(self) -> int:
        return int((datetime.now(UTC).timestamp() + self.cluster.days * DAY + self.skew) * 1000)

    def others(self) -> list[Address]:
        return [each.address for each in self.cluster.members if each is not self]

    async def compare(self, address: Address, version: Version) -> Standing | None:
        self.cluster.questions += 1
        (other,) = (each for each in self.cluster.members if each.address == address)
        return await other.keeper.answer(Comparison(self.address, version)) if other.is_on else None

    @property
    def trusted(self) -> str:
        return self.folder.trust_store.read_text()

    def contents(self) -> dict[Path, bytes]:
        return {each: each.read_bytes() for each in self.folder.path.rglob("*.*")}

    def is_accepted_by(self, trusted: str, host: str = "") -> bool:
        """Whether a strict client with this trust store accepts the node, at the true time."""
        store = self.folder.key_store("node", "node")
        return shakes_hands(store, store.read_text(), trusted, host or self.address.host)

    async def rollover(self, *words: object, status: int = 0) -> str:
        return await kraft(
            "certificates", "rollover", *words, "--yes", "--dir", self.folder.path, status=status
        )


class Cluster:
    """Three members, whose authority was made `age` days ago. `days` moves all clocks."""

    def __init__(self, root: Path, age: float = 0) -> None:
        self.elapsed = 0.0
        self.days = 0.0
        self.questions = 0
        self.members = [Member(self, root / name) for name in "abc"]
        founded = datetime.now(UTC) - timedelta(days=age)
        self.members[0].files.folder(founded).make_authority()
        for each in self.members:
            each.files.adopt(self.members[0].files.authority())
            each.files.renew(each.config, founded)

    async def run(self, rounds: int = 10, *, is_serving: bool = True) -> None:
        """If the cluster `is_serving`, each running member accepts each other member after every check."""
        for _ in range(rounds):
            self.elapsed += CHECK_INTERVAL
            running = [each for each in self.members if each.is_on]
            for each in running:
                await each.keeper.check()
                assert not is_serving or self.accepts(each)

    def accepts(self, member: Member) -> bool:
        others = (each for each in self.members if each.is_on)
        return all(
            member.is_accepted_by(each.trusted) and each.is_accepted_by(member.trusted) for each in others
        )

    def issuers(self) -> set[x509.Certificate]:
        return {each.folder.issuer() for each in self.members if each.is_on}


def logged(caplog: pytest.LogCaptureFixture, event: str) -> list[str]:
    return [each.kraft_fields["reason"] for each in caplog.records if each.getMessage() == event]


# -- a wrong clock --------------------------------------------------------------------------------


@pytest.mark.parametrize("days", [-730, -20, 300, 730, 5000])
async def test_a_wrong_clock_leaves_a_certificate_that_is_good_at_the_true_time(
    tmp_path: Path, days: int
) -> None:
    cluster = Cluster(tmp_path, age=50)
    node = cluster.members[0]
    node.skew = days * DAY
    await cluster.run(2)
    node.skew = 0
    before = node.contents()
    await cluster.run(1)
    assert node.contents() == before


@pytest.mark.parametrize("days", [-730, 5000])
async def test_a_clock_outside_the_authoritys_time_gets_one_line_and_changes_no_file(
    tmp_path: Path, days: int, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = Cluster(tmp_path)
    node = cluster.members[0]
    node.skew = days * DAY
    before = node.contents()
    await cluster.run(3)
    (line,) = logged(caplog, "certificate.not_renewed")
    assert "Correct the clock" in line
    assert node.contents() == before


@pytest.mark.parametrize(("age", "word"), [(-300, "not valid yet"), (3700, "expired")])
async def test_the_advice_for_an_invalid_authority_works(
    tmp_path: Path, age: int, word: str, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = Cluster(tmp_path, age)
    await cluster.run(1, is_serving=False)
    assert word in await kraft("certificates", "list", "--dir", cluster.members[0].folder.path)
    _, *advice = logged(caplog, "certificate.not_renewed")[0].split("`")[1].split()
    await kraft(*advice, "--yes")
    await cluster.run(is_serving=False)
    assert all(map(cluster.accepts, cluster.members))


# -- names ----------------------------------------------------------------------------------------


async def test_renewal_keeps_the_names_of_the_setting_and_of_the_operator(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    node = Member(cluster, tmp_path / "a", ("--set", "node.certificate.hosts=lb.example, 10.0.0.9"))
    node.folder.issue("node", "node", ["a", "alias.example"], days=100)
    await node.keeper.check()
    cluster.days = 250
    await cluster.run(1)
    assert node.folder.read("node", "node").expires > datetime.now(UTC) + timedelta(days=600)
    assert all(
        node.is_accepted_by(node.trusted, each) for each in ("lb.example", "10.0.0.9", "alias.example")
    )


async def test_renewal_keeps_a_limited_number_of_names(tmp_path: Path) -> None:
    node = Cluster(tmp_path).members[0]
    node.folder.issue("node", "node", [f"old-{each}" for each in range(2 * MAX_KEPT_HOSTS)])
    await node.keeper.check()
    assert sum(each.startswith("old-") for each in node.folder.read("node", "node").hosts) == MAX_KEPT_HOSTS


async def test_the_admins_files_follow_address_and_authority_unless_edited_or_deleted(tmp_path: Path) -> None:
    node = Cluster(tmp_path).members[0]
    clients = node.directory / "clients"
    node.files.write_clients("old:9092", "password")
    (clients / "admin.librdkafka.conf").unlink()
    edited = clients / "admin.kraft.properties"
    edited.write_text(edited.read_text().replace("old:9092", "old:9092,b:9092"))
    node.folder.trust_next_authority()
    node.files.update_clients("[fd00::1]:9092", "password")
    texts = {each.name: each.read_text() for each in clients.iterdir()}
    assert "old:9092,b:9092" in texts.pop(edited.name)
    assert ["[fd00::1]:9092" in each for each in texts.values()] == [True] * 4
    assert node.trusted in texts["admin.franz-go.go"]


# -- a rollover -----------------------------------------------------------------------------------


async def test_one_command_replaces_the_authority_and_gives_clients_time(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    a, b, c = cluster.members
    await cluster.run(2)
    assert cluster.questions == 0
    old = a.trusted
    b.folder.issue("client", "billing")
    await a.rollover("start")
    both = a.trusted
    cluster.days = 6.9
    await cluster.run(4)
    assert all(each.trusted == both and each.is_accepted_by(old) for each in (a, b, c))
    # The others go on without the node that has begun.
    a.is_on = False
    cluster.days = 7.1
    await cluster.run()
    assert all(each.trusted == both and not each.is_accepted_by(old) for each in (b, c))
    assert b.folder.of_other_authorities() == []
    cluster.days = 14.1
    await cluster.run(4)
    assert b.trusted == c.trusted == both.removeprefix(old)

    a.is_on = True
    await cluster.run(2, is_serving=False)
    assert a.trusted == b.trusted
    assert cluster.accepts(a)
    cluster.questions = 0
    await cluster.run(2)
    assert cluster.questions == 0


async def test_a_node_that_nobody_calls_fetches_the_authority_that_it_has_missed(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    a, _, c = cluster.members
    c.is_on = False
    c.is_served = False
    await a.rollover("start", "--wait", "0")
    await cluster.run()
    await c.keeper.check()
    assert c.trusted == a.trusted
    assert cluster.accepts(c)


async def test_one_clock_that_is_ahead_does_not_shorten_the_clients_time(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = Cluster(tmp_path)
    old = cluster.issuers()
    await cluster.members[0].rollover("start")
    cluster.members[1].skew = 100 * DAY
    await cluster.run()
    assert cluster.issuers() == old
    assert ["check the clocks" in each for each in logged(caplog, "rollover.waiting")] == [True]


async def test_a_node_that_cannot_store_a_step_holds_the_rollover_and_is_named(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = Cluster(tmp_path)
    a, _, c = cluster.members
    old = cluster.issuers()
    c.folder.next_key.symlink_to(c.folder.trust_store / "no folder")
    await a.rollover("start", "--wait", "0")
    await cluster.run()
    assert cluster.issuers() == old
    assert {each.partition(" ")[2][:9] for each in logged(caplog, "rollover.waiting")} == {
        "node at c",
        "node cann",
    }
    c.folder.next_key.unlink()
    await cluster.run(12)
    assert len(cluster.issuers() - old) == len(c.folder.authorities()) == 1


async def test_two_commands_at_once_end_with_one_authority(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    old = cluster.issuers()
    for each in cluster.members[:2]:
        await each.rollover("start", "--wait", "0")
    await cluster.run(14)
    assert len(cluster.issuers() - old) == len({each.trusted for each in cluster.members}) == 1


async def test_single_steps_in_any_nodes_folder_reach_all_nodes(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    old = cluster.members[0].trusted
    for node, step in zip(cluster.members, ("trust", "issue", "retire"), strict=True):
        assert "every node" not in await node.rollover(step)
        await cluster.run(4)
        assert SharedAuthority(node.folder).progress().next_step is None
    assert not any(each.is_accepted_by(old) or old in each.trusted for each in cluster.members)


async def test_a_trust_store_without_the_nodes_authority_is_logged_and_does_not_spread(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = Cluster(tmp_path)
    a, b, _ = cluster.members
    before = b.contents()
    await a.rollover("start")
    a.folder.trust_store.write_text(make_authority("other", Validity.days(9)).certificate_pem)
    await cluster.run(3, is_serving=False)
    assert [
        "lacks the authority of ca.key" in each for each in logged(caplog, "certificate.not_renewed")
    ] == [True]
    assert b.contents() == before

    for name in ("ca.pem", "ca.key"):
        shutil.copy(b.folder.path / name, a.folder.path)
    old = cluster.issuers()
    cluster.days = 8
    await cluster.run()
    assert cluster.issuers() == old, "no node trusts the new authority yet"
    assert "Start the rollover again" in logged(caplog, "rollover.waiting")[-1]
    await a.rollover("start", "--wait", "0")
    await cluster.run()
    assert len(cluster.issuers() - old) == len(b.folder.authorities()) == 1


async def test_the_advice_for_a_missing_key_works(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    cluster = Cluster(tmp_path, age=300)
    a, b, _ = cluster.members
    a.folder.authority_key.unlink()
    await cluster.run(2)
    assert ["Copy the file from a node" in each for each in logged(caplog, "certificate.not_renewed")] == [
        True
    ]
    shutil.copy(b.folder.authority_key, a.folder.path)
    await cluster.run(1)
    assert a.folder.read("node", "node").expires > datetime.now(UTC) + timedelta(days=300)


async def test_start_refuses_a_folder_of_no_node_and_a_wait_beyond_the_authority(tmp_path: Path) -> None:
    node = Cluster(tmp_path, age=3640).members[0]
    before = node.contents()
    assert "expires too soon" in await node.rollover("start", "--wait", "11d", status=2)
    (node.directory / "membership.json").unlink()
    assert "is not the folder of a node" in await node.rollover("start", status=2)
    assert node.contents() == before


# -- the operator's own authority -----------------------------------------------------------------

_SERIALS = itertools.count(1)


def company_authority(
    name: str, above: CertifiedKey | None = None, *more: x509.ExtensionType
) -> CertifiedKey:
    """An authority as other tools make it: RSA, and with a key identifier that is not the key's SHA-1."""
    key = rsa.generate_private_key(65537, 2048)
    subject = x509.Name.from_rfc4514_string(f"CN={name},O=Shop")
    start, end = Validity.days(900)
    issuer = above.certificate.subject if above else subject
    builder = x509.CertificateBuilder(issuer, subject, key.public_key(), next(_SERIALS), start, end)
    for each in (
        x509.BasicConstraints(True, None),
        x509.KeyUsage(*[False] * 5, True, True, False, False),
        *more,
    ):
        builder = builder.add_extension(each, True)
    builder = builder.add_extension(x509.SubjectKeyIdentifier(name.encode()), False)
    signer = issuer.get_attributes_for_oid(x509.NameOID.COMMON_NAME)[0].value.encode()
    builder = builder.add_extension(x509.AuthorityKeyIdentifier(signer, None, None), False)
    certificate = builder.sign(above.key if above else key, hashes.SHA256())
    return CertifiedKey(certificate, key, above.chain if above else ())


async def test_a_cluster_moves_between_intermediates_of_the_operators_root(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    root = company_authority("root")
    file = tmp_path / "own.pem"
    for name in ("first", "second"):
        own = company_authority(name, root)
        file.write_text(own.pem)
        await cluster.members[0].rollover("start", "--wait", "0", "--from", file)
        await cluster.run()
        for each in cluster.members:
            assert each.is_accepted_by(root.certificate_pem)
            assert tuple(stored.certificate for stored in each.folder.authorities()) == own.chain
    assert "already" in await cluster.members[0].rollover("start", "--from", file, status=1)


async def test_a_cluster_is_founded_with_the_operators_authority(tmp_path: Path) -> None:
    node = Cluster(tmp_path).members[0]
    root = company_authority("root")
    shutil.rmtree(node.folder.path)
    (tmp_path / "own.pem").write_text(root.pem)
    await kraft("certificates", "authority", "--from", tmp_path / "own.pem", "--dir", node.folder.path)
    node.files.found("password")
    node.files.provide(node.config)
    assert node.is_accepted_by(root.certificate_pem)


async def test_an_authority_that_nodes_cannot_use_is_refused(tmp_path: Path) -> None:
    root = company_authority("root")
    valid = Validity.days(9)
    narrow = x509.NameConstraints([x509.DNSName("example.com")], None)
    texts = {
        "lacks a certificate or its key": root.certificate_pem,
        "do not lead to a root": company_authority("part", root)._replace(issuers=()).pem,
        "may not issue": issue_client(root, "ann", valid)._replace(issuers=root.chain).pem,
        "name constraints": company_authority("narrow", root, narrow).pem,
        "is valid only from": make_authority("old", Validity.days(1, valid.start - timedelta(days=9))).pem,
    }
    for reason, text in texts.items():
        (tmp_path / "own.pem").write_text(text)
        line = "certificates", "authority", "--from", tmp_path / "own.pem", "--dir", tmp_path / "folder"
        assert reason in await kraft(*line, status=1)
    assert not CertificateFolder(tmp_path / "folder", valid.start).has_authority
