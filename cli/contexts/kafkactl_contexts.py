"""Translates the contexts of kafkactl's config.yml."""

from typing import Final

import msgspec

from cli.contexts.client_settings import ADDRESS
from cli.contexts.rpk_profiles import read_yaml
from kraft.admin.operations.errors import invalid
from kraft.admin.operations.target import REGISTRY_AUTHORITY, REGISTRY_LOGIN, REGISTRY_URL

_MECHANISMS: Final = {
    "plaintext": "PLAIN",
    "scram-sha256": "SCRAM-SHA-256",
    "scram-sha512": "SCRAM-SHA-512",
    "oauth": "OAUTHBEARER",
}


class _Section(msgspec.Struct):
    """The keys of `tls`, `sasl`, `avro` and `schemaRegistry`, in lower case."""

    enabled: str | None = None
    insecure: str | None = None
    ca: str | None = None
    cert: str | None = None
    certkey: str | None = None
    username: str | None = None
    password: str | None = None
    mechanism: str | None = None
    url: str | None = None
    schemaregistry: str | None = None
    tls: _Section | None = None


class _Context(msgspec.Struct):
    brokers: list[str] | str | None = None
    clientid: str | None = None
    tls: _Section | None = None
    sasl: _Section | None = None
    avro: _Section | None = None
    schemaregistry: _Section | None = None


def read_kafkactl_contexts(text: str) -> list[tuple[str, dict[str, str]]]:
    """The name and the settings of each context. No error quotes the text."""
    advice = "Compare the file with `kafkactl config view`."
    file = read_yaml(text, advice)
    contexts = file.get("contexts") if isinstance(file, dict) else None
    if not isinstance(contexts, dict) or not contexts:
        raise invalid("the file has no context", advice)
    found = []
    for name, keys in contexts.items():
        try:
            found.append((str(name), _settings(msgspec.convert(_lowered(keys or {}, 3), _Context))))
        except msgspec.ValidationError as error:
            raise invalid(f"context {name!r}: {error}", advice) from None
    return found


def _lowered(value: object, depth: int) -> object:
    """Keys in lower case, down to a depth. kafkactl reads keys in any case."""
    if not isinstance(value, dict) or not depth:
        return value
    return {str(key).lower(): _lowered(item, depth - 1) for key, item in value.items()}


def _is_on(switch: str | None) -> bool:
    return (switch or "").lower() in ("true", "yes", "on", "1")


def _enabled(section: _Section | None) -> _Section | None:
    return section if section and _is_on(section.enabled) else None


def _settings(context: _Context) -> dict[str, str]:
    tls = _enabled(context.tls)
    sasl = _enabled(context.sasl)
    brokers = context.brokers.split() if isinstance(context.brokers, str) else context.brokers or []
    settings: dict[str, str | None] = {ADDRESS: ",".join(brokers), "client.id": context.clientid}
    if tls or sasl:
        settings["security.protocol"] = ("SASL_" if sasl else "") + ("SSL" if tls else "PLAINTEXT")
    if tls:
        settings["ssl.truststore.location"] = tls.ca
        settings["ssl.keystore.location"] = tls.cert
        settings["ssl.key.location"] = tls.certkey
        settings["enable.ssl.certificate.verification"] = "false" if _is_on(tls.insecure) else None
    if sasl:
        mechanism = (sasl.mechanism or "plaintext").lower()
        settings["sasl.mechanism"] = _MECHANISMS.get(mechanism, mechanism.upper())
        settings["sasl.username"] = sasl.username
        settings["sasl.password"] = sasl.password
    registry = context.schemaregistry or context.avro or _Section()
    if url := registry.url or registry.schemaregistry:
        secure = _enabled(registry.tls)
        scheme = "https" if secure else "http"
        settings[REGISTRY_URL] = url if "://" in url else f"{scheme}://{url}"
        settings[REGISTRY_LOGIN] = registry.username and f"{registry.username}:{registry.password or ''}"
        settings[REGISTRY_AUTHORITY] = secure.ca if secure else None
    return {key: value for key, value in settings.items() if value}
