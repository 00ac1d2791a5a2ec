"""One call of the API: its user, and the user's permissions."""

from collections.abc import Callable, Coroutine, Iterable, Mapping
from functools import partial

import msgspec

from kafkawire.access.acls import AclOperation
from kafkawire.priorities import DELAY_PREFIX
from kraft.admin.console.guard import ApiError
from kraft.admin.console.login.sessions import SessionStore
from kraft.admin.console.permissions import EVERY, ConsoleUser, GuardedResource, ResourceAction
from kraft.admin.console.state import ConsoleState
from kraft.admin.operations.errors import FailureKind, OperationError
from kraft.admin.operations.target import Target


class PlanPreview[PlanT](msgspec.Struct, frozen=True):
    """A change that has not happened. POST /api/plans/{id}/apply makes exactly this change."""

    id: str
    plan: PlanT


class ApiCall:
    """The first argument of each route's handler."""

    def __init__(
        self,
        console: ConsoleState,
        user: ConsoleUser,
        headers: Mapping[str, str],
        sessions: SessionStore | None = None,
        cookie: str | None = None,
    ) -> None:
        self.console = console
        self.target = console.target
        self.user = user
        self.headers = headers
        self.sessions = sessions
        self.cookie = cookie
        self.new_cookie: str | None = None
        """The cookie that the response sets. An empty text deletes the cookie."""
        self._required: list[ResourceAction] = []

    def may(self, action: ResourceAction) -> bool:
        """Ask the authorizer. As in Kafka, CREATE and DELETE on the cluster cover all topics."""
        authorizer = self.console.options.authorizer
        if authorizer is None or authorizer.allows(self.user, action):
            return True
        return (
            action.resource_type == "TOPIC"
            and action.operation in (AclOperation.CREATE, AclOperation.DELETE)
            and authorizer.allows(self.user, ResourceAction(action.operation, "CLUSTER"))
        )

    def may_describe(self, resource_type: GuardedResource, name: str) -> bool:
        return self.may(ResourceAction(AclOperation.DESCRIBE, resource_type, name))

    @property
    def may_know_all_names(self) -> bool:
        return self.may_describe("TOPIC", EVERY) and self.may_describe("GROUP", EVERY)

    def require(self, action: ResourceAction, wording: str = "") -> None:
        """Raise ApiError unless the user may take the action. `wording` keeps a name out of the error.

        As on the brokers, WRITE on a delay topic needs WRITE on its topic too.
        """
        if not self.may(action):
            reason = f"{self.user.principal} lacks {wording or action}"
            raise ApiError(403, "denied", reason, "Ask the cluster's operator for this permission.")
        self._required.append(action)
        is_write = (action.operation, action.resource_type) == (AclOperation.WRITE, "TOPIC")
        if is_write and action.name.startswith(DELAY_PREFIX):
            self.require(
                ResourceAction(action.operation, "TOPIC", action.name.removeprefix(DELAY_PREFIX)), wording
            )

    def require_on_topics(self, operation: AclOperation, topics: Iterable[str], owner: str) -> None:
        """Require an operation on each topic of an `owner`, such as a group. The error names no topic."""
        for topic in topics:
            wording = f"{operation.name} on a topic of the {owner}"
            self.require(ResourceAction(operation, "TOPIC", topic), wording)

    def require_name(self, given: str | None) -> None:
        """Raise OperationError if the cluster is protected, and `given` is not its name."""
        if self.console.options.protected and given != self.console.name:
            reason = f"cluster {self.console.name!r} is protected, and its name was not given"
            raise OperationError(FailureKind.DECLINED, reason, "Give the name as `confirm`.")

    def preview[PlanT](
        self,
        plan: PlanT,
        apply: Callable[[Target, PlanT], Coroutine[object, None, object]],
        *,
        activity: str | None = None,
    ) -> PlanPreview[PlanT]:
        """Keep a plan. Applying the plan will require every action that this call has required."""
        applier = partial(apply, self.target, plan)
        plan_id = self.console.plans.keep(self.user.principal, tuple(self._required), applier, activity)
        return PlanPreview(plan_id, plan)
