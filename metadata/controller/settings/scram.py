"""SCRAM credentials of users (KIP-554), as Kafka's `ScramControlManager` keeps them."""

from collections import Counter
from collections.abc import Sequence

from kafkawire.access.scram_keys import MAX_ITERATIONS, MIN_ITERATIONS, keys_of
from kafkawire.errors import ErrorCode, KafkaError
from metadata.controller.commands.client_commands import (
    AlterUserScramCredentials,
    AlterUserScramCredentialsReply,
    ScramDeletion,
    ScramResult,
    ScramUpsertion,
)
from metadata.controller.decision import Decision, DecisionSteps, Progress, View, step_is_full
from metadata.image import MetadataImage, ScramKey
from metadata.levels import Level, allows
from metadata.records import (
    MetadataRecord,
    RemoveDelegationTokenRecord,
    RemoveUserScramCredentialRecord,
    ScramMechanism,
    UserScramCredentialRecord,
)


def alter_credentials(
    view: View, command: AlterUserScramCredentials
) -> DecisionSteps[AlterUserScramCredentialsReply]:
    """Apply each user's credential change if it is valid."""
    changes: list[ScramDeletion | ScramUpsertion] = [*command.deletions, *command.upsertions]
    counts = Counter(change.user for change in changes)
    records: list[UserScramCredentialRecord | RemoveUserScramCredentialRecord] = []
    results: dict[str, ScramResult] = {}
    for number, change in enumerate(changes):
        if step_is_full(number):
            so_far = AlterUserScramCredentialsReply(tuple(results.values()))
            view = yield Progress(_with_tokens(view.image, records), so_far)
            records = []
        if change.user in results:  # the first entry has decided
            continue
        try:
            record = _record(view.image, change)
            _check_once(counts[change.user])
            records.append(record)
            results[change.user] = ScramResult(change.user)
        except KafkaError as error:
            results[change.user] = ScramResult(change.user, error.code, error.message)
    last = _with_tokens(view.image, records)
    offset = view.image.offset + len(last)
    return Decision(last, AlterUserScramCredentialsReply(tuple(results.values()), offset))


def _with_tokens(
    image: MetadataImage, records: Sequence[UserScramCredentialRecord | RemoveUserScramCredentialRecord]
) -> list[MetadataRecord]:
    """Add the removal of each token that a user owns or has requested, who loses the last credential."""
    deleted = {
        f"User:{record.name}"
        for record in records
        if isinstance(record, RemoveUserScramCredentialRecord)
        and len(credentials_of(image, record.name)) == 1
    }
    tokens = image.delegation_tokens.values() if deleted else ()
    ended = (token.token_id for token in tokens if token.owner in deleted or token.requester in deleted)
    return [*records, *map(RemoveDelegationTokenRecord, ended)]


def credentials_of(image: MetadataImage, user: str) -> list[UserScramCredentialRecord]:
    """The user's credential for each mechanism that has one."""
    return [
        found
        for mechanism in ScramMechanism
        if (found := image.scram_credentials.get(ScramKey(user, mechanism)))
    ]


def _check_once(count: int) -> None:
    if count > 1:
        raise KafkaError(
            ErrorCode.DUPLICATE_RESOURCE, "A user credential cannot be altered twice in the same request"
        )


def _record(
    image: MetadataImage, change: ScramDeletion | ScramUpsertion
) -> UserScramCredentialRecord | RemoveUserScramCredentialRecord:
    if not change.user:
        raise KafkaError(ErrorCode.UNACCEPTABLE_CREDENTIAL, "Username must not be empty")
    if change.mechanism not in set(ScramMechanism):
        raise KafkaError(ErrorCode.UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism")
    mechanism = ScramMechanism(change.mechanism)
    if isinstance(change, ScramDeletion):
        if ScramKey(change.user, mechanism) not in image.scram_credentials:
            raise KafkaError(
                ErrorCode.RESOURCE_NOT_FOUND, "Attempt to delete a user credential that does not exist"
            )
        return RemoveUserScramCredentialRecord(change.user, mechanism)
    if change.iterations < MIN_ITERATIONS:
        raise KafkaError(ErrorCode.UNACCEPTABLE_CREDENTIAL, "Too few iterations")
    if change.iterations > MAX_ITERATIONS:
        raise KafkaError(ErrorCode.UNACCEPTABLE_CREDENTIAL, "Too many iterations")
    keys = keys_of(mechanism.label, change.salted_password)
    earlier = image.scram_credentials.get(ScramKey(change.user, mechanism))
    created = image.next_offset if allows(image, Level.BEST_COPY) else -1
    if earlier is not None:
        created = earlier.created_offset
    return UserScramCredentialRecord(change.user, mechanism, change.salt, *keys, change.iterations, created)
