"""Builds the TLS context and the SASL mechanism for a mirror's source."""

from __future__ import annotations

from collections.abc import Collection
from ssl import SSLContext

from kafkawire.private.mirrors import MirrorSource
from kraft.client.errors import SettingsError
from kraft.client.security.aws_iam import AwsIdentity, iam_login
from kraft.client.security.options import SaslMechanism, Security, TokenFunction
from kraft.client.security.passwords import PlainLogin, ScramLogin
from kraft.client.security.tls import client_context, load_identity
from kraft.client.security.token_endpoint import TokenEndpoint
from kraft.client.security.tokens import TokenLogin

TOKEN_TIMEOUT = 5.0


def security_for(source: MirrorSource, iam_sources: Collection[str]) -> Security:
    """`iam_sources` is the value of `mirror.aws.iam.sources`. Raises SettingsError."""
    return Security(
        _context(source) if source.uses_tls else None,
        _mechanism(source, iam_sources) if source.mechanism else None,
    )


def _context(source: MirrorSource) -> SSLContext:
    context = client_context(source.authorities, check_hostname=source.checks_hostname)
    if source.identity:
        load_identity(context, source.identity, source.key_password)
    return context


def _mechanism(source: MirrorSource, iam_sources: Collection[str]) -> SaslMechanism:
    match source.mechanism:
        case "PLAIN":
            return PlainLogin(source.username, source.password)
        case "SCRAM-SHA-256" | "SCRAM-SHA-512":
            return ScramLogin(source.mechanism, source.username, source.password, source.extensions)
        case "OAUTHBEARER":
            return TokenLogin(_tokens(source), source.extensions, TOKEN_TIMEOUT)
        case "AWS_MSK_IAM":
            # A token is valid for every cluster of its region. Whoever may create a mirror must not be able
            # to have the broker's token sent to an address of their choice.
            for address in map(str.strip, source.bootstrap.split(",")):
                if address not in iam_sources:
                    raise SettingsError(f"this broker's mirror.aws.iam.sources does not list {address}")
            return iam_login(AwsIdentity(source.extensions.get("region", "")), TOKEN_TIMEOUT)
    raise SettingsError(f"the SASL mechanism {source.mechanism[:40]!r} is unknown")


def _tokens(source: MirrorSource) -> TokenFunction:
    issuer = source.issuer
    if issuer is None:
        return lambda: source.password
    tls = None if issuer.authorities is None else client_context(issuer.authorities, check_hostname=True)
    return TokenEndpoint(issuer.url, issuer.login, issuer.scope, tls, TOKEN_TIMEOUT).fetch
