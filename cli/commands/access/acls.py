"""`kraft acls`: the permissions of principals."""

from collections.abc import Sequence
from typing import Annotated

import typer

from cli.frame.changes import Impact
from cli.frame.completion import complete_groups, complete_topics
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from cli.terminal.tables import Remark, Styled, Table
from kraft.admin.operations.access import acls
from kraft.admin.operations.access.acl_selection import CLUSTER_NAME, Acl, AclSelection
from kraft.admin.operations.access.explanation import ExplainedAction, explain_access
from kraft.admin.operations.access.lockout import Lockout, find_lockout
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.safe_text import counted

noun = Noun()

_Names = list[str] | None
_Principals = Annotated[
    _Names, typer.Option("--principal", metavar="NAME", help="Like alice, User:alice or '*'; can be repeated")
]
_Topics = Annotated[
    _Names,
    typer.Option(
        "--topic",
        metavar="NAME",
        help="A topic, a prefix like 'orders*', or '*'; can be repeated",
        autocompletion=complete_topics,
    ),
]
_Groups = Annotated[
    _Names,
    typer.Option(
        "--group", metavar="NAME", help="A group, written like --topic", autocompletion=complete_groups
    ),
]
_TransactionalIds = Annotated[
    _Names,
    typer.Option("--transactional-id", metavar="NAME", help="A transactional id, written like --topic"),
]
_OnCluster = Annotated[bool, typer.Option("--cluster", help="The cluster itself as the resource")]
_Operations = Annotated[
    _Names,
    typer.Option(
        "--operation",
        metavar="NAME,…",
        help="read, write, create, delete, alter, describe, all, …, or a role: producer, consumer",
    ),
]
_Hosts = Annotated[
    _Names,
    typer.Option(
        "--host", metavar="IP", help="A client's address or network (default: any); can be repeated"
    ),
]


@noun.command(
    "list", task="list the ACLs", examples=["kraft acls list --topic orders  # needs an authorizer"]
)
async def list_acls(
    session: Invocation,
    *,
    principals: _Principals = None,
    topics: _Topics = None,
    groups: _Groups = None,
    transactional_ids: _TransactionalIds = None,
    cluster: _OnCluster = False,
) -> None:
    """List all ACLs, or those that apply to a principal or a resource.

    An ACL also applies by a wildcard or a prefix.
    """
    selection = AclSelection(principals or (), _resources(topics, groups, transactional_ids, cluster))
    _show(session, await acls.list_acls(session.target, selection))


@noun.command(
    "create",
    task="create the ACLs",
    changes=True,
    examples=[
        "kraft acls create --principal shop --operation producer --topic 'orders*'  # needs an authorizer",
        "kraft acls create --principal bob --operation read --topic orders --deny  # needs an authorizer",
    ],
)
async def create(
    session: Invocation,
    *,
    principals: _Principals = None,
    operations: _Operations = None,
    topics: _Topics = None,
    groups: _Groups = None,
    transactional_ids: _TransactionalIds = None,
    cluster: _OnCluster = False,
    hosts: _Hosts = None,
    deny: Annotated[
        bool, typer.Option("--deny", help="Deny the operations instead of allowing them")
    ] = False,
) -> None:
    """Allow or deny operations on resources.

    A consumer in a group needs both --topic and --group.
    With allow.everyone.if.no.acl.found, the first ACL of a resource locks out all other principals.
    """
    resources = _resources(topics, groups, transactional_ids, cluster)
    wanted = AclSelection(
        principals or (), resources, _words(operations), hosts or (), _permission(deny)
    ).expand()
    _refuse_lockout(session, await find_lockout(session.target, created=wanted))
    if session.proceeds(f"create {counted(len(wanted), 'ACL')}"):
        await acls.create_acls(session.target, wanted)
        session.done(f"created {counted(len(wanted), 'ACL')}")
    else:
        await acls.list_acls(session.target)  # fails without an authorizer, as the creation would
    _show(session, wanted)


