"""Our client and our node, with a real KDC."""

import asyncio
import re
import shutil
import socket
import time
from pathlib import Path

import aiohttp
import pytest

import kraft
from kafkawire.errors import ErrorCode
from kraft.client.security.kerberos import KerberosIdentity, KerberosLogin, KerberosService
from kraft.launch.children import reserve_port
from kraft.server.node import Node, NodeFailureError
from tests.admin.support import CommandRunner, isolate
from tests.security.kerberos.nodes import AUTHORIZER, RULES, address_of, kerberized
from tests.security.kerberos.realm import BROKER, REALM, TRUSTED, Realm, shift_clock
from tests.security.sasl.logins import Client, RefusedError, RunningNode, node_config, running
from tests.waiting import PATIENCE, until

pytestmark = pytest.mark.tools

FAILED = "audit.login_failed"
SUCCEEDED = "audit.login"


def login_of(realm: Realm, principal: str, service: str = "kafka") -> KerberosLogin:
    return KerberosLogin(
        KerberosIdentity(keytab=str(realm.keytab(principal))), KerberosService(service), PATIENCE
    )


def login_by(cache: Path, service: str = "kafka") -> KerberosLogin:
    return KerberosLogin(KerberosIdentity(ticket_cache=f"FILE:{cache}"), KerberosService(service), PATIENCE)


async def greeted(node: RunningNode, version: int = 1) -> Client:
    client = await node.connect()
    assert (await client.handshake("GSSAPI", version)).error_code == 0
    return client


async def log_in(node: RunningNode, login: KerberosLogin) -> None:
    """Raises RefusedError, or the client's error."""
    client = await greeted(node)
    await login.at("localhost").authenticate(client.exchange)
    assert await client.is_served()


async def test_acls_judge_the_mapped_name_in_the_sdk_and_in_commands(realm, start, tmp_path, monkeypatch):
    realm.add("Billing/app.shop")
    rules = {RULES: "RULE:[2:$1](Billing)s/^/svc-/L,DEFAULT"}
    settings = kerberized(realm) | rules | {"authorizer.class.name": AUTHORIZER, "super.users": "User:ann"}
    await start(settings)
    isolate(monkeypatch, tmp_path)
    realm.kinit("ann", tmp_path / "tickets")
    monkeypatch.setenv("KRB5CCNAME", f"FILE:{tmp_path}/tickets")
    flags = f"-b {address_of(settings)} -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=GSSAPI"
    for line in (
        "topics create bills",
        "acls create --principal svc-billing --operation producer --topic bills",
    ):
        await CommandRunner().run(f"{line} {flags} --timeout={PATIENCE}")
    jaas = realm.jaas("Billing/app.shop")
    async with kraft.connect(
        address_of(settings), security_protocol="SASL_PLAINTEXT", sasl_jaas_config=jaas
    ) as k:
        await k.topic("bills").send(b"tea")
        with pytest.raises(kraft.SecurityError) as denied:
            await k.topic("wages").send(b"tea")
    assert denied.value.code == ErrorCode.TOPIC_AUTHORIZATION_FAILED


async def test_the_sdk_logs_in_again_on_the_same_connection(realm, start):
    own = {"connections.max.reauth.ms": "1500", "anonymous.access": "metrics"}
    node = await start(settings := kerberized(realm) | own)
    async with kraft.connect(address_of(settings), **realm.login("ann")) as k:

        async def metrics_after_a_record() -> str:
            await k.topic("bills").send(b"tea")
            async with aiohttp.request("GET", f"http://{node.config.network.node_listener}/metrics") as got:
                return await got.text()

        await until(
            metrics_after_a_record, re.compile(r"successful_reauthentication_total\{.*} [1-9]").search
        )


async def test_a_keytab_renews_tickets_that_have_expired(realm):
    realm.add("hasty")
    realm.administer("modprinc -maxlife 1s hasty")
    login = login_of(realm, "hasty")

    async def time_of_a_ticket() -> float:
        asked_at = time.time()
        await login.open(BROKER)
        return asked_at

    # A slow machine may need longer than such a ticket lives.
    began = await until(time_of_a_ticket, despite=(kraft.SecurityError,))
    await until(time_of_a_ticket, lambda at: at > began + 3, despite=(kraft.SecurityError,))


