"""A deployment declares its secret, its nodes and its first credentials, and volumes may disagree."""

import ast
import os
import shutil
from datetime import UTC, datetime
from pathlib import Path

import pytest
from msgspec.structs import replace

from cli.contexts.client_settings import parse_client_file
from cli.run import node_config
from kraft.credentials.certificate_folder import CertificateFolder
from kraft.credentials.client_forms import ClientLogin
from kraft.launch.children import concurrently
from kraft.server.config import Address, ConfigError
from kraft.server.joining import entry
from kraft.server.joining.applicant import Silent, verdict
from kraft.server.joining.declaration import Declaration, read_declaration
from kraft.server.joining.errors import JoinError
from kraft.server.joining.exchange import Waiting
from kraft.server.joining.membership import read_membership, write_membership
from kraft.server.joining.tokens import founding_token
from kraft.server.ports import may_be_dns_lag
from tests.joining.nodes import Machine, kraft, machines
from tests.joining.test_first_start import MEMBER, enter, quiet_and_quick, start_of
from tests.joining.test_joining_nodes import TIMEOUT, own_home, plain, records, write_record

__all__ = ["own_home", "quiet_and_quick"]

SECRET = "0123456789abcdef"
DECLARED = {"KRAFT_JOIN_SECRET": SECRET, "KRAFT_JOIN_NODES": "a,b:1"}
NAMED = replace(MEMBER, host="kraft-2.shop", has_served=True)
PASSWORD = r"""a "b" \c'd;${e} #{f}="""


def named(host: str, port: object = 9093) -> str:
    return f"--set advertised.node.listener={host}:{port}"


def token_text(host: str = "a") -> str:
    return founding_token([Address(host, 9093)], is_secure=False).text


def test_the_secret_alone_decides_the_cluster_id() -> None:
    """Each release must derive the same values, or a kept volume would disagree with its own secret."""
    token = read_declaration(start_of("", **DECLARED)).token(is_secure=False)
    assert token.text.startswith("kraft-join/1/a:9093,b:1/o_AU_xdRkgtQepxQPvIwXA/plain/new/e9cc5ddad0655576")
    grown = Declaration(SECRET.encode(), (Address("c", 1),)).token(is_secure=True)
    assert (grown.cluster_id, grown.secret) == (token.cluster_id, token.secret)
    other = Declaration(b"another secret..", token.addresses).token(is_secure=False)
    assert other.cluster_id != token.cluster_id
    assert other.secret != token.secret


def test_a_config_provider_can_give_the_secret() -> None:
    Path("secret").write_text(SECRET + "\n")
    provider = "org.apache.kafka.common.config.provider.DirectoryConfigProvider"
    line = f"--set config.providers=dir --set config.providers.dir.class={provider}"
    start = start_of(line, **DECLARED | {"KRAFT_JOIN_SECRET": f"${{dir:{Path.cwd()}:secret}}"})
    assert read_declaration(start).secret == SECRET.encode()


@pytest.mark.parametrize(
    ("line", "variables", "expected"),
    [
        ("--init", {"KRAFT_JOIN_SECRET": SECRET}, "Set join.nodes"),
        ("--init", {"KRAFT_JOIN_NODES": "a", "KRAFT_JOIN": ""}, "Set join.secret, or give a token"),
        ("", {"KRAFT_JOIN_NODES": "a"}, "Set join.secret, or give a token"),
        ("--init", DECLARED | {"KRAFT_JOIN_SECRET": ""}, "too short"),
        ("--init", DECLARED | {"KRAFT_JOIN_NODES": "0.0.0.0"}, "that the nodes can reach"),
        ("--init", DECLARED | {"KRAFT_JOIN": token_text()}, "Give only one"),
        ("--init", {"KRAFT_JOIN_NODES": "k.drill", "KRAFT_JOIN": token_text("k.shop")}, "names k.shop, and"),
        ("--init", {"KRAFT_SECURE_ADMIN_PASSWORD": SECRET}, "without --secure"),
        ("", {"KRAFT_SECURE_ADMIN_PASSWORD": SECRET}, "without --secure"),
        ("--init", {"KRAFT_SECURE_AUTHORITY_FILES": "ca.pem"}, "without --secure"),
        ("--init --secure", {"KRAFT_SECURE_ADMIN_PASSWORD": SECRET + "\nx"}, "one line of printable"),
        ("--init --secure", {"KRAFT_SECURE_ADMIN_PASSWORD": ""}, "one line of printable"),
        ("--init --secure", {"KRAFT_SECURE_AUTHORITY_FILES": "gone"}, "cannot read gone"),
        ("--init --set node.moved.from=a --set node.copied.from=a", {}, "contradicts"),
    ],
)
def test_a_wrong_declaration_starts_nothing(line: str, variables: dict[str, str], expected: str) -> None:
    with pytest.raises((ConfigError, JoinError), match=expected) as raised:
        enter(line, **variables) if line else node_config(start_of(line, **variables))
    assert SECRET not in str(raised.value)
    assert os.listdir() == []


