"""Routes that begin and end a session."""

import msgspec

from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.route import RouteArguments
from kraft.admin.console.guard import ApiError
from kraft.admin.console.login.brokers import PASSWORD_MECHANISMS, TOKEN_MECHANISM
from kraft.admin.console.login.credentials import Credentials
from kraft.admin.console.login.sessions import SessionStore
from kraft.admin.operations.errors import invalid


class LoginMethods(msgspec.Struct, frozen=True):
    """The credentials that the brokers accept. A console without a login accepts neither."""

    password: bool
    token: bool


class LoginOutcome(msgspec.Struct, frozen=True):
    """The user of the cookie; null after a logout."""

    principal: str | None


class _Login(RouteArguments, frozen=True):
    user: str | None = None
    password: str | None = None
    token: str | None = None

    def __repr__(self) -> str:
        return "<login>"


async def get_login_methods(call: ApiCall) -> LoginMethods:
    """Show whether a login takes a password or a token."""
    offered = await call.sessions.brokers.mechanisms() if call.sessions else frozenset()
    return LoginMethods(not offered.isdisjoint(PASSWORD_MECHANISMS), TOKEN_MECHANISM in offered)


async def log_in(call: ApiCall, given: _Login) -> LoginOutcome:
    """Begin a session with `user` and `password`, or with `token`, and set its cookie."""
    sessions = _sessions(call)
    if (given.token is None) == (given.user is None and given.password is None):
        raise invalid("a login needs a user and a password, or else a token", "Give one of the two.")
    credentials = (
        Credentials(given.user or "", given.password or "")
        if given.token is None
        else Credentials(None, given.token.strip())
    )
    call.new_cookie, session = await sessions.log_in(credentials, call.user.host)
    if (previous := sessions.of_cookie(call.cookie)) is not None:
        sessions.end(previous, "another login")
    return LoginOutcome(session.principal)


async def log_out(call: ApiCall) -> LoginOutcome:
    """End the cookie's session, with its searches and previews."""
    sessions = _sessions(call)
    if (session := sessions.of_cookie(call.cookie)) is not None:
        sessions.end(session, "logout")
    call.new_cookie = ""
    return LoginOutcome(None)


def _sessions(call: ApiCall) -> SessionStore:
    if call.sessions is None:
        raise ApiError(501, "unsupported", "this console has no login", "Call the API without credentials.")
    return call.sessions
