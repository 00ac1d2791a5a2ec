"""Refuses a plan if a value that the plan overwrites or deletes has changed since the plan was made."""

from kraft.admin.operations.as_code.comparison import Action, Step
from kraft.admin.operations.as_code.planning import ClusterPlan
from kraft.admin.operations.as_code.resources import Kind, Resource
from kraft.admin.operations.as_code.snapshot import take_snapshot
from kraft.admin.operations.errors import stale_plan
from kraft.admin.operations.target import Target


async def require_planned_values(target: Target, plan: ClusterPlan) -> None:
    """Raise OperationError for a stale plan. ACLs have no values, and a registry checks each new version."""
    steps = [
        step for step in plan.steps if step.values and step.resource.kind not in (Kind.ACL, Kind.SUBJECT)
    ]
    # The cluster itself refuses to create a topic twice.
    steps = [step for step in steps if (step.resource.kind, step.action) != (Kind.TOPIC, Action.CREATE)]
    topics = {step.resource.name for step in steps if step.resource.kind is Kind.TOPIC}
    snapshot = await take_snapshot(target, {step.resource.kind for step in steps}, topics.__contains__)
    for step in steps:
        if key := _changed_key(step, snapshot.inventory.resources.get(step.resource.key)):
            raise stale_plan(f"{key} of {step.resource.label}")


def _changed_key(step: Step, present: Resource | None) -> str | None:
    """A key that has neither its old nor its new value. Another run may have applied the same plan."""
    values = present.values if present else {}
    changed = (
        change for change in step.values if values.get(change.key) not in (change.before, change.after)
    )
    return next((change.key for change in changed), None)