@pytest.mark.parametrize(
    ("in_token", "is_named"),
    [("k.shop.svc", True), ("K", True), ("k.shop.svc.cluster.local.", True), ("k.sho", False)],
)
def test_a_token_may_name_a_node_with_or_without_its_search_domain(in_token: str, is_named: bool) -> None:
    token = founding_token([Address("other", 1), Address(in_token, 9093)], is_secure=False)
    assert Declaration(nodes=(Address("k.shop.svc", 9093),)).is_named_by(token) is is_named


def test_a_volume_of_another_cluster_is_first_offered_to_be_kept(caplog: pytest.LogCaptureFixture) -> None:
    write_membership("data", MEMBER)
    Path("data/join-token").touch()
    for variables, former in ((DECLARED, "former secret"), ({"KRAFT_JOIN": token_text()}, "data.join-token")):
        with pytest.raises(JoinError, match=f"keep the data, set cluster.id=cluster .*{former}.* empty dir"):
            enter("--init", **variables)
        assert enter("--init --set cluster.id=cluster", **variables).node_id == MEMBER.node_id
    assert caplog.messages == ["join.token_ignored"]
    caplog.clear()
    own = replace(founding_token([Address("a", 9093)], is_secure=False), cluster_id=MEMBER.cluster_id)
    enter("--init --set cluster.id=cluster", KRAFT_JOIN=own.text)
    assert caplog.messages == []


@pytest.mark.parametrize("consent", ["", "--set node.moved.from=other", "--set node.copied.from=other"])
def test_a_renamed_member_needs_consent(consent: str) -> None:
    write_membership("data", NAMED)
    with pytest.raises(JoinError, match=r"node.copied.from=kraft-2.shop .* node.moved.from=kraft-2.shop"):
        entry.enter(start_of(f"--host kraft-2.drill {consent}"))
    assert read_membership("data") == NAMED


@pytest.mark.parametrize(
    ("stored", "line"),
    [
        (NAMED, named("KRAFT-2.shop")),
        (NAMED, named("kraft-2.shop") + " --set node.copied.from=kraft-2.shop"),
        (NAMED, named("b") + " --set node.moved.from=kraft-2.shop"),
        (replace(NAMED, others=()), named("b")),
        (replace(NAMED, host="10.0.0.4"), named("10.0.0.5")),
        (NAMED, named("kraft-2.shop") + " --host only-for-clients"),
    ],
)
def test_a_member_that_is_no_copy_keeps_its_secret(stored, line: str) -> None:
    write_membership("data", stored)
    assert enter(line).cluster.secret.reveal().decode() == stored.secrets.link_secret


@pytest.mark.parametrize(
    ("stored", "line", "events"),
    [
        (replace(NAMED, host="10.0.0.4"), named("10.0.0.5"), ["join.host_changed"]),
        (replace(NAMED, others=()), named("b"), ["join.host_changed", "join.alone"]),
        (NAMED, named("b") + " --set node.moved.from=kraft-2.shop", []),
        (NAMED, named("KRAFT-2.shop"), []),
        (replace(NAMED, host="10.0.0.4"), named("b") + " --set node.copied.from=10.0.0.4", ["join.copied"]),
    ],
)
def test_a_member_that_may_be_a_copy_warns(
    stored, line: str, events: list[str], caplog: pytest.LogCaptureFixture
) -> None:
    write_membership("data", replace(stored, has_served=True))
    enter(line)
    assert caplog.messages == events


