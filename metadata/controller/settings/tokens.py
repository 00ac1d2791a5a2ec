"""Delegation tokens (KIP-48, KIP-373), as Kafka's `DelegationTokenControlManager` keeps them."""

from collections.abc import Sequence
from itertools import islice
from math import inf
from typing import Final

from msgspec.structs import replace

from kafkawire.errors import ErrorCode, KafkaError
from metadata.configs.keys import BROKER_KEYS, ConfigLayers, value_of
from metadata.configs.types import LONG_MAX
from metadata.controller.commands.token_commands import (
    CreateDelegationToken,
    DelegationTokenReply,
    ExpireDelegationToken,
    RenewDelegationToken,
)
from metadata.controller.decision import ControllerConfig, Decision
from metadata.controller.settings.cluster_version import require_security_records
from metadata.controller.settings.scram import credentials_of
from metadata.image import MetadataImage
from metadata.records import DelegationTokenRecord, MetadataRecord, RemoveDelegationTokenRecord

MAX_TOKENS: Final = 10_000
MAX_TOKENS_OF_REQUESTER: Final = 2000
"""Any user may create tokens, and must not use up those of all others."""
REMOVALS_PER_STEP: Final = 1000
FIRST_SWEEP: Final = 600.0
"""Seconds from an election to the first removals. A machine that has just booted may have a wrong clock."""

TokenCommand = CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken


class DelegationTokens:
    """Decides on tokens for one term. `next_sweep` is monotonic seconds; infinity while there is no token."""

    def __init__(self, config: ControllerConfig, image: MetadataImage, now: float) -> None:
        def number(name: str) -> int:
            value = value_of(BROKER_KEYS[f"delegation.token.{name}"], ConfigLayers(static=config.static))
            assert isinstance(value, int), name
            return value

        self._period_ms = number("expiry.time.ms")
        self._lifetime_ms = number("max.lifetime.ms")
        self._interval = number("expiry.check.interval.ms") / 1000
        self.next_sweep = now + min(self._interval, FIRST_SWEEP) if image.delegation_tokens else inf

    def decide(
        self, image: MetadataImage, command: TokenCommand, now: float, now_ms: int
    ) -> Decision[DelegationTokenReply]:
        """Decide a client's command."""
        if isinstance(command, CreateDelegationToken):
            require_security_records(image, "A delegation token")
            self.next_sweep = min(self.next_sweep, now + self._interval)
            return self._create(image, command, now_ms)
        token = _find(image, command.fingerprint)
        if isinstance(command, RenewDelegationToken):
            _check_alive(token, now_ms)
            _check_renewer(token, command.principal)
            period_ms = _at_most(self._period_ms, command.period_ms)
        else:
            _check_renewer(token, command.principal)
            if command.period_ms < 0:
                removal = RemoveDelegationTokenRecord(token.token_id)
                return _decision(image, [removal], replace(token, expiry_ms=now_ms))
            _check_alive(token, now_ms)
            period_ms = command.period_ms
        token = replace(token, expiry_ms=min(token.max_ms, now_ms + period_ms))
        return _decision(image, [token], token)

    def sweep(self, image: MetadataImage, now: float, now_ms: int) -> Sequence[MetadataRecord]:
        """Remove expired tokens, if that is due."""
        if now < self.next_sweep:
            return ()
        removals = _removals(image, now_ms)
        if len(removals) == len(image.delegation_tokens):
            self.next_sweep = inf
        elif len(removals) < REMOVALS_PER_STEP:
            self.next_sweep = now + self._interval
        return removals

    def _create(
        self, image: MetadataImage, command: CreateDelegationToken, now_ms: int
    ) -> Decision[DelegationTokenReply]:
        if existing := image.delegation_tokens.get(command.token_id):  # the broker has sent it again
            return _decision(image, [], existing)
        _check_not_deleted(image, command)
        alive = [
            issued.requester for issued in image.delegation_tokens.values() if issued.expiry_ms >= now_ms
        ]
        if len(alive) >= MAX_TOKENS or alive.count(command.requester) >= MAX_TOKENS_OF_REQUESTER:
            raise KafkaError(ErrorCode.POLICY_VIOLATION, "There are too many delegation tokens.")
        max_ms = min(LONG_MAX, now_ms + _at_most(self._lifetime_ms, command.max_lifetime_ms))
        token = DelegationTokenRecord(
            token_id=command.token_id,
            fingerprint=command.fingerprint,
            owner=command.owner,
            requester=command.requester,
            renewers=command.renewers,
            issue_ms=now_ms,
            max_ms=max_ms,
            expiry_ms=min(max_ms, now_ms + self._period_ms),
        )
        # Expired tokens do not count, so they must not pile up between two sweeps.
        removals = _removals(image, now_ms) if len(image.delegation_tokens) >= MAX_TOKENS else []
        return _decision(image, [*removals, token], token)


def _decision(
    image: MetadataImage, records: Sequence[MetadataRecord], token: DelegationTokenRecord
) -> Decision[DelegationTokenReply]:
    return Decision(records, DelegationTokenReply(token, image.offset + len(records)))


def _removals(image: MetadataImage, now_ms: int) -> list[RemoveDelegationTokenRecord]:
    expired = (token.token_id for token in image.delegation_tokens.values() if token.expiry_ms < now_ms)
    return [RemoveDelegationTokenRecord(token_id) for token_id in islice(expired, REMOVALS_PER_STEP)]


def _at_most(limit_ms: int, asked_ms: int) -> int:
    return min(limit_ms, asked_ms) if asked_ms > 0 else limit_ms


def _find(image: MetadataImage, fingerprint: bytes) -> DelegationTokenRecord:
    for token in image.delegation_tokens.values():
        if token.fingerprint == fingerprint:
            return token
    raise KafkaError(ErrorCode.DELEGATION_TOKEN_NOT_FOUND)


def _check_not_deleted(image: MetadataImage, command: CreateDelegationToken) -> None:
    """A deleted user may still be connected to a broker that lags. That user's token would outlive it."""
    stored = credentials_of(image, command.requester.removeprefix("User:"))
    known = command.requester_credentials
    if known and all(credential.replaces(offset) for credential in stored for offset in known):
        raise KafkaError(ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, "The user has been deleted.")


def _check_alive(token: DelegationTokenRecord, now_ms: int) -> None:
    if token.expiry_ms < now_ms:
        raise KafkaError(ErrorCode.DELEGATION_TOKEN_EXPIRED)


def _check_renewer(token: DelegationTokenRecord, principal: str) -> None:
    if principal != token.owner and principal not in token.renewers:
        raise KafkaError(ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH)