async def test_a_user_of_a_trusted_realm_needs_a_rule(realm, start, logged, tmp_path):
    realm.add(f"ann@{TRUSTED}", realm=TRUSTED)
    settings = kerberized(realm)
    await start(settings)
    with pytest.raises(kraft.SecurityError, match=f"no user name for ann@{TRUSTED}.*{BROKER}"):
        async with kraft.connect(address_of(settings), **realm.login(f"ann@{TRUSTED}")) as k:
            await k.topic("bills").create()
    assert (logged(FAILED)[0]["user"], logged(SUCCEEDED)) == (f"ann@{TRUSTED}", [])
    mapped = kerberized(realm) | {RULES: f"RULE:[1:$1@$0](.*@{TRUSTED})s/@.*/-of-partner/"}
    async with running(node_config(tmp_path / "other", mapped)) as node:
        await log_in(node, login_of(realm, f"ann@{TRUSTED}"))
    assert logged(SUCCEEDED)[0]["principal"] == "User:ann-of-partner"


@pytest.mark.parametrize("version", [0, 1])
@pytest.mark.parametrize(("choice", "users"), [(b"\1\0\0\0root", ["User:ann"]), (b"\4\0\0\0", []), (b"", [])])
async def test_the_last_message_chooses_no_user_and_no_layer(realm, start, logged, version, choice, users):
    """This client asks for no proof from the broker, as Java's does.

    After a handshake of version 0, as from kafka-python 2.0, Kafka does not answer the last message.
    """
    import gssapi

    store = {"client_keytab": str(realm.keytab("ann")), "ccache": f"MEMORY:{realm.folder}"}
    context = gssapi.SecurityContext(
        name=gssapi.Name(BROKER, gssapi.NameType.kerberos_principal),
        creds=gssapi.Credentials(usage="initiate", store=store),
        flags=gssapi.RequirementFlag.integrity,
    )
    client = await greeted(await start(kerberized(realm)), version)
    offer = await (client.exchange if version else client.exchange_bare)(context.step())
    assert context.unwrap(offer).message == b"\1\0\0\0"
    last = context.wrap(choice, False).message
    if version:
        await asyncio.gather(client.exchange(last), return_exceptions=True)
    else:
        client.writer.write(len(last).to_bytes(4) + last)
    assert await client.is_served() == bool(users)
    assert [each["principal"] for each in logged(SUCCEEDED)] == users


async def test_a_ticket_counts_once_and_only_with_its_session_key(realm, start, logged):
    node = await start(kerberized(realm))
    token = (await login_of(realm, "ann").open(BROKER)).token
    first = await greeted(node)
    await first.exchange(token)
    offer = await first.exchange(b"")
    with pytest.raises(RefusedError):
        await first.exchange(offer)
    with pytest.raises(asyncio.IncompleteReadError):  # without an error code, an honest client tries again
        await (await greeted(node)).exchange(token)
    assert "replay" in logged(FAILED)[-1]["reason"]
    assert logged(SUCCEEDED) == []


async def test_a_damaged_ticket_or_one_for_another_service_is_refused(realm, start, logged, tmp_path):
    realm.add("http/localhost")
    both = Path(shutil.copy(realm.keytab(BROKER), tmp_path))
    realm.administer(f"ktadd -norandkey -k {both} http/localhost")
    node = await start(kerberized(realm, keytab=both))
    login = login_of(realm, "ann")
    token = (await login.open(BROKER)).token
    damaged = [token[:at] + bytes([token[at] ^ 1]) + token[at + 1 :] for at in (200, len(token) - 5)]
    of_other_service = (await login.open("http/localhost")).token
    for each in (*damaged, of_other_service, token[:100], b"", b"NTLMSSP\0", bytes(400_000)):
        with pytest.raises(RefusedError, match="invalid credentials"):
            await (await greeted(node)).exchange(each)
    await log_in(node, login)


