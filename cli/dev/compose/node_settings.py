"""Chooses the settings with which a node serves some of its service's listeners.

A node keeps the settings that clients can notice. `dev` replaces those for the links between nodes, which run
over loopback with a random secret, and those for directories.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from cli.dev.compose.listeners import Listener
from cli.dev.compose.nodes import ServiceNode
from cli.image.settings import controller_listeners, listeners_in
from kraft.launch.local_cluster import HOST
from kraft.server.config import NodeConfig, Setting, build_config
from kraft.server.config.sasl_model import OAUTHBEARER, UNSIGNED_VALIDATOR
from metadata.configs.foreign_keys import listener_key_name

KEYS_URL: Final = "sasl.oauthbearer.jwks.endpoint.url"
HANDLER: Final = "sasl.server.callback.handler.class"
_REPLACED_KEY: Final = re.compile(
    r"(node|broker|cluster)\.id|process\.roles|(advertised\.)?(listeners|node\.listener)|cluster\.secret.*"
    r"|controller\.listener\.names|controller\.quorum\.(voters|bootstrap\.servers|standalone|auto\.join\..*)"
    r"|listener\.security\.protocol\.map|(metadata\.)?log\.dirs?|early\.start\.listeners|cordoned\.log\.dirs"
    r"|(control\.plane|inter\.broker)\.listener\.name|security\.inter\.broker\.protocol"
    r"|(schema\.registry|http\.api)\.listener|(join|takeover|secure)\..*"
)


def settings_for(node: ServiceNode, listeners: Sequence[Listener]) -> dict[str, str]:
    """The settings that these listeners need, without addresses. A mistake in the others stops nothing."""
    names = {*dict(listeners_in(node.given, "listeners")), *controller_listeners(node.given)}
    unused = [listener_key_name(name, "") for name in names - {listener.name for listener in listeners}]
    if not any(listener.protocol.uses_tls for listener in listeners):
        unused.append("ssl.")
    if not any(listener.protocol.uses_sasl for listener in listeners):
        unused += ["sasl.", "java.security."]
    settings = {
        key: setting.text
        for key, setting in node.given.items()
        if not _REPLACED_KEY.fullmatch(key) and not key.startswith(tuple(unused))
    }
    for listener in listeners:
        if listener.protocol.uses_sasl and _has_kafkas_default_validator(settings, listener.name):
            settings[listener_key_name(listener.name, f"oauthbearer.{HANDLER}")] = UNSIGNED_VALIDATOR
    return settings


def listener_settings(listeners: Sequence[Listener]) -> dict[str, str]:
    """The addresses and protocols of listeners that have their ports."""
    if not listeners:
        return {}
    bound = (
        f"{listener.name}://{'' if listener.is_for_containers else 'localhost'}:{listener.published}"
        for listener in listeners
    )
    return {
        "listeners": ",".join(bound),
        "advertised.listeners": ",".join(
            f"{listener.name}://{listener.advertised}" for listener in listeners
        ),
        "listener.security.protocol.map": ",".join(
            f"{listener.name}:{listener.protocol.name}" for listener in listeners
        ),
    }


def oauth_key(settings: Mapping[str, object], listener: str, key: str) -> str:
    """The most specific spelling of a key of OAUTHBEARER that is set."""
    names = (listener_key_name(listener, f"oauthbearer.{key}"), listener_key_name(listener, key))
    return next((name for name in names if name in settings), key)


def _has_kafkas_default_validator(settings: Mapping[str, str], listener: str) -> bool:
    """Kafka takes unsigned tokens unless a handler is named. Here a provider's keys rule them out too."""
    mechanisms, *others = (
        settings.get(oauth_key(settings, listener, key), "").strip()
        for key in ("sasl.enabled.mechanisms", HANDLER, KEYS_URL)
    )
    return OAUTHBEARER in mechanisms and not any(others)


def config_of(node: ServiceNode, settings: Mapping[str, str]) -> NodeConfig:
    """Read the settings as a node will, but with the names that they have in the file. Raises ConfigError."""
    alone = {
        "node.id": "1",
        "process.roles": "controller,broker" if "listeners" in settings else "controller",
        "node.listener": f"{HOST}:1",
        "controller.quorum.voters": f"1@{HOST}:1",
        "cluster.secret": "only for this check" * 2,
        "log.dirs": str(node.files.root / "data"),
    }
    unnamed = Setting("", "dev")
    texts = {**settings, **alone}
    return build_config(
        {key: replace(node.given.get(key, unnamed), text=text) for key, text in texts.items()}
    )
