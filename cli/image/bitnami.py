"""Translates the variables that the start script of Bitnami's image reads: users, certificates and voters.

Bitnami's image has the user `user` with a public password unless the variables name others. This image does
not create that user.
"""

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from cli.image.settings import Settings, controller_listeners, default, listener_protocols, text_of
from kraft.server.config import ConfigError, Setting
from kraft.server.config.values import PUBLIC_SECRET, Role, Secret, parse_items
from metadata.configs.foreign_keys import listener_key_name
from metadata.configs.sasl_keys import JAAS_FILE

CONFIG_FOLDERS: Final = ("bitnami/kafka/config", "opt/bitnami/kafka/config")
USERS: Final = "KAFKA_CLIENT_USERS"
PASSWORDS: Final = "KAFKA_CLIENT_PASSWORDS"

_MECHANISMS: Final = "sasl.enabled.mechanisms"
_STORE_PASSWORD: Final = "KAFKA_CERTIFICATE_PASSWORD"
_OF_START_SCRIPT: Final = re.compile(
    r"KAFKA_(CLIENT_(USERS|PASSWORDS|LISTENER_NAME)|(INTER_BROKER|CONTROLLER)_(USER|PASSWORD)"
    r"|CERTIFICATE_PASSWORD|TLS_(TYPE|TRUSTSTORE_FILE|(\w+_)?CLIENT_AUTH)|INITIAL_CONTROLLERS)(_FILE)?"
)

ReadFile = Callable[[Path], str]


def is_bitnami(environment: Mapping[str, str]) -> bool:
    """Whether the variables were written for Bitnami's image."""
    return any(name.startswith("KAFKA_CFG_") or is_own_variable(name) for name in environment)


def is_own_variable(name: str) -> bool:
    """Whether only Bitnami's start script reads this variable."""
    return bool(_OF_START_SCRIPT.fullmatch(name))


def own_variables(environment: Mapping[str, str], read: ReadFile) -> dict[str, str]:
    """The variables of the start script. `NAME_FILE` names a file with the value of `NAME`."""
    own = {name: text for name, text in environment.items() if is_own_variable(name) and text}
    for name, path in tuple(own.items()):
        if name.endswith("_FILE") and is_own_variable(base := name.removesuffix("_FILE")):
            own[base] = read(Path(path)).rstrip("\r\n")
    return own


def client_users(variables: Mapping[str, str]) -> dict[str, str]:
    """The password of each user. Raises ConfigError."""
    if not variables.keys() & {USERS, PASSWORDS}:
        return {}
    users, passwords = (
        re.findall(r"[^,;\s]+", text) for text in (variables.get(USERS, "user"), variables.get(PASSWORDS, ""))
    )
    if len(users) != len(passwords):
        raise ConfigError(f"{PASSWORDS}: does not match {USERS}. Give one password for each user.")
    return dict(zip(users, passwords, strict=True))


def node_passwords(variables: Mapping[str, str]) -> dict[Role, Secret]:
    """The passwords with which nodes log in to each other. Bitnami's default password is public."""
    names = {Role.CONTROLLER: "KAFKA_CONTROLLER_PASSWORD", Role.BROKER: "KAFKA_INTER_BROKER_PASSWORD"}
    return {
        role: Secret(variables[name]) if name in variables else PUBLIC_SECRET for role, name in names.items()
    }


def voter_defaults(variables: Mapping[str, str]) -> dict[str, Setting]:
    """The first controllers of a dynamic quorum, `id@host:port:directory`, as static voters."""
    name = "KAFKA_INITIAL_CONTROLLERS"
    voters = [item.rpartition(":")[0] for item in parse_items(variables.get(name, ""))]
    return {"controller.quorum.voters": default(",".join(voters), name)} if voters else {}


def sasl_listeners(given: Settings) -> list[str]:
    """The client listeners that ask for a login."""
    protocols = listener_protocols(given)
    of_controllers = controller_listeners(given)
    return [name for name, protocol in protocols.items() if protocol.uses_sasl and name not in of_controllers]


def without_generated_jaas(given: Settings, files: Mapping[str, Path]) -> dict[str, Setting]:
    """The settings without a mention of the JAAS file that Bitnami's start script writes from the users."""
    generated = {f"/{folder}/kafka_jaas.conf" for folder in CONFIG_FOLDERS}
    is_generated = text_of(given, JAAS_FILE) in generated and "kafka_jaas.conf" not in files
    return {key: setting for key, setting in given.items() if key != JAAS_FILE or not is_generated}


