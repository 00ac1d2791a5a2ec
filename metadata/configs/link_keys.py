"""The keys that secure the links between nodes, and that keep secrets out of a node's file."""

from typing import Final

from metadata.configs.node_keys import node_setting
from metadata.configs.types import NO_EFFECT, ConfigType

LINKS: Final = (
    node_setting(
        "security.inter.broker.protocol",
        ConfigType.STRING,
        "PLAINTEXT",
        "Brokers replicate over `node.listener`. With SSL or SASL_SSL, that listener must have TLS, "
        "except in the container image.",
    ),
    node_setting(
        "inter.broker.protocol.version",
        ConfigType.STRING,
        "4.2-IV1",
        f"Consoles such as Kafbat UI read the broker's Kafka version from this setting. {NO_EFFECT}",
    ),
    node_setting(
        "node.tls.optional",
        ConfigType.BOOLEAN,
        False,
        "Ours. Whether a `node.listener` with TLS also serves and dials nodes without TLS. Only for the "
        "rolling restart that turns TLS on or off.",
    ),
    node_setting(
        "node.certificate.hosts",
        ConfigType.LIST,
        (),
        "Ours. Further names and addresses for the certificate that a node of a `--secure` cluster issues to "
        "itself, such as a load balancer's.",
    ),
    node_setting(
        "cluster.secret.previous",
        ConfigType.PASSWORD,
        None,
        "Ours. A second secret that the node accepts and tries. Only for the rolling restart that changes "
        "`cluster.secret`.",
    ),
    node_setting(
        "secure.defaults.keep",
        ConfigType.BOOLEAN,
        False,
        "Ours. Whether a node of a `--secure` cluster adds `User:admin` to a given `super.users`, and SCRAM "
        "to a given `sasl.enabled.mechanisms`. After an upgrade, see changelogs/older-clusters.md.",
    ),
    node_setting(
        "config.providers",
        ConfigType.LIST,
        (),
        "Names for references like `${name:/path:key}` in a node's values. `config.providers.<name>.class` "
        "is Kafka's FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider.",
    ),
)
