"""Requests about consumer groups of both protocols and their offsets."""

from __future__ import annotations

from collections.abc import Mapping

from kafkawire.apis import ApiKey
from kraft.server.broker.context import BrokerContext
from kraft.server.broker.handlers.at_first_use import AtFirstUse
from kraft.server.broker.handlers.groups.heartbeat import HeartbeatHandler
from kraft.server.broker.handlers.groups.offset_commit import OffsetCommitHandler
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
        ApiKey.OFFSET_FETCH: AtFirstUse("groups.offset_fetch:OffsetFetchHandler", context),
        ApiKey.FIND_COORDINATOR: AtFirstUse("groups.find_coordinator:FindCoordinatorHandler", context),
        ApiKey.JOIN_GROUP: AtFirstUse("groups.join_group:JoinGroupHandler", context),
        ApiKey.LEAVE_GROUP: AtFirstUse("groups.leave_group:LeaveGroupHandler", context),
        ApiKey.SYNC_GROUP: AtFirstUse("groups.sync_group:SyncGroupHandler", context),
        ApiKey.DESCRIBE_GROUPS: AtFirstUse("groups.describe_groups:DescribeGroupsHandler", context),
        ApiKey.LIST_GROUPS: AtFirstUse("groups.list_groups:ListGroupsHandler", context),
        ApiKey.DELETE_GROUPS: AtFirstUse("groups.delete_groups:DeleteGroupsHandler", context),
        ApiKey.OFFSET_DELETE: AtFirstUse("groups.offset_delete:OffsetDeleteHandler", context),
        ApiKey.CONSUMER_GROUP_HEARTBEAT: AtFirstUse(
            "groups.consumer_group_heartbeat:ConsumerGroupHeartbeatHandler", context
        ),
        ApiKey.CONSUMER_GROUP_DESCRIBE: AtFirstUse(
            "groups.consumer_group_describe:ConsumerGroupDescribeHandler", context
        ),
    }
