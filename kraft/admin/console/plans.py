"""Keeps previewed changes, so that exactly the previewed plan is applied, and at most once."""

import asyncio
import secrets
from collections.abc import Callable, Coroutine
from typing import Final

import msgspec

from kraft.admin.console.guard import ApiError
from kraft.admin.console.permissions import ResourceAction
from kraft.system.shielding import shielded

PLAN_SECONDS: Final = 300.0
MAX_PLANS: Final = 100
MAX_RUNNING_PLANS: Final = 8

Applier = Callable[[], Coroutine[object, None, object]]


class KeptPlan(msgspec.Struct):
    """A change with its author, and the actions that the change needs. `run` is None until the start.

    Two plans with the same `activity`, such as `a replay of dlq.jobs`, never run at once.
    """

    principal: str
    actions: tuple[ResourceAction, ...]
    apply: Applier
    expires_at: float
    activity: str | None = None
    run: asyncio.Task[object] | None = None

    @property
    def is_running(self) -> bool:
        return self.run is not None and not self.run.done()


class PlanStore:
    """The plans by id. A full store evicts the oldest plan that is not running."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._plans: dict[str, KeptPlan] = {}

    def keep(
        self, principal: str, actions: tuple[ResourceAction, ...], apply: Applier, activity: str | None = None
    ) -> str:
        """Store a plan, and return its id."""
        if len(self._plans) >= MAX_PLANS:
            del self._plans[next(key for key, plan in self._plans.items() if not plan.is_running)]
        plan_id = secrets.token_hex(16)
        self._plans[plan_id] = KeptPlan(principal, actions, apply, self._monotonic() + PLAN_SECONDS, activity)
        return plan_id

    def find(self, plan_id: str, principal: str) -> KeptPlan:
        """The principal's plan. Raises ApiError for an unknown plan, or a plan that expired unused."""
        plan = self._plans.get(plan_id)
        if plan and plan.principal == principal and (plan.run or self._monotonic() < plan.expires_at):
            return plan
        raise ApiError(404, "not_found", "the plan is unknown or has expired", "Preview the change again.")

    async def apply(self, plan: KeptPlan) -> object:
        """Start the plan unless it has started, and await its result. A cancelled caller stops nothing."""
        if plan.run is None:
            running = [kept_plan for kept_plan in self._plans.values() if kept_plan.is_running]
            if plan.activity and any(other.activity == plan.activity for other in running):
                advice = "Wait for its end, and make a new preview."
                raise ApiError(409, "conflict", f"{plan.activity} is running", advice)
            if len(running) >= MAX_RUNNING_PLANS:
                raise ApiError(429, "busy", f"{MAX_RUNNING_PLANS} plans are running", "Try again later.")
            plan.run = asyncio.create_task(plan.apply())
        return await shielded(plan.run)

    async def run_now(self, apply: Applier) -> object:
        """Make a change that has no preview, but must not stay half done."""
        plan_id = self.keep("", (), apply)
        plan = self._plans[plan_id]
        try:
            return await self.apply(plan)
        finally:
            if plan.run is None or plan.run.done():
                self._plans.pop(plan_id, None)

    async def close(self) -> None:
        """Wait for the running plans, so that no change stays half done."""
        await asyncio.gather(*(plan.run for plan in self._plans.values() if plan.run), return_exceptions=True)
