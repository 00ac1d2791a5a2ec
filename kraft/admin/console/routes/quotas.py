"""Routes for the rate limits of users, clients and addresses."""

from typing import Annotated

import msgspec
from msgspec import Meta

from kraft.admin.console.api.call import ApiCall, PlanPreview
from kraft.admin.console.api.route import ProtectedName, ResourceName, RouteArguments, ShortText
from kraft.admin.operations.access import quotas
from kraft.admin.operations.access.quotas import ClientQuotas, QuotaHolder
from kraft.admin.operations.target import Target


class QuotasPage(msgspec.Struct, frozen=True):
    """The quotas of all entities."""

    quotas: tuple[ClientQuotas, ...]


class _Holder(RouteArguments, frozen=True):
    user: ResourceName | None = None
    client_id: ShortText | None = None
    ip: ResourceName | None = None

    @property
    def entity(self) -> QuotaHolder:
        return QuotaHolder(self.user, self.client_id, self.ip)


class _Limits(_Holder, frozen=True, kw_only=True):
    limits: Annotated[
        dict[ResourceName, ShortText | float],
        Meta(min_length=1, max_length=10, description="Like producer_byte_rate: 10MiB."),
    ]
    confirm: ProtectedName | None = None


class _Removal(_Holder, frozen=True):
    keys: Annotated[tuple[ResourceName, ...], Meta(max_length=10)] = ()


async def get_quotas(call: ApiCall) -> QuotasPage:
    """List the quotas."""
    return QuotasPage(await quotas.list_quotas(call.target))


async def post_quotas(call: ApiCall, given: _Limits) -> ClientQuotas:
    """Set limits of a user, a client id, both, or an address.

    The name `<default>` stands for each name without a quota of its own. Other limits of the entity stay.
    """
    texts = {key: str(value).removesuffix(".0") for key, value in given.limits.items()}
    wanted = quotas.parse_quotas(given.entity, texts)
    call.require_name(given.confirm)
    await quotas.set_quotas(call.target, wanted)
    return wanted


async def preview_quota_deletion(call: ApiCall, given: _Removal) -> PlanPreview[ClientQuotas]:
    """Preview the removal of an entity's limits, by default of all."""
    return call.preview(await quotas.plan_quota_deletion(call.target, given.entity, given.keys), _delete)


async def _delete(target: Target, plan: ClientQuotas) -> ClientQuotas:
    await quotas.apply_quota_deletion(target, plan)
    return plan
