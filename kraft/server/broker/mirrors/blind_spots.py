"""Finds out whether the source's ACLs may hide topics or groups from the mirror.

A broker leaves hidden names out of a listing without an error. So the mirror asks for each name in its
settings, and for a made-up name that fits each pattern. Nothing is created by asking.
"""

import re
from collections.abc import Sequence
from typing import Final

from kafkawire.apis import ApiKey
from kafkawire.errors import ErrorCode
from kafkawire.frequent.metadata_client import MetadataRequest
from kafkawire.private.mirrors import MirrorSettings
from kafkawire.protocol.groups.describe_groups import DescribeGroupsRequest
from kraft.server.broker.mirrors.source import SourceCluster

MADE_UP: Final = "__kraft_permission_probe"
MAX_PROBES: Final = 500
_NAMED: Final = 5


async def find_blind_spots(source: SourceCluster, settings: MirrorSettings) -> tuple[str, ...]:
    """A clause for the topics, and one for the groups, if some may be hidden. Raises SourceError."""
    topics = _probes(settings.topics)
    groups = _probes(settings.groups)
    hidden_topics = []
    hidden_groups = []
    if topics:
        found = (await source.call(ApiKey.METADATA, MetadataRequest(tuple(topics)))).topics
        denied = {topic.name for topic in found if topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED}
        hidden_topics = [pattern for name, pattern in topics.items() if name in denied]
    if groups:
        found = (await source.call(ApiKey.DESCRIBE_GROUPS, DescribeGroupsRequest(list(groups)))).groups
        denied = {
            group.group_id for group in found if group.error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED
        }
        hidden_groups = [pattern for name, pattern in groups.items() if name in denied]
    return tuple(
        f"the mirror's login lacks DESCRIBE on {kind} that match {_some_of(patterns)} at the source, "
        f"so such {kind} may be missing here"
        for kind, patterns in (("topics", hidden_topics), ("groups", hidden_groups))
        if patterns
    )


def _probes(patterns: Sequence[str]) -> dict[str, str]:
    """The patterns by the names that stand for them. An ACL can only cover a pattern by its prefix."""
    return {re.sub(r"[*?\[].*", MADE_UP, pattern): pattern for pattern in patterns[:MAX_PROBES]}


def _some_of(patterns: Sequence[str]) -> str:
    more = f" and {len(patterns) - _NAMED} more" if len(patterns) > _NAMED else ""
    return ", ".join(map(repr, sorted(patterns)[:_NAMED])) + more