@noun.command(
    "delete",
    task="delete the ACLs",
    changes=True,
    previews=True,
    examples=["kraft acls delete --principal bob --topic orders --execute  # needs an authorizer"],
)
async def delete(
    session: Invocation,
    *,
    principals: _Principals = None,
    operations: _Operations = None,
    topics: _Topics = None,
    groups: _Groups = None,
    transactional_ids: _TransactionalIds = None,
    cluster: _OnCluster = False,
    hosts: _Hosts = None,
    deny: Annotated[
        bool | None, typer.Option("--deny/--allow", help="Only ACLs with this permission")
    ] = None,
) -> None:
    """Delete the ACLs that match exactly. Shows a preview unless --execute is given.

    With allow.everyone.if.no.acl.found, a resource that loses its last ACL is open to all principals.
    """
    resources = _resources(topics, groups, transactional_ids, cluster)
    selection = AclSelection(principals or (), resources, _words(operations), hosts or (), _permission(deny))
    plan = await acls.plan_acl_deletion(session.target, selection)
    plan = session.previewed(plan)
    if denials := sum(acl.permission == "deny" for acl in plan):
        session.warn(f"the deletion removes {counted(denials, 'denial')}; --allow deletes only grants")
    _refuse_lockout(session, await find_lockout(session.target, deleted=plan))
    if session.proceeds(f"delete {counted(len(plan), 'ACL')}", Impact.DESTROYS):
        await acls.apply_acl_deletion(session.target, plan)
        session.done(f"deleted {counted(len(plan), 'ACL')}")
    _show(session, plan)


@noun.command(
    "explain",
    task="explain the action",
    examples=["kraft acls explain --principal bob --operation read --topic orders  # needs an authorizer"],
)
async def explain(
    session: Invocation,
    *,
    principals: _Principals = None,
    operations: _Operations = None,
    topics: _Topics = None,
    groups: _Groups = None,
    transactional_ids: _TransactionalIds = None,
    cluster: _OnCluster = False,
    hosts: _Hosts = None,
) -> None:
    """Show whether a principal may perform an operation, and which rule decides.

    Without --host, each host at which the outcome differs gets a row.
    """
    resources = _resources(topics, groups, transactional_ids, cluster)
    asked = AclSelection(principals or (), resources, _words(operations), hosts or ())
    explanation = await explain_access(session.target, asked)
    for doubt in explanation.doubts:
        session.warn(doubt)
    header = ("principal", "operation", "resource", "name", "host", "outcome", "rule")
    rows = [
        (
            action.principal,
            action.operation,
            action.resource_type,
            action.resource_name,
            action.host,
            Styled("allowed", "green") if action.allowed else Styled("denied", "red"),
            _rule(action),
        )
        for action in explanation.actions
    ]
    session.show(explanation, lambda: [Table(header, rows, "no actions")])


def _refuse_lockout(session: Invocation, lockout: Lockout | None) -> None:
    """A lockout that is not certain is only a warning."""
    if lockout is None:
        return
    if lockout.is_certain:
        advice = "Allow the user `alter` on the cluster first, or log in as another user."
        raise OperationError(FailureKind.CONFLICT, lockout.reason, advice)
    session.warn(lockout.reason)


def _rule(action: ExplainedAction) -> str:
    acl = action.acl
    if acl is None:
        return action.reason
    name = acl.resource_name + ("*" if acl.pattern == "prefixed" else "")
    host = "" if acl.host == "*" else f" from {acl.host}"
    return f"ACL: {acl.permission} {acl.principal} {acl.operation} {acl.resource_type} {name}{host}"


def _resources(
    topics: _Names, groups: _Names, transactional_ids: _Names, cluster: bool
) -> list[tuple[str, str]]:
    named = {
        "topic": topics,
        "group": groups,
        "transactional-id": transactional_ids,
        "cluster": [CLUSTER_NAME] if cluster else None,
    }
    return [(resource_type, name) for resource_type, names in named.items() for name in names or ()]


def _words(operations: _Names) -> list[str]:
    return [word.strip().lower().replace("_", "-") for text in operations or () for word in text.split(",")]


def _permission(deny: bool | None) -> str | None:
    return {None: None, True: "deny", False: "allow"}[deny]


def _show(session: Invocation, shown: Sequence[Acl]) -> None:
    header = ("principal", "permission", "operation", "resource", "name", "pattern", "host")
    rows = (
        (
            acl.principal,
            Styled(acl.permission, "red" if acl.permission == "deny" else "green"),
            acl.operation,
            acl.resource_type,
            acl.resource_name + ("*" if acl.pattern == "prefixed" else ""),
            acl.pattern,
            acl.host,
        )
        for acl in shown
    )
    principals = dict.fromkeys(acl.principal for acl in shown)
    session.show(
        {"acls": shown},
        lambda: [Table(header, rows, Remark("no ACLs")), *session.finished.values()],
        principals,
    )
