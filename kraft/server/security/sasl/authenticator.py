"""Checks the logins of one node: those of Kafka's clients, and those of HTTP callers."""

import asyncio
import hmac
import secrets
from collections.abc import Callable, Collection
from functools import partial
from typing import TYPE_CHECKING, Final

from kafkawire.access.scram_keys import DIGESTS, derive_keys
from kraft.process.clock import Clock
from kraft.server.config.sasl_model import (
    GSSAPI,
    OAUTHBEARER,
    PLAIN,
    KerberosConfig,
    ListenerSasl,
    OAuthConfig,
    SaslConfig,
)
from kraft.server.config.values import Secret
from kraft.server.security.sasl.accounts import ScramAccounts
from kraft.server.security.sasl.derivations import Derivations
from kraft.server.security.sasl.oauthbearer import OAuthBearer
from kraft.server.security.sasl.plain import Plain, check_plain
from kraft.server.security.sasl.scram import Account, Scram
from kraft.server.security.sasl.steps import Derive, LoginIdentity, LoginRefused, Mechanism, Outcome, Verify
from metadata.image import MetadataImage
from metadata.records import ScramMechanism

if TYPE_CHECKING:
    from kraft.server.security.sasl.provider_keys import ProviderKeys

_ANY_SCRAM: Final = ListenerSasl(dict.fromkeys(DIGESTS, 0))


