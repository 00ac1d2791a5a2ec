"""Reads the users of a Confluent registry with Basic logins: a JAAS file, and Jetty's password file."""

import re
from collections.abc import Mapping

from cli.dev.compose.file.container_files import absence, content_of
from cli.dev.compose.file.service import Service
from kafkawire.codec.properties import decode_properties
from kafkawire.codec.text_files import NotTextError, decode_text
from kraft.client.security.jaas import LoginModule, format_modules, parse_sections
from kraft.server.config.files import parse_properties
from kraft.server.config.values import parse_items


def registry_users(service: Service, variables: Mapping[str, str]) -> str:
    """The value of `schema.registry.jaas.config`. Raises ValueError for logins that `dev` cannot keep."""
    options = " ".join(variables.get(variable, "") for variable in ("KAFKA_OPTS", "SCHEMA_REGISTRY_OPTS"))
    if not (paths := re.findall(r"""-Djava\.security\.auth\.login\.config==?["']?([^\s"']+)""", options)):
        raise ValueError("SCHEMA_REGISTRY_OPTS names no JAAS file.")
    realm = variables.get("SCHEMA_REGISTRY_AUTHENTICATION_REALM", "")
    try:
        jaas = decode_text(_content(service, paths[-1]))
    except NotTextError as error:
        raise ValueError(f"cannot read {paths[-1]}: {error}. Save it as UTF-8.") from None
    modules = parse_sections(jaas).get(realm, [])
    if [module.name for module in modules] != ["PropertyFileLoginModule"] or "file" not in modules[0].options:
        raise ValueError(
            f"the section {realm} of {paths[-1]} is not one PropertyFileLoginModule with a file."
        )
    allowed = set(parse_items(variables.get("SCHEMA_REGISTRY_AUTHENTICATION_ROLES", "*")))
    users = {}
    logins = decode_properties(_content(service, modules[0].options["file"]))
    for name, line in parse_properties(logins, "").items():
        password, *roles = (part.strip() for part in line.text.split(","))
        # As in Jetty, `**` is any user, and `*` any role that the server defines, of which it has none.
        if "**" in allowed or (allowed - {"*"}) & set(roles):
            users[f"user_{name}"] = _usable(password, name)
    if not users:
        raise ValueError("no user has one of SCHEMA_REGISTRY_AUTHENTICATION_ROLES.")
    return format_modules([LoginModule("PlainLoginModule", users)])


def _content(service: Service, path: str) -> bytes:
    if (content := content_of(service, path)) is None:
        raise ValueError(absence(service, path))
    return content


def _usable(password: str, user: str) -> str:
    if password.startswith("CRYPT:"):
        raise ValueError(f"the password of {user} is a CRYPT hash. Write it plain, or as MD5.")
    if not password.startswith("OBF:"):
        return password
    # Each byte is four digits in base 36, mixed with its counterpart from the other end. U marks other bytes.
    plain = bytearray()
    for mark, digits in re.findall(r"(U?)(.{4})", password.removeprefix("OBF:")):
        high, low = divmod(int(digits, 36), 256)
        plain.append((high if mark else (high + low - 254) // 2) % 256)
    return plain.decode()
