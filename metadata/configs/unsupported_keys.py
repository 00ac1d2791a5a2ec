"""Kafka's broker keys that ask for a missing feature, by the message that refuses them.

Each key is accepted at the value given here, or empty: these values ask for nothing.
"""

from typing import Final

from metadata.configs.types import LONG_MAX, ConfigType, KafkaKey

UNSUPPORTED_KEYS: Final[dict[str, tuple[KafkaKey, ...]]] = {
    "Java principal builders cannot be loaded. Remove the setting, and use ssl.principal.mapping.rules.": (
        KafkaKey(
            "principal.builder.class",
            ConfigType.CLASS,
            "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
            dynamic=True,
        ),
    ),
    "Java security providers cannot be loaded. Remove the setting: TLS comes from OpenSSL.": (
        KafkaKey("security.providers", ConfigType.STRING, None),
        KafkaKey("ssl.engine.factory.class", ConfigType.CLASS, None, dynamic=True),
        KafkaKey("ssl.provider", ConfigType.STRING, None, dynamic=True),
    ),
    "Issuer and audience of OAuth tokens are always verified. Remove the setting.": (
        KafkaKey("sasl.oauthbearer.allow.unverified.audience", ConfigType.BOOLEAN, False),
        KafkaKey("sasl.oauthbearer.allow.unverified.issuer", ConfigType.BOOLEAN, False),
    ),
    "Java policies cannot be loaded. "
    "Remove the setting, and check new topics in the tool that creates them.": (
        KafkaKey("create.topic.policy.class.name", ConfigType.CLASS, None),
    ),
    "Java policies cannot be loaded. "
    "Remove the setting, and check config changes in the tool that makes them.": (
        KafkaKey("alter.config.policy.class.name", ConfigType.CLASS, None),
    ),
    "A node runs no Java plugins. Remove the setting, and set quotas with `kraft quotas set`.": (
        KafkaKey("client.quota.callback.class", ConfigType.CLASS, None),
    ),
    "Java metrics reporters cannot be loaded. Remove the setting, and scrape /metrics on node.listener.": (
        KafkaKey("kafka.metrics.reporters", ConfigType.LIST, ()),
        KafkaKey(
            "metric.reporters",
            ConfigType.LIST,
            ("org.apache.kafka.common.metrics.JmxReporter",),
            dynamic=True,
        ),
    ),
    "Two-phase commit (KIP-939) is not supported. Remove the setting, and use ordinary transactions.": (
        KafkaKey("transaction.two.phase.commit.enable", ConfigType.BOOLEAN, False),
    ),
    "ZooKeeper mode is not supported. Set process.roles and controller.quorum.voters instead.": (
        KafkaKey("control.plane.listener.name", ConfigType.STRING, None),
        KafkaKey("zookeeper.connect", ConfigType.STRING, None),
        KafkaKey("zookeeper.metadata.migration.enable", ConfigType.BOOLEAN, False),
    ),
    "Kafka 4 removed this setting. Set log.message.timestamp.before.max.ms and "
    "log.message.timestamp.after.max.ms instead.": (
        KafkaKey("log.message.timestamp.difference.max.ms", ConfigType.LONG, LONG_MAX),
    ),
}