class Authenticator:
    """The shell around the mechanisms. `image` gives the newest metadata; `secret` is the cluster's."""

    def __init__(
        self, config: SaslConfig, image: Callable[[], MetadataImage], clock: Clock, secret: Secret
    ) -> None:
        self.config = config
        self._image = image
        self._clock = clock
        self._accounts = ScramAccounts(secret.reveal(), config.token_key)
        self._derivations = Derivations()
        self._providers: list[ProviderKeys] = []
        for oauth in filter(None, (listener.oauth for listener in self._without(()))):
            from kraft.server.security.sasl import provider_keys  # loads PyJWT and cryptography

            if all(provider.source != oauth.keys for provider in self._providers):
                self._providers.append(provider_keys.ProviderKeys(oauth.keys))
        self._kerberos: dict[KerberosConfig | None, Callable[[], Mechanism]] = {}
        for kerberos in filter(None, (listener.kerberos for listener in config.listeners.values())):
            from kraft.server.security.kerberos import acceptor, exchange  # loads gssapi

            self._kerberos[kerberos] = partial(exchange.Kerberos, acceptor.Acceptor(kerberos))

    async def run(self) -> None:
        """Keep the OAuth providers' keys fresh, until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                for provider in self._providers:
                    group.create_task(provider.run())
                await asyncio.Event().wait()
        finally:
            self._derivations.close()

    def is_valid(self, identity: LoginIdentity) -> bool:
        """Whether the user of an earlier login still exists, and its token has not expired."""
        if identity.expires_ms is not None and identity.expires_ms <= self._clock.wall_ms():
            return False
        return not self.is_revoked(identity)

    def is_revoked(self, identity: LoginIdentity) -> bool:
        """Whether a login's credential has been removed or cut short. A new password revokes nothing."""
        if identity.token_id is not None:
            token = self._image().delegation_tokens.get(identity.token_id)
            return token is None or token.expiry_ms < (identity.expires_ms or 0)
        if identity.credential is None:
            return False
        stored = self._image().scram_credentials.get(identity.credential)
        return stored is None or stored.replaces(identity.created_offset)

    def _without(self, closed: Collection[str]) -> list[ListenerSasl]:
        listeners = self.config.listeners
        return [self.config.http, *(listener for name, listener in listeners.items() if name not in closed)]

    # -- HTTP -------------------------------------------------------------------------------------

    async def check_password(
        self, user: str, password: str, closed: Collection[str] = ()
    ) -> LoginIdentity | LoginRefused:
        """Check a password against the PLAIN users of all listeners, then against the SCRAM credentials.

        The `closed` listeners do not count, nor does SCRAM if only they have it.

        Raises TooManyLoginsError. The caller delays a refusal until `config.failure_delay` after the start,
        which also hides whether the user has one credential or two.
        """
        listeners = self._without(closed)
        with_scram = {
            name for name, listener in self.config.listeners.items() if DIGESTS.keys() & listener.mechanisms
        }
        if not with_scram or not with_scram.issubset(closed):
            return await self.check_password_at([*listeners, _ANY_SCRAM], user, password)
        if isinstance(verdict := await self.check_password_at(listeners, user, password), LoginIdentity):
            return verdict
        return LoginRefused(
            "the SCRAM listeners need a client certificate, and the caller presented none", user
        )

    async def check_bearer(self, token: str, closed: Collection[str] = ()) -> LoginIdentity | LoginRefused:
        """Check an OAuth token against the providers of all listeners but the `closed` listeners."""
        return await self.check_bearer_at(self._without(closed), token)

    async def check_password_at(
        self, listeners: Collection[ListenerSasl], user: str, password: str, *, takes_tokens: bool = False
    ) -> LoginIdentity | LoginRefused:
        """Like `check_password`, with exactly these listeners' mechanisms.

        With `takes_tokens`, SCRAM also takes a delegation token's id and HMAC.
        """
        given = password.encode(errors="replace")
        refusal = LoginRefused("unknown user", user)
        for listener in (listener for listener in listeners if user in listener.plain_users):
            if isinstance(verdict := check_plain(listener.plain_users, user, given), LoginIdentity):
                return verdict
            refusal = LoginRefused(verdict.reason, user)
        is_token = takes_tokens and user in self._image().delegation_tokens
        for mechanism in ScramMechanism:
            if any(mechanism.label in listener.mechanisms for listener in listeners):
                account, fits = await self._try_scram(mechanism, user, given, is_token=is_token)
                if isinstance(account.verdict, LoginIdentity):
                    if fits:
                        return account.verdict
                    refusal = LoginRefused("wrong password", user)
                elif is_token:
                    refusal = account.verdict
        return refusal

    async def _try_scram(
        self, mechanism: ScramMechanism, name: str, password: bytes, *, is_token: bool
    ) -> tuple[Account, bool]:
        """The name's account after the slow work, and whether the password fits that account."""
        account = self._find(mechanism, name, is_token)
        work = partial(derive_keys, mechanism.label, password, account.salt, account.iterations)
        keys = await self._derivations.run(work)
        if account.is_slow:
            await self._derivations.run(account.keys)
        account = self._find(mechanism, name, is_token)
        return account, hmac.compare_digest(keys.stored_key, account.keys().stored_key)

    async def check_bearer_at(
        self, listeners: Collection[ListenerSasl], token: str
    ) -> LoginIdentity | LoginRefused:
        """Check an OAuth token against the providers of exactly these listeners."""
        configs = [listener.oauth for listener in listeners if listener.oauth is not None]
        if not configs:
            return LoginRefused("OAuth is not configured, or only where a client certificate is needed")
        if isinstance(verdict := self._best_verdict(token, configs), LoginIdentity):
            return verdict
        await asyncio.gather(*(self._provider(config).prepare(token) for config in configs))
        return self._best_verdict(token, configs)

    def _best_verdict(self, token: str, configs: list[OAuthConfig]) -> LoginIdentity | LoginRefused:
        verdicts = [self._verify(oauth, token) for oauth in configs]
        logins = [verdict for verdict in verdicts if isinstance(verdict, LoginIdentity)]
        undecided = [
            verdict for verdict in verdicts if isinstance(verdict, LoginRefused) and verdict.is_temporary
        ]
        return (logins or undecided or verdicts)[0]

    def _verify(self, oauth: OAuthConfig, token: str) -> LoginIdentity | LoginRefused:
        return self._provider(oauth).verify(token, oauth, self._clock.wall_ms())

    def _provider(self, oauth: OAuthConfig) -> ProviderKeys:
        return next(provider for provider in self._providers if provider.source == oauth.keys)

    # -- SASL -------------------------------------------------------------------------------------

    def mechanism(self, listener: ListenerSasl, name: str) -> Mechanism:
        """Begin a login with one of the listener's mechanisms."""
        if name == PLAIN:
            return Plain(listener.plain_users)
        if name == OAUTHBEARER:
            return OAuthBearer()
        if name == GSSAPI:
            return self._kerberos[listener.kerberos]()
        scram = ScramMechanism.of(name)
        return Scram(DIGESTS[name], partial(self._find, scram), secrets.token_hex(16).encode())

    async def finish(self, listener: ListenerSasl, step: Derive | Verify) -> Callable[[], Outcome]:
        """Do a mechanism's slow work. Returns what decides the step. Raises TooManyLoginsError."""
        if isinstance(step, Derive):
            await self._derivations.run(step.work)
            return step.then
        if (unsigned := listener.unsigned) is not None:
            from kraft.server.security.sasl.unsigned_tokens import verify_unsigned

            return lambda: step.then(verify_unsigned(step.token, unsigned, self._clock.wall_ms()))
        oauth = listener.oauth
        assert oauth is not None, "only OAUTHBEARER has tokens to verify"
        await self._provider(oauth).prepare(step.token)
        return lambda: step.then(self._verify(oauth, step.token))

    def _find(self, mechanism: ScramMechanism, name: str, is_token: bool) -> Account:
        if is_token:
            return self._accounts.of_token(self._image(), mechanism, name, self._clock.wall_ms())
        return self._accounts.of_user(self._image(), mechanism, name)
