"""Takes a request through authentication, validation and authorization to its handler."""

import asyncio
from contextlib import aclosing
from typing import Final

from aiohttp import web
from msgspec.structs import asdict, replace

from kafkawire.access.acls import ANONYMOUS
from kraft.admin.console.api.advice import without_flags
from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.coding import encode_json, read_arguments
from kraft.admin.console.api.route import ApiRoute, Audience, StreamedBody
from kraft.admin.console.guard import JSON, SECURITY_HEADERS, WRITE_SECONDS, ApiError, disconnect
from kraft.admin.console.handover import CALLER_HEADER
from kraft.admin.console.login.cookies import cookie_header, read_cookie
from kraft.admin.console.login.credentials import login_needed
from kraft.admin.console.login.sessions import SessionStore, UserSession
from kraft.admin.console.permissions import ConsoleUser
from kraft.admin.console.state import ConsoleOptions, ConsoleState
from kraft.admin.operations.errors import FAILURES, FailureKind, OperationError, explain_failure
from kraft.process.events import Events

STATUSES: Final = {
    FailureKind.INVALID: 400,
    FailureKind.DENIED: 403,
    FailureKind.NOT_FOUND: 404,
    FailureKind.CONFLICT: 409,
    FailureKind.REFUSED: 422,
    FailureKind.DECLINED: 428,
    FailureKind.UNSUPPORTED: 501,
    FailureKind.UNAVAILABLE: 503,
}


def api_error(error: Exception) -> ApiError:
    """Translate any exception. A bug is logged with its traceback."""
    if isinstance(error, ApiError):
        return error
    if isinstance(error, FAILURES):
        failure = explain_failure(error)
        usual = "Check the brokers." if failure.kind is FailureKind.UNAVAILABLE else ""
        advice = failure.next_step and (without_flags(failure.next_step) or usual)
        return ApiError(STATUSES[failure.kind], failure.kind, failure.reason, advice)
    Events("console").error("request.failed", failure=error)
    return ApiError(500, "internal", "the console has a bug", "Report the traceback in the console's log.")


async def dispatch(
    console: ConsoleState, sessions: SessionStore | None, route: ApiRoute, request: web.Request
) -> web.StreamResponse:
    """Answer a request for `route`, or raise. With `sessions`, the user's own state replaces `console`."""
    user = await _authenticate(console.options, request)
    cookie = read_cookie(request)
    if sessions is None or route.needs is Audience.ANYONE:
        return await _answer(ApiCall(console, user, request.headers, sessions, cookie), route, request)
    session = sessions.of_cookie(cookie) or await _session_of_header(sessions, request, user.host)
    await sessions.confirm(session)
    user = ConsoleUser(session.principal, user.host)
    session.requests[id(request)] = request
    try:
        return await _answer(
            ApiCall(session.console, user, request.headers, sessions, cookie), route, request
        )
    finally:
        del session.requests[id(request)]


async def _session_of_header(sessions: SessionStore, request: web.Request, address: str) -> UserSession:
    if "Authorization" not in request.headers:
        raise login_needed("the console needs a login", "Log in, or send Basic or Bearer credentials.")
    return await sessions.of_header(request.headers["Authorization"], address)


async def _answer(call: ApiCall, route: ApiRoute, request: web.Request) -> web.StreamResponse:
    console = call.console
    options = call.console.options
    if route.writes and not options.writable:
        raise ApiError(403, "read_only", "the console is read-only", options.how_to_enable_writes)
    given = await read_arguments(route, request)
    values = asdict(given)
    for action in route.actions:
        call.require(replace(action, name=action.name.format_map(values)))
    if route.connects:
        await console.connect()
    try:
        result = await (route.handler(call, given) if values else route.handler(call))
        if isinstance(result, StreamedBody):
            return await _stream(request, result)
    except OperationError as error:
        if error.kind is FailureKind.NOT_FOUND and not call.may_know_all_names:
            error.next_step = "Check the name."  # the nearest name may be hidden from this user
        raise
    finally:
        if route.writes:
            console.sampling.invalidate()
    response = web.Response(body=encode_json(result), content_type=JSON, headers=SECURITY_HEADERS)
    if call.new_cookie is not None:
        response.headers["Set-Cookie"] = cookie_header(request.headers, call.new_cookie)
    return response


async def _authenticate(options: ConsoleOptions, request: web.Request) -> ConsoleUser:
    host = request.headers[CALLER_HEADER] if options.is_behind_node else request.remote or ""
    if options.authenticator is None:
        return ConsoleUser(ANONYMOUS, host)
    principal = await options.authenticator.authenticate(request.headers)
    if principal is None:
        error = ApiError(401, "denied", "the credentials are missing or wrong", "Log in.")
        error.headers["WWW-Authenticate"] = options.authenticator.challenge
        raise error
    return ConsoleUser(principal, host)


async def _stream(request: web.Request, body: StreamedBody) -> web.StreamResponse:
    """Send the chunks. A failure before the first chunk is raised, and so gets its HTTP status."""
    response = web.StreamResponse(headers=SECURITY_HEADERS)
    response.content_type = body.media_type
    response.charset = "utf-8"
    response.headers["X-Accel-Buffering"] = "no"  # nginx would hold back the lines of a live tail
    if body.filename:
        response.headers["Content-Disposition"] = f'attachment; filename="{body.filename}"'
    async with aclosing(body.chunks) as chunks:
        chunk = await anext(chunks, None)
        await response.prepare(request)
        try:
            while chunk is not None:
                async with asyncio.timeout(WRITE_SECONDS):
                    await response.write(chunk)
                chunk = await anext(chunks, None)
        except Exception as error:  # noqa: BLE001 - the root of a response whose status has been sent
            Events("console").info("response.cut", path=request.path, reason=str(api_error(error)))
            disconnect(request)
    return response
