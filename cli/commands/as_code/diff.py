"""`kraft diff`."""

from cli.commands.as_code.inputs import FileOptions, Files, Prune, wanted_resources
from cli.commands.as_code.plan_views import show_plan
from cli.frame.execution import DEGRADED
from cli.frame.invocation import Invocation
from cli.frame.nouns import Noun
from kraft.admin.operations.as_code.planning import plan_cluster

noun = Noun()


@noun.command(
    task="compare the cluster",
    connect=False,
    examples=["kraft export > cluster.yaml", "kraft diff cluster.yaml --prune"],
)
async def diff(
    session: Invocation, files: Files = None, more: FileOptions = None, prune: Prune = False
) -> int:
    """Show what `kraft apply` would change. Needs only the permission to read.

    Exit status: 0 no difference, 3 differences, 2 a mistake in a file, such as an incompatible schema.
    """
    wanted = wanted_resources(session.terminal, files, more, prune=prune)
    await session.connect()
    plan = await plan_cluster(session.target, wanted, prune=prune, may_read_only=True)
    show_plan(session, plan, list(map(str, plan.obstacles)))
    return DEGRADED if plan.steps else 0
