"""Puts each request's declared checks in front of its handler."""

from collections.abc import Generator, Mapping
from functools import partial
from typing import Any

from kafkawire.apis import Api, ApiKey
from kafkawire.codec.declarations import Message
from kafkawire.steps import Steps
from kraft.server.broker.access.declarations import EachItem, InHandler, OpenToAll, Permission, WholeRequest
from kraft.server.broker.access.screening import Denial, Screening
from kraft.server.broker.context import AdminContext
from kraft.server.broker.network.dispatch import Eventually, MessageHandler, Request


class UndeclaredPermissionError(Exception):
    """A request would be served without a decision on who may send it. This is a bug."""


class PermissionGate:
    """Guards the handlers of one broker (see `Gate`). Without an authorizer, handlers stay as they are."""

    def __init__(self, context: AdminContext, permissions: Mapping[ApiKey, Permission]) -> None:
        self._context = context
        self._permissions = permissions

    def guard(self, api: Api, handler: MessageHandler) -> MessageHandler:
        """The handler behind its checks. Raises UndeclaredPermissionError."""
        permission = self._permission(api)
        if isinstance(permission, OpenToAll | InHandler) or not self._context.rights.enabled:
            return handler
        return partial(checked, permission, self._context, handler)

    def admit_frames(self, api: Api) -> None:
        """Raise UndeclaredPermissionError if the checks need a decoded request."""
        if not isinstance(self._permission(api), OpenToAll | InHandler):
            raise UndeclaredPermissionError(f"the handler of {api.name} takes bytes, so it must check them")

    def _permission(self, api: Api) -> Permission:
        if api.key not in self._permissions:
            raise UndeclaredPermissionError(f"{api.name} has no row in the table of permissions")
        return self._permissions[api.key]


def checked(
    permission: WholeRequest | EachItem,
    context: AdminContext,
    handler: MessageHandler,
    request: Request,
    message: Any,
) -> Eventually[Message]:
    """Check a request, and give its allowed part to the handler."""
    call = Screening(context, request, handler)
    if isinstance(permission, EachItem):
        return permission.screen(call, message)
    if permission.changes is not None and not getattr(message, "validate_only", False):
        return _change(call, permission, message)
    denial = _first_denial(call, permission, message, None)
    if denial is not None:
        return permission.refuse(call, message, denial)
    return handler(request, message) if permission.then is None else permission.then(call, message)


def _first_denial(
    call: Screening, permission: WholeRequest, message: Message, change: str | None
) -> Denial | None:
    for need in permission.needs:
        action = need(call, message)
        if action is not None and (denial := call.check(*action, change)):
            return denial
    return None


async def _change(call: Screening, permission: WholeRequest, message: Message) -> Message:
    """Record each change before the handler begins, so that a client cannot hide a change by leaving."""
    refusal = await call.finish(_refusal_of_changes(call, permission, message))
    if refusal is not None:
        return refusal
    response: Message = await (permission.then or Screening.handle)(call, message)
    return response


def _refusal_of_changes(call: Screening, permission: WholeRequest, message: Message) -> Steps[Message | None]:
    assert permission.changes is not None
    changes = iter(permission.changes(message))
    change: str | None = next(changes, None)  # a request without changes is checked too
    while (denial := _first_denial(call, permission, message, change)) is None:
        if (change := next(changes, None)) is None:
            return None
        yield
    refusal = permission.refuse(call, message, denial)
    return (yield from refusal) if isinstance(refusal, Generator) else refusal
