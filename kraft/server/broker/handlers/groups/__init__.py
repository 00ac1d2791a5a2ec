"""Requests about consumer groups of both protocols and their offsets."""

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.groups.consumer_group_describe import ConsumerGroupDescribeHandler
from kraft.server.broker.handlers.groups.consumer_group_heartbeat import ConsumerGroupHeartbeatHandler
from kraft.server.broker.handlers.groups.delete_groups import DeleteGroupsHandler
from kraft.server.broker.handlers.groups.describe_groups import DescribeGroupsHandler
from kraft.server.broker.handlers.groups.find_coordinator import FindCoordinatorHandler
from kraft.server.broker.handlers.groups.heartbeat import HeartbeatHandler
from kraft.server.broker.handlers.groups.join_group import JoinGroupHandler
from kraft.server.broker.handlers.groups.leave_group import LeaveGroupHandler
from kraft.server.broker.handlers.groups.list_groups import ListGroupsHandler
from kraft.server.broker.handlers.groups.offset_commit import OffsetCommitHandler
from kraft.server.broker.handlers.groups.offset_delete import OffsetDeleteHandler
from kraft.server.broker.handlers.groups.offset_fetch import OffsetFetchHandler
from kraft.server.broker.handlers.groups.sync_group import SyncGroupHandler
from kraft.server.broker.network.dispatch import FrameHandler, MessageHandler


def frame_handlers(context: BrokerContext) -> Mapping[ApiKey, FrameHandler]:
    """Frequent requests: their handlers read and write the bytes themselves."""
    return {
        ApiKey.OFFSET_COMMIT: OffsetCommitHandler(context),
        ApiKey.HEARTBEAT: HeartbeatHandler(context),
    }


def message_handlers(context: BrokerContext) -> Mapping[ApiKey, MessageHandler]:
    """Requests that are decoded as messages."""
    return {
        ApiKey.OFFSET_FETCH: OffsetFetchHandler(context),
        ApiKey.FIND_COORDINATOR: FindCoordinatorHandler(context),
        ApiKey.JOIN_GROUP: JoinGroupHandler(context),
        ApiKey.LEAVE_GROUP: LeaveGroupHandler(context),
        ApiKey.SYNC_GROUP: SyncGroupHandler(context),
        ApiKey.DESCRIBE_GROUPS: DescribeGroupsHandler(context),
        ApiKey.LIST_GROUPS: ListGroupsHandler(context),
        ApiKey.DELETE_GROUPS: DeleteGroupsHandler(context),
        ApiKey.OFFSET_DELETE: OffsetDeleteHandler(context),
        ApiKey.CONSUMER_GROUP_HEARTBEAT: ConsumerGroupHeartbeatHandler(context),
        ApiKey.CONSUMER_GROUP_DESCRIBE: ConsumerGroupDescribeHandler(context),
    }
