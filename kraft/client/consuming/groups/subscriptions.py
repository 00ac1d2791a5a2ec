"""Reads the members' subscriptions, which a classic group's leader gets in its JoinGroup response."""

from kafkawire.consumer_protocol import MalformedProtocolError, Subscription, read_subscription
from kafkawire.protocol.groups.join_group import JoinGroupResponse
from kraft.client.consuming.assignor import Subscriber

_Joined = JoinGroupResponse.JoinGroupResponseMember


def subscriber_of(member: _Joined) -> Subscriber:
    """A member's ids and topics, as the range assignor takes them."""
    return Subscriber(member.member_id, member.group_instance_id, subscription_of(member).topics)


def subscription_of(member: _Joined) -> Subscription:
    """Parse a member's subscription. A malformed subscription counts as empty."""
    try:
        return read_subscription(bytes(member.metadata))
    except MalformedProtocolError:
        return Subscription(0, ())
