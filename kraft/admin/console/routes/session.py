"""Routes about the console itself: its mode, and the application of previewed plans."""

import asyncio
from contextlib import suppress

import msgspec

from kafkawire.access.acls import CLUSTER_NAME
from kraft.admin.console.api.call import ApiCall
from kraft.admin.console.api.route import ProtectedName, ResourceName, RouteArguments
from kraft.admin.console.handover import CONSOLES_HEADER, NodeConsole
from kraft.admin.console.routes.acls import AclList
from kraft.admin.console.routes.users import UserCredentials
from kraft.admin.operations.access.quotas import ClientQuotas
from kraft.admin.operations.configs.changes import ConfigPlan
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.groups.removal import GroupDeletionPlan
from kraft.admin.operations.groups.reset import ResetPlan
from kraft.admin.operations.queues.dead_letters import LetterReplay
from kraft.admin.operations.queues.scheduled import TaskCancellation
from kraft.admin.operations.reassignment.status import MoveList
from kraft.admin.operations.records.producing import ProduceReport
from kraft.admin.operations.schemas.changes import Registration
from kraft.admin.operations.topics.changes import TopicChangePlan
from kraft.admin.operations.topics.removal import TruncationPlan, WholeDeletionPlan
from kraft.admin.operations.transactions.listing import TransactionDetails
from kraft.version import __version__

PlanOutcome = (
    LetterReplay
    | TaskCancellation
    | ProduceReport
    | ResetPlan
    | TopicChangePlan
    | WholeDeletionPlan
    | TruncationPlan
    | GroupDeletionPlan
    | TransactionDetails
    | MoveList
    | AclList
    | ClientQuotas
    | UserCredentials
    | Registration
    | ConfigPlan
)


class ConsoleSession(msgspec.Struct, frozen=True):
    """The cluster's name and colour, the console's mode, and the caller.

    `can_log_out` says that the caller has logged in, and has a cookie. `has_registry` says that the console
    knows a schema registry. A node's console has the cluster's id as `name`, and a broker's `address`.
    It also has its `node_id`, and some `other_consoles` for a user with DESCRIBE on the cluster.
    """

    name: str
    colour: str | None
    writable: bool
    protected: bool
    principal: str
    version: str
    how_to_enable_writes: str
    login: bool
    can_log_out: bool
    has_registry: bool
    address: str | None
    node_id: int | None
    other_consoles: tuple[NodeConsole, ...]


class _Application(RouteArguments, frozen=True):
    id: ResourceName
    confirm: ProtectedName | None = None


async def get_session(call: ApiCall) -> ConsoleSession:
    """Show the cluster's name, and whether the console may write."""
    options = call.console.options
    node_id, other_consoles = _consoles(call)
    return ConsoleSession(
        node_id=node_id,
        other_consoles=other_consoles,
        name=call.console.name,
        colour=options.colour,
        writable=options.writable,
        protected=options.protected,
        principal=call.user.principal,
        version=__version__,
        how_to_enable_writes=options.how_to_enable_writes,
        login=options.login is not None,
        can_log_out=call.sessions is not None and call.sessions.of_cookie(call.cookie) is not None,
        has_registry=await _has_registry(call),
        address=call.target.address.partition(",")[0] if options.is_behind_node else None,
    )


def _consoles(call: ApiCall) -> tuple[int | None, tuple[NodeConsole, ...]]:
    if not call.console.options.is_behind_node:
        return None, ()
    own, *others = msgspec.json.decode(call.headers[CONSOLES_HEADER], type=list[NodeConsole])
    may_see_nodes = call.may_describe("CLUSTER", CLUSTER_NAME)
    return own.node_id, tuple(others) if may_see_nodes else ()


async def _has_registry(call: ApiCall) -> bool:
    """The session must also load while the cluster is down."""
    if call.target.has_registry_url or call.console.options.is_behind_node:
        return True
    with suppress(OperationError, TimeoutError):
        async with asyncio.timeout(call.target.broker_timeout):
            await call.console.connect()
            return await call.target.has_registry()
    return False


async def apply_plan(call: ApiCall, given: _Application) -> PlanOutcome:
    """Make exactly the previewed change.

    Needs the user and the permissions of the preview. The change continues if the caller disconnects.
    A repeated request changes nothing, and gets the first outcome: a replay's report, or else the plan.
    """
    console = call.console
    plan = console.plans.find(given.id, call.user.principal)
    for action in plan.actions:
        call.require(action)
    call.require_name(given.confirm)
    outcome = await console.plans.apply(plan)
    assert isinstance(outcome, PlanOutcome)
    return outcome
