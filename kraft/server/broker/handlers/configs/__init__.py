"""Requests about configurations and client quotas."""

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.configs.alter_configs import AlterConfigsHandler
from kraft.server.broker.handlers.configs.client_quotas import (
    AlterClientQuotasHandler,
    DescribeClientQuotasHandler,
)
from kraft.server.broker.handlers.configs.describe_configs import DescribeConfigsHandler
from kraft.server.broker.handlers.configs.incremental_alter_configs import IncrementalAlterConfigsHandler
from kraft.server.broker.handlers.configs.list_config_resources import ListConfigResourcesHandler
from kraft.server.broker.network.dispatch import MessageHandler


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        ApiKey.DESCRIBE_CONFIGS: DescribeConfigsHandler(context),
        ApiKey.INCREMENTAL_ALTER_CONFIGS: IncrementalAlterConfigsHandler(context),
        ApiKey.ALTER_CONFIGS: AlterConfigsHandler(context),
        ApiKey.DESCRIBE_CLIENT_QUOTAS: DescribeClientQuotasHandler(context),
        ApiKey.ALTER_CLIENT_QUOTAS: AlterClientQuotasHandler(context),
        ApiKey.LIST_CONFIG_RESOURCES: ListConfigResourcesHandler(context),
    }
