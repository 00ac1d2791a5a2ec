"""Lists the things of a source that a mirror does not copy."""

from collections.abc import Awaitable, Callable, Iterable
from typing import Final

import msgspec

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.private.mirrors import MirrorPlan, MirrorSettings
from kafkawire.protocol.security.describe_delegation_token import (
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
)
from kraft.admin.operations.access.acls import list_acls
from kraft.admin.operations.access.quotas import list_quotas
from kraft.admin.operations.access.users import list_credentials
from kraft.admin.operations.configs.reading import ConfigScope, describe_configs
from kraft.admin.operations.errors import FailureKind, OperationError, check
from kraft.admin.operations.groups.listing import list_groups
from kraft.admin.operations.requests import api_version, ask_any
from kraft.admin.operations.target import Target
from kraft.admin.operations.topics.lookup import fetch_topics
from kraft.admin.operations.transactions.listing import list_transactions
from kraft.admin.operations.visibility import hidden_groups, hidden_topics, hidden_transactions
from kraft.schemas.moving.schemas_topic import USUAL_TOPIC

_WITHOUT_TOKENS: Final = (
    ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED,
    ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
)
_GROUP_TYPES_SINCE: Final = 5
"""The first version of ListGroups with types. An older cluster has no configs of groups."""


class LeftBehind(msgspec.Struct, frozen=True):
    """Things of one `kind` that stay at the source."""

    kind: str
    names: tuple[str, ...]
    remedy: str


async def find_left_behind(
    source: Target, settings: MirrorSettings, plan: MirrorPlan
) -> tuple[tuple[LeftBehind, ...], tuple[str, ...]]:
    """Open the source. Returns the things that stay there, and the reasons why the list may be incomplete."""
    survey = _Survey(source, settings)
    left_out = (key for topic in plan.topics for key in topic.left_out)
    survey.add("topic configs", left_out, "Set those that you need with `kraft configs set --topic`.")
    try:
        await source.open()
        if source.cluster.cluster_id == plan.source_cluster_id:
            await survey.run()
        else:
            survey.gaps.append(
                "users and other resources are not listed: "
                f"{source.address} leads to a different cluster from this machine"
            )
    except OperationError as error:
        survey.gaps.append(f"users and other resources are not listed: {error.reason}")
    return tuple(survey.found), tuple(f"at the source, {gap}" for gap in dict.fromkeys(survey.gaps))


class _Survey:
    def __init__(self, source: Target, settings: MirrorSettings) -> None:
        self.found: list[LeftBehind] = []
        self.gaps: list[str] = []
        self._source = source
        self._settings = settings

    def add(self, kind: str, names: Iterable[str], remedy: str) -> None:
        distinct = tuple(sorted(set(names)))
        if distinct:
            self.found.append(LeftBehind(kind, distinct, remedy))

    async def run(self) -> None:
        for hidden in (hidden_topics, hidden_groups, hidden_transactions):
            self.gaps += await hidden(self._source)
        await self._attempt("users", self._users)
        await self._attempt("delegation tokens", self._tokens)
        await self._attempt("groups' configs", self._groups)
        await self._attempt("transactional ids", self._transactions)
        if not self._settings.acls:
            await self._attempt("ACLs", self._acls)
        if not self._settings.quotas:
            await self._attempt("quotas", self._quotas)
        if not self._settings.schemas:
            await self._attempt("schemas", self._schemas)

    async def _attempt(self, kind: str, look: Callable[[], Awaitable[None]]) -> None:
        try:
            await look()
        except OperationError as error:
            if error.kind is not FailureKind.UNSUPPORTED:
                self.gaps.append(f"{kind} are not listed: {error.reason}")

    async def _schemas(self) -> None:
        topics = {topic.name for topic in await fetch_topics(self._source)}
        self.add("schemas", topics & {USUAL_TOPIC, "__kraft_schemas"}, "--schemas copies the registry.")

    async def _users(self) -> None:
        users = (credential.user for credential in await list_credentials(self._source))
        self.add("users", users, "No cluster reveals passwords. Create the users with `kraft users set`.")

    async def _tokens(self) -> None:
        key = ApiKey.DESCRIBE_DELEGATION_TOKEN
        request = DescribeDelegationTokenRequest(None)
        response = await ask_any(self._source, key, request, DescribeDelegationTokenResponse)
        if response.error_code not in _WITHOUT_TOKENS:
            check(response.error_code)
        owners = (f"{token.principal_type}:{token.principal_name}" for token in response.tokens)
        self.add("delegation tokens", owners, "These owners need new tokens of this cluster.")

    async def _groups(self) -> None:
        listed = await list_groups(self._source, lag=False)
        self.gaps += listed.gaps
        types = {group.group_id: group.type for group in listed.groups}
        covered = list(filter(self._settings.covers_group, types))
        self.add("groups", types.keys() - covered, "Name them with --group, if they read these topics.")
        streams = (group_id for group_id in covered if types[group_id] == "streams")
        self.add("streams groups", streams, "Only their offsets are copied. Set group.protocol=classic.")
        if covered and await api_version(self._source, ApiKey.LIST_GROUPS) >= _GROUP_TYPES_SINCE:
            configs = await describe_configs(self._source, ConfigScope.GROUP, covered)
            configured = (
                resource.name for resource in configs.resources if resource.values(ConfigScope.GROUP)
            )
            self.add("group configs", configured, "Set them with `kraft configs set --group`.")

    async def _transactions(self) -> None:
        listed = await list_transactions(self._source)
        self.gaps += listed.gaps
        ids = (transaction.transactional_id for transaction in listed.transactions)
        self.add("transactional ids", ids, "Their producers must end each transaction at the source.")

    async def _acls(self) -> None:
        self.add("ACLs", (acl.principal for acl in await list_acls(self._source)), "--acls copies them.")

    async def _quotas(self) -> None:
        entities = (str(quota.entity) for quota in await list_quotas(self._source))
        self.add("quotas", entities, "--quotas copies them.")
