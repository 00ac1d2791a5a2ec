"""Translates rpk's profiles: rpk.yaml, the output of `rpk profile print`, and redpanda.yaml."""

from typing import Final

import msgspec
import yaml

from cli.contexts.client_settings import ADDRESS
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.target import REGISTRY_AUTHORITY, REGISTRY_LOGIN, REGISTRY_URL

_DEFAULT_BROKER: Final = "127.0.0.1:9092"
_REGISTRY_PORT: Final = 8081


class _TextLoader(yaml.SafeLoader):
    """Keeps scalars as text, so that the password 0123 does not become 83."""

    def as_text(self, node: yaml.Node) -> str:
        return str(node.value)


for _tag in ("bool", "int", "float", "timestamp", "value"):
    _TextLoader.add_constructor(f"tag:yaml.org,2002:{_tag}", _TextLoader.as_text)


class _Tls(msgspec.Struct):
    enabled: str = "true"
    ca_file: str | None = None
    truststore_file: str | None = None
    cert_file: str | None = None
    key_file: str | None = None
    insecure_skip_verify: str = "false"


class _Sasl(msgspec.Struct):
    user: str | None = None
    password: str | None = None
    mechanism: str | None = None
    type: str | None = None


class _Api(msgspec.Struct):
    brokers: list[str] | str | None = None
    addresses: list[str] | str | None = None
    tls: _Tls | None = None
    sasl: _Sasl | None = None

    def __post_init__(self) -> None:
        if self.tls and self.tls.enabled.lower() == "false":
            self.tls = None
        if self.sasl == _Sasl():
            self.sasl = None


class _Profile(msgspec.Struct):
    name: str = ""
    kafka_api: _Api | None = None
    schema_registry: _Api | None = None


class _File(_Profile):
    profiles: list[_Profile] | None = None
    rpk: _Profile | None = None


def read_yaml(text: str, advice: str) -> object:
    """A document whose scalars are text. Raises OperationError, which does not quote the text."""
    try:
        return yaml.load(text, _TextLoader)
    except (yaml.YAMLError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        raise invalid(
            f"{f'line {mark.line + 1}' if mark else 'the file'} is not valid YAML", advice
        ) from None


def read_rpk_profiles(text: str) -> list[tuple[str, dict[str, str]]]:
    """The name, which may be empty, and the settings of each profile. No error quotes the text."""
    advice = "Compare the file with `rpk profile print`."
    try:
        file = msgspec.convert(read_yaml(text, advice) or {}, _File)
    except msgspec.ValidationError as error:
        raise invalid(str(error), advice) from None
    profiles = file.profiles or [section for section in (file.rpk, file) if section and section.kafka_api]
    if not profiles:
        raise invalid("the file has no profile", advice)
    return [(profile.name, _settings(profile)) for profile in profiles]


def _settings(profile: _Profile) -> dict[str, str]:
    kafka = profile.kafka_api or _Api()
    tls = kafka.tls
    sasl = kafka.sasl
    settings: dict[str, str | None] = {ADDRESS: ",".join(_listed(kafka.brokers)) or _DEFAULT_BROKER}
    if tls or sasl:
        settings["security.protocol"] = ("SASL_" if sasl else "") + ("SSL" if tls else "PLAINTEXT")
    if tls:
        settings["ssl.truststore.location"] = tls.ca_file or tls.truststore_file
        settings["ssl.keystore.location"] = tls.cert_file
        settings["ssl.key.location"] = tls.key_file
        if tls.insecure_skip_verify.lower() == "true":
            settings["enable.ssl.certificate.verification"] = "false"
    if sasl:
        settings["sasl.mechanism"] = (sasl.mechanism or sasl.type or "SCRAM-SHA-256").upper()
        settings["sasl.username"] = sasl.user
        settings["sasl.password"] = sasl.password
    if (registry := profile.schema_registry) and registry.addresses:
        settings[REGISTRY_URL] = ",".join(_url(address, registry) for address in _listed(registry.addresses))
        settings[REGISTRY_LOGIN] = f"{sasl.user}:{sasl.password}" if sasl and sasl.password else None
        if registry.tls:
            settings[REGISTRY_AUTHORITY] = registry.tls.ca_file or registry.tls.truststore_file
    return {key: value for key, value in settings.items() if value}


def _listed(addresses: list[str] | str | None) -> list[str]:
    return [addresses] if isinstance(addresses, str) else addresses or []


def _url(address: str, registry: _Api) -> str:
    if "://" in address:
        return address
    port = "" if ":" in address.rpartition("]")[2] else f":{_REGISTRY_PORT}"
    return f"{'https' if registry.tls else 'http'}://{address}{port}"
