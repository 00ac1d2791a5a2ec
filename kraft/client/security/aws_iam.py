"""Tokens for Amazon MSK's IAM access control. AWS's signer makes them, and OAUTHBEARER presents them.

MSK's principal includes the name of the role's session, and a connection must keep its principal. The
credentials are read anew for each token, so that rotated keys count, and no token outlives its credentials.
botocore would name each of those sessions after the current time. A process therefore chooses the name once.
"""

import logging
import os
import re
import time
from functools import partial
from importlib.util import find_spec
from typing import Any, NamedTuple

from kraft.client.errors import SettingsError
from kraft.client.events import BROKERS
from kraft.client.security.options import TokenResult
from kraft.client.security.tokens import IssuerBusyError, TokenLogin
from kraft.system.extras import how_to_get

_REGION = r"[a-z]+(?:-[a-z]+)+-\d+"
_BROKER_NAME = rf"\.kafka(?:-serverless)?\.({_REGION})\.amazonaws\.com\b"
_SESSION_NAME = f"botocore-session-{int(time.time())}"
_SIGNERS_SESSION_NAME = "MSKSASLDefaultSession"
"""The defaults of botocore, and of AWS's signer for `role_arn`. A trust policy may demand such a name."""


class AwsIdentity(NamedTuple):
    """The cluster's region, and who logs in. Without a profile or a role, AWS's default credentials count.

    `session_name` is also for the roles of AWS's configuration, unless that configuration names the session.
    With `is_logged`, each token costs a further request to STS while the log level is DEBUG.
    """

    region: str
    profile: str = ""
    role_arn: str = ""
    session_name: str = ""
    external_id: str = ""
    sts_region: str = ""
    is_logged: bool = False


def default_region(bootstrap: str) -> str:
    """The region in a broker's host name, or else that of the environment. Empty if there is neither."""
    if named := re.search(_BROKER_NAME, bootstrap):
        return named[1]
    return os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION", "")


def iam_login(identity: AwsIdentity, timeout: float) -> TokenLogin:
    """A login whose tokens all have one session name. Raises SettingsError."""
    if not re.fullmatch(_REGION, identity.region):
        raise SettingsError("AWS_MSK_IAM needs the cluster's region. Set sasl_aws_region, such as eu-west-1.")
    if find_spec("aws_msk_iam_sasl_signer") is None:
        raise SettingsError(f"AWS_MSK_IAM needs AWS's signer, from the extra `msk`: {how_to_get('msk')}.")
    return TokenLogin(partial(_sign, identity), timeout=timeout)


def _sign(identity: AwsIdentity) -> TokenResult:
    from aws_msk_iam_sasl_signer.MSKAuthTokenProvider import generate_auth_token_from_credentials_provider
    from botocore.credentials import CredentialProvider
    from botocore.exceptions import BotoCoreError, ClientError

    try:
        session = _aws_session(identity)
        credentials = _credentials(session, identity)
        provider = CredentialProvider()
        provider.load = lambda: credentials
        token, expiry_ms = generate_auth_token_from_credentials_provider(identity.region, provider)
    except (BotoCoreError, ClientError, OSError, RuntimeError, ValueError) as error:
        raise IssuerBusyError(
            f"Cannot sign a token for Amazon MSK: {str(error).rstrip('.')}. "
            "Check with `aws sts get-caller-identity`."
        ) from error
    if identity.is_logged and BROKERS.isEnabledFor(logging.DEBUG):
        _log_caller(session, identity, credentials)
    return token, expiry_ms / 1000


def _aws_session(identity: AwsIdentity) -> Any:
    """AWS's configuration, with a name for each role's session.

    A web identity in the environment, as on EKS, takes its session's name from the current profile.
    """
    from botocore.session import Session

    session = Session(profile=identity.profile or None)
    profiles = session.full_config["profiles"]
    profiles.setdefault("default", {})
    for profile in profiles.values():
        profile.setdefault("role_session_name", identity.session_name or _SESSION_NAME)
    return session


def _credentials(session: Any, identity: AwsIdentity) -> Any:
    """Keys that do not change during the signing. Raises ValueError, or an error of botocore."""
    from botocore.credentials import Credentials

    if (found := session.get_credentials()) is None:
        raise ValueError("no AWS credentials were found")
    if not identity.role_arn:
        return found.get_frozen_credentials()
    role = {"RoleArn": identity.role_arn, "RoleSessionName": identity.session_name or _SIGNERS_SESSION_NAME}
    if identity.external_id:
        role["ExternalId"] = identity.external_id
    keys = session.create_client("sts", identity.sts_region or None).assume_role(**role)["Credentials"]
    return Credentials(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"])


def _log_caller(session: Any, identity: AwsIdentity, credentials: Any) -> None:
    """Ask STS whose credentials these are. A failure does not fail the login."""
    from botocore.exceptions import BotoCoreError, ClientError

    try:
        caller = session.create_client(
            "sts",
            identity.sts_region or None,
            aws_access_key_id=credentials.access_key,
            aws_secret_access_key=credentials.secret_key,
            aws_session_token=credentials.token,
        ).get_caller_identity()
    except (BotoCoreError, ClientError, ValueError) as error:
        BROKERS.debug("cannot find out the AWS identity: %s", error)
    else:
        BROKERS.debug("the AWS identity is %(Arn)s (account %(Account)s, user id %(UserId)s)", caller)
