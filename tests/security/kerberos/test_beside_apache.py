"""Apache Kafka as the oracle of the rules, and as the broker of our client."""

import random
import subprocess
from pathlib import Path

import pytest

import kraft
from interop import apache_kafka
from interop.jvm import SHORT_LIVED, java
from kraft.launch.children import reserve_port
from kraft.server.security.kerberos.local_names import LocalNames
from tests.admin.support import CommandRunner, isolate
from tests.sdk.servers.apache import CACHE
from tests.security.kerberos.nodes import AUTHORIZER, RULES, address_of, kerberized
from tests.security.kerberos.rule_cases import CASES
from tests.waiting import PATIENCE, until

pytestmark = [pytest.mark.long, pytest.mark.cluster]

WORDS = ("ann", "Anna", "kafka", "App.bill", "HOST$", "a-1", "host.shop", "Jürgen", "ß")
FILTERS = (".*", "ann", ".*@SHOP", ".*@OTHER", "[a-z]+", "\\w+", "\\p{Upper}.*", "a.*|k.*", "^App\\..*$", "")
SUBSTITUTIONS = (
    *("@.*/", "@SHOP$/", "a/o", ".*/same", "(.*)/x$1", "^/svc-", "[@.]/_", "\\$/", "n*/-", "(a)(x)?/$2$1$0"),
    *("(?<first>.).*/${first}", "(.)(.)/$21", "(?i)A/\\$", "\\W/", "/.", "\\Q.\\E/@"),
)


def random_rule(rng: random.Random) -> str:
    if rng.random() < 0.2:
        return "DEFAULT"
    count = rng.choice((1, 2))
    form = rng.choice(("$1", "$1@$0", "$0.$1", "user", f"$1-${count}", f"${count}", f"$1/${count}"))
    chosen_filter = rng.choice(("", f"({rng.choice(FILTERS)})"))
    substitution = rng.choice(("", *(f"s/{rng.choice(SUBSTITUTIONS)}/{flag}" for flag in ("", "g"))))
    return f"RULE:[{count}:{form}]{chosen_filter}{substitution}{rng.choice(('', '', '/', '/L', 'L', '/U'))}"


def random_case(rng: random.Random) -> tuple[str, str]:
    rules = ",".join(random_rule(rng) for _ in range(rng.randint(1, 4)))
    name = "/".join(rng.choices(WORDS, k=rng.choice((1, 1, 1, 2, 2, 2, 3))))
    return rules, f"{name}@{rng.choice(('SHOP', 'SHOP', 'OTHER', 'shop'))}"


def our_user(rules: str, principal: str) -> str | None:
    try:
        return LocalNames(rules.split(","), "SHOP").user_of(principal)
    except ValueError:
        return None


def test_the_rules_give_the_names_of_kafkas_short_namer() -> None:
    rng = random.Random(random.random())
    cases = [
        *((rules, principal) for rules, principal, _ in CASES),
        *(random_case(rng) for _ in range(20_000)),
    ]
    lines = "".join(f"{rules.encode().hex()}:{principal.encode().hex()}\n" for rules, principal in cases)
    oracle = java(
        apache_kafka.download(CACHE), str(Path(__file__).with_name("ShortNames.java")), options=SHORT_LIVED
    )
    answers = subprocess.check_output(oracle, input=lines, text=True).splitlines()
    # Kafka lets a rule give the empty name, which we refuse.
    users = [None if each == "-" else bytes.fromhex(each).decode() or None for each in answers]
    assert [(*case, user) for case, user in zip(cases, users, strict=True) if our_user(*case) != user] == []
    assert sum(map(bool, users)) > len(cases) / 4


async def test_the_sdk_and_the_commands_log_in_at_apache_kafka(realm, tmp_path, monkeypatch) -> None:
    realm.add("billing/app.shop", "http/localhost")
    own = kerberized(realm)
    settings = {
        **own,
        **apache_kafka.quorum_settings(f"{own['listeners']},INNER://127.0.0.1:{reserve_port()}"),
        "listener.security.protocol.map": "LOGIN:SASL_PLAINTEXT,INNER:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "INNER",
        "sasl.kerberos.service.name": "kafka",
        RULES: "RULE:[2:svc-$1],DEFAULT",
        "authorizer.class.name": AUTHORIZER,
        "super.users": "User:ANONYMOUS;User:ann",
        "connections.max.reauth.ms": "2000",
        "offsets.topic.num.partitions": "1",
    }
    options = [*SHORT_LIVED, f"-Djava.security.krb5.conf={realm.config}"]
    logins = "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.common.network.Selector=debug"
    address = address_of(own)
    isolate(monkeypatch, tmp_path)
    async with apache_kafka.broker(apache_kafka.download(CACHE), tmp_path, settings, [*options, logins]):
        flags = f"-X security.protocol=SASL_PLAINTEXT -X sasl.kerberos.keytab={realm.keytab('ann')}"
        for line in (
            "topics create bills",
            "acls create --principal svc-billing --operation producer --topic bills",
        ):
            await CommandRunner().run(f"{line} -b {address} {flags} --timeout={PATIENCE}")
        async with kraft.connect(address, **realm.login("billing/app.shop")) as k:

            async def log_after_a_record() -> str:
                await k.topic("bills").send(b"tea")
                return (tmp_path / "server.log").read_text()

            await until(log_after_a_record, lambda log: "Successfully re-authenticated" in log)
            with pytest.raises(kraft.SecurityError):
                await k.topic("wages").send(b"tea")
        async with (
            kraft.connect(address, **realm.login("ann")) as k,
            k.topic("bills").read(group="g") as records,
        ):
            assert (await anext(records)).value == b"tea"
        with pytest.raises(kraft.SecurityError, match="The ticket was for http/localhost"):
            async with kraft.connect(address, **realm.login("ann"), sasl_kerberos_service_name="http") as k:
                await k.topic("bills").send(b"tea")
