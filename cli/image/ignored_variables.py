"""Names the variables that the start scripts of Kafka's images obey, and that this image does not.

A `KAFKA_…` variable that reads as a setting needs no entry here, since a node reports every unknown setting.
"""

import re
from collections.abc import Mapping
from typing import Final

from kraft.server.config import NetworkConfig

_REASONS: Final = {
    r"(BROKER_ID|BROKER_RACK|RACK|HOSTNAME|PORT)_COMMAND|CUSTOM_INIT_SCRIPT": (
        "this image runs no commands from variables. Set the resulting values instead"
    ),
    r"CONFLUENT_\w+": "the node has none of Confluent's additions",
    r"ZOOKEEPER_SASL_ENABLED|KAFKA_(CFG_)?ZOOKEEPER_(?!CONNECT$|SET_ACL$)\w+": (
        "brokers meet in ZooKeeper without TLS or a login, and with timeouts of their own"
    ),
    r"CLASSPATH|CUB_CLASSPATH|JAVA_DEBUG_PORT|DEBUG_SUSPEND_FLAG|LOG_DIR|LOG4J_\w+": (
        "the node runs no Java, and logs to its standard error"
    ),
    r"BITNAMI_DEBUG|START_TIMEOUT|TRACE": "this image has other start scripts",
}


def ignored_variables(environment: Mapping[str, str], network: NetworkConfig) -> list[str]:
    """One warning for each reason that applies."""
    given = sorted(name for name, text in environment.items() if text.strip().lower() not in {"", "false"})
    warnings = []
    for pattern, reason in _REASONS.items():
        if names := [name for name in given if re.fullmatch(pattern, name)]:
            warnings.append(f"{', '.join(names)}: ignored, since {reason}.")
    for name, listeners in (
        ("KAFKA_PORT", network.listeners),
        ("KAFKA_ADVERTISED_PORT", network.advertised_listeners),
    ):
        port = environment.get(name, "")  # Kubernetes sets KAFKA_PORT to the URL of a service
        if (
            listeners
            and port.isdecimal()
            and port not in {str(listener.address.port) for listener in listeners}
        ):
            warnings.append(f"{name}: ignored. Put the port into {name.removesuffix('PORT')}LISTENERS.")
    return warnings