async def test_an_expired_ticket_is_refused(realm, start, tmp_path, monkeypatch):
    realm.add("brief/localhost")
    realm.administer("modprinc -maxlife 1s brief/localhost")
    realm.kinit("ann", tmp_path / "tickets")
    shift_clock(tmp_path / "tickets", -200)  # the client takes the ticket for valid
    token = (await login_by(tmp_path / "tickets").open("brief/localhost")).token
    expired_at = time.time() + 3
    node = await start(kerberized(realm, "brief/localhost"))
    (tmp_path / "strict.conf").write_text("[libdefaults]\nclockskew = 1\n")
    monkeypatch.setenv("KRB5_CONFIG", f"{tmp_path}/strict.conf:{realm.config}")
    await until(lambda: time.time() > expired_at)
    with pytest.raises(RefusedError, match="the ticket has expired"):
        await (await greeted(node)).exchange(token)


async def test_the_kdc_and_the_broker_both_name_a_wrong_clock(realm, start, tmp_path):
    node = await start(kerberized(realm))
    cache = tmp_path / "tickets"
    realm.kinit("ann", cache)
    shift_clock(cache, 3600)
    with pytest.raises(kraft.SecurityError, match="Clock skew"):
        await log_in(node, login_by(cache))
    shift_clock(cache, 0)
    await log_in(node, login_by(cache))
    shift_clock(cache, 3600)
    with pytest.raises(RefusedError, match="clock skew"):
        await log_in(node, login_by(cache))


@pytest.mark.parametrize(
    ("given", "error"),
    [
        ({"sasl_kerberos_service_name": "kafak"}, f"kafak/localhost@{REALM} not found"),
        ({"sasl_kerberos_domain_name": "elsewhere"}, "kafka/elsewhere.*set sasl_kerberos_domain_name"),
        ({"sasl_kerberos_principal": "bob"}, "Check the principal, and its keys in"),
        ({"sasl_kerberos_keytab": "missing.keytab"}, "No keytab: cannot read"),
        ({"sasl_kerberos_keytab": ""}, f"ticket for {BROKER}.*Run kinit"),
    ],
)
async def test_a_clients_error_names_its_cause(realm, start, given, error):
    await start(settings := kerberized(realm))
    with pytest.raises(kraft.SecurityError, match=error):
        async with kraft.connect(address_of(settings), **realm.login("ann") | given) as k:
            await k.topic("bills").create()


async def test_a_broker_must_prove_its_key(realm):
    async def impostor(token: bytes) -> bytes:
        return b""

    with pytest.raises(kraft.SecurityError, match=f"did not prove that it is {BROKER}"):
        await login_of(realm, "ann").at("localhost").authenticate(impostor)


async def test_a_client_stays_its_first_user_and_outlasts_a_lack_of_tickets(realm, start, tmp_path):
    realm.add("eve")
    node = await start(kerberized(realm))
    login = login_by(cache := tmp_path / "tickets")
    realm.kinit("ann", cache)
    await log_in(node, login)
    for lose_tickets in (cache.unlink, lambda: realm.kinit("eve", cache)):
        lose_tickets()
        with pytest.raises(ConnectionError, match="Run kinit"):
            await log_in(node, login)
    realm.kinit("ann", cache)
    await log_in(node, login)


async def test_rotated_keytabs_need_no_restart(realm, start, logged):
    realm.add("rotating/localhost", "cat")
    node = await start(kerberized(realm, "rotating/localhost"))
    login = login_of(realm, "cat", "rotating")
    await log_in(node, login)
    realm.keytab("rotating/localhost").unlink()
    with pytest.raises(asyncio.IncompleteReadError):  # the client will try again
        await log_in(node, login)
    assert "has no key of rotating/localhost" in logged(FAILED)[0]["reason"]
    realm.administer(*(f"ktadd -k {realm.keytab(each)} {each}" for each in ("rotating/localhost", "cat")))
    await log_in(node, login)


