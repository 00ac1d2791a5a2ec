"""Tokens for Amazon MSK's IAM access control. AWS's signer makes them, and OAUTHBEARER presents them."""

from __future__ import annotations

import os
import re
from importlib.util import find_spec
from typing import NamedTuple

from kraft.client.errors import SettingsError
from kraft.client.security.options import TokenResult
from kraft.client.security.tokens import IssuerBusyError, TokenLogin

_REGION = r"[a-z]+(?:-[a-z]+)+-\d+"
_BROKER_NAME = rf"\.kafka(?:-serverless)?\.({_REGION})\.amazonaws\.com\b"


class AwsIdentity(NamedTuple):
    """The cluster's region, and who logs in. Without a profile or a role, AWS's default credentials count."""

    region: str
    profile: str = ""
    role_arn: str = ""


def default_region(bootstrap: str) -> str:
    """The region in a broker's host name, or else that of the environment. Empty if there is neither."""
    if named := re.search(_BROKER_NAME, bootstrap):
        return named[1]
    return os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION", "")


def iam_login(identity: AwsIdentity, timeout: float) -> TokenLogin:
    """A login that reads the credentials anew for each token. Raises SettingsError."""
    if not re.fullmatch(_REGION, identity.region):
        raise SettingsError("AWS_MSK_IAM needs the cluster's region. Set sasl_aws_region, such as eu-west-1.")
    if find_spec("aws_msk_iam_sasl_signer") is None:
        raise SettingsError("AWS_MSK_IAM needs AWS's signer. Install kraft-node with the extra `msk`.")
    return TokenLogin(lambda: _sign(identity), timeout=timeout)


def _sign(identity: AwsIdentity) -> TokenResult:
    from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
    from botocore.exceptions import BotoCoreError, ClientError

    region, profile, role_arn = identity
    try:
        if role_arn:
            token, expiry_ms = MSKAuthTokenProvider.generate_auth_token_from_role_arn(region, role_arn)
        elif profile:
            token, expiry_ms = MSKAuthTokenProvider.generate_auth_token_from_profile(region, profile)
        else:
            token, expiry_ms = MSKAuthTokenProvider.generate_auth_token(region)
    except (AttributeError, BotoCoreError, ClientError, ValueError) as error:
        # The signer does not check whether it has found credentials.
        reason = "no AWS credentials were found" if isinstance(error, AttributeError) else error
        raise IssuerBusyError(
            f"Cannot sign a token for Amazon MSK: {reason}. Check with `aws sts get-caller-identity`."
        ) from error
    return token, expiry_ms / 1000
