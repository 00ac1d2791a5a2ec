"""Admits an HTTP request, and gives it to the registry."""

import json
from http import HTTPStatus
from typing import Final

from aiohttp import web

from coordinator.schemas.errors import Code
from kafkawire.private.registry import MAX_BODY_BYTES, RegistryRequest, RegistryResponse
from kraft.process.http_requests import HttpRefusalError, read_bounded
from kraft.server.broker.network.memory_budget import MemoryAccount
from kraft.server.broker.registry.rest.api import refusal
from kraft.server.broker.registry.service import RegistryService
from kraft.server.security.http_callers import HttpCaller, HttpCallers

MEDIA_TYPE: Final = "application/vnd.schemaregistry.v1+json"
WARNING_LENGTH: Final = 500
"""Characters of the first warning that go into a header. Clients limit the size of headers."""


class Responder:
    """The registry's HTTP handler."""

    def __init__(self, service: RegistryService, callers: HttpCallers, memory: MemoryAccount) -> None:
        self._memory = memory
        self._service = service
        self._callers = callers

    async def respond(self, request: web.Request) -> web.Response:
        """Every response is in Confluent's form."""
        if (preflight := self._callers.origins.preflight(request)) is not None:
            return preflight
        accepted = request.headers.get("Accept", "")
        wants_json = "application/json" in accepted and MEDIA_TYPE not in accepted
        headers = {
            "Content-Type": "application/json" if wants_json else MEDIA_TYPE,
            "X-Content-Type-Options": "nosniff",  # subjects and schemas may hold markup
            **self._callers.origins.headers(request),
        }
        try:
            response = await self._serve(request, await self._callers.admit(request, "registry"))
        except HttpRefusalError as error:
            is_huge = error.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE
            response = refusal(Code.TOO_LARGE if is_huge else error.status, str(error))
            headers |= error.headers
        if response.warnings:
            headers["Warning"] = f"299 - {json.dumps(response.warnings[0][:WARNING_LENGTH])}"
        return web.Response(status=response.status, body=response.body, headers=headers)

    async def _serve(self, request: web.Request, caller: HttpCaller) -> RegistryResponse:
        """Read the body within the memory budget, and pass the request on. Raises HttpRefusalError."""
        size = min(request.content_length or MAX_BODY_BYTES, MAX_BODY_BYTES) if request.body_exists else 0
        if size and not self._memory.has_room():
            reason = "The broker's memory for requests (queued.max.request.bytes) is in use. Try again later."
            raise HttpRefusalError(HTTPStatus.TOO_MANY_REQUESTS.value, reason, {"Retry-After": "1"})
        with self._memory.holding(size):
            body = await read_bounded(request, MAX_BODY_BYTES) if size else b""
            method = "GET" if request.method == "HEAD" else request.method
            asked = RegistryRequest(method, request.rel_url.raw_path_qs, body)
            return await self._service.request(caller.audited, asked)
