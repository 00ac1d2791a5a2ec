"""Builds the TLS context and the SASL mechanism for a mirror's source."""

from collections.abc import Collection
from ssl import SSLContext

from kafkawire.private.mirrors import MirrorSource
from kraft.client.errors import SettingsError
from kraft.client.security.aws_iam import AwsIdentity, iam_login
from kraft.client.security.gss import keytab_path
from kraft.client.security.kerberos import KerberosIdentity, KerberosLogin, KerberosService
from kraft.client.security.options import HostBoundSasl, SaslMechanism, Security, TokenFunction
from kraft.client.security.passwords import PlainLogin, ScramLogin
from kraft.client.security.tls import client_context, load_identity
from kraft.client.security.token_endpoint import TokenEndpoint
from kraft.client.security.tokens import TokenLogin
from kraft.server.broker.mirrors.context import OwnCredentials

TOKEN_TIMEOUT = 5.0


def security_for(source: MirrorSource, own: OwnCredentials) -> Security:
    """Raises SettingsError."""
    return Security(
        _context(source) if source.uses_tls else None,
        _mechanism(source, own) if source.mechanism else None,
    )


def _context(source: MirrorSource) -> SSLContext:
    context = client_context(source.authorities, check_hostname=source.checks_hostname)
    if source.identity:
        load_identity(context, source.identity, source.key_password)
    return context


def _mechanism(source: MirrorSource, own: OwnCredentials) -> SaslMechanism | HostBoundSasl:
    match source.mechanism:
        case "PLAIN":
            return PlainLogin(source.username, source.password)
        case "SCRAM-SHA-256" | "SCRAM-SHA-512":
            return ScramLogin(source.mechanism, source.username, source.password, source.extensions)
        case "OAUTHBEARER":
            return TokenLogin(_tokens(source), source.extensions, TOKEN_TIMEOUT)
        case "AWS_MSK_IAM":
            _require_listed(source, own.iam_sources, "mirror.aws.iam.sources")
            return iam_login(AwsIdentity(source.extensions.get("region", "")), TOKEN_TIMEOUT)
        case "GSSAPI":
            _require_listed(source, own.kerberos_sources, "mirror.kerberos.sources")
            if not own.keytab:
                raise SettingsError("this broker has no mirror.kerberos.keytab")
            identity = KerberosIdentity(own.principal, keytab_path(own.keytab))
            named = {key: text for key, text in source.extensions.items() if key in KerberosService._fields}
            return KerberosLogin(identity, KerberosService(**named), TOKEN_TIMEOUT)
    raise SettingsError(f"the SASL mechanism {source.mechanism[:40]!r} is unknown")


def _require_listed(source: MirrorSource, allowed: Collection[str], key: str) -> None:
    for address in map(str.strip, source.bootstrap.split(",")):
        if address not in allowed:
            raise SettingsError(f"this broker's {key} does not list {address}")


def _tokens(source: MirrorSource) -> TokenFunction:
    issuer = source.issuer
    if issuer is None:
        return lambda: source.password
    tls = None if issuer.authorities is None else client_context(issuer.authorities, check_hostname=True)
    return TokenEndpoint(issuer.url, issuer.login, issuer.scope, tls, TOKEN_TIMEOUT).fetch
