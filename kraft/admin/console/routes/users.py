"""Routes for the users that log in with SCRAM."""

from typing import Annotated

import msgspec
from msgspec import Meta

from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import Index, ProtectedName, ResourceName, RouteArguments
from kraft.admin.console.login.credentials import MAX_PASSWORD
from kraft.admin.operations.access import users
from kraft.admin.operations.access.users import PasswordPlan, UserCredential
from kraft.admin.operations.errors import FailureKind, OperationError, not_found
from kraft.admin.operations.target import Target


class UserCredentials(msgspec.Struct, frozen=True):
    """Credentials, without their secret parts."""

    credentials: tuple[UserCredential, ...]


class _OneUser(RouteArguments, frozen=True):
    user: ResourceName
    mechanisms: Annotated[
        tuple[ResourceName, ...], Meta(max_length=2, description="SCRAM-SHA-256 or SCRAM-SHA-512.")
    ] = ()


class _Password(_OneUser, frozen=True, kw_only=True):
    password: Annotated[str, Meta(min_length=1, max_length=MAX_PASSWORD)]
    iterations: Index | None = None
    confirm: ProtectedName | None = None

    def __repr__(self) -> str:
        return f"<password of {self.user}>"


async def get_users(call: ApiCall) -> UserCredentials:
    """List the SCRAM users."""
    return UserCredentials(await users.list_credentials(call.target))


async def post_user(call: ApiCall, given: _Password) -> PasswordPlan:
    """Create a user, by default with SCRAM-SHA-512."""
    if given.user in await _names(call):
        raise OperationError(
            FailureKind.CONFLICT,
            f"user {given.user!r} exists",
            "Choose another name, or change the password.",
        )
    return await _set_password(call, given)


async def post_password(call: ApiCall, given: _Password) -> PasswordPlan:
    """Change a user's password, by default for all of the user's mechanisms."""
    if given.user not in (names := await _names(call)):
        raise not_found("user", given.user, names)
    return await _set_password(call, given)


async def preview_user_deletion(call: ApiCall, given: _OneUser) -> PlanPreview[UserCredentials]:
    """Preview the deletion of a user's passwords. The user's ACLs and quotas stay."""
    plan = UserCredentials(await users.plan_user_deletion(call.target, given.user, given.mechanisms))
    return call.preview(plan, _delete)


async def _names(call: ApiCall) -> set[str]:
    return {credential.user for credential in await users.list_credentials(call.target)}


async def _set_password(call: ApiCall, given: _Password) -> PasswordPlan:
    call.require_name(given.confirm)
    plan = await users.plan_password(call.target, given.user, given.mechanisms, given.iterations)

    async def apply() -> None:
        for credential in plan.changed:
            await users.set_credential(call.target, credential, given.password)

    # A caller that leaves must not leave one mechanism with the old password.
    await call.console.plans.run_now(apply)
    return plan


async def _delete(target: Target, plan: UserCredentials) -> UserCredentials:
    for credential in plan.credentials:
        await users.delete_credential(target, credential)
    return plan