async def test_a_client_outlasts_a_new_key_of_the_broker(realm, start, logged):
    """The client's ticket is for the first key. At first the keytab keeps that key, and then no longer."""
    realm.add("rekeyed/localhost")
    keytab = realm.keytab("rekeyed/localhost")
    await start(settings := kerberized(realm, "rekeyed/localhost"))

    async def send() -> None:
        login = realm.login("ann") | {"sasl_kerberos_service_name": "rekeyed"}
        async with kraft.connect(address_of(settings), **login) as k:
            await k.topic("bills").send(b"tea")

    await send()
    realm.administer(f"ktadd -k {keytab} rekeyed/localhost")
    await send()
    assert logged(FAILED) == []
    realm.administer(f"ktremove -k {keytab} rekeyed/localhost old")
    await send()
    assert "kvno 2" in logged(FAILED)[0]["reason"]


async def test_a_cached_ticket_for_a_replaced_key_needs_kinit(realm, start, tmp_path):
    realm.add(service := "replaced/localhost")
    node = await start(kerberized(realm, service))
    login = login_by(cache := tmp_path / "tickets", "replaced")
    realm.kinit("ann", cache)
    await log_in(node, login)
    realm.keytab(service).unlink()
    realm.administer(f"ktadd -k {realm.keytab(service)} {service}")
    settings = {"security_protocol": "SASL_PLAINTEXT", "sasl_kerberos_service_name": "replaced"}
    jaas = f'com.sun.security.auth.module.Krb5LoginModule required ticketCache="{cache}";'
    with pytest.raises(kraft.SecurityError, match="run kinit to drop the old ticket"):
        async with kraft.connect(f"localhost:{node.port('LOGIN')}", **settings, sasl_jaas_config=jaas):
            pass
    realm.kinit("ann", cache)
    await log_in(node, login)


async def test_a_refusal_of_a_new_ticket_is_final(realm, start, logged, tmp_path):
    await log_in(await start(kerberized(realm)), login_of(realm, "ann"))
    settings = kerberized(realm) | {RULES: "RULE:[2:$1]"}
    async with running(node_config(tmp_path / "other", settings)):
        with pytest.raises(kraft.SecurityError, match="no user name"):
            async with kraft.connect(address_of(settings), **realm.login("ann")) as k:
                await k.topic("bills").create()
    assert len(logged(FAILED)) <= 2


