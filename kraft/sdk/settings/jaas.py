"""The mechanisms and options that a client's `sasl.jaas.config` stands for."""

from typing import NamedTuple

from kraft.client.errors import SettingsError
from kraft.client.security.jaas import parse_modules

_MECHANISMS = {
    "PlainLoginModule": ("PLAIN",),
    "ScramLoginModule": ("SCRAM-SHA-256", "SCRAM-SHA-512"),
    "OAuthBearerLoginModule": ("OAUTHBEARER",),
    "Krb5LoginModule": ("GSSAPI",),
    "IAMLoginModule": ("AWS_MSK_IAM",),
}


class JaasEntry(NamedTuple):
    """The mechanisms of a login module, and the module's options."""

    mechanisms: tuple[str, ...]
    options: dict[str, str]

    @property
    def extensions(self) -> dict[str, str]:
        """The options that are sent to the broker. `tokenauth` marks a delegation token."""
        return {
            key.removeprefix("extension_"): value
            for key, value in self.options.items()
            if key.startswith("extension_") or key == "tokenauth"
        }


def parse_jaas(text: str) -> JaasEntry:
    """Parse a JAAS line. Raises SettingsError, whose message shows no option."""
    try:
        (module,) = parse_modules(text, lenient=True)
    except ValueError:
        raise SettingsError(
            'sasl.jaas.config is malformed. Write: PlainLoginModule required username="…" password="…";'
        ) from None
    if module.name not in _MECHANISMS:
        supported = " or ".join(_MECHANISMS)
        raise SettingsError(f"sasl.jaas.config: {module.name} is not supported. Use {supported}.")
    return JaasEntry(_MECHANISMS[module.name], dict(module.options))
