"""Create (key 38, versions 1-3), Renew (39, 1-2), Expire (40, 1-2) and DescribeDelegationToken (41, 1-3).

KIP-48 and KIP-373. Only a client that has proved who it is may send these requests, and not with a token:
otherwise a stolen token could be prolonged for ever.
"""

from typing import Final

from kafkawire.access.acls import ANONYMOUS, AclOperation, ResourceType
from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.security.create_delegation_token import (
    CreateDelegationTokenRequest,
    CreateDelegationTokenResponse,
)
from kafkawire.protocol.security.describe_delegation_token import (
    DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse,
)
from kafkawire.protocol.security.expire_delegation_token import (
    ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse,
)
from kafkawire.protocol.security.renew_delegation_token import (
    RenewDelegationTokenRequest,
    RenewDelegationTokenResponse,
)
from kafkawire.steps import Steps
from kraft.process.random_ids import random_id
from kraft.server.broker.access.rights import caller_of
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.network.dispatch import Request
from kraft.server.config.values import Secret
from kraft.server.security.sasl.delegation import fingerprint, stored_hmac, token_hmac
from metadata.controller.commands.token_commands import (
    CreateDelegationToken,
    DelegationTokenReply,
    ExpireDelegationToken,
    RenewDelegationToken,
)
from metadata.controller.settings.scram import credentials_of
from metadata.records import DelegationTokenRecord

TIMEOUT: Final = 30.0
MAX_RENEWERS: Final = 100
LONGEST_NAMES: Final = 4096
"""Characters of a token's owner, requester and renewers together."""

_USER: Final = "User"
_NO_TIME: Final = -1
_HMAC_BYTES: Final = 64
_Described = DescribeDelegationTokenResponse.DescribedDelegationToken


