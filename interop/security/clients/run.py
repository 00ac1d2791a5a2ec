"""Prepares a server for the clients, runs a client's cases, and judges the outcomes."""

import hashlib
import re
from collections.abc import Iterator, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import Any

from interop.clients import ROOT, every_client
from interop.execution import Outcome, Report, run_script
from interop.security.acls import PREFIXED, Kind, Operation, acl
from interop.security.clients import java_files
from interop.security.clients.rows import ADMINISTRATION, MODES, STEPS, Row
from interop.security.credentials import CLIENT, HOST, STRANGER, password_of
from interop.security.servers import LISTENERS, SUPER_USER, Server
from interop.security.wire import Connection
from interop.shared.cases import Case
from interop.steps import FAILED, MISSING, OK, UNSUPPORTED
from kafkawire.apis import ApiKey

_FORBIDDEN = "forbidden"
_SECONDS = 900
_DIGESTS = {1: "sha256", 2: "sha512"}
_TOPIC_REFUSED = re.compile(r"topic.?authorization.?failed|not authorized to access topics", re.IGNORECASE)
_CERTIFICATE_REFUSED = re.compile(r"certificate|handshake|unknown.ca|alert", re.IGNORECASE)
_LOGIN_REFUSED = re.compile(r"authentication.?(failed|error)|invalid_token", re.IGNORECASE)


def _topic(row: Row, mode: str) -> str:
    """Each mode has its own prefix, so that a login as another principal cannot pass."""
    return f"{'anonymous' if mode == 'TLS' else CLIENT}-{row.name}-{mode.lower()}"


async def prepare(server: Server, rows: Sequence[Row]) -> None:
    """Create SCRAM users, ACLs and topics. Raises SetupError."""
    on_topics = (Operation.READ, Operation.WRITE, Operation.DESCRIBE_CONFIGS)  # kafka-topics shows configs
    rights = [*((Kind.TOPIC, each) for each in on_topics), (Kind.GROUP, Operation.READ)]
    acls = [
        acl(user, operation, kind, f"{user.lower()}-", PREFIXED)
        for user in (CLIENT, "ANONYMOUS")
        for kind, operation in rights
    ]
    names = [_FORBIDDEN, *(_topic(row, mode) for row in rows for mode in MODES)]
    async with aclosing(Connection(server, SUPER_USER)) as root:
        for mechanism in _DIGESTS:
            upsertions = [_credential(user, mechanism) for user in (CLIENT, SUPER_USER)]
            await root.achieve(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, {"upsertions": upsertions})
        await root.achieve(ApiKey.CREATE_ACLS, {"creations": acls})
        await root.create_topics(names)
        await root.achieve(ApiKey.FIND_COORDINATOR, {"coordinator_keys": ["first"]})


def _credential(user: str, mechanism: int) -> dict[str, Any]:
    salted = hashlib.pbkdf2_hmac(_DIGESTS[mechanism], password_of(user).encode(), b"salt", 4096)
    return {
        "name": user,
        "mechanism": mechanism,
        "iterations": 4096,
        "salt": b"salt",
        "salted_password": salted,
    }


def _case(server: Server, mode: str, owner: str) -> Case:
    """A mode's settings with the credentials of `owner`. The stranger's credentials are wrong."""
    protocol, mechanism = LISTENERS[mode]
    own = server.credentials / owner
    case = Case("", "", f"{HOST}:{server.ports[mode]}", protocol, str(server.credentials / "ca.pem"))
    if mechanism == "OAUTHBEARER":
        return replace(case, mechanism=mechanism, token=own.with_suffix(".jwt").read_text())
    if mechanism is not None:
        user = CLIENT if owner == STRANGER else owner
        return replace(case, mechanism=mechanism, username=user, password=password_of(owner))
    if mode == "MUTUAL":
        return replace(case, certificate=f"{own}.pem", key=f"{own}.key")
    return replace(case, ca=str(server.credentials / "other-ca.pem")) if owner == STRANGER else case


def _cases(server: Server, row: Row) -> Iterator[Case]:
    def made(name: str, action: str, mode: str, owner: str, topic: str) -> Case:
        case = replace(
            _case(server, mode, owner), name=name, action=action, topic=topic, group=topic, value=topic
        )
        if row.store is None:
            return case
        path = server.credentials / f"{row.name}-{mode}-{owner}.properties"
        path.write_text(java_files.properties(case, row.store, server.credentials / f"{owner}.jwt"))
        return replace(case, properties=str(path))

    for mode in MODES:
        for step in STEPS[:3]:
            yield made(f"{mode} {step}", step, mode, CLIENT, _topic(row, mode))
        yield made(f"{mode} refused topic", "produce", mode, CLIENT, _FORBIDDEN)
        yield made(f"{mode} wrong credentials", "metadata", mode, STRANGER, _topic(row, mode))
    if row.administers:
        yield from (made(action, action, "SCRAM512", SUPER_USER, "") for action in ADMINISTRATION)


async def run(server: Server, row: Row) -> Report:
    """Run an installed client's cases against a prepared server."""
    cases = list(_cases(server, row))
    path = server.credentials / f"{row.name}.cases"
    path.write_text("".join(case.line() for case in cases), encoding="utf-8")
    command = [*row.command, "--cases", str(path)]
    if row.store is not None:
        command = ["env", f"JAVA_TOOL_OPTIONS={java_files.token_option(server.credentials)}", *command]
    home = ROOT if row.client is None else every_client()[row.client].home
    return await run_script(Report(row.name, steps=[case.name for case in cases]), command, home, _SECONDS)


def passes(step: str, found: Outcome) -> bool:
    """Whether a step ended as it should. A refused topic must be reported as such."""
    if step.endswith("refused topic"):
        return bool(_TOPIC_REFUSED.search(f"{found.outcome} {found.detail}"))
    if step.endswith("wrong credentials"):
        return found.outcome not in (OK, MISSING, UNSUPPORTED)
    return found.outcome == OK


def names_the_cause(mode: str, report: Report) -> bool:
    """Whether the client's error for wrong credentials speaks of the certificate or of the login."""
    found = report.outcome(f"{mode} wrong credentials")
    cause = _CERTIFICATE_REFUSED if LISTENERS[mode][1] is None else _LOGIN_REFUSED
    return bool(cause.search(found.detail if found.outcome == FAILED else f"{found.outcome} {found.detail}"))


def failures(report: Report) -> list[str]:
    """One line for each step that did not pass, and for trouble of the script itself."""
    lines = [f"{report.client}: {report.trouble}\n{report.stderr[-2000:]}"] if report.trouble else []
    for step in report.steps:
        found = report.outcome(step)
        if found.outcome != UNSUPPORTED and not passes(step, found):
            lines.append(f"{report.client}, {step}: {found.outcome}: {found.detail}")
    return lines