def test_a_copy_under_the_name_of_its_original_warns(caplog: pytest.LogCaptureFixture) -> None:
    write_membership("data", NAMED)
    *_, warning = enter(named("kraft-2.shop") + " --set node.copied.from=kraft-2.shop").warnings
    assert warning.startswith("node.copied.from has no effect")
    line = named("kraft-2.drill") + " --set node.copied.from=kraft-2.shop"
    assert not any("node.copied.from" in each for each in enter(line).warnings)
    write_membership("data", replace(NAMED, host="kraft-2.drill"))  # as the running copy does
    enter(line)
    assert caplog.messages == ["join.copied"]


def test_a_copy_that_chooses_its_own_address_stays_out_of_the_original_cluster() -> None:
    """The machine has neither former host, and reaches the other node on loopback."""
    original = replace(NAMED, others=(Address("127.0.0.1", 9093),), has_served=True)
    write_membership("data", replace(original, host="192.0.2.4"))
    copy = entry.enter(start_of("--set node.copied.from=192.0.2.4"))
    assert copy.cluster.secret.reveal().decode() != original.secrets.link_secret
    write_membership("data", replace(original, host="no..name"))
    with pytest.raises(JoinError, match=r"node.copied.from=no..name"):
        entry.enter(start_of(""))


def test_copies_share_a_secret_that_the_original_lacks() -> None:
    found = set()
    for host in ("kraft-1", "kraft-2"):
        write_membership("data", replace(NAMED, host=f"{host}.shop"))
        line = named(f"{host}.drill") + f" --set node.copied.from={host}.shop"
        found.add(enter(line).cluster.secret.reveal().decode())
    assert len(found - {NAMED.secrets.link_secret}) == len(found) == 1
    for key in ("KRAFT_CLUSTER_SECRET", "KRAFT_CLUSTER_SECRET_PREVIOUS"):
        with pytest.raises(ConfigError, match="has the original's"):
            enter(line, **{key: NAMED.secrets.link_secret})


def authority_files(folder: str) -> str:
    """A new authority, with its certificate and its key in two files."""
    made = CertificateFolder(Path(folder), datetime.now(UTC))
    made.make_authority()
    key, end, _ = made.authority_key.read_text().partition("-----END PRIVATE KEY-----")
    made.authority_key.write_text(key + end)
    return f"{made.trust_store},{made.authority_key}"


def test_credentials_that_the_volume_overrules_are_named() -> None:
    first = {"KRAFT_SECURE_ADMIN_PASSWORD": "one", "KRAFT_SECURE_AUTHORITY_FILES": authority_files("one")}
    assert enter("--init --secure", **first).warnings == enter("--init", **first).warnings == ()
    later = {"KRAFT_SECURE_ADMIN_PASSWORD": "two", "KRAFT_SECURE_AUTHORITY_FILES": authority_files("two")}
    password, authority = enter("--init", **later).warnings
    assert "was created with a different password" in password
    assert "has a different certificate authority" in authority
    assert enter("--init").warnings == enter("--init", **first).warnings == ()


@pytest.mark.linux
def test_secrets_that_the_group_can_read_are_named() -> None:
    enter("--init --secure")
    Path("data/certificates/ca.key").chmod(0o660)
    (warning,) = enter("--init").warnings
    assert "ca.key should have mode 600" in warning
    Path("data/certificates/ca.key").chmod(0o600)
    assert enter("--init").warnings == ()


def test_the_client_files_quote_a_declared_password() -> None:
    authority_files("ca")
    files = ClientLogin("a:1", "admin", PASSWORD, Path("ca/ca.pem")).files()
    for name in ("admin.kraft.properties", "admin.librdkafka.conf"):
        assert parse_client_file(files[name], Path(name))["sasl.password"] == PASSWORD
    constants = ast.walk(ast.parse(files["admin_aiokafka.py"]))
    assert PASSWORD in [each.value for each in constants if isinstance(each, ast.Constant)]