class DelegationTokenHandlers:
    """Handles the four requests, with a method for each. Errors come in Kafka's order."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def create(
        self, request: Request, message: CreateDelegationTokenRequest
    ) -> CreateDelegationTokenResponse:
        """A token for another owner needs CREATE_TOKENS on that user."""
        requester = request.connection.session.principal
        kind, name = _parts(requester)
        if message.owner_principal_name:
            kind = message.owner_principal_type or ""
            name = message.owner_principal_name
        parties = (kind, name, *_parts(requester))
        try:
            renewers = self._check_creation(request, message, f"{kind}:{name}")
            token_id = random_id()
            hmac = token_hmac(self._key(), token_id)
            credentials = credentials_of(self._context.metadata.image, _parts(requester)[1])
            command = CreateDelegationToken(
                token_id=token_id,
                fingerprint=fingerprint(hmac),
                owner=f"{kind}:{name}",
                requester=requester,
                renewers=renewers,
                max_lifetime_ms=message.max_lifetime_ms,
                requester_credentials=tuple(credential.created_offset for credential in credentials),
            )
            token = await self._change(request, command, "create")
        except KafkaError as error:
            return CreateDelegationTokenResponse(error.code, *parties, _NO_TIME, _NO_TIME, _NO_TIME)
        return CreateDelegationTokenResponse(
            ErrorCode.NONE, *parties, token.issue_ms, token.expiry_ms, token.max_ms, token_id, hmac
        )

    async def renew(
        self, request: Request, message: RenewDelegationTokenRequest
    ) -> RenewDelegationTokenResponse:
        """Only the owner and the renewers may renew, whatever the ACLs say."""
        principal = request.connection.session.principal
        command = RenewDelegationToken(_fingerprint(message.hmac), principal, message.renew_period_ms)
        return RenewDelegationTokenResponse(*await self._set_expiry(request, command, "renew"))

    async def expire(
        self, request: Request, message: ExpireDelegationTokenRequest
    ) -> ExpireDelegationTokenResponse:
        """Only the owner and the renewers may expire, whatever the ACLs say."""
        principal = request.connection.session.principal
        command = ExpireDelegationToken(_fingerprint(message.hmac), principal, message.expiry_time_period_ms)
        return ExpireDelegationTokenResponse(*await self._set_expiry(request, command, "expire"))

    def describe(
        self, request: Request, message: DescribeDelegationTokenRequest
    ) -> Steps[DescribeDelegationTokenResponse]:
        """Others' tokens need DESCRIBE on the token, or DESCRIBE_TOKENS on the owner."""
        try:
            _check_session(request)
            key = self._key()
        except KafkaError as error:
            return DescribeDelegationTokenResponse(error.code)
        asked: set[str] = set()
        for owner in message.owners or ():
            asked.add(f"{owner.principal_type}:{owner.principal_name}")
            yield
        described = []
        for token in self._context.metadata.image.delegation_tokens.values():
            parties = {token.owner, token.requester, *token.renewers}
            is_asked = message.owners is None or not asked.isdisjoint(parties)
            is_own = request.connection.session.principal in parties
            if (
                is_asked
                and (is_own or self._may_describe(request, token))
                and (hmac := stored_hmac(key, token))
            ):
                described.append(_described(token, hmac))
            yield
        return DescribeDelegationTokenResponse(ErrorCode.NONE, described)

    def _check_creation(
        self, request: Request, message: CreateDelegationTokenRequest, owner: str
    ) -> tuple[str, ...]:
        """Returns the renewers."""
        _check_session(request)
        requester = request.connection.session.principal
        if owner != requester and not self._context.rights.allows(
            request, AclOperation.CREATE_TOKENS, ResourceType.USER, owner
        ):
            raise KafkaError(ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED)
        if len(message.renewers) > MAX_RENEWERS:
            raise KafkaError(ErrorCode.POLICY_VIOLATION)
        if not owner.startswith(f"{_USER}:") or any(
            renewer.principal_type != _USER for renewer in message.renewers
        ):
            raise KafkaError(ErrorCode.INVALID_PRINCIPAL_TYPE)
        renewers = tuple(f"{_USER}:{renewer.principal_name}" for renewer in message.renewers)
        if sum(map(len, (owner, requester, *renewers))) > LONGEST_NAMES:
            raise KafkaError(ErrorCode.POLICY_VIOLATION)
        return renewers

    def _may_describe(self, request: Request, token: DelegationTokenRecord) -> bool:
        would_allow = self._context.rights.would_allow
        return would_allow(
            request, AclOperation.DESCRIBE, ResourceType.DELEGATION_TOKEN, token.token_id
        ) or would_allow(request, AclOperation.DESCRIBE_TOKENS, ResourceType.USER, token.owner)

    async def _set_expiry(
        self, request: Request, command: RenewDelegationToken | ExpireDelegationToken, verb: str
    ) -> tuple[ErrorCode, int]:
        try:
            _check_session(request)
            self._key()
            return ErrorCode.NONE, (await self._change(request, command, verb)).expiry_ms
        except KafkaError as error:
            return error.code, _NO_TIME if error.code is ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED else 0

    async def _change(
        self,
        request: Request,
        command: CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken,
        verb: str,
    ) -> DelegationTokenRecord:
        """Ask the controller, and wait until this broker's metadata have the change."""
        reply = await self._context.controller.call(command, TIMEOUT)
        assert isinstance(reply, DelegationTokenReply)
        token = reply.token
        offset = reply.offset
        self._context.rights.audit.changed(
            caller_of(request), f"{verb} token {token.token_id} of {token.owner}"
        )
        await self._context.metadata.wait_until(lambda image: image.offset >= offset, TIMEOUT)
        return token

    def _key(self) -> Secret:
        key = self._context.configuration.token_key
        if key is None:
            raise KafkaError(ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED)
        return key


def _check_session(request: Request) -> None:
    session = request.connection.session
    if session.principal == ANONYMOUS or session.has_delegation_token:
        raise KafkaError(ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)


def _fingerprint(hmac: bytes) -> bytes:
    return fingerprint(hmac[: _HMAC_BYTES + 1])  # a longer HMAC is wrong anyway, and slow to hash


def _parts(principal: str) -> tuple[str, str]:
    kind, _, name = principal.partition(":")
    return kind, name


def _described(token: DelegationTokenRecord, hmac: bytes) -> _Described:
    renewers = [_Described.DescribedDelegationTokenRenewer(*_parts(renewer)) for renewer in token.renewers]
    times = (token.issue_ms, token.expiry_ms, token.max_ms)
    return _Described(*_parts(token.owner), *_parts(token.requester), *times, token.token_id, hmac, renewers)
