"""`kraft users`: the users that log in with SCRAM."""

from pathlib import Path
from typing import Annotated, Final

import typer

from cli.frame.changes import Impact
from cli.frame.completion import live_names
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.frame.patterns import NameKind
from cli.terminal.streams import Terminal
from cli.terminal.tables import Remark, Table
from kraft.admin.operations.access import users
from kraft.admin.operations.errors import FailureKind, OperationError, invalid
from kraft.admin.operations.safe_text import counted
from kraft.admin.operations.target import Target

noun = Noun()

_MAX_PASSWORD: Final = 4096
_SET_EXAMPLE: Final = "echo s3cret | kraft users set shop"


def _complete_users(ctx: typer.Context) -> list[str]:
    async def names(target: Target) -> list[str]:
        return [credential.user for credential in await users.list_credentials(target)]

    return live_names(ctx, names)


async def _users(session: Invocation) -> set[str]:
    return {credential.user for credential in await users.list_credentials(session.target)}


_UserPattern = Annotated[
    str,
    typer.Argument(metavar="USER", help="A user, or a pattern like 'test-*'", autocompletion=_complete_users),
    NameKind("user", _users),
]
_UserName = Annotated[
    str, typer.Argument(metavar="USER", help="The user's name", autocompletion=_complete_users)
]
_Mechanisms = Annotated[
    list[str] | None,
    typer.Option(
        "--mechanism",
        metavar="NAME",
        help="SCRAM-SHA-256 or SCRAM-SHA-512 (default: all of the user's); can be repeated",
    ),
]


@noun.command("list", task="list the users", examples=["kraft users list"])
async def list_users(session: Invocation) -> None:
    """List the SCRAM users. Users of PLAIN, OAuth and certificates are kept outside the cluster."""
    found = await users.list_credentials(session.target)
    rows = ((credential.user, credential.mechanism, credential.iterations) for credential in found)
    table = Table(("user", "mechanism", "iterations"), rows, Remark("no SCRAM users"))
    session.show(
        {"credentials": found}, lambda: [table], dict.fromkeys(credential.user for credential in found)
    )


@noun.command("set", task="set the password of {user!r}", changes=True, examples=[_SET_EXAMPLE])
async def set_password(
    session: Invocation,
    user: _UserName,
    mechanisms: _Mechanisms = None,
    iterations: Annotated[
        int | None, typer.Option(metavar="N", help="Rounds of hashing (default: as before, or 4096)")
    ] = None,
    password_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="A file whose first line is the password")
    ] = None,
) -> None:
    """Create a user, or change a password.

    The password comes from a hidden prompt, a pipe or a file. A new user gets SCRAM-SHA-512.
    """
    plan = await users.plan_password(session.target, user, mechanisms or (), iterations)
    lines = [f"set the {credential.mechanism} password of {user}" for credential in plan.changed]
    if session.proceeds(f"set the password of {user}"):
        password = _read_password(session.terminal, password_file)
        for credential, line in zip(plan.changed, lines, strict=True):
            await users.set_credential(session.target, credential, password)
            session.done(line)
    session.show(plan, lambda: [("would " if session.is_preview else "") + line for line in lines], [user])
    if plan.inherited_acls:
        session.note(f"{counted(plan.inherited_acls, 'ACL')} already named this user. See `kraft acls list`.")
    if plan.replaces_password:
        session.note(
            "Clients with the old password fail at their next connection, as after a broker's restart. "
            "To avoid that, move them to a second user instead."
        )
    session.warn(*(f"the {credential.mechanism} password of {user} is unchanged" for credential in plan.kept))


@noun.command(
    "delete", task="delete user {user!r}", changes=True, examples=[_SET_EXAMPLE, "kraft users delete shop"]
)
async def delete(session: Invocation, user: _UserPattern, mechanisms: _Mechanisms = None) -> None:
    """Delete a user's passwords. The user's ACLs and quotas stay.

    On kraft-node, the user's connections end, and with the last password so do its delegation tokens.
    """
    plan = await users.plan_user_deletion(session.target, user, mechanisms or ())
    if session.target.scram_login in [(user, credential.mechanism) for credential in plan]:
        reason = f"this command is logged in with that password of {user}, and would lock itself out"
        raise OperationError(FailureKind.CONFLICT, reason, "Log in as another user.")
    if session.proceeds(f"delete user {user}", Impact.DESTROYS):
        for credential in plan:
            await users.delete_credential(session.target, credential)
            session.done(f"deleted the {credential.mechanism} password of {user}")
    planned = [f"would delete the {credential.mechanism} password of {user}" for credential in plan]
    session.show({"credentials": plan}, lambda: session.finished.values() or planned, [user])


def _read_password(terminal: Terminal, path: Path | None) -> str:
    if path is not None:
        with path.open(encoding="utf-8-sig") as file:
            password = file.readline(_MAX_PASSWORD + 1).rstrip("\n")
    else:
        password = terminal.ask_secret("Password: ")
        if password and terminal.stdin.isatty() and terminal.ask_secret("Once more: ") != password:
            raise invalid("the two passwords differ", "Nothing was changed. Try again.")
    if not 0 < len(password) <= _MAX_PASSWORD:
        raise invalid(
            f"a password must have 1 to {_MAX_PASSWORD} characters",
            "Type or pipe the password, or pass --password-file.",
        )
    return password
