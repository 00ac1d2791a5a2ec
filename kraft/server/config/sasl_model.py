"""The parsed settings for logins. Times are seconds unless a name says otherwise."""

from collections.abc import Mapping
from typing import Final

import msgspec

from kraft.server.config.values import Secret

PLAIN: Final = "PLAIN"
SCRAM_SHA_256: Final = "SCRAM-SHA-256"
SCRAM_SHA_512: Final = "SCRAM-SHA-512"
OAUTHBEARER: Final = "OAUTHBEARER"
GSSAPI: Final = "GSSAPI"
MECHANISMS: Final = (PLAIN, SCRAM_SHA_256, SCRAM_SHA_512, OAUTHBEARER, GSSAPI)
UNSIGNED_VALIDATOR: Final = (
    "org.apache.kafka.common.security.oauthbearer.internals.unsecured."
    "OAuthBearerUnsecuredValidatorCallbackHandler"
)


class KeySource(msgspec.Struct, frozen=True):
    """Where an OAuth provider's public keys are, and how often they are read."""

    url: str
    refresh: float = 3600.0
    backoff: float = 0.1
    max_backoff: float = 10.0
    trust_store: str = ""
    trust_password: Secret = Secret("")
    trusted_certificates: str = ""


class OAuthConfig(msgspec.Struct, frozen=True):
    """The tokens that a listener accepts."""

    keys: KeySource
    issuer: str
    audiences: tuple[str, ...]
    subject_claim: str = "sub"
    clock_skew: float = 30.0


class UnsignedTokens(msgspec.Struct, frozen=True):
    """The options of Kafka's validator for tests, which takes tokens without a signature."""

    user_claim: str = "sub"
    scope_claim: str = "scope"
    required_scope: tuple[str, ...] = ()
    clock_skew_ms: int = 0


class KerberosConfig(msgspec.Struct, frozen=True):
    """A listener's service principal, and the rules for its users' names."""

    keytab: str
    principal: str
    rules: tuple[str, ...] = ("DEFAULT",)


class ListenerSasl(msgspec.Struct, frozen=True):
    """The logins of one listener."""

    mechanisms: Mapping[str, int] = {}
    """The enabled mechanisms, each with its `connections.max.reauth.ms`."""
    plain_users: Mapping[str, Secret] = {}
    oauth: OAuthConfig | None = None
    max_frame: int = 524_288
    timeout: float = 30.0
    kerberos: KerberosConfig | None = None
    unsigned: UnsignedTokens | None = None
    """Stands in place of `oauth`. Other ports borrow only `oauth`, so they never take such a token."""

    def for_other_port(self) -> ListenerSasl:
        """The logins that a port may borrow which is not known to be on loopback."""
        if self.unsigned is None:
            return self
        mechanisms = {
            name: lifetime_ms for name, lifetime_ms in self.mechanisms.items() if name != OAUTHBEARER
        }
        return msgspec.structs.replace(self, mechanisms=mechanisms, unsigned=None)


class SaslConfig(msgspec.Struct, frozen=True):
    """The logins of a node. `listeners` has exactly the client listeners whose protocol has SASL."""

    listeners: Mapping[str, ListenerSasl] = {}
    http: ListenerSasl = ListenerSasl()
    """PLAIN users and OAuth settings that the node listener has besides those of `listeners`."""
    failure_delay: float = 0.1
    token_key: Secret | None = None
    """`delegation.token.secret.key`."""
    registry_users: Mapping[str, Secret] | None = None
    """The only callers of the schema registry over HTTP, if it has users of its own."""
