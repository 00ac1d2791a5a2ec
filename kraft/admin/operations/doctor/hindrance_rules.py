"""Rules on the clients that brokers hold back or refuse at this moment."""

from collections.abc import Iterator
from typing import Final

from kafkawire.private.clients import HinderedClient, Hindrance
from kafkawire.shell_words import shell_safe
from kraft.admin.operations.doctor.findings import Evidence, Finding, Severity, partly_covered
from kraft.admin.operations.groups.progress import OpenTransaction
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.units import format_age

USUAL_TRANSACTION_MS: Final = 60_000
"""The default of `transaction.timeout.ms`. A transaction that blocks for longer is a warning."""


def throttled_clients(evidence: Evidence) -> Iterator[Finding]:
    """Finds clients that a quota slows down."""
    if clients := _hindered(evidence, Hindrance.QUOTA):
        yield Finding(
            "client-throttled",
            "note",
            f"{_counted(clients)} held back by a quota.",
            tuple(f"{_named(client)} ({client.subject} of {client.detail})" for client in clients),
            "If that is not intended, use `kraft quotas set` or `kraft quotas delete`. "
            "A byte rate is in bytes a second.",
            "kraft quotas list",
        )


def failed_logins(evidence: Evidence) -> Iterator[Finding]:
    """Finds clients whose logins fail. A name that is no user's may be a password, and is never shown."""
    if clients := _hindered(evidence, Hindrance.LOGIN):
        yield Finding(
            "client-login-fails",
            "note",
            f"{_counted(clients)} failed to log in.",
            tuple(
                f"{_named(client)} ({client.subject or 'no login'} on {client.detail})" for client in clients
            ),
            "Check the client's user, password, mechanism and certificates. A client with an old password "
            "fails at its next connection. A client that gives up during the TLS handshake counts too. "
            "The brokers log each reason as audit.login_failed.",
            "kraft users list",
        )


def denied_clients(evidence: Evidence) -> Iterator[Finding]:
    """Finds clients that lack an ACL. The examination itself may have been denied, which its gaps say."""
    denied = _hindered(evidence, Hindrance.DENIAL)
    if clients := [client for client in denied if client.client_id != evidence.own_client_id]:
        yield Finding(
            "client-denied",
            "warning",
            f"{_counted(clients)} denied an operation by the ACLs.",
            tuple(f"{_named(client)} ({client.detail} on {client.subject})" for client in clients),
            "Grant the operation with `kraft acls create`, delete the denying ACL, or stop the client.",
            "kraft acls list",
        )


def refused_writers(evidence: Evidence) -> Iterator[Finding]:
    """Finds producers whose writes are refused because a partition has too few replicas in sync."""
    if clients := _hindered(evidence, Hindrance.REPLICAS):
        yield Finding(
            "client-writes-refused",
            "warning",
            f"{_counted(clients)} could not write, because too few replicas are in sync.",
            tuple(f"{_named(client)} (topic {client.subject})" for client in clients),
            "Start the missing brokers. The producers retry until their delivery timeout.",
            shell_safe(t"kraft topics describe {clients[0].subject}"),
        )


def blocked_groups(evidence: Evidence) -> Iterator[Finding]:
    """Finds groups whose next record belongs to a transaction that stays open."""
    blocked = [
        (group.group_id, partition, partition.blocked_by)
        for group in evidence.groups
        for partition in group.offsets
        if partition.blocked_by is not None
    ]
    if not blocked:
        return
    oldest = max((transaction for *_, transaction in blocked), key=lambda transaction: transaction.age_ms)
    is_long = oldest.age_ms > USUAL_TRANSACTION_MS or any(partition.stuck for _, partition, _ in blocked)
    severity: Severity = "warning" if is_long else "note"
    groups = {group_id for group_id, *_ in blocked}
    transactions = {transaction.producer_id for *_, transaction in blocked}
    advice = "Let the producer commit, or abort its transaction. It also ends at its transaction.timeout.ms."
    yield Finding(
        "group-blocked",
        severity,
        f"{counted(len(groups), 'group')} blocked by an open transaction, at which read_committed waits.",
        tuple(
            f"{group_id} in {partition.topic}-{partition.partition} "
            f"({transaction.name}, open for {format_age(transaction.age_ms)})"
            for group_id, partition, transaction in blocked
        ),
        partly_covered(advice, 1, len(transactions), "transaction"),
        _abortion(oldest),
    )


def _abortion(transaction: OpenTransaction) -> str:
    if transaction.transactional_id is None:
        return "kraft transactions hanging"
    return shell_safe(t"kraft transactions abort {transaction.transactional_id}")


def _hindered(evidence: Evidence, cause: Hindrance) -> list[HinderedClient]:
    """The clients of a cause, each once however many brokers name it."""
    clients = {client for client in evidence.hindered_clients if client.cause is cause}
    return sorted(clients, key=lambda client: (_named(client), client.subject, client.detail))


def _counted(clients: list[HinderedClient]) -> str:
    return counted(len(set(map(_named, clients))), "client")


def _named(client: HinderedClient) -> str:
    """Such as `ingest as user taxi at 10.0.0.7`."""
    user = f" as user {client.user}" if client.user else ""
    return f"{client.client_id or 'a client'}{user} at {client.host}"