def test_a_replica_that_no_name_leads_to_says_so() -> None:
    token = founding_token([Address("a", 1), Address("b", 1)], is_secure=False)
    silent = dict.fromkeys(token.addresses, Silent("the name cannot be resolved"))
    assert "none of these names leads to this node" in verdict(token, "own", silent, is_replica=True).reason
    named = silent | {token.addresses[1]: Waiting("own")}
    assert "none of these" not in verdict(token, "own", named, is_replica=True).reason


@pytest.mark.parametrize(
    ("advertised", "may_lag"),
    [
        (("k.shop.svc", 1), True),
        (("k.shop.svc", 2), False),
        (("localhost", 1), False),
        (("10.0.0.1", 1), False),
    ],
)
def test_only_a_domain_name_gets_time_for_dns(advertised: tuple[str, int], may_lag: bool) -> None:
    assert may_be_dns_lag(Address(*advertised), Address("", 1)) is may_lag


def declaring(secret: str, *nodes: Machine) -> dict[str, str]:
    return {"KRAFT_JOIN_SECRET": secret, "KRAFT_JOIN_NODES": ",".join(each.node_listener for each in nodes)}


@pytest.mark.cluster
async def test_a_secure_cluster_begins_with_the_declared_credentials(tmp_path: Path) -> None:
    async with machines(tmp_path, "ab", "SASL_SSL") as (a, b):
        variables = declaring(SECRET, a, b) | {
            "KRAFT_SECURE_ADMIN_PASSWORD": PASSWORD,
            "KRAFT_SECURE_AUTHORITY_FILES": authority_files(str(tmp_path / "own")),
        }
        starts = [each.start("--init", "--secure", environment=variables) for each in (a, b)]
        assert await concurrently(starts) == [1, 2]
        own = ClientLogin(b.bootstrap, "admin", PASSWORD, tmp_path / "own/ca.pem").files()
        (tmp_path / "own.conf").write_text(own["admin.librdkafka.conf"])
        for file in (tmp_path / "own.conf", b.data / "clients/admin.properties"):
            assert "admin" in await kraft("users", "list", TIMEOUT, "--command-config", file)
        configs = await kraft("configs", "get", "--broker=2", "--all", TIMEOUT, "--command-config", file)
        assert "join.secret" in configs
        assert [each for each in (PASSWORD, SECRET) if each in a.log() + b.log() + configs] == []


@pytest.mark.cluster
async def test_kept_data_takes_a_new_secret_and_admits_nodes_by_it(tmp_path: Path) -> None:
    async with machines(tmp_path, "ab") as (a, b):
        await a.start("--init", environment=declaring(SECRET, a))
        await write_record(*plain(a))
        await a.stop()
        kept = {"KRAFT_CLUSTER_ID": a.token.cluster_id}
        await a.start("--init", environment=declaring("a second secret.", a) | kept)
        old = ("--set", f"join.secret={SECRET}", "--set", f"join.nodes={a.node_listener}")
        assert "has a different join.secret" in await b.refusal("--init", *old)
        assert await b.start("--init", environment=declaring("a second secret.", a) | kept) == 2
        assert "first order" in await records(*plain(b))


@pytest.mark.cluster
async def test_a_copy_runs_beside_its_original(tmp_path: Path) -> None:
    async with machines(tmp_path, "abxy") as (a, b, x, y):
        name = {each: named("localhost", each.node_listener.split(":")[1]).split() for each in (a, b)}
        await concurrently(
            [each.start("--init", *name[each], environment=declaring(SECRET, a, b)) for each in (a, b)]
        )
        await write_record(*plain(a))
        await concurrently([each.stop() for each in (b, a)])
        for original, copy in ((a, x), (b, y)):
            shutil.copytree(original.data, copy.data)
        await a.start(*name[a])
        assert "node.copied.from=localhost" in await y.refusal()
        consent = ("--init", "--set", "node.copied.from=localhost")
        await concurrently([each.start(*consent, environment=declaring(SECRET, x, y)) for each in (x, y)])
        assert await b.start(*name[b]) == 2
        assert "first order" in await records(*plain(y))
        for asked, nodes in ((a, (a, b)), (x, (x, y))):
            listed = await kraft("brokers", "list", TIMEOUT, *plain(asked))
            assert [each.bootstrap in listed for each in (a, b, x, y)] == [
                each in nodes for each in (a, b, x, y)
            ]
