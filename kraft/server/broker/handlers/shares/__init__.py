"""Requests of share groups: to a partition's leader, and to a group's coordinator."""

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.shares.alter_share_group_offsets import AlterShareGroupOffsetsHandler
from kraft.server.broker.handlers.shares.delete_share_group_offsets import DeleteShareGroupOffsetsHandler
from kraft.server.broker.handlers.shares.describe_share_group_offsets import DescribeShareGroupOffsetsHandler
from kraft.server.broker.handlers.shares.share_group_describe import ShareGroupDescribeHandler
from kraft.server.broker.handlers.shares.share_group_heartbeat import ShareGroupHeartbeatHandler
from kraft.server.broker.handlers.shares.share_requests import ShareRequestHandler
from kraft.server.broker.network.dispatch import FrameHandler, MessageHandler


def frame_handlers(context: BrokerContext) -> Mapping[ApiKey, FrameHandler]:
    """Frequent requests: their handlers read and write the bytes themselves."""
    return dict.fromkeys((ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE), ShareRequestHandler(context))


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        ApiKey.SHARE_GROUP_HEARTBEAT: ShareGroupHeartbeatHandler(context),
        ApiKey.SHARE_GROUP_DESCRIBE: ShareGroupDescribeHandler(context),
        ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: DescribeShareGroupOffsetsHandler(context),
        ApiKey.ALTER_SHARE_GROUP_OFFSETS: AlterShareGroupOffsetsHandler(context),
        ApiKey.DELETE_SHARE_GROUP_OFFSETS: DeleteShareGroupOffsetsHandler(context),
    }
