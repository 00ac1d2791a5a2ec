"""The configuration keys of the schema registry."""

from typing import Final

from metadata.configs.node_keys import broker_setting
from metadata.configs.types import INT_MAX, LONG_MAX, Between, ConfigType

REGISTRY_LISTENER: Final = "schema.registry.listener"
REGISTRY_USERS: Final = "schema.registry.jaas.config"
REGISTRY_ID_ONLY: Final = "schema.registry.register.returns.id.only"

REGISTRY: Final = (
    broker_setting(
        REGISTRY_LISTENER,
        ConfigType.STRING,
        None,
        "Ours. A further address that serves only the registry, such as `:8081`, with the TLS of "
        "`node.listener`.",
    ),
    broker_setting(
        REGISTRY_USERS,
        ConfigType.PASSWORD,
        None,
        "Ours. The only callers of this broker's registry over HTTP, as in "
        '`PlainLoginModule required user_ann="…";`. A password may be `MD5:` and its digest. '
        "They all act as `anonymous.registry.user`.",
    ),
    broker_setting(
        REGISTRY_ID_ONLY,
        ConfigType.BOOLEAN,
        False,
        "Ours. A registration returns only `id`, as in Confluent's registry before 8.0.",
    ),
    broker_setting(
        "schema.registry.first.id",
        ConfigType.INT,
        0,
        "Ours. The id of the first schema in each context. With 0, each cluster begins at its own number, "
        "so that an id which a client has kept from a former cluster names no other schema.",
        Between(0, 1 << 30),
    ),
    broker_setting(
        "schema.registry.max.bytes",
        ConfigType.LONG,
        512 << 20,
        "Ours. Memory of the stored schemas, beyond which the registry accepts no more. 0 allows no schema.",
        Between(0, LONG_MAX),
    ),
    broker_setting(
        "schema.registry.topic.replication.factor",
        ConfigType.SHORT,
        3,
        "Ours. Replicas of `__kraft_schemas`; fewer while there are fewer brokers.",
        Between(1, INT_MAX),
    ),
    broker_setting(
        "schema.registry.topic.min.isr",
        ConfigType.INT,
        2,
        "Ours. `min.insync.replicas` of `__kraft_schemas`; at most its number of replicas.",
        Between(1, INT_MAX),
    ),
)
