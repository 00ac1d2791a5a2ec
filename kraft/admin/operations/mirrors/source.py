"""Turns a client's settings into a mirror's source, which names no file and no program."""

import inspect
import re
from pathlib import Path

from msgspec.structs import replace

from kafkawire.private.mirrors import MirrorSource
from kraft.admin.operations.errors import invalid, translated
from kraft.admin.operations.target import Target
from kraft.admin.operations.tokens import ENDPOINT, IssuedTokens
from kraft.client.security.tls import read_trust_store
from kraft.sdk.settings import ClientSettings
from kraft.sdk.settings.aws import aws_identity_of
from kraft.sdk.settings.kerberos import kerberos_service_of
from kraft.sdk.settings.security import authorities_of, identity_of, protocol_of, sasl_of


async def mirror_source(cluster: Target) -> MirrorSource:
    """The address and the login of `cluster`, which need not be open. Raises OperationError.

    Reads the files that the settings name, and runs their token command. So the settings must be the
    local user's, and never those of a remote caller.
    """
    settings = cluster.keywords
    source = MirrorSource(cluster.address)
    protocol = protocol_of(settings)
    with translated():
        if protocol.endswith("SSL"):
            source = _with_tls(source, settings)
        return await _with_sasl(source, settings) if protocol.startswith("SASL") else source


def source_warnings(source: MirrorSource) -> tuple[str, ...]:
    """Sentences about a login that will expire, or that the brokers must be set up for."""
    if source.mechanism == "OAUTHBEARER" and source.issuer is None:
        return (
            (
                "The mirror gets one fixed token, and stops when the token expires. "
                f"Prefer {ENDPOINT}, or sasl.mechanism=AWS_MSK_IAM for Amazon MSK."
            ),
        )
    if source.mechanism == "AWS_MSK_IAM":
        return (
            (
                "The brokers log in with their own AWS credentials, not with yours. "
                f"Each broker needs the extra `msk`, and {source.bootstrap} in mirror.aws.iam.sources."
            ),
        )
    if source.mechanism == "GSSAPI":
        return (
            (
                "The brokers log in with their own mirror.kerberos.keytab, not with your credentials. "
                f"Each broker needs the extra `kerberos`, and {source.bootstrap} in mirror.kerberos.sources."
            ),
        )
    if source.extensions.get("tokenauth", "").lower() == "true":
        return ("The mirror does not renew its delegation token. Renew the token at the source.",)
    return ()


def _with_tls(source: MirrorSource, settings: ClientSettings) -> MirrorSource:
    if "ssl_context" in settings:
        raise invalid("a mirror cannot store an ssl_context", "Name the stores or the PEM files.")
    authorities = authorities_of(settings)
    return replace(
        source,
        uses_tls=True,
        authorities=_hashed_certificates(authorities) if isinstance(authorities, Path) else authorities,
        checks_hostname=settings.get("ssl_check_hostname", True),
        identity=identity_of(settings),
        key_password=settings.get("ssl_key_password", ""),
    )


def _hashed_certificates(directory: Path) -> str:
    """The certificates that OpenSSL would find in a directory."""
    paths = sorted(path for path in directory.iterdir() if re.fullmatch(r"[0-9a-f]{8}\.\d+", path.name))
    if not paths:
        raise invalid(f"{directory} has no hashed certificate", "Name the CA certificate file.")
    return "\n".join(read_trust_store(path, None) for path in paths)


async def _with_sasl(source: MirrorSource, settings: ClientSettings) -> MirrorSource:
    sasl = sasl_of(settings)
    source = replace(source, mechanism=sasl.mechanism, extensions=sasl.extensions)
    if sasl.mechanism == "AWS_MSK_IAM":
        return replace(source, extensions={"region": aws_identity_of(settings).region})
    if sasl.mechanism == "GSSAPI":
        return replace(source, extensions=kerberos_service_of(settings)._asdict())
    if sasl.mechanism != "OAUTHBEARER":
        return replace(source, username=sasl.username, password=sasl.password)
    function = settings["sasl_oauth_token_provider"]
    if isinstance(function, IssuedTokens):
        return replace(source, issuer=function.issuer)
    result = function()
    token = await result if inspect.isawaitable(result) else result
    return replace(source, password=token if isinstance(token, str) else token[0])
