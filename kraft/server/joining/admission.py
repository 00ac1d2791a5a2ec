"""Admits joining nodes. Every member takes applications, and the active controller decides."""

import asyncio
from collections.abc import Callable
from typing import Final

from aiohttp import web

from kafkawire.errors import ErrorCode, KafkaError
from kraft.process.events import Events
from kraft.server.broker.cluster.controller_client import ControllerClient
from kraft.server.config import Address
from kraft.server.joining.calls import SlowNodeError, ask, respond
from kraft.server.joining.errors import JoinError
from kraft.server.joining.exchange import Answer, Application, Deferred, Granted, Question, Refused, Waiting
from kraft.server.joining.tokens import JoinToken
from kraft.server.security.join_audit import JoinAudit
from kraft.server.transport.errors import PeerUnavailable
from metadata.controller.commands.join_commands import AdmitNode, AdmitNodeReply
from metadata.records import PeerEndpoint

CHECK_TIMEOUT: Final = 8.0
CONTROLLER_TIMEOUT: Final = 5.0
MAX_APPLICANTS: Final = 32
"""Applications that one node handles at a time."""


class JoinAdmission:
    """Handles JOIN_PATH.

    `token` returns the current token, or None before this node has caught up. `grant` makes the answer for
    a node id; it may block, and raise JoinError or OSError. `refused` gets a reason and the caller's address.
    """

    def __init__(
        self,
        own: Address,
        controller: ControllerClient,
        token: Callable[[], JoinToken | None],
        grant: Callable[[int], Granted],
        refused: Callable[[str, str | None], None],
        audit: JoinAudit,
    ) -> None:
        self._own = own
        self._controller = controller
        self._token = token
        self._grant = grant
        self._refused = refused
        self._audit = audit
        self._applicants = asyncio.Semaphore(MAX_APPLICANTS)

    async def handle(self, request: web.Request) -> web.Response:
        """The route's handler."""
        token = self._token()
        if token is None:
            return web.Response(status=503, text="starting\n")

        async def answer(question: Question) -> Answer:
            if question.application is None or self._applicants.locked():
                return Deferred("is busy")
            async with self._applicants:
                result = await self._admit(token, question.application)
            if isinstance(result, Refused):
                self._refused(f"a node cannot join: {result.reason}", request.remote)
                self._audit.refused(request, result.reason)
            elif isinstance(result, Granted):
                self._audit.admitted(request, result.node_id, question.application.address)
            return result

        response = await respond(request, token, answer)
        if response.status == 403:
            self._refused(f"{request.remote} asks to join without the current join token", request.remote)
            self._audit.refused(request, "the join token is wrong, or has been rotated")
        return response

    async def _admit(self, token: JoinToken, application: Application) -> Answer:
        address = application.address
        try:
            problem = await self._problem_with_address(token, application)
        except SlowNodeError:
            return Deferred(f"has connected to this node at {address}, but got no answer in time")
        if problem:
            return Refused(
                f"the node at {self._own} cannot reach this node at {address}: {problem}. "
                f"Give an address that all nodes reach with --host, and open port {address.port}.",
                is_unreachable=True,
            )
        command = AdmitNode(
            node_endpoint=PeerEndpoint(*address),
            token_generation=token.generation,
            wanted_id=application.node_id,
            has_data=application.has_data,
            voter_ids=tuple(self._controller.peers),
            is_only_controller=application.is_only_controller,
        )
        try:
            reply = await self._controller.call(command, CONTROLLER_TIMEOUT)
        except KafkaError as error:
            reason = error.message or error.code.name
            return Refused(reason) if error.code is ErrorCode.INVALID_REQUEST else Deferred(reason)
        assert isinstance(reply, AdmitNodeReply)
        try:
            granted = await asyncio.to_thread(self._grant, reply.node_id)
        except (JoinError, OSError) as error:
            return Deferred(f"cannot read the authority: {error}")
        Events("join").info("join.admitted", joined=reply.node_id, address=str(address))
        return granted

    async def _problem_with_address(self, token: JoinToken, application: Application) -> str | None:
        if application.address.is_loopback and not self._own.is_loopback:
            return "other machines cannot use a loopback address"
        try:
            found = await ask(application.address, token, Question(), CHECK_TIMEOUT)
        except SlowNodeError:
            raise
        except PeerUnavailable as error:
            return str(error)
        return None if found == Waiting(application.attempt) else "another node listens there"
