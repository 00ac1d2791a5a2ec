"""The ways in which a request declares its permission."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Any

import msgspec

from kafkawire.access.acls import CLUSTER_NAME, AclOperation, ResourceType
from kafkawire.codec.declarations import Message
from kafkawire.steps import Steps
from kraft.server.broker.access.screening import Denial, Screening
from kraft.server.security.audit import AuditedAction

type Need = Callable[[Screening, Any], AuditedAction | None]
"""Gives the action that a decoded request needs as a whole, or None if this request needs nothing."""
type Screen = Callable[[Screening, Any], Awaitable[Message]]
"""Passes the allowed items of a request to the handler, and takes hidden items out of the response."""


class OpenToAll(msgspec.Struct, frozen=True):
    """Every client may send the request."""


class InHandler(msgspec.Struct, frozen=True):
    """The handler asks `ClientRights` itself, for the given reason."""

    reason: str


class WholeRequest(msgspec.Struct, frozen=True):
    """The request needs all `needs`, in this order. After the first denial, `refuse` builds the response.

    `changes` describes the request's changes for the audit log. `then` checks the items of an allowed
    request.
    """

    needs: tuple[Need, ...]
    refuse: Callable[[Screening, Any, Denial], Message | Steps[Message]]
    changes: Callable[[Any], Iterable[str]] | None = None
    then: Screen | None = None


class EachItem(msgspec.Struct, frozen=True):
    """Each topic, group or other item of the request is checked alone."""

    screen: Screen


Permission = OpenToAll | InHandler | WholeRequest | EachItem


def on_cluster(operation: AclOperation) -> Need:
    """Need an operation on the cluster."""
    action = AuditedAction(operation, ResourceType.CLUSTER, CLUSTER_NAME)
    return lambda _call, _message: action


def on_group(operation: AclOperation) -> Need:
    """Need an operation on the request's group."""
    return lambda _call, message: AuditedAction(operation, ResourceType.GROUP, message.group_id)


def on_transaction() -> Need:
    """Need WRITE on the request's transactional id."""
    return lambda _call, message: AuditedAction(
        AclOperation.WRITE, ResourceType.TRANSACTIONAL_ID, message.transactional_id
    )


def either(first: Need, second: Need) -> Need:
    """Need one of two actions. A denial names the first."""

    def need(call: Screening, message: Message) -> AuditedAction | None:
        other = second(call, message)
        return other if other is None or call.would_allow(*other) else first(call, message)

    return need
