"""`kraft apply`."""

from collections import Counter
from collections.abc import Sequence

from cli.commands.as_code.inputs import FileOptions, Files, Prune, password_of, source_of, wanted_resources
from cli.commands.as_code.plan_views import show_plan, tally
from cli.commands.cluster.options import Throttle, throttle_rate
from cli.commands.cluster.reassign import execute_moves
from cli.frame.changes import Impact
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from kafkawire.private.mirrors import MirrorSource
from kraft.admin.operations.as_code.applying import Caller, apply_plan
from kraft.admin.operations.as_code.comparison import Action
from kraft.admin.operations.as_code.mirror_entries import SOURCE
from kraft.admin.operations.as_code.planning import ClusterPlan, plan_cluster
from kraft.admin.operations.as_code.resources import Kind
from kraft.admin.operations.errors import OperationError
from kraft.admin.operations.reassignment.status import PartitionMove

noun = Noun()


@noun.command(
    task="apply the files",
    changes=True,
    previews=True,
    connect=False,
    examples=[
        "echo 'topics: {payments: {partitions: 6, configs: {retention.ms: 30d}}}' > payments.yaml",
        "kraft apply payments.yaml",
        "kraft apply payments.yaml --execute",
    ],
)
async def apply(
    session: Invocation,
    files: Files = None,
    more: FileOptions = None,
    prune: Prune = False,
    throttle: Throttle = None,
) -> None:
    """Make the cluster match YAML files of topics, configs, users, ACLs, quotas, mirrors and schemas.

    Shows the plan, and carries it out with --execute. Deletes only with --prune.
    A new replication factor moves replicas, at the rate of --throttle.
    """
    wanted = wanted_resources(session.terminal, files, more, prune=prune)
    rate = throttle_rate(throttle)
    await session.connect(retry=True)
    plan = session.previewed(await plan_cluster(session.target, wanted, prune=prune, may_read_only=False))
    passwords, sources, missing = await secrets_for(plan)
    show_plan(session, plan, list(map(str, missing)) if session.is_preview else ())
    for obstacle in plan.obstacles if session.is_preview else (*plan.obstacles, *missing):
        raise obstacle
    action = tally(Counter((step.action, step.resource.kind) for step in plan.steps))
    if plan.steps and session.proceeds(action, Impact.DESTROYS if plan.destroys else Impact.ALTERS):
        session.note(f"Done: {await carry_out(session, plan, passwords, sources, rate)}.")


async def secrets_for(
    plan: ClusterPlan,
) -> tuple[dict[str, str], dict[str, MirrorSource], list[OperationError]]:
    """The users' passwords and the mirrors' sources for the plan, and an error for each missing secret."""
    passwords = {}
    sources = {}
    missing = []
    for _, resource, values in (step for step in plan.steps if step.action is not Action.DELETE):
        try:
            if resource.kind is Kind.USER:
                passwords[resource.name] = password_of(resource)
            elif resource.kind is Kind.MIRROR and any(value.key == SOURCE for value in values):
                sources[resource.name] = await source_of(resource)
        except OperationError as error:
            missing.append(error)
    return passwords, sources, missing


async def carry_out(
    session: Invocation,
    plan: ClusterPlan,
    passwords: dict[str, str],
    sources: dict[str, MirrorSource],
    rate: int | None,
) -> str:
    """Apply the plan, and return a summary such as `created 2 topics`."""
    finished: Counter[tuple[Action, Kind]] = Counter()

    def done(action: Action, kind: Kind, count: int) -> None:
        finished[action, kind] += count
        session.done(tally(finished, past=True), key="plan")

    async def move(moves: Sequence[PartitionMove]) -> None:
        if moves:
            await execute_moves(session, moves, rate, elect=False)

    await apply_plan(session.target, plan, Caller(passwords, move, done, sources))
    return tally(finished, past=True)
