"""Requests about authentication, access control lists, SCRAM credentials and delegation tokens."""

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.security.acls import AclHandlers
from kraft.server.broker.handlers.security.delegation_tokens import DelegationTokenHandlers
from kraft.server.broker.handlers.security.scram_credentials import (
    AlterUserScramCredentialsHandler,
    DescribeUserScramCredentialsHandler,
)
from kraft.server.broker.handlers.security.without_sasl import WithoutSasl
from kraft.server.broker.network.dispatch import MessageHandler


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    unsecured = WithoutSasl()
    acls = AclHandlers(context)
    tokens = DelegationTokenHandlers(context)
    return {
        ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: DescribeUserScramCredentialsHandler(context),
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS: AlterUserScramCredentialsHandler(context),
        ApiKey.SASL_HANDSHAKE: unsecured.sasl_handshake,
        ApiKey.SASL_AUTHENTICATE: unsecured.sasl_authenticate,
        ApiKey.DESCRIBE_ACLS: acls.describe,
        ApiKey.CREATE_ACLS: acls.create,
        ApiKey.DELETE_ACLS: acls.delete,
        ApiKey.CREATE_DELEGATION_TOKEN: tokens.create,
        ApiKey.RENEW_DELEGATION_TOKEN: tokens.renew,
        ApiKey.EXPIRE_DELEGATION_TOKEN: tokens.expire,
        ApiKey.DESCRIBE_DELEGATION_TOKEN: tokens.describe,
    }
