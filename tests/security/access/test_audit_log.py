"""The limits of the audit log, and the cached decisions of a connection."""

import json
import logging
from collections import Counter
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from kafkawire.access.acls import AclOperation, ResourceType
from kafkawire.access.authorizer import Reason, Verdict
from kafkawire.access.index import AclIndex
from kafkawire.apis import ApiKey
from kraft.process.events import HumanFormatter, JsonFormatter
from kraft.server.broker.access.grants import MAX_GRANTS
from kraft.server.broker.access.rights import ClientRights
from kraft.server.broker.configuration import BrokerConfiguration
from kraft.server.broker.metadata.cache import MetadataCache
from kraft.server.broker.network.session import ClientSession
from kraft.server.security.access_control import AccessControl
from kraft.server.security.audit import (
    MAX_SUMMARIES,
    PERIOD,
    AuditedAction,
    AuditedCaller,
    AuditLog,
    Category,
)
from metadata.configs.acl_keys import STANDARD_AUTHORIZER
from metadata.image import EMPTY_IMAGE, TopicsImage
from tests.security.access.guarded import rule

DENIED = Verdict(False, Reason.NO_GRANT)
ALLOWED = Verdict(True, Reason.SUPER_USER)
DEFAULT = ("logins", "denials", "changes")
READ = AclOperation.READ
WRITE = AclOperation.WRITE
TOPIC = ResourceType.TOPIC


@pytest.fixture(autouse=True)
def _logged(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "kraft")


def caller(user: str) -> AuditedCaller:
    return AuditedCaller(f"User:{user}", ("10.0.0.1", 1234), "CLIENTS", "Produce", "app")


def lines(caplog: pytest.LogCaptureFixture) -> list[dict[str, Any]]:
    return [json.loads(JsonFormatter().format(each)) for each in caplog.records]


async def test_floods_displace_no_change_and_are_counted(caplog: pytest.LogCaptureFixture) -> None:
    now = [0.0]
    audit = AuditLog(DEFAULT, 10, lambda: now[0])
    for number in range(1000):
        audit.decided(caller(f"u{number}"), AuditedAction(WRITE, TOPIC, "t"), DENIED)
        audit.login_failed((f"10.0.{number}.1", 1), "CLIENTS", "PLAIN", "wrong password")
        audit.decided(
            caller("busy"), AuditedAction(AclOperation.CREATE, TOPIC, "t"), ALLOWED, "create topic t"
        )
    audit.decided(caller("admin"), AuditedAction(AclOperation.DELETE, TOPIC, "t"), ALLOWED, "delete topic t")
    audit.logged_in("User:admin", ("10.0.0.1", 1), "CLIENTS", "PLAIN")
    written = Counter(each["event"] for each in lines(caplog))
    assert written == {"audit.denied": 10, "audit.login_failed": 10, "audit.change": 6, "audit.login": 1}
    caplog.clear()
    now[0] += PERIOD
    audit.decided(caller("u999"), AuditedAction(WRITE, TOPIC, "t"), DENIED)
    *summaries, denial = lines(caplog)
    assert denial["principal"] == "User:u999"
    omitted: Counter[str] = Counter()
    for each in summaries:
        omitted[each["category"]] += each["lines"]
    assert omitted == {"denials": 990, "failed_logins": 990, "changes": 995}
    assert len(summaries) == 2 * (MAX_SUMMARIES + 1) + 1
    assert (audit.counts[Category.DENIALS], audit.omitted[Category.DENIALS]) == (1001, 990)


@pytest.mark.parametrize(
    "text", ["a\nb", "a\rb", "a\u2028b", "a\x85b", "a\x1b[2Jb", "a\u202eb", '" rule="x', "a" * 40_000]
)
async def test_a_clients_text_stays_in_its_field(caplog: pytest.LogCaptureFixture, text: str) -> None:
    audit = AuditLog(DEFAULT, 10, float)
    audit.decided(
        AuditedCaller(text, ("::1", 1), "L", "Fetch", text), AuditedAction(READ, TOPIC, text), ALLOWED, text
    )
    audit.login_failed(("::1", 1), "L", text, text, text)
    assert len(caplog.records) == 2
    for record in caplog.records:
        for line in (HumanFormatter().format(record), JsonFormatter().format(record)):
            assert line.isprintable()
            assert len(line) < 2000
            assert ' rule="' not in line


