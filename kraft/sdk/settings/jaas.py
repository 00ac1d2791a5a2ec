"""Parses `sasl.jaas.config`: one login module, a control flag, options, and a semicolon."""

from __future__ import annotations

import re
from typing import NamedTuple

from kraft.client.errors import SettingsError

_QUOTED = r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'"""
_OPTION = rf"""\s*+([\w.$-]++)\s*=\s*({_QUOTED}|[^\s;"']++)"""
# The repeated group is atomic, because Python 3.11.2 (Debian 12) keeps a part of a failed repetition.
_ENTRY = rf"\s*([\w.$]+)\s+(?i:required|requisite|sufficient|optional)\b((?>{_OPTION})*+)\s*;?\s*"
_ESCAPES = {"a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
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
    bare = re.sub(rf"({_QUOTED})|(?<!\S)//.*|/\*[\s\S]*?\*/", lambda found: found[1] or " ", text)
    entry = re.fullmatch(_ENTRY, bare)
    if entry is None:
        raise SettingsError(
            'sasl.jaas.config is malformed. Write: PlainLoginModule required username="…" password="…";'
        )
    module = entry[1].rpartition(".")[2]
    if module not in _MECHANISMS:
        raise SettingsError(f"sasl.jaas.config: {module} is not supported. Use {' or '.join(_MECHANISMS)}.")
    return JaasEntry(
        _MECHANISMS[module], {key: _unquoted(value) for key, value in re.findall(_OPTION, entry[2])}
    )


def _unquoted(value: str) -> str:
    def character(found: re.Match[str]) -> str:
        return chr(int(found[1], 8)) if found[1] else _ESCAPES.get(found[2], found[2])

    return re.sub(r"\\(?:([0-3]?[0-7]{1,2})|(.))", character, value[1:-1]) if value[0] in "\"'" else value