def use_kdc(kdc: socket.socket, realm: Realm, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config = re.sub(r"(?m)^(kdc = 127.0.0.1):\d+", rf"\1:{kdc.getsockname()[1]}", realm.config.read_text())
    (folder / "other.conf").write_text(config)
    monkeypatch.setenv("KRB5_CONFIG", str(folder / "other.conf"))


async def test_the_sdk_and_the_commands_blame_a_dead_kdc(realm, start, tmp_path, monkeypatch):
    realm.add("fay")
    await start(settings := kerberized(realm))
    isolate(monkeypatch, tmp_path)
    flags = f"-X security.protocol=SASL_PLAINTEXT -X sasl.kerberos.keytab={realm.keytab('fay')}"
    error = rf"No Kerberos ticket for {BROKER}: Cannot contact any KDC.* krb5.conf.$"
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        use_kdc(closed, realm, tmp_path, monkeypatch)
        with pytest.raises(kraft.UnreachableError, match=error):
            async with kraft.connect(address_of(settings), **realm.login("fay")):
                pass
        failed = await CommandRunner().run(f"topics list -b {address_of(settings)} {flags}", status=1)
    assert re.search(error, failed.stderr)


async def test_a_survey_blames_a_silent_kdc(realm, start, tmp_path, monkeypatch):
    realm.add("gil")
    await start(settings := kerberized(realm))
    isolate(monkeypatch, tmp_path)
    flags = f"-X security.protocol=SASL_PLAINTEXT -X sasl.kerberos.keytab={realm.keytab('gil')}"
    line = f"cluster -b {address_of(settings)} {flags} --timeout=1 -X request.timeout.ms=600000"
    with socket.create_server(("127.0.0.1", 0)) as silent:
        use_kdc(silent, realm, tmp_path, monkeypatch)
        # On a slow machine, the time may end before the broker has responded.
        await until(
            lambda: CommandRunner().run(line, status=1),
            lambda failed: f"ticket for {BROKER}: the KDC does not respond" in failed.stderr,
        )


async def test_a_slow_kdc_holds_up_nobody_else_and_a_dead_one_may_return(realm, start, tmp_path, monkeypatch):
    node = await start(kerberized(realm))
    known = login_of(realm, "ann")
    await log_in(node, known)
    realm.add("dan")
    asked: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    async with await asyncio.start_server(
        lambda _, it: asked.put_nowait(it), "127.0.0.1", reserve_port()
    ) as kdc:
        use_kdc(kdc.sockets[0], realm, tmp_path, monkeypatch)
        waiting = asyncio.create_task(log_in(node, login_of(realm, "dan")))
        request = await asked.get()
        await log_in(node, known)
        impatient = KerberosLogin(KerberosIdentity(keytab=str(realm.keytab("dan"))), KerberosService(), 0.01)
        with pytest.raises(ConnectionError, match="the KDC does not respond"):
            await impatient.open(BROKER)
        kdc.close()
        request.close()
    with pytest.raises(ConnectionError, match=f"ticket for {BROKER}: Cannot contact any KDC"):
        await waiting


@pytest.mark.parametrize(
    ("principal", "keytab", "rules", "reason"),
    [
        (BROKER, "nobody", "DEFAULT", "cannot read the keytab"),
        (BROKER, "ann", "DEFAULT", f"has no key of {BROKER}"),
        (f"{BROKER}@{TRUSTED}", BROKER, "DEFAULT", "has no key of"),
        (BROKER, BROKER, "RULE:[1:$1", "is not a rule"),
        (BROKER, BROKER, "RULE:[1:$1](a{1,3})", "A comma ends a rule"),
        (BROKER, BROKER, ",", "no principal has a user name"),
    ],
)
def test_a_wrong_keytab_or_rule_stops_the_node(realm, tmp_path, principal, keytab, rules, reason):
    config = node_config(tmp_path, kerberized(realm, principal, realm.keytab(keytab)) | {RULES: rules})
    with pytest.raises(NodeFailureError, match=f"^listener LOGIN cannot use Kerberos: .*{reason}.*\\.$"):
        Node(config, lambda _: None)


def test_a_replay_cache_that_cannot_be_written_stops_the_node(realm, tmp_path, monkeypatch):
    monkeypatch.setenv("KRB5RCACHEDIR", str(tmp_path / "missing"))
    with pytest.raises(NodeFailureError, match="cannot write the replay cache"):
        Node(node_config(tmp_path, kerberized(realm)), lambda _: None)


async def test_a_mirror_logs_in_with_its_brokers_keytab_at_listed_sources(
    realm, start, logged, tmp_path, monkeypatch
):
    realm.add("mirror")
    isolate(monkeypatch, tmp_path)
    await start(settings := kerberized(realm))
    source = address_of(settings)
    async with kraft.connect(source, **realm.login("ann")) as k:
        await k.topic("bills").create(partitions=1)
        await k.topic("bills").send(b"tea")
    (tmp_path / "source").write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.jaas.config={realm.jaas('ann')}"
    )
    own = {
        "cluster.id": "AAAAAAAAQACAAAAAAAAAAg",
        "mirror.kerberos.sources": source,
        "mirror.kerberos.keytab": str(realm.keytab("mirror")),
    }
    async with running(node_config(tmp_path / "copy", own)) as node:
        copy = f"127.0.0.1:{node.port('OPEN')}"
        create = f"mirrors create old bills -b {copy} --source-config {tmp_path}/source --timeout={PATIENCE}"
        alias = source.replace("localhost", "LOCALHOST")
        refused = await CommandRunner().run(f"{create} --source {alias} --execute", status=1)
        assert "mirror.kerberos.sources does not list" in refused.stderr
        await CommandRunner().run(f"{create} --source {source} --execute")
        async with kraft.connect(copy) as k, k.topic("bills").read() as records:
            assert (await anext(records)).value == b"tea"
    assert "User:mirror" in {each["principal"] for each in logged(SUCCEEDED)}
