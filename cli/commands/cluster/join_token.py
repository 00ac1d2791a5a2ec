"""`kraft join-token`: make a token before its cluster, and rotate the token of a running cluster."""

import contextlib
import os
import stat
from typing import Annotated, TextIO

import msgspec
import typer

from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from kraft.admin.operations.cluster.join_tokens import rotate_join_token
from kraft.admin.operations.errors import invalid
from kraft.system.files import PRIVATE, set_mode

noun = Noun()


class NewToken(msgspec.Struct, frozen=True):
    """A token with its secret."""

    token: str
    cluster_id: str


@noun.local(
    "create",
    task="create a join token",
    examples=["kraft join-token create kraft-0.kraft kraft-1.kraft kraft-2.kraft > join-token"],
)
async def create(
    session: Invocation,
    nodes: Annotated[
        list[str], typer.Argument(metavar="HOST[:PORT]...", help="The first nodes (default port: 9093)")
    ],
    secure: Annotated[bool, typer.Option("--secure", help="TLS, ACLs and the user admin")] = False,
) -> None:
    """Print the token of a cluster that does not exist yet.

    Start each node with --init --join FILE. The first node creates the cluster once all listed nodes are up.
    """
    from kraft.server.joining.tokens import founding_token, parse_nodes

    try:
        addresses = parse_nodes(",".join(nodes))
    except ValueError as error:
        raise invalid(str(error)) from None
    token = founding_token(addresses, is_secure=secure)
    _keep_private(session.terminal.out)
    session.show(NewToken(token.text, token.cluster_id), lambda: [token.text], [token.text])


def _keep_private(out: TextIO) -> None:
    """Let only the owner read the file to which the shell has redirected `out`."""
    with contextlib.suppress(OSError):
        if stat.S_ISREG(os.fstat(out.fileno()).st_mode):
            set_mode(out.fileno(), PRIVATE)


@noun.command(
    "rotate",
    task="rotate the join token",
    changes=True,
    examples=["kraft join-token rotate -b node-a:9092  # needs a cluster made by --init"],
)
async def rotate(session: Invocation) -> None:
    """Replace the join token. No node can join with the old token. Running nodes are not affected."""
    if not session.proceeds("rotate the join token", Impact.DESTROYS):
        return
    rotation = await rotate_join_token(session.target)
    session.show(rotation, lambda: ["rotated; the new token is in the file join-token of each running node"])
