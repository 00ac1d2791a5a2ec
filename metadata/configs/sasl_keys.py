"""Broker keys for logins: SASL, Kerberos, OAuth and delegation tokens."""

from typing import Final

from metadata.configs.node_keys import node_setting
from metadata.configs.types import INT_MAX, LONG_MAX, Between, ConfigType

_INT = ConfigType.INT
_LONG = ConfigType.LONG
_STRING = ConfigType.STRING
_POSITIVE: Final = Between(1, LONG_MAX)

JAAS_FILE: Final = "java.security.auth.login.config"
KRB5_FILE: Final = "java.security.krb5.conf"

SASL: Final = (
    node_setting(
        "sasl.enabled.mechanisms",
        ConfigType.LIST,
        ("GSSAPI",),
        "Mechanisms of the SASL listeners: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, and GSSAPI "
        "for Kerberos.",
    ),
    node_setting(
        "sasl.jaas.config",
        ConfigType.PASSWORD,
        None,
        "The users of PLAIN or the keytab of GSSAPI, as "
        "`listener.name.<listener>.<mechanism>.sasl.jaas.config`.",
    ),
    node_setting(
        JAAS_FILE, _STRING, None, "A JAAS file with a `KafkaServer` section. Also read from `KAFKA_OPTS`."
    ),
    node_setting(
        "sasl.server.callback.handler.class",
        ConfigType.CLASS,
        None,
        "Kafka's own handlers are built in, and need not be named. Other classes are refused. "
        "`OAuthBearerUnsecuredValidatorCallbackHandler` must be named, and needs a listener on loopback.",
    ),
    node_setting(
        "sasl.server.max.receive.size",
        _INT,
        524_288,
        "Maximum size of a request before the login.",
        Between(1, INT_MAX),
    ),
    node_setting(
        "sasl.server.login.timeout.ms", _INT, 30_000, "Time in which a client must log in.", _POSITIVE
    ),
    node_setting(
        "connections.max.reauth.ms",
        _LONG,
        0,
        "Time after which a client must log in again (KIP-368); 0 is never.",
    ),
    node_setting(
        "connection.failed.authentication.delay.ms",
        _INT,
        100,
        "Time for which the response to a failed login is held back.",
        Between(0, INT_MAX),
    ),
)

KERBEROS: Final = (
    node_setting(
        "sasl.kerberos.principal.to.local.rules",
        ConfigType.LIST,
        ("DEFAULT",),
        "Turns Kerberos principals into user names. The first rule that applies wins.",
    ),
    node_setting(
        "sasl.kerberos.service.name",
        _STRING,
        None,
        "The first component of the broker's principal. The JAAS entry decides; another name gets a warning.",
    ),
    node_setting(
        KRB5_FILE, _STRING, None, "Replaces `KRB5_CONFIG` and /etc/krb5.conf. Also read from `KAFKA_OPTS`."
    ),
)

OAUTH: Final = (
    node_setting(
        "sasl.oauthbearer.jwks.endpoint.url",
        _STRING,
        None,
        "The provider's public keys: an `https:`, `http:` or `file:` URL of a JWK set.",
    ),
    node_setting("sasl.oauthbearer.expected.issuer", _STRING, None, "The `iss` of every token. Required."),
    node_setting(
        "sasl.oauthbearer.expected.audience",
        ConfigType.LIST,
        (),
        "A token's `aud` must have one of these values. Required.",
    ),
    node_setting("sasl.oauthbearer.sub.claim.name", _STRING, "sub", "The claim that names the user."),
    node_setting(
        "sasl.oauthbearer.clock.skew.seconds",
        _INT,
        30,
        "Allowed difference between the clocks of provider and node.",
        Between(0, INT_MAX),
    ),
    node_setting(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        _LONG,
        3_600_000,
        "Time between two readings of the keys.",
        _POSITIVE,
    ),
    node_setting(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        _LONG,
        100,
        "Wait after a failed reading of the keys. The wait doubles with each failure.",
        _POSITIVE,
    ),
    node_setting(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        _LONG,
        10_000,
        "Longest wait after a failed reading of the keys.",
        _POSITIVE,
    ),
    node_setting(
        "sasl.oauthbearer.jwt.validator.class",
        ConfigType.CLASS,
        "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator",
        "Kafka's validator for brokers is built in. Other classes are refused.",
    ),
)

DELEGATION_TOKENS: Final = (
    node_setting(
        "delegation.token.secret.key",
        ConfigType.PASSWORD,
        None,
        "Turns on delegation tokens, whose passwords derive from this key. The same on all brokers.",
    ),
    node_setting(
        "delegation.token.expiry.time.ms",
        _LONG,
        86_400_000,
        "Time after which a token expires, unless it is renewed.",
        _POSITIVE,
    ),
    node_setting(
        "delegation.token.max.lifetime.ms",
        _LONG,
        604_800_000,
        "Time after which a token cannot be renewed.",
        _POSITIVE,
    ),
    node_setting(
        "delegation.token.expiry.check.interval.ms",
        _LONG,
        3_600_000,
        "Time between two removals of expired tokens.",
        _POSITIVE,
    ),
)

LOGINS: Final = (*SASL, *KERBEROS, *OAUTH, *DELEGATION_TOKENS)
