"""Writes joins to the audit log. An admission is a change, so no flood of refusals displaces its line."""

from typing import Final

from aiohttp import web

from kraft.server.config import Address
from kraft.server.security.audit import AuditedCaller, AuditLog

_PROOF: Final = "join-token"


class JoinAudit:
    """The joins at one node's `listener`."""

    def __init__(self, audit: AuditLog, listener: str) -> None:
        self._audit = audit
        self._listener = listener

    def admitted(self, request: web.Request, node_id: int, address: Address) -> None:
        """Record that the caller gets the cluster's secrets."""
        caller = AuditedCaller(_PROOF, _peer(request), self._listener, f"{request.method} {request.path}")
        self._audit.changed(caller, f"admit node {node_id} at {address}")

    def refused(self, request: web.Request, reason: str) -> None:
        """Record a refusal as a failed login."""
        self._audit.login_failed(_peer(request), self._listener, _PROOF, reason)


def _peer(request: web.Request) -> tuple[str, int]:
    host, port, *_ = request.get_extra_info("peername") or (request.remote or "", 0)
    return host, port