class Connection:
    """One client of a broker whose ACLs the test sets."""

    def __init__(self, **settings: str) -> None:
        self.metadata = MetadataCache()
        configuration = BrokerConfiguration(1, {"authorizer.class.name": STANDARD_AUTHORIZER, **settings})
        control = AccessControl(configuration.value, lambda: self.metadata.image, float)
        self.rights = ClientRights(control, self.metadata, TopicsImage)
        self.session = ClientSession("CLIENTS", principal="User:a")
        self.request: Any = SimpleNamespace(
            connection=self, header=SimpleNamespace(api_key=ApiKey.PRODUCE, client_id="")
        )

    def grant(self, *acls: Any) -> None:
        self.metadata.publish(replace(EMPTY_IMAGE, offset=1, acls=AclIndex.of(acls)))

    def answers(self, topic: str = "t") -> set[bool]:
        """The answers of all ways to ask, the cached ways last."""
        rights = self.rights
        request = self.request
        cached = [rights.has_written(self.session, topic), rights.was_allowed(request, WRITE, TOPIC, topic)]
        decided = {
            rights.allows(request, WRITE, TOPIC, topic),
            rights.topic_refusal(request, WRITE, topic) is None,
        }
        return decided | ({True} if any(cached) else set())


async def test_a_decision_ends_with_its_acls_or_its_principal() -> None:
    client = Connection()
    client.grant(rule("a", "WRITE", "TOPIC", "t"), rule("b", "WRITE", "TOPIC", "u"))
    assert client.answers() == {True}
    client.session.principal = "User:b"
    assert (client.answers(), client.answers("u"), client.answers()) == ({False}, {True}, {False})
    client.grant()
    assert client.answers("u") == {False}


async def test_a_connection_remembers_a_bounded_number_of_short_names() -> None:
    client = Connection()
    client.grant(rule("a", "WRITE", "TOPIC", "*"))
    assert client.answers("t" * 1000) == {True}
    assert not client.session.grants
    for number in range(MAX_GRANTS):
        client.answers(str(number))
    assert 0 < len(client.session.grants) <= MAX_GRANTS


async def test_allowed_writes_are_logged_on_request_but_not_for_each_produce(
    caplog: pytest.LogCaptureFixture,
) -> None:
    client = Connection(**{"audit.log.categories": "writes"})
    client.grant(rule("a", "ALL", "TOPIC", "t"))
    for _ in range(100):
        client.rights.topic_refusal(client.request, WRITE, "t")
        client.rights.topic_refusal(client.request, READ, "t")
        client.rights.topic_refusal(client.request, WRITE, "other")
    client.rights.audit.flush()
    assert [(each["event"], each["operation"]) for each in lines(caplog)] == [("audit.allowed", "WRITE")]


async def test_nothing_is_open_before_the_metadata_arrive() -> None:
    client = Connection(**{"allow.everyone.if.no.acl.found": "true"})
    assert client.answers() == {False}
    client.grant()
    assert client.answers() == {True}


async def test_repeated_logins_share_a_line_that_counts_them(caplog: pytest.LogCaptureFixture) -> None:
    now = [0.0]
    audit = AuditLog(DEFAULT, 1000, lambda: now[0])
    for port in range(60):
        audit.logged_in("User:poller", ("10.0.0.1", port), "CLIENTS", "PLAIN")
    audit.logged_in("User:poller", ("10.0.0.2", 1), "CLIENTS", "PLAIN")
    now[0] += PERIOD
    audit.logged_in("User:poller", ("10.0.0.1", 60), "CLIENTS", "PLAIN")
    assert [(each["peer"], each.get("repeated")) for each in lines(caplog)] == [
        ("10.0.0.1:0", None),
        ("10.0.0.1:1", None),
        ("10.0.0.2:1", None),
        ("10.0.0.1", 58),
        ("10.0.0.1:60", None),
    ]
    assert audit.counts[Category.LOGINS] == 62
