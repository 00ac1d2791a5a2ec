"""Makes a store's credentials come from one source: the node's settings, or else the environment.

obstore fills each option that it is not given from the environment, and cannot be told not to. It would send
the node's access key with the session token of the shell's AWS login, or prefer the shell's bearer token to
the node's key. So if the settings have credentials, those of the environment are hidden while a store opens.
"""

import os
import re
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final, NamedTuple

from metadata.configs.bucket_keys import ACCESS_KEY, ACCESS_SECRET


class _Names(NamedTuple):
    """Patterns for the names of one cloud's options. A variable has the option's name after the prefix."""

    prefix: str
    credentials: str
    """The options that contain credentials, or say where they are."""
    selectors: str
    """The options that choose a role or a method. Alone, they apply to the environment's credentials."""


_NAMES: Final = {
    "s3": _Names(
        "aws_",
        "access_key_id|secret_access_key|(session_)?token|web_identity_token_file|container_credentials_.*",
        "role_arn|role_session_name|container_authorization_token_file|skip_signature",
    ),
    "gs": _Names(
        "(google_|(?=service_account$))",  # obstore also reads the variable SERVICE_ACCOUNT
        "service_account(_path|_key)?|application_credentials|bearer_token",
        "skip_signature",
    ),
    "az": _Names(  # the account's name is a part of the address, and no credential
        "azure_(storage_)?",
        "(account|access|master|sas)_key|(sas_|bearer_|fabric_session_)?token|client_secret|federated_token_file",
        "(client|tenant|authority|object|msi_resource)_id|credential_type|use_azure_cli|skip_signature",
    ),
}
_S3_KEY_PAIR: Final = frozenset({"access_key_id", "secret_access_key"})
_S3_KEY_PARTS: Final = _S3_KEY_PAIR | {"session_token", "token"}

_opening: Final = threading.Lock()


def check_complete(scheme: str, options: Mapping[str, str]) -> None:
    """Raise ValueError if the options have only a part of an S3 login."""
    given = {name.lower().removeprefix("aws_") for name in options}
    if scheme == "s3" and given & _S3_KEY_PARTS and not given >= _S3_KEY_PAIR:
        raise ValueError(
            f"the credentials are incomplete. Set both {ACCESS_KEY} and {ACCESS_SECRET}, "
            "or leave all credentials to the AWS_ variables"
        )


@contextmanager
def without_other_logins(scheme: str, options: Mapping[str, str]) -> Iterator[None]:
    """Hide the environment's credentials from obstore if `options` has its own. `os.environ` keeps them."""
    prefix, credentials, selectors = _NAMES[scheme]
    has_own = any(re.fullmatch(f"({prefix})?({credentials})", name.lower()) for name in options)
    of_login = re.compile(f"{prefix}({credentials}|{selectors})", re.IGNORECASE)
    hidden = {name: os.environ[name] for name in os.environ if has_own and of_login.fullmatch(name)}
    with _opening:  # another store may need the variables
        try:
            for name in hidden:
                os.unsetenv(name)
            yield
        finally:
            for name, value in hidden.items():
                os.putenv(name, value)