def sasl_defaults(given: Settings, users: Mapping[str, str], files: Mapping[str, Path]) -> dict[str, Setting]:
    """The mechanisms, and the users of PLAIN. `files` has the mounted files by name. Raises ConfigError."""
    if not (listeners := sasl_listeners(given)):
        return {}
    defaults = {_MECHANISMS: default("PLAIN,SCRAM-SHA-256,SCRAM-SHA-512")}
    if jaas_file := files.get("kafka_jaas.conf"):
        return defaults | {JAAS_FILE: default(str(jaas_file))}
    if JAAS_FILE in given:
        return defaults
    if not users and not any(key.endswith(("sasl.jaas.config", _MECHANISMS)) for key in given):
        raise ConfigError(
            f"listener {listeners[0]} requires a login, but no user is configured. "
            f"Set {USERS} and {PASSWORDS}."
        )
    options = " ".join(f"{_quoted(f'user_{name}')}={_quoted(password)}" for name, password in users.items())
    entry = default(f"org.apache.kafka.common.security.plain.PlainLoginModule required {options};", USERS)
    if users:
        for listener in listeners:
            defaults[listener_key_name(listener, "plain.sasl.jaas.config")] = entry
    return defaults


def scram_mechanisms(settings: Settings) -> list[str]:
    """The SCRAM mechanisms that any listener offers."""
    offered = {
        mechanism
        for key in settings
        if key.endswith(_MECHANISMS)
        for mechanism in parse_items(text_of(settings, key))
    }
    return sorted(offered & {"SCRAM-SHA-256", "SCRAM-SHA-512"})


def tls_defaults(
    given: Settings, variables: Mapping[str, str], files: Mapping[str, Path], read: ReadFile
) -> dict[str, Setting]:
    """The stores in `certs/`. As in Bitnami's image, clients need a certificate unless a variable differs."""
    listeners = [name for name, protocol in listener_protocols(given).items() if protocol.uses_tls]
    if not listeners:
        return {}
    keys = {"ssl.client.auth": variables.get("KAFKA_TLS_CLIENT_AUTH", "required")}
    for name in listeners:
        if client_auth := variables.get(f"KAFKA_TLS_{name}_CLIENT_AUTH"):
            keys[listener_key_name(name, "ssl.client.auth")] = client_auth
    if not any(key.endswith(("ssl.keystore.location", "ssl.keystore.key")) for key in given):
        keys |= _stores(variables, files, read)
    return {key: default(text) for key, text in keys.items()}


def _stores(variables: Mapping[str, str], files: Mapping[str, Path], read: ReadFile) -> dict[str, str]:
    def mounted(name: str) -> Path:
        if name not in files:
            raise ConfigError(
                f"a listener has TLS, and {name} is missing. Mount it in /{CONFIG_FOLDERS[0]}/certs."
            )
        return files[name]

    kind = variables.get("KAFKA_TLS_TYPE", "JKS").upper()
    if kind not in {"JKS", "PEM"}:
        raise ConfigError(f"KAFKA_TLS_TYPE={kind}: not a valid key store type. Use JKS or PEM.")
    trusted = variables.get("KAFKA_TLS_TRUSTSTORE_FILE") or mounted(f"kafka.truststore.{kind.lower()}")
    keys = {"ssl.keystore.type": kind, "ssl.truststore.type": kind, "ssl.truststore.location": str(trusted)}
    protected = ["ssl.key.password"]
    if kind == "PEM":
        keys["ssl.keystore.key"] = read(mounted("kafka.keystore.key"))
        keys["ssl.keystore.certificate.chain"] = read(mounted("kafka.keystore.pem"))
    else:
        keys["ssl.keystore.location"] = str(mounted("kafka.keystore.jks"))
        protected += ["ssl.keystore.password", "ssl.truststore.password"]
    if _STORE_PASSWORD in variables:
        keys |= dict.fromkeys(protected, variables[_STORE_PASSWORD])
    return keys


def _quoted(text: str) -> str:
    return '"' + re.sub(r'(["\\])', r"\\\1", text) + '"'
