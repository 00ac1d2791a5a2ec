"""DescribeUserScramCredentials (key 50) and AlterUserScramCredentials (key 51). Version 0 (KIP-554)."""

from collections.abc import Iterable
from itertools import chain

from kafkawire.errors import ErrorCode, KafkaError
from kafkawire.protocol.security.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
)
from kafkawire.protocol.security.describe_user_scram_credentials import (
    DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
)
from kafkawire.steps import Steps
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.long_lists import count_in_steps
from kraft.server.broker.network.dispatch import Request
from kraft.server.stepping.steps import collect
from metadata.controller.commands.client_commands import (
    AlterUserScramCredentials,
    AlterUserScramCredentialsReply,
    ScramDeletion,
    ScramResult,
    ScramUpsertion,
)
from metadata.records import UserScramCredentialRecord

_Described = DescribeUserScramCredentialsResponse.DescribeUserScramCredentialsResult

TIMEOUT = 30.0


class DescribeUserScramCredentialsHandler:
    """Describes the named users, or all users. Salts and keys are never returned."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    def __call__(
        self, request: Request, message: DescribeUserScramCredentialsRequest
    ) -> Steps[DescribeUserScramCredentialsResponse]:
        found: dict[str, list[UserScramCredentialRecord]] = {}
        for key, credential in self._context.metadata.image.scram_credentials.items():
            found.setdefault(key.user, []).append(credential)
            yield
        asked = yield from count_in_steps((user.name for user in message.users) if message.users else found)
        return DescribeUserScramCredentialsResponse(
            error_code=0,
            error_message=None,
            results=(
                yield from collect(
                    self._result(user, count, found.get(user, [])) for user, count in asked.items()
                )
            ),
        )

    def _result(self, user: str, count: int, credentials: list[UserScramCredentialRecord]) -> _Described:
        if count > 1:
            code = ErrorCode.DUPLICATE_RESOURCE
            text = f"Cannot describe SCRAM credentials for the same user twice in a single request: {user}"
            return _Described(user=user, error_code=code, error_message=text, credential_infos=[])
        if not credentials:
            code = ErrorCode.RESOURCE_NOT_FOUND
            text = f"Attempt to describe a user credential that does not exist: {user}"
            return _Described(user=user, error_code=code, error_message=text, credential_infos=[])
        infos = [
            _Described.CredentialInfo(mechanism=credential.mechanism, iterations=credential.iterations)
            for credential in credentials
        ]
        return _Described(user=user, error_code=0, error_message=None, credential_infos=infos)


class AlterUserScramCredentialsHandler:
    """Forwards to the controller, and responds once this broker's metadata have the change."""

    def __init__(self, context: BrokerContext) -> None:
        self._context = context

    async def __call__(
        self, request: Request, message: AlterUserScramCredentialsRequest
    ) -> AlterUserScramCredentialsResponse:
        turns = self._context.turns
        deletions = await turns.collect(
            ScramDeletion(deletion.name, deletion.mechanism) for deletion in message.deletions
        )
        upsertions = await turns.collect(
            ScramUpsertion(
                upsertion.name,
                upsertion.mechanism,
                upsertion.iterations,
                upsertion.salt,
                upsertion.salted_password,
            )
            for upsertion in message.upsertions
        )
        results: Iterable[ScramResult]
        try:
            results = await self._alter(AlterUserScramCredentials(tuple(deletions), tuple(upsertions)))
        except KafkaError as error:
            code = error.code
            text = error.message or None
            named = chain(
                (deletion.user for deletion in deletions), (upsertion.user for upsertion in upsertions)
            )
            results = (ScramResult(user, code, text) for user in await turns.finish(count_in_steps(named)))
        make = AlterUserScramCredentialsResponse.AlterUserScramCredentialsResult
        return AlterUserScramCredentialsResponse(
            results=await turns.collect(
                make(user=result.user, error_code=result.error_code, error_message=result.error_message)
                for result in results
            ),
        )

    async def _alter(self, command: AlterUserScramCredentials) -> tuple[ScramResult, ...]:
        reply = await self._context.controller.call(command, TIMEOUT)
        assert isinstance(reply, AlterUserScramCredentialsReply)
        offset = reply.offset
        await self._context.metadata.wait_until(lambda image: image.offset >= offset, TIMEOUT)
        return reply.users
